package main

import (
	"fmt"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
)

// transactions moves money between two partitions, with literals and with bound values.
func transactions(session *gocql.Session) {
	for _, cql := range []string{
		"CREATE TABLE driver.accounts (id int PRIMARY KEY, balance int) WITH transactional_mode = 'full'",
		"UPDATE driver.accounts SET balance = 100 WHERE id IN (1, 2)",
	} {
		must(session.Query(cql).Exec(), cql)
	}
	const transfer = `BEGIN TRANSACTION
		LET payer = (SELECT balance FROM driver.accounts WHERE id = 1);
		SELECT payer.balance;
		IF payer.balance >= %[1]v THEN
			UPDATE driver.accounts SET balance -= %[1]v WHERE id = 1;
			UPDATE driver.accounts SET balance += %[1]v WHERE id = 2;
		END IF
		COMMIT TRANSACTION`
	expectNumber := func(query *gocql.Query, wanted int) {
		var number int
		must(query.Scan(&number), query.Statement())
		expect(number, wanted, query.Statement())
	}
	expectNumber(session.Query(fmt.Sprintf(transfer, 10)), 100)
	// gocql prepares a statement that begins with BEGIN, and sends its values, only if its last word
	// is "batch".
	bound := fmt.Sprintf(transfer, "?") + " -- batch"
	expectNumber(session.Query(bound, 20, 20, 20), 90)
	expectNumber(session.Query(bound, 71, 71, 71), 70)
	expectNumber(session.Query("SELECT balance FROM driver.accounts WHERE id = 2"), 130)
	fmt.Println("transactions: with literals and with bound values")
}
