//! Tests of `quorate import cassandra`, the `Load` call, and COPY with JSON Lines and Parquet.
//!
//! In the fast tier, the source of an import is the native protocol port of a Quorate node. The tests in
//! [`cassandra`] use Apache Cassandra and belong to the release tier.

mod cassandra;
mod check;
mod copy;
mod cut_over;
mod faults;
mod feeds;
mod files;
mod load;
mod rerun;
mod roles;
mod schema;
mod slow_cluster;
mod sources;
mod support;
mod to_backup;
mod transactional;
mod verify;
