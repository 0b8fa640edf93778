// The versions from which the tests build images.go and the replicator example of scylla-cdc-go.
module quorate/tests/drivers/scylla_cdc

go 1.27.0

require (
	github.com/gocql/gocql v1.17.0
	github.com/scylladb/scylla-cdc-go v1.2.1
)

require (
	github.com/klauspost/compress v1.21.0 // indirect
	golang.org/x/sync v0.25.0 // indirect
	gopkg.in/inf.v0 v0.9.1 // indirect
)

replace github.com/gocql/gocql => github.com/scylladb/gocql v1.21.0

tool github.com/scylladb/scylla-cdc-go/examples/replicator
