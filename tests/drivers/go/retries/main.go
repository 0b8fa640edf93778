// Runs statements through the manual's executeOnce. tests/drivers/manual/retries.rs describes input and output.
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
)

// fromManual is the manual's executeOnce. The test adds a file that sets it, so this one also compiles alone.
var fromManual func(*gocql.Query, func(*gocql.Query) error) (string, error)

func answer(query *gocql.Query) string {
	var isApplied bool
	var value, attempts int
	outcome, err := fromManual(query, func(attempt *gocql.Query) (err error) {
		attempts++
		isApplied, err = attempt.ScanCAS(&value)
		return err
	})
	if err != nil {
		return fmt.Sprintf("%s\tfalse\t%s", outcome, strings.ReplaceAll(err.Error(), "\n", " "))
	}
	return fmt.Sprintf("%t\t%t\t%d", isApplied, attempts > 1, value)
}

func main() {
	config := gocql.NewCluster(os.Args[1])
	config.Authenticator = gocql.PasswordAuthenticator{
		Username: os.Getenv("QTEST_ROLE"),
		Password: os.Getenv("QTEST_ROLE_PASSWORD"),
	}
	config.ReconnectInterval = 200 * time.Millisecond
	// executeOnce must turn these retries off.
	config.DefaultIdempotence = true
	config.RetryPolicy = &gocql.SimpleRetryPolicy{NumRetries: 3}
	session, err := config.CreateSession()
	if err != nil {
		log.Fatal(err)
	}
	defer session.Close()
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		fields := strings.Split(input.Text(), "\t")
		var values []any
		for _, field := range fields[2:] {
			value, err := strconv.Atoi(field)
			if err != nil {
				log.Fatal(err)
			}
			values = append(values, value)
		}
		go func() { fmt.Printf("%s\t%s\n", fields[0], answer(session.Query(fields[1], values...))) }()
	}
}
