//! Runs nodes as real processes on loopback addresses, for the integration tests and the benchmarks.
//!
//! A [`Network`] reserves the addresses of one cluster. A [`Process`] starts, signals and stops one node, and
//! [`until`] polls a condition, such as readiness. The tests and the benchmarks each build a cluster from these
//! parts, with their own settings and their own definition of readiness. A [`DelayProxy`] makes one node slow,
//! and its [`ReplyGate`] holds streaming.
//!
//! [`cassandra`] runs Apache Cassandra, and [`tools`] installs other third-party programs. [`bucket`] imitates S3.

pub mod bucket;
pub mod cassandra;
mod gate;
mod network;
mod process;
mod proxy;
mod server;
pub mod tools;
mod wait;

pub use gate::ReplyGate;
pub use network::{CLIENT_PORT, HTTP_PORT, INTERNODE_PORT, NATIVE_PORT, Network};
pub use process::{Limits, Process, SUPERUSER, SUPERUSER_PASSWORD, program, signal, skipped};
pub use proxy::{Delay, DelayProxy};
pub use server::{binary, cargo, example};
pub use wait::{until, until_count};
