# Additional settings of the source, with names that Cassandra 3.11, 4.1 and 5.0 all accept.
num_tokens: 4
auto_snapshot: false
authenticator: PasswordAuthenticator
authorizer: CassandraAuthorizer
enable_materialized_views: true
enable_user_defined_functions: true
# The tests share the processors with other servers.
request_timeout_in_ms: 60000
read_request_timeout_in_ms: 60000
range_request_timeout_in_ms: 60000
write_request_timeout_in_ms: 60000
counter_write_request_timeout_in_ms: 60000
# This section comes last because cassandra.rs appends the path of the keystore.
client_encryption_options:
  enabled: true
  store_type: PKCS12
  keystore_password: cassandra
