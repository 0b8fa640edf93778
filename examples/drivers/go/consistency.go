// Receipts, sessions and bounded reads. See docs/reference/receipts.md.

package main

import (
	"encoding/json"
	"fmt"
	"sync"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
)

type receipt struct {
	Outcome    string
	Flags      []string
	Guarantees []struct {
		Name, Scope, Datacenter string
		StalenessMicros         int64 `json:"staleness_micros"`
	}
}

// executeWith runs a query with a receipt, and returns the payload of the response. scan may be nil.
func executeWith(query *gocql.Query, key string, value []byte, scan func(*gocql.Iter)) (receipt, map[string][]byte, error) {
	rows := query.CustomPayload(map[string][]byte{"quorate-receipt": {}, key: value}).Iter()
	payload := rows.GetCustomPayload()
	if scan != nil {
		scan(rows)
	}
	var result receipt
	err := rows.Close()
	if text := payload["quorate-receipt"]; text != nil && err == nil {
		err = json.Unmarshal(text, &result)
	}
	return result, payload, err
}

// readWithin reads from as few replicas as can prove to have every write that is older than the bound.
func readWithin(query *gocql.Query, bound time.Duration, scan func(*gocql.Iter)) (receipt, error) {
	text := fmt.Appendf(nil, "%dms", bound.Milliseconds())
	result, _, err := executeWith(query.Consistency(gocql.LocalOne), "quorate-max-staleness", text, scan)
	return result, err
}

// session gives read-your-writes and monotonic reads. Its zero value starts one.
type session struct {
	mutex sync.Mutex
	token []byte
}

// execute runs one request. For a query with several pages, set its PageState, even to nil for the first one:
// automatic paging would ignore the tokens of the later pages.
func (s *session) execute(query *gocql.Query, scan func(*gocql.Iter)) (receipt, error) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	// The driver would send a nil slice as null.
	result, payload, err := executeWith(query, "quorate-session", append([]byte{}, s.token...), scan)
	if next := payload["quorate-session"]; len(next) > 0 {
		s.token = next
	}
	return result, err
}
