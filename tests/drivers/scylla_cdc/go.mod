// The versions from which the tests build images.go and the replicator example of scylla-cdc-go.
module quorate/tests/drivers/scylla_cdc

go 1.25.0

require (
	github.com/gocql/gocql v1.17.0
	github.com/google/uuid v1.6.0 // indirect
	github.com/klauspost/compress v1.18.4 // indirect
	github.com/scylladb/scylla-cdc-go v1.2.1
	golang.org/x/sync v0.19.0 // indirect
	gopkg.in/inf.v0 v0.9.1 // indirect
)

replace github.com/gocql/gocql => github.com/scylladb/gocql v1.17.3

tool github.com/scylladb/scylla-cdc-go/examples/replicator
