//! Driver tests: the proto files suffice to write a driver in any language, and Cassandra's drivers and tools
//! work unchanged.

mod application;
mod applications;
mod canary;
mod clients;
mod cqlsh;
mod default_grpc_client;
mod documented_certificates;
mod examples;
mod forwarding;
mod go;
mod java;
mod latte;
mod libraries;
mod logins;
mod manual;
mod native_python;
mod node;
mod ordinary_role;
mod paused_node;
mod python;
mod restarts;
mod scylla;
mod scylla_cdc;
mod scylla_secured;
mod secured;
mod services;
mod shell;
mod slow_clients;
mod steady;
mod topology_changes;
mod typed_rows;
mod zipkin;
