//! Replica placement on the token ring, shared by nodes and the Rust driver so that both find the same replicas.
//!
//! A [`ReplicationStrategy`] says how many replicas a keyspace has in each datacenter. A [`Topology`] describes the
//! nodes on the ring, and walks the ring to choose the replicas of a range. Nodes and tokens are identified by their
//! index, so the crate does not depend on the cluster's metadata.

pub mod balance;
mod replication;
mod topology;

pub use replication::{InvalidReplication, ReplicationStrategy};
pub use topology::Topology;
