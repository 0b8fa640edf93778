// Retries a write with an idempotency key until its outcome is known. See docs/develop/retries.md.

package main

import (
	"context"
	"errors"
	"regexp"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
)

var outcomeCode = regexp.MustCompile(`\[outcome=(\w+)`)

// executeOnce returns "ok", or an error with "failed", "applied" or "indeterminate". It stops when the
// context that run uses has ended.
func executeOnce(query *gocql.Query, run func(*gocql.Query) error) (string, error) {
	key := gocql.TimeUUID().Bytes()
	mark := "quorate-operation-first"
	deadline := time.Now().Add(time.Minute)
	for {
		payload := map[string][]byte{"quorate-operation": key, "quorate-outcome": {}, mark: {}}
		// The driver retries only idempotent queries.
		err := run(query.Idempotent(false).CustomPayload(payload))
		if err == nil {
			return "ok", nil
		}
		var response gocql.RequestError
		if errors.As(err, &response) {
			outcome := ""
			for _, code := range outcomeCode.FindAllStringSubmatch(response.Message(), -1) {
				outcome = code[1]
			}
			if outcome == "failed" || outcome == "applied" {
				return outcome, err
			}
		}
		if time.Now().After(deadline) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
			return "indeterminate", err
		}
		mark = "quorate-operation-repeated"
		time.Sleep(100 * time.Millisecond)
	}
}
