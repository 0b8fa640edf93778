//! [`Report`], the one data model of the console, the admin tool and the virtual tables.
//!
//! A [`ReportQuery`] selects sections. Each node fills them with its own state, and the reporting node merges the
//! replies. Nodes exchange the same JSON that users receive. Unknown fields are ignored and missing ones take
//! their defaults, so fields may be added but never renamed.

mod cluster;
mod consumer;
mod disk;
mod feed;
mod history;
mod latency;
mod lock;
mod merge;
mod node;
mod partition;
mod peer;
mod query;
mod service_level;
mod settings;
mod table;
mod task;

pub use cluster::{
    BlockedChange, ClusterSummary, DatacenterReplication, KeyspaceSummary, Margin, OwedHandover,
    RepositorySummary, RingToken,
};
pub use consumer::{ConsumerReport, MemberReport};
pub use disk::DiskUsage;
pub use feed::{FeedBlocker, FeedReport, OutboxAge};
pub use history::{History, Series};
pub use latency::Latency;
pub use lock::{HeldPartition, LockReport};
pub use node::{
    Activity, CertificateExpiry, ClientReport, ConnectionError, ConnectionUse, Encryption,
    HintBacklog, NodeLog, NodeLogFilter, NodeMetrics, NodeReport, NodeStats, ProcessStats, SILENT,
    StorageStats, Supervisor, WorkerStats,
};
pub use partition::{LargePartition, Partition};
pub use peer::{PartRequest, PeerCall};
pub use query::{QueryError, ReportQuery, Section};
pub use service_level::ServiceLevelReport;
pub use settings::SettingValues;
pub use table::TableReport;
pub use task::Task;

use crate::events::Event;
use crate::finding::Finding;
use crate::links::Link;
use crate::requests::{
    ContendedPartition, ErrorStats, HotPartition, RunningQuery, SlowQuery, SlowStep, StatementStats,
};
use crate::settings::SettingReport;
use serde::{Deserialize, Serialize};

/// The state of a cluster or of one node. The sections that the query did not select are empty.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The address of the reporting node.
    pub node: String,
    /// The time of collection, in milliseconds since 1970.
    pub collected_millis: u64,
    /// Whether the other nodes were not asked, because an upgrade has not been finalized.
    pub local_only: bool,
    /// The nodes whose part is missing.
    pub missing: Vec<MissingNode>,
    /// The names of the sections from which a limit removed entries.
    pub truncated: Vec<String>,
    /// The availability of the cluster.
    pub cluster: Option<ClusterSummary>,
    /// The tokens, in ring order.
    pub ring: Vec<RingToken>,
    /// The members, by datacenter, rack and address.
    pub nodes: Vec<NodeReport>,
    /// The users' tables, by name.
    pub tables: Vec<TableReport>,
    /// The partitions with the most requests, busiest first.
    pub hot_partitions: Vec<HotPartition>,
    /// The largest partitions, largest first.
    pub large_partitions: Vec<LargePartition>,
    /// The statistics of statements, most time-consuming first.
    pub statements: Vec<StatementStats>,
    /// The errors that clients have received, beginning with those that continue.
    pub errors: Vec<ErrorStats>,
    /// The slow-query log, newest first.
    pub slow_queries: Vec<SlowQuery>,
    /// The requests in progress, oldest first.
    pub running_queries: Vec<RunningQuery>,
    /// The time of recent slow requests by step, largest first.
    pub slow_steps: Vec<SlowStep>,
    /// The partitions at which requests have recently queued, with the most waiting time first.
    pub contention: Vec<ContendedPartition>,
    /// The round-trip times between nodes, with the most unexplained delay first.
    pub links: Vec<Link>,
    /// The statistics of statements over the period of the query, most time-consuming first.
    pub statement_history: Vec<StatementStats>,
    /// The partitions that transactions have locked, oldest first, followed by those that have only commit records.
    pub locks: Vec<HeldPartition>,
    /// The change feeds, beginning with those that need attention.
    pub feeds: Vec<FeedReport>,
    /// The client connections, busiest first.
    pub clients: Vec<ClientReport>,
    /// The background work, followed by the recently finished jobs.
    pub tasks: Vec<Task>,
    /// The settings of the reporting node, or of the node that the query names.
    pub settings: Vec<SettingReport>,
    /// The settings that should be equal on all nodes but are not. They belong to the section `settings`.
    pub differing_settings: Vec<SettingValues>,
    /// The time series.
    pub history: Option<History>,
    /// The time series of the table that the query names.
    pub table_history: Option<History>,
    /// The event history, newest first.
    pub events: Vec<Event>,
    /// The faults that the health checks found, most severe first.
    pub findings: Vec<Finding>,
    /// The log filter of each node.
    pub log_filters: Vec<NodeLogFilter>,
    /// The end of each node's log.
    pub logs: Vec<NodeLog>,
    /// The metrics of each node.
    pub metrics: Vec<NodeMetrics>,
    /// The CQL statements that define the keyspaces and tables.
    pub schema: Vec<String>,
}

/// A node that did not contribute to a report.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MissingNode {
    /// The node's address.
    pub node: String,
    /// The cause, such as a timeout.
    pub reason: String,
}

impl Report {
    /// Returns the report as compact JSON.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("the keys of all maps are strings")
    }

    /// Parses a report.
    pub fn from_json(json: &[u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(json)
    }

    /// Returns the reporting node's entry in `nodes`.
    pub fn local_node(&self) -> Option<&NodeReport> {
        self.nodes.iter().find(|node| node.address == self.node)
    }
}

/// Divides, and returns zero for an empty period, because JSON has no infinity.
pub fn ratio(amount: f64, secs: f64) -> f64 {
    if secs > 0.0 { amount / secs } else { 0.0 }
}
