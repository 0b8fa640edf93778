//! The entries of the slow-query log and of the list of running queries. They contain no values, and no key
//! but that of a contended partition.

use super::{StepTime, involves_replicas};
use crate::Partition;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;

/// The number of entries that a node keeps.
const ENTRIES_MAX: usize = 1_000;
/// The number of replicas in an entry. A scan may contact every node.
const REPLICAS_MAX: usize = 9;
/// The length at which the name of a role is cut.
const ROLE_BYTES_MAX: usize = 256;

/// A request that took at least `slow_query_ms`. Each page of a result is one request.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlowQuery {
    /// The coordinator's address.
    pub node: String,
    /// The start, in milliseconds since 1970.
    pub started_millis: u64,
    /// The time until the coordinator had the response.
    pub duration_micros: u64,
    /// The estimated part of it that was spent waiting for other requests, disks or the network.
    pub waiting_micros: u64,
    /// The redacted text.
    pub statement: String,
    /// The keyspace of `table`.
    pub keyspace: String,
    /// The first table that the statement reads or writes, or an empty string.
    pub table: String,
    /// The client's role, if authentication is enabled.
    pub role: Option<String>,
    /// The client's IP address.
    pub client: Option<String>,
    /// The consistency level.
    pub consistency: String,
    /// `ok`, or the name of the error.
    pub outcome: String,
    /// Whether the statement needs `ALLOW FILTERING`.
    pub filtering: bool,
    /// The live rows that were examined. A row counts once, however many replicas read it.
    pub rows_scanned: u64,
    /// The rows in the response.
    pub rows_returned: u64,
    /// The tombstones that were read, counted as for `rows_scanned`.
    pub tombstones: u64,
    /// The steps, whose times add up to the duration.
    pub steps: Vec<StepTime>,
    /// The replicas, slowest first.
    pub replicas: Vec<ReplicaTime>,
    /// The W3C trace id, if the client sent one.
    pub trace_id: Option<String>,
    /// The partition for whose lock, or in whose queue of LWTs, the request waited longest.
    pub contended: Option<Partition>,
    /// The service level in whose queue it waited.
    pub service_level: Option<String>,
}

/// The slowest reply of one replica to a request.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicaTime {
    /// The replica's address.
    pub node: String,
    /// Its answer as in a receipt, such as `acknowledged`, `digest` or `no answer yet`.
    pub answer: String,
    /// The time for which the coordinator waited.
    pub micros: u64,
    /// The part of that time that was spent on the replica, if the replica reported it.
    pub service_micros: Option<u64>,
    /// The live rows that it examined for this reply, if known.
    pub rows_scanned: Option<u64>,
    /// The tombstones that it read for this reply, if known.
    pub tombstones: Option<u64>,
}

/// A request in progress.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RunningQuery {
    /// The coordinator's address.
    pub node: String,
    /// A number that is unique among the coordinator's requests in progress.
    pub id: u64,
    /// The time since the start.
    pub running_micros: u64,
    /// The redacted text.
    pub statement: String,
    /// The keyspace of `table`.
    pub keyspace: String,
    /// The first table that the statement reads or writes, or an empty string.
    pub table: String,
    /// The live rows that its finished reads have examined.
    pub rows_scanned: u64,
    /// The tombstones that they have read.
    pub tombstones: u64,
}

impl SlowQuery {
    /// Returns the step that took the longest.
    pub fn slowest_step(&self) -> Option<&StepTime> {
        self.steps.iter().max_by_key(|step| step.micros)
    }

    /// Returns the slowest replica, unless the step does not depend on the speed of replicas.
    pub fn replica_of(&self, step: &StepTime) -> Option<&ReplicaTime> {
        if involves_replicas(&step.name) {
            self.replicas.first()
        } else {
            None
        }
    }
}

/// The most recent slow queries of a node. A clone shares the entries.
#[derive(Debug, Clone, Default)]
pub struct SlowQueryLog(VecDeque<Arc<SlowQuery>>);

impl SlowQueryLog {
    /// Adds an entry, and evicts the oldest if the log is full.
    pub fn push(&mut self, mut query: SlowQuery) {
        query.replicas.truncate(REPLICAS_MAX);
        query.replicas.shrink_to_fit();
        if let Some(role) = &mut query.role {
            role.truncate(role.floor_char_boundary(ROLE_BYTES_MAX));
            role.shrink_to_fit();
        }
        self.0.truncate(ENTRIES_MAX - 1);
        self.0.push_front(Arc::new(query));
    }

    /// Returns the entries, newest first.
    pub fn entries(&self) -> Vec<SlowQuery> {
        self.0.iter().map(|query| SlowQuery::clone(query)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_keeps_the_newest_entries_and_bounds_each() {
        let mut log = SlowQueryLog::default();
        for started_millis in 0..1_500 {
            log.push(SlowQuery {
                started_millis,
                role: Some("€".repeat(1_000)),
                replicas: vec![ReplicaTime::default(); 100],
                ..SlowQuery::default()
            });
        }
        let entries = log.entries();
        assert!(
            entries
                .iter()
                .map(|query| query.started_millis)
                .eq((500..1_500).rev())
        );
        assert_eq!(entries[0].replicas.len(), REPLICAS_MAX);
        assert_eq!(entries[0].role, Some("€".repeat(85)));
    }
}
