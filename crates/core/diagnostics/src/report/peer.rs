//! The requests that a reporting node sends to its peers. The reply to each is a [`Report`](super::Report).

use super::ReportQuery;
use serde::{Deserialize, Serialize};

/// The number of entries of one list that all nodes together send.
const CLUSTER_ENTRIES: usize = 4_000;
/// The same for tables.
const CLUSTER_TABLES: usize = 10_000;
/// The bytes of logs, or of metrics, that all nodes together send.
const CLUSTER_TEXT_BYTES: usize = 8 << 20;

/// A request to a peer's report service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PeerCall {
    /// Returns the peer's part of a report.
    Collect(PartRequest),
    /// Cancels the task with this id.
    CancelTask(String),
    /// Changes the log filter.
    SetLogFilter {
        /// The new filter, or `None` for the configured one.
        filter: Option<String>,
        /// The time after which the change expires.
        duration_secs: u64,
    },
}

/// A request for one node's part of a report.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PartRequest {
    /// The contents.
    pub query: ReportQuery,
    /// The number of nodes that are asked. They share the limits on the size of the replies equally.
    pub nodes: usize,
    /// The reporting node's time, in milliseconds since 1970.
    pub now_millis: u64,
    /// The host id of another node, to ask for the copy of its history instead of the peer's own.
    pub copy_of: Option<String>,
}

impl PartRequest {
    /// Returns the number of entries that a node may send in one list.
    pub fn entries_max(&self) -> usize {
        self.share_of(CLUSTER_ENTRIES)
            .min(self.query.limit as usize)
    }

    /// Returns the number of tables that a node may send.
    pub fn tables_max(&self) -> usize {
        self.share_of(CLUSTER_TABLES)
    }

    /// Returns the bytes of logs, or of metrics, that a node may send.
    pub fn text_bytes_max(&self) -> usize {
        self.share_of(CLUSTER_TEXT_BYTES)
    }

    fn share_of(&self, total: usize) -> usize {
        total.div_ceil(self.nodes.max(1))
    }
}

impl PeerCall {
    /// Returns the request as JSON.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a request has no maps")
    }

    /// Parses a request.
    pub fn from_json(json: &[u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(json)
    }
}
