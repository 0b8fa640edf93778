# Additional settings of Cassandra 6, for the transactions.
num_tokens: 4
auto_snapshot: false
accord:
  enabled: true
# The test may share the processors with other work.
request_timeout: 60s
read_request_timeout: 60s
range_request_timeout: 60s
write_request_timeout: 60s
