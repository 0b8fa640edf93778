package main

import (
	"errors"
	"fmt"
	"strings"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
)

// receipts checks the receipt of an error, and a bounded read in a session.
func receipts(session *gocql.Session) {
	send := func(cql string, level gocql.Consistency, token []byte) (map[string][]byte, error) {
		iter := session.Query(cql).Consistency(level).RetryPolicy(nil).CustomPayload(map[string][]byte{
			"quorate-receipt":       {},
			"quorate-session":       token,
			"quorate-max-staleness": []byte("200ms"),
		}).Iter()
		// Close discards the payload.
		payload := iter.GetCustomPayload()
		return payload, iter.Close()
	}
	expectInReceipt := func(payload map[string][]byte, text string) {
		receipt := string(payload["quorate-receipt"])
		expect(strings.Contains(receipt, text), true, "whether "+text+" is in "+receipt)
	}
	const insert = "INSERT INTO single.keys (k, v) VALUES (0, 'v')"

	failed, err := send(insert, gocql.Two, []byte{})
	var unavailable *gocql.RequestErrUnavailable
	expect(errors.As(err, &unavailable), true, fmt.Sprint("whether this is Unavailable: ", err))
	expectInReceipt(failed, `"outcome":"failed"`)

	written, err := send(insert, gocql.One, []byte{})
	must(err, "write in a session")
	expect(len(written["quorate-session"]) > 0, true, "whether there is a token")
	read, err := send("SELECT v FROM single.keys WHERE k = 0", gocql.One, written["quorate-session"])
	must(err, "read in a session")
	expectInReceipt(read, `"read_your_writes"`)
	expectInReceipt(read, `"bounded_staleness"`)
	fmt.Println("receipts: of an error, and of a bounded read in a session")
}
