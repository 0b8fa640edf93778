# Additional settings of Cassandra.
num_tokens: 4
auto_snapshot: false
authenticator: PasswordAuthenticator
authorizer: CassandraAuthorizer
materialized_views_enabled: true
dynamic_data_masking_enabled: true
user_defined_functions_enabled: true
# Without these caches, GRANT and REVOKE take effect at once.
permissions_validity: 0ms
roles_validity: 0ms
credentials_validity: 0ms
# The test may share the processors with other work.
request_timeout: 60s
read_request_timeout: 60s
range_request_timeout: 60s
write_request_timeout: 60s
counter_write_request_timeout: 60s
cas_contention_timeout: 60s
