//! The harness for the integration tests, which run clusters of real processes.
//!
//! Each sibling directory is one test suite: `consistency`, `durability`, `membership`, `cql`, `drivers`,
//! `untrusted` (hostile clients), `limits`, `compatibility`, `diagnostics`, `migration`, `console` and `matrix`.
//! A test describes its nodes with a [`Setup`]
//! and receives a [`Cluster`] whose nodes see each other as up. It then stops, kills, pauses or moves nodes,
//! and sends requests through the Rust driver or, to address one node, through [`Direct`] or [`native`].
//!
//! Clusters are isolated: each has its own loopback addresses (127.0.X.1 and up). Instead of sleeping for a
//! fixed time, tests use [`until`] to poll a condition, and [`until_count`] to wait for an amount of work. When a
//! test fails, the logs of its nodes are printed and kept.
//! The code that runs the processes is in `quorate-harness`, which the benchmarks share.
//!
//! `QUORATE_BIN` names the binary under test. Without it, the tests have cargo bring the server up to date.

mod admission;
mod cluster;
mod direct;
mod errors;
mod failure;
mod files;
pub mod go;
pub mod http;
pub mod native;
mod preload;
mod releases;
mod security;
mod webhook;

pub use cluster::{Cluster, Setup, with_cluster, with_owned_cluster};
pub use direct::{Direct, Refusal, integer, rows_of, text, wire};
pub use errors::{fails_with, fails_with_any};
pub use files::{copy_directory, paths_below};
pub use preload::preloading_program;
pub use quorate_client::proto;
pub use quorate_harness::{
    Delay, ReplyGate, SUPERUSER, SUPERUSER_PASSWORD, binary, program, signal, skipped, until,
    until_count,
};
pub use quorate_random::Random;
pub use releases::old_release;
pub use security::{CertificateDefect, Security};
pub use webhook::{Post, Webhook};
