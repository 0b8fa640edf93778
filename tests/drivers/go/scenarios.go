//go:build ignore

// The tasks of libraries/scenarios.py. The test builds this file together with the recipes in examples/drivers/go.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func transfer(driver *gocql.Session, payer, amount int) {
	var applied bool
	query := driver.Query(os.Getenv("QTEST_TRANSFER"), payer, amount, payer, payer+100)
	outcome, err := executeOnce(query, func(query *gocql.Query) (err error) {
		applied, err = query.MapScanCAS(map[string]any{})
		return err
	})
	if err == nil {
		outcome = strconv.FormatBool(applied)
	}
	fmt.Println("=", payer, outcome)
}

func checkCancellation(driver *gocql.Session) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	attempts := 0
	outcome, err := executeOnce(driver.Query(os.Getenv("QTEST_TRANSFER"), 0, 1, 0, 100), func(query *gocql.Query) error {
		attempts++
		return query.ExecContext(ctx)
	})
	if attempts != 1 || outcome != "indeterminate" {
		panic(fmt.Sprintf("a cancelled request made %d attempts, and is %s: %v", attempts, outcome, err))
	}
}

func readOwnWrites(driver *gocql.Session) {
	var state session
	for value := 1; value <= 20; value++ {
		must(state.execute(driver.Query(os.Getenv("QTEST_WRITE"), value).Consistency(gocql.One), nil))
		var read int
		own := must(state.execute(driver.Query(os.Getenv("QTEST_READ")).Consistency(gocql.One), func(rows *gocql.Iter) {
			rows.Scan(&read)
		}))
		bounded := must(readWithin(driver.Query(os.Getenv("QTEST_READ")), time.Second, nil))
		line := fmt.Sprint("= ", read)
		for _, guarantee := range append(own.Guarantees, bounded.Guarantees...) {
			line += " " + guarantee.Name
		}
		fmt.Println(line)
	}
}

func report(events []json.RawMessage, cursor string) error {
	line := "= " + cursor
	for _, text := range events {
		var event struct {
			Type string
			Key  struct{ ID int }
			Rows []struct {
				Cells struct{ Balance struct{ Value int } }
			}
		}
		if err := json.Unmarshal(text, &event); err != nil {
			return err
		}
		if event.Type == "change" {
			line += fmt.Sprintf(" %d:%d", event.Key.ID, event.Rows[0].Cells.Balance.Value)
		}
	}
	_, err := fmt.Println(line)
	return err
}

func main() {
	config := gocql.NewCluster(os.Getenv("QUORATE_DEV_HOST"))
	config.Port = must(strconv.Atoi(os.Getenv("QUORATE_DEV_NATIVE_PORT")))
	config.Timeout = 2 * time.Second
	config.ReconnectInterval = time.Second
	switch os.Getenv("QTEST_TASK") {
	case "transfer":
		driver := must(config.CreateSession())
		for {
			var payer, amount int
			must(fmt.Scan(&payer, &amount))
			go transfer(driver, payer, amount)
		}
	case "session":
		driver := must(config.CreateSession())
		checkCancellation(driver)
		readOwnWrites(driver)
	case "follow":
		cursor := os.Getenv("QTEST_CURSOR")
		panic(follow(context.Background(), "bank.accounts", cursor, report, "--from=oldest", "--request-timeout=6"))
	}
}
