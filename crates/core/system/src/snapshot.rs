//! The snapshot of a node's state that is the only input of [`crate::contents`].

use bytes::Bytes;
use quorate_cluster::Metadata;
use quorate_diagnostics::Report;
use quorate_types::{HostId, TableId, Token};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

/// A node's state at the time of a query.
#[derive(Debug, Clone)]
pub struct Snapshot<'a> {
    /// Nodes, tokens, keyspaces and tables.
    pub metadata: &'a Metadata,
    /// Whether the query comes from an authenticated superuser.
    pub for_superuser: bool,
    /// The node that serves the query.
    pub local: LocalNode,
    /// The nodes as gossip reports them, with or without the local node. A node that is missing
    /// here is shown from the metadata.
    pub nodes: Vec<NodeView>,
    /// The statements that are prepared.
    pub prepared: Vec<PreparedView>,
    /// The connections of clients.
    pub clients: Vec<ClientView>,
    /// Names and values of the configuration.
    pub settings: Vec<(String, String)>,
    /// Sizes of tables.
    pub sizes: Vec<SizeEstimate>,
    /// The indexes of all tables.
    pub indexes: Vec<IndexView>,
    /// The gossip state of each node.
    pub gossip: Vec<GossipView>,
    /// The requests that were traced here.
    pub traces: Vec<Arc<TraceView>>,
    /// The recent writes that were superseded on this replica.
    pub superseded: Vec<SupersededWrite>,
    /// The number of prepared statements.
    pub prepared_count: usize,
    /// The traffic on the data connections with each peer.
    pub traffic: BTreeMap<HostId, PeerTrafficView>,
    /// The [sections](crate::report_sections) of this node's report that the table shows, without the keys
    /// that the reader may not see.
    pub report: Option<&'a Report>,
}

/// The requests on the current data connections between this node and a peer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PeerTrafficView {
    /// The number of connections to the peer.
    pub connections: u64,
    /// The requests that wait to be sent.
    pub pending_count: u64,
    /// Their size.
    pub pending_bytes: u64,
    /// The requests that were sent.
    pub sent_count: u64,
    /// Their size.
    pub sent_bytes: u64,
    /// The requests that were refused because the queue was full.
    pub overload_count: u64,
}

/// A write that lost on arrival to a higher timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SupersededWrite {
    /// The table.
    pub table: TableId,
    /// The partition's token.
    pub token: Token,
    /// The time of arrival, in milliseconds since 1970.
    pub detected_millis: u64,
    /// The timestamp of the write.
    pub written: i64,
    /// The timestamp that won.
    pub winner: i64,
}

/// A request that was traced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceView {
    /// A time UUID.
    pub id: Uuid,
    /// The client's address, if known.
    pub client: Option<IpAddr>,
    /// The node that coordinated it.
    pub coordinator: SocketAddr,
    /// The duration of the request.
    pub duration: Duration,
    /// The statement, its consistency level and the like.
    pub parameters: BTreeMap<String, String>,
    /// A description of the kind of request.
    pub request: String,
    /// Milliseconds since 1970.
    pub started_millis: u64,
    /// The events, in chronological order.
    pub events: Vec<TraceEvent>,
}

/// An event in the trace of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceEvent {
    /// A time UUID; later ones sort later.
    pub id: Uuid,
    /// A description of the event.
    pub activity: String,
    /// The node on which the event occurred.
    pub source: SocketAddr,
    /// The time since the start of the request.
    pub elapsed: Duration,
    /// The component of that node that recorded the event.
    pub thread: &'static str,
}

/// The node that serves the query. Its datacenter, rack and tokens come from the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocalNode {
    /// Its identity.
    pub host_id: HostId,
    /// The gossip generation: the node's start time in seconds.
    pub generation: i32,
    /// The address advertised to CQL clients.
    pub native: SocketAddr,
    /// The address advertised to other nodes.
    pub broadcast: SocketAddr,
    /// The address on which it listens for other nodes.
    pub listen: SocketAddr,
}

/// A node as gossip shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeView {
    /// Its identity.
    pub host_id: HostId,
    /// The internode address.
    pub internode: SocketAddr,
    /// The address for CQL clients, if the node advertises one.
    pub native: Option<SocketAddr>,
    /// Whether it is running.
    pub is_up: bool,
    /// The schema version it has, when that is known.
    pub schema_version: Option<Uuid>,
}

/// A prepared statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreparedView {
    /// The id by which clients execute the statement.
    pub id: Bytes,
    /// The keyspace that was in use.
    pub keyspace: Option<String>,
    /// The statement.
    pub query: String,
}

/// A client's connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientView {
    /// The client's address.
    pub address: SocketAddr,
    /// The name of that host, when it is known.
    pub hostname: Option<String>,
    /// The options of the STARTUP message.
    pub options: BTreeMap<String, String>,
    /// The connection stage: `ESTABLISHED`, `AUTHENTICATING` or `READY`.
    pub stage: &'static str,
    /// The driver's name.
    pub driver_name: Option<String>,
    /// The driver's version.
    pub driver_version: Option<String>,
    /// The keyspace in use.
    pub keyspace: Option<String>,
    /// The native protocol version.
    pub protocol_version: u8,
    /// Number of requests received so far.
    pub request_count: u64,
    /// The TLS parameters, if the connection is encrypted.
    pub ssl: Option<SslView>,
    /// The authenticated role.
    pub username: Option<String>,
}

/// The TLS parameters of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SslView {
    /// The cipher suite.
    pub cipher_suite: String,
    /// The version of TLS.
    pub protocol: String,
}

/// The estimated size of a table in this node's primary ranges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SizeEstimate {
    /// The keyspace.
    pub keyspace: String,
    /// The table.
    pub table: String,
    /// Number of partitions.
    pub partitions: u64,
    /// Mean size of a partition in bytes.
    pub partition_bytes_mean: u64,
}

/// An index on this node.
#[derive(Debug, Clone, PartialEq)]
pub struct IndexView {
    /// The keyspace.
    pub keyspace: String,
    /// Its name.
    pub name: String,
    /// The table.
    pub table: String,
    /// The column.
    pub column: String,
    /// Whether reads use it; until then they scan.
    pub is_built: bool,
    /// The progress from 0 to 1 while the index is being built or rebuilt.
    pub building: Option<f64>,
    /// Entries that were written for it since its last build began.
    pub entries_written: u64,
}

/// The gossip state of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GossipView {
    /// The internode address.
    pub address: SocketAddr,
    /// The name of that host, or its address.
    pub hostname: String,
    /// The gossip generation: the node's start time in seconds.
    pub generation: i32,
    /// The version of its last heartbeat.
    pub heartbeat: i32,
    /// The application states that the node publishes.
    pub facts: Vec<GossipFact>,
}

/// A gossip application state: a versioned value that a node publishes about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GossipFact {
    /// A column of `system_views.gossip_info` that has a `_version` beside it: `dc`, `host_id`,
    /// `internal_address_and_port`, `load`, `native_address_and_port`, `rack`, `release_version`,
    /// `rpc_ready`, `schema` or `status_with_port`. Others are left out.
    pub name: &'static str,
    /// The value.
    pub value: String,
    /// The heartbeat version at which the value was published.
    pub version: i32,
}
