//! The change feeds of a cluster. Each has a log table in the keyspace of its base table, which is therefore replicated,
//! moved and repaired like any other.

mod columns;
pub mod log_table;
mod retention;

pub use columns::ChosenColumns;
pub use retention::{EarlierTtl, Retention};

use crate::{Keyspaces, Level, Metadata, TableSchema, Topology};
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
    /// The latest retention periods that it had before the current one, from the oldest.
    pub earlier_ttls: Vec<EarlierTtl>,
    /// The *ID watermark*: no node has a copy of a change that was published before this time, in microseconds since
    /// 1970. The log need not keep the IDs of those changes.
    pub id_watermark: u64,
}

impl Feed {
    /// Returns the retention periods of this feed, which belongs to `base`.
    pub fn retention(&self, base: &TableSchema) -> Retention<'_> {
        Retention {
            ttl_secs: base.options.cdc.unwrap_or_default().ttl_secs,
            earlier: &self.earlier_ttls,
        }
    }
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
    /// Raises [`Feed::id_watermark`].
    RaiseIdWatermarks {
        /// The watermarks by log table, which identifies a feed even if it has been replaced meanwhile.
        watermarks: BTreeMap<TableId, u64>,
    },
}

impl FeedChange {
    /// Describes the applied entry for the log and the event history.
    pub fn describe(&self) -> String {
        match self {
            Self::BeginGeneration { .. } => "recorded the time of the first change feed".to_owned(),
            Self::RaiseIdWatermarks { .. } => {
                "allowed change feeds to delete old change IDs".to_owned()
            }
            Self::EndDeparture {
                host,
                has_handed_over: true,
            } => format!("node {host} handed over its unpublished changes"),
            Self::RecordLoss { host, .. } | Self::EndDeparture { host, .. } => {
                format!("recorded that node {host} may have lost unpublished changes")
            }
        }
    }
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
        self.feeds.feed_of(table)
    }

    /// Returns whether the entry that led here from `before` enables a feed or changes its `ttl`, and must therefore be
    /// [dated](crate::Transformation::Dated).
    pub fn needs_date(&self, before: &Self) -> bool {
        self.level >= Level::FEED_TIMES
            && self.feeds.by_table.iter().any(|(table, feed)| {
                let options = |metadata: &Self| metadata.table_by_id(*table)?.options.cdc;
                feed.id.epoch > before.epoch || options(self) != options(before)
            })
    }

    /// Returns whether a TRUNCATE may discard a change that was planned at `epoch` and enters an outbox only now.
    pub fn may_discard_changes(&self, table: TableId, epoch: Epoch) -> bool {
        (self.truncating.contains_key(&table) || self.is_outdated(table, epoch))
            && self.feed_of(table).is_some()
    }
}

impl Topology<'_> {
    /// Returns whether the nodes that satisfy `has` are a read quorum throughout a range of a table, in each datacenter in
    /// which one is up. A part of the range is exempt if all its replicas are down.
    pub fn has_read_quorums(
        &self,
        table: TableId,
        range: TokenRange,
        has: impl Fn(HostId) -> bool,
        is_up: impl Fn(HostId) -> bool,
    ) -> bool {
        if self.nodes.present_nodes().all(|node| has(node.host_id)) {
            return true;
        }
        let mut sets = self
            .placements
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
}

impl FeedMetadata {
    /// Returns the change feed of a table.
    #[inline]
    pub fn feed_of(&self, table: TableId) -> Option<&Feed> {
        self.by_table.get(&table)
    }

    /// Returns whether a hint or a logged batch is older than the ID watermark of its table's feed. It then comes from an
    /// old copy of a disk, and its change has been published.
    pub fn precedes_id_watermark(
        &self,
        table: TableId,
        created_millis: u64,
        now_millis: u64,
    ) -> bool {
        self.feed_of(table).is_some_and(|feed| {
            // A watermark in the future comes from a wrong clock, and would cover new writes.
            let watermark_millis = feed.id_watermark / 1_000;
            created_millis < watermark_millis && watermark_millis <= now_millis
        })
    }
}

impl Keyspaces {
    /// Returns the base table of a change feed's log.
    pub fn base_of_log(&self, log: &TableSchema) -> Option<&Arc<TableSchema>> {
        self.table(&log.keyspace, log.feed_base_name()?).ok()
    }
}
