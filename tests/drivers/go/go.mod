// The Go driver's test program; built by the test beside it, not a module of its own use.
module quorate/tests/drivers/go

go 1.27.0

require (
	github.com/apache/cassandra-gocql-driver/v2 v2.2.0
	gopkg.in/inf.v0 v0.9.1
)

require (
	github.com/golang/snappy v1.0.0 // indirect
	github.com/pierrec/lz4/v4 v4.2.1 // indirect
)
