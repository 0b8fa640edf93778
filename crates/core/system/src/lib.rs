//! The system tables that drivers, cqlsh and tools read.
//!
//! This crate defines the system keyspaces, tables and columns, and generates each table's rows
//! from a [`Snapshot`] of the node's state. A SELECT on a system table is planned like any other,
//! against the schema that [`table`] returns, and executed by [`quorate_data::partition::read`] on
//! the rows that [`contents_for`] generates for its reads. The crate does not depend on statements, sessions, gossip
//! or the storage engine, and keeps no state between queries.
//!
//! Start with [`contents`], then `tables` for the columns.

mod catalogue;
mod contents;
mod rows;
mod selection;
mod snapshot;
mod tables;

pub use catalogue::{keyspaces, keyspaces_in, table, table_by_id, table_in};
pub use contents::{
    Contents, contents, contents_for, estimated_tables, measured_tables, primary_fraction,
    report_sections, shows_generation, shows_size_estimates, shows_table_statistics,
};
pub use quorate_cluster::is_system_keyspace;
pub use snapshot::{
    ClientView, GossipFact, GossipView, IndexView, LocalNode, NodeView, PeerTrafficView,
    PreparedView, SizeEstimate, Snapshot, SslView, SupersededWrite, TraceEvent, TraceView,
};

use quorate_cluster::Metadata;
use uuid::Uuid;

/// The Cassandra release that Quorate reports. Drivers parse it to decide which behaviour to
/// expect.
pub const RELEASE_VERSION: &str = "5.0.9";
/// The version of CQL.
pub const CQL_VERSION: &str = "3.4.7";
/// The highest version of the native protocol that is not a draft.
pub const NATIVE_PROTOCOL_VERSION: &str = "5";
/// The partitioner class name, from which drivers select their token function.
pub const PARTITIONER: &str = "org.apache.cassandra.dht.Murmur3Partitioner";

/// Returns the schema version, which drivers compare between nodes to check for schema agreement.
pub fn schema_version(metadata: &Metadata) -> Uuid {
    metadata.schema_version()
}
