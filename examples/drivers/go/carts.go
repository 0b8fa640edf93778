// Writes and reads a row of the tutorial's table. See docs/develop/drivers.md.
package main

import (
	"fmt"
	"log"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
)

func main() {
	config := gocql.NewCluster("127.0.0.1")
	config.Consistency = gocql.LocalQuorum
	config.PoolConfig.HostSelectionPolicy = gocql.TokenAwareHostPolicy(gocql.DCAwareRoundRobinPolicy("dc1"))
	config.RetryPolicy = &gocql.SimpleRetryPolicy{NumRetries: 3}
	session, err := config.CreateSession()
	if err != nil {
		log.Fatal(err)
	}
	defer session.Close()

	insert := session.Query("INSERT INTO shop.carts (user, item, quantity) VALUES (?, ?, ?)", "ada", "tea", 2)
	if err := insert.Idempotent(true).Exec(); err != nil {
		log.Fatal(err)
	}

	rows := session.Query("SELECT item, quantity FROM shop.carts WHERE user = ?", "ada").Idempotent(true).Iter()
	var item string
	var quantity int
	for rows.Scan(&item, &quantity) {
		fmt.Println(item, quantity)
	}
	if err := rows.Close(); err != nil {
		log.Fatal(err)
	}
}
