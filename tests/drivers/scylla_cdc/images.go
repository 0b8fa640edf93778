// Prints the images of the first changes of ks.t, as scylla-cdc-go delivers them.
//
// Usage: images HOST CHANGES
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gocql/gocql"
	scyllacdc "github.com/scylladb/scylla-cdc-go"
)

// describe shows the int columns of some log rows.
func describe(rows []*scyllacdc.ChangeRow) string {
	var words []string
	for _, row := range rows {
		for _, column := range []string{"k", "v", "w"} {
			change := row.GetAtomicChange(column)
			if number, ok := change.Value.(*int); ok && number != nil {
				words = append(words, fmt.Sprintf("%s=%d", column, *number))
			} else if column != "k" && change.IsDeleted {
				words = append(words, column+"=null")
			}
		}
	}
	return "[" + strings.Join(words, " ") + "]"
}

func follow(host string, remaining int) error {
	session, err := gocql.NewCluster(host).CreateSession()
	if err != nil {
		return err
	}
	defer session.Close()

	var reader *scyllacdc.Reader
	var output sync.Mutex
	consume := func(_ context.Context, _ string, change scyllacdc.Change) error {
		output.Lock()
		defer output.Unlock()
		fmt.Println("change", describe(change.PreImage), describe(change.Delta), describe(change.PostImage))
		remaining--
		if remaining == 0 {
			reader.Stop()
		}
		return nil
	}
	ctx := context.Background()
	reader, err = scyllacdc.NewReader(ctx, &scyllacdc.ReaderConfig{
		Session:               session,
		TableNames:            []string{"ks.t"},
		ChangeConsumerFactory: scyllacdc.MakeChangeConsumerFactoryFromFunc(consume),
		Advanced: scyllacdc.AdvancedReaderConfig{
			ConfidenceWindowSize:   time.Second,
			PostEmptyQueryDelay:    time.Second,
			PostNonEmptyQueryDelay: time.Second,
			ChangeAgeLimit:         10 * time.Minute,
		},
	})
	if err != nil {
		return err
	}
	return reader.Run(ctx)
}

func main() {
	changes, err := strconv.Atoi(os.Args[2])
	if err == nil {
		err = follow(os.Args[1], changes)
	}
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("done")
}
