//! The change feeds of a cluster. Each has a log table in the keyspace of its base table, which is therefore replicated,
//! moved and repaired like any other.

pub mod log_table;

use crate::{Metadata, TableSchema};
use quorate_data::change::FeedId;
use quorate_types::{Epoch, HostId, TableId, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The part of the metadata that change feeds use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FeedMetadata {
    /// Whether any table has ever had a feed.
    pub is_used: bool,
    /// A time shortly before the cluster's first feed, in milliseconds since 1970.
    pub generation_millis: Option<u64>,
    /// The feeds by base table.
    pub by_table: BTreeMap<TableId, Feed>,
    /// The nodes that have left, but have not confirmed the handover of their outboxes.
    pub departed: BTreeSet<HostId>,
}

/// The change feed of one table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Feed {
    /// Its identity.
    pub id: FeedId,
    /// The table that stores its log.
    pub log: TableId,
    /// The latest nodes that may have lost unpublished changes, with the epoch at which that was recorded.
    pub losses: BTreeMap<HostId, Epoch>,
}

/// A log entry about change feeds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FeedChange {
    /// Sets [`FeedMetadata::generation_millis`], unless it is set.
    BeginGeneration {
        /// The time.
        millis: u64,
    },
    /// Records that a node may have lost unpublished changes.
    RecordLoss {
        /// The node.
        host: HostId,
        /// The base tables.
        tables: BTreeSet<TableId>,
    },
    /// Removes a node from [`FeedMetadata::departed`], if it is there.
    EndDeparture {
        /// The node.
        host: HostId,
        /// Whether its outboxes are empty. If not, every feed records a loss.
        has_handed_over: bool,
    },
}

impl TableSchema {
    /// Returns the name of the base table, if this is the log of a change feed.
    #[inline]
    pub fn feed_base_name(&self) -> Option<&str> {
        if self.id.is_feed_log() {
            self.name.strip_suffix(log_table::NAME_SUFFIX)
        } else {
            None
        }
    }

    /// Returns the error for a statement that would modify the log of a change feed.
    pub fn read_only_log_message(&self) -> String {
        format!(
            "Table {} is the log of a change feed, and is read-only; use the cdc option of its base table to change or remove it",
            self.full_name()
        )
    }
}

impl Metadata {
    /// Returns the change feed of a table.
    #[inline]
    pub fn feed_of(&self, table: TableId) -> Option<&Feed> {
        self.feeds.by_table.get(&table)
    }

    /// Returns the base table of a change feed's log.
    pub fn base_of_log(&self, log: &TableSchema) -> Option<&Arc<TableSchema>> {
        self.table(&log.keyspace, log.feed_base_name()?).ok()
    }

    /// Returns whether the nodes that satisfy `has` are a read quorum throughout a range of a table, in each datacenter in
    /// which one is up. A part of the range is exempt if all its replicas are down.
    pub fn has_read_quorums(
        &self,
        table: TableId,
        range: TokenRange,
        has: impl Fn(HostId) -> bool,
        is_up: impl Fn(HostId) -> bool,
    ) -> bool {
        if self.present_nodes().all(|node| has(node.host_id)) {
            return true;
        }
        let mut sets = self
            .parts_of(range)
            .filter_map(|part| self.replicas_in(table, part.end()));
        sets.all(|set| {
            let scopes = || set.current_side().datacenters().chain([None]);
            let is_met = |scope| set.intersects_write_quorums(scope, &has);
            let is_down = set
                .all()
                .all(|replica| !has(replica.host_id) && !is_up(replica.host_id));
            is_down
                || scopes().any(is_met)
                    && scopes()
                        .all(|scope| is_met(scope) || !set.intersects_write_quorums(scope, &is_up))
        })
    }

    /// Returns whether a TRUNCATE may discard a change that was planned at `epoch` and enters an outbox only now.
    pub fn may_discard_changes(&self, table: TableId, epoch: Epoch) -> bool {
        (self.truncating.contains_key(&table) || self.is_outdated(table, epoch))
            && self.feed_of(table).is_some()
    }
}
