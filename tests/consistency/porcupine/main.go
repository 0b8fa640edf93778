// Checks with Porcupine that a history of transactions on five partitions is strictly serializable.
//
// Usage: porcupine HISTORY
//
// HISTORY is a JSON array of entries, as ../transactions/history/recorder.rs writes it. The exit
// status is 0 if the history is accepted, 3 if it is rejected, and 1 if there is no verdict. For a
// rejected history, HISTORY.html shows the longest valid orders.
package main

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	checkTimeout = 5 * time.Minute
	exitFailed   = 1
	exitRejected = 3
)

// state holds the value of each partition. All values start at zero.
type state [5]int64

// An operation returns the values of Reads, and then makes its writes if its condition holds.
type operation struct {
	Reads     []int
	Condition *struct {
		Key     int
		Minimum int64
	}
	Writes []struct {
		Key   int
		Value int64
		Adds  bool
	}
}

// The results of an operation. Operations that certainly had no effect are not in the history.
const (
	// The client received the values.
	answered = "answered"
	// The client learned only that the condition held and the writes were made.
	applied = "applied"
	// The client learned nothing.
	open = "open"
)

// An entry is one operation of one client. Times are nanoseconds on one monotonic clock.
type entry struct {
	Client    int
	Call      int64
	Return    int64
	Operation operation
	Result    string
	Values    []int64
}

// step is the sequential specification. It reports whether an entry can follow a state, and returns
// the next state.
func step(before state, e entry) (bool, state) {
	op := e.Operation
	if e.Result == answered {
		for i, key := range op.Reads {
			if e.Values[i] != before[key] {
				return false, before
			}
		}
	}
	if op.Condition != nil && before[op.Condition.Key] < op.Condition.Minimum {
		return e.Result != applied, before
	}
	after := before
	for _, write := range op.Writes {
		if write.Adds {
			after[write.Key] += write.Value
		} else {
			after[write.Key] = write.Value
		}
	}
	return true, after
}

// The model has no Partition function, because a transaction can touch any of the partitions.
var model = porcupine.Model{
	Init: func() any { return state{} },
	Step: func(before, input, _ any) (bool, any) { return step(before.(state), input.(entry)) },
	DescribeOperation: func(input, _ any) string {
		e := input.(entry)
		op := e.Operation
		return fmt.Sprintf("read %v if %v write %v: %s %v", op.Reads, op.Condition, op.Writes, e.Result, e.Values)
	},
}

// load reads a history, and counts its entries by result.
func load(path string) ([]porcupine.Operation, map[string]int, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, nil, err
	}
	defer file.Close()
	decoder := json.NewDecoder(file)
	// A misspelled field would otherwise be empty, and weaken the check.
	decoder.DisallowUnknownFields()
	var entries []entry
	if err := decoder.Decode(&entries); err != nil {
		return nil, nil, err
	}
	var history []porcupine.Operation
	counts := map[string]int{}
	for i, e := range entries {
		switch e.Result {
		case answered:
			if len(e.Values) != len(e.Operation.Reads) {
				return nil, nil, fmt.Errorf("entry %d has %d values for %d reads", i, len(e.Values), len(e.Operation.Reads))
			}
		case applied:
		case open:
			// The operation may take effect at any later time. The end of the history stands for never.
			e.Return = math.MaxInt64
		default:
			return nil, nil, fmt.Errorf("entry %d has the unknown result %q", i, e.Result)
		}
		counts[e.Result]++
		history = append(history, porcupine.Operation{ClientId: e.Client, Input: e, Call: e.Call, Return: e.Return})
	}
	return history, counts, nil
}

func fail(err error) {
	fmt.Fprintln(os.Stderr, "porcupine:", err)
	os.Exit(exitFailed)
}

func main() {
	if len(os.Args) != 2 {
		fail(fmt.Errorf("usage: %s HISTORY", os.Args[0]))
	}
	path := os.Args[1]
	history, counts, err := load(path)
	if err != nil {
		fail(fmt.Errorf("cannot read %s: %w", path, err))
	}
	summary := fmt.Sprintf("%d answered, %d applied and %d open operations", counts[answered], counts[applied], counts[open])
	switch verdict, orders := porcupine.CheckOperationsVerbose(model, history, checkTimeout); verdict {
	case porcupine.Ok:
		fmt.Println("accepted:", summary)
	case porcupine.Illegal:
		fmt.Println("rejected:", summary)
		if err := porcupine.VisualizePath(model, orders, path+".html"); err != nil {
			fail(err)
		}
		os.Exit(exitRejected)
	default:
		fail(fmt.Errorf("no verdict within %v on %s", checkTimeout, summary))
	}
}
