//! The promise: the proto is enough to write a driver in any language, and the drivers and tools that
//! were written for Cassandra work unchanged.

mod application;
mod canary;
mod clients;
mod cqlsh;
mod default_grpc_client;
mod documented_certificates;
mod examples;
mod go;
mod java;
mod latte;
mod manual;
mod moving;
mod native_python;
mod node;
mod python;
mod restarting;
mod scylla;
mod scylla_secured;
mod secured;
mod services;
mod slow_clients;
mod steady;
mod zipkin;
