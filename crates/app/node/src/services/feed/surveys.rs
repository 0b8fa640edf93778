//! Answers surveys: how old the copies of published changes on this node can be (**CF7**), and when its ranges were repaired.
//!
//! A copy of a published change can be in an outbox, a hint, a logged batch or an undecided Paxos proposal.

use super::late_writes::LateWrites;
use super::losses::LossNotes;
use crate::World;
use crate::context::NodeContext;
use crate::replica::LocalReplica;
use quorate_cluster::{Metadata, TableSchema};
use quorate_engine::prelude::*;
use quorate_feed::Repairs;
use quorate_types::TableId;
use std::sync::Arc;

/// Computes this node's answers to surveys.
pub(super) struct SurveyResponder<W: World> {
    context: Arc<NodeContext<W>>,
    replica: Arc<LocalReplica<W>>,
    late_writes: Arc<LateWrites<W>>,
    losses: Arc<LossNotes>,
}

impl<W: World> SurveyResponder<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        replica: &Arc<LocalReplica<W>>,
        late_writes: &Arc<LateWrites<W>>,
        losses: &Arc<LossNotes>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            replica: replica.clone(),
            late_writes: late_writes.clone(),
            losses: losses.clone(),
        })
    }

    /// Returns for each base table a time such that this node has no copy of a change that was published earlier.
    pub(super) async fn copies_since(&self, tables: &[TableId]) -> Vec<u64> {
        let context = &self.context;
        let surveyed = tables.iter().copied().collect();
        let losses = self.losses.unrecorded(&context.world, surveyed).await;
        let has_late_writes = self.late_writes.has_old();
        let metadata = context.current_metadata();
        let answer = |table: &TableId| {
            // A loss must be in the metadata log first, where it voids the previous survey.
            let has_loss = context.fence.covers(*table) || losses.tables.contains(table);
            match metadata.table_by_id(*table) {
                Some(schema) if !has_late_writes && !has_loss => {
                    let outboxes = context.engine().outboxes(*table);
                    let times = outboxes.iter().map(|outbox| outbox.oldest_micros);
                    times.fold(self.proposals_since(&metadata, schema), u64::min)
                }
                _ => 0,
            }
        };
        tables.iter().map(answer).collect()
    }

    /// Returns a time such that no undecided proposal on this node has a change that was published earlier. Finding those
    /// proposals would need a scan, but a repair replaces each one that another replica has applied.
    fn proposals_since(&self, metadata: &Metadata, table: &TableSchema) -> u64 {
        // A single replica has no such proposal. Without background repair, waiting for one could keep the IDs forever.
        if metadata.topology().can_purge_by_age(table)
            || self.context.live.repair_interval().is_none()
        {
            return u64::MAX;
        }
        self.repairs_of_ranges(metadata, table)
            .iter()
            .map(|range| range.repaired_secs * 1_000_000)
            .fold(u64::MAX, u64::min)
    }

    /// Returns for each range of this node the start of its last repair, or zero, and its watermark.
    fn repairs_of_ranges(&self, metadata: &Metadata, table: &TableSchema) -> Vec<Repairs> {
        let grace_secs = self.replica.watermarks.grace_secs(table);
        let ranges = metadata.ranges_of(table).into_iter();
        ranges
            .filter(|(_, replicas)| replicas.contains(self.context.me()))
            .map(|(range, _)| {
                let watermark = self.replica.watermarks.newest(table.id, range);
                // The sum is the start of the repair, unless `gc_grace_seconds` has been raised since.
                let started_secs = watermark.purge_before_secs.saturating_add(grace_secs);
                Repairs {
                    repaired_secs: started_secs.min(watermark.received_at.0).into(),
                    purge_before_secs: watermark.purge_before_secs.into(),
                }
            })
            .collect()
    }

    /// Returns the oldest repair and the newest watermark among this node's ranges of a table.
    pub(super) fn repairs_of(&self, table: TableId) -> Repairs {
        let metadata = self.context.current_metadata();
        let (Some(schema), Some(feed)) = (metadata.table_by_id(table), metadata.feed_of(table))
        else {
            return Repairs::NONE;
        };
        // A single replica has all deletions.
        if metadata.topology().can_purge_by_age(schema) {
            return Repairs::NONE;
        }
        let mut all = Repairs::NONE;
        for mut range in self.repairs_of_ranges(&metadata, schema) {
            // The first repair of a new table must not end its rescans, and the time of its creation is unknown.
            if range.repaired_secs == 0 {
                range.repaired_secs = feed.id.began_micros.unwrap_or(0) / 1_000_000;
            }
            all = all.merge(range);
        }
        all
    }
}
