//! Stores repair watermarks and exchanges them with other replicas. Tombstones older than a range's watermark may be
//! purged.
//!
//! [`RepairWatermarks`] has the rules, and `services/repair/session.rs` compares the replicas.

use super::LocalReplica;
use super::storage_error::StorageError;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use crate::context::published::Published;
use crate::context::state_files;
use quorate_cluster::{Access, Level, Metadata, TableSchema};
use quorate_data::EncodedMutation;
use quorate_engine::prelude::*;
use quorate_internode::RangeCommand;
use quorate_repair::{
    ComparisonHistory, PAGE_TIMEOUT, RepairWatermark, RepairWatermarks, ReplicaState,
    WatermarkError, WatermarkReport, replicated_grace_secs,
};
use quorate_types::sync::lock;
use quorate_types::{Epoch, FailureReason, NowInSeconds, TableId, Token, TokenRange};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// The repair state of this node's ranges.
pub(crate) struct RepairState {
    watermarks: Published<RepairWatermarks>,
    history: Mutex<ComparisonHistory>,
    /// The reason why the last repair of a range failed, by table and end token.
    failures: Mutex<BTreeMap<(TableId, Token), String>>,
    /// Whether a write of the watermarks is scheduled.
    is_persist_scheduled: AtomicBool,
    /// The time that `participation.rs` last stored in this run. The lock is held during the write.
    pub(super) participation: tokio::sync::Mutex<u32>,
}

impl RepairState {
    pub(crate) fn load<W: World>(world: &W, delay: Duration) -> Result<Self, StorageError> {
        let delay_secs = u32::try_from(delay.as_secs()).unwrap_or(u32::MAX);
        let watermarks = state_files::WATERMARKS
            .load(world, |bytes| RepairWatermarks::decode(delay_secs, &bytes))?;
        Ok(Self {
            watermarks: Published::new(watermarks.unwrap_or(RepairWatermarks::new(delay_secs))),
            history: Mutex::default(),
            failures: Mutex::default(),
            is_persist_scheduled: AtomicBool::new(false),
            participation: tokio::sync::Mutex::new(0),
        })
    }

    /// Removes the stored watermarks of all tables but those that satisfy `is_kept`, before the node starts.
    pub(crate) async fn retain_stored<W: World>(
        world: &W,
        delay: Duration,
        is_kept: impl Fn(TableId) -> bool,
    ) -> Result<(), StorageError> {
        let state = Self::load(world, delay)?;
        state.change(|watermarks| watermarks.retain(&is_kept));
        let bytes = state.watermarks.shared().load().encode();
        Ok(world
            .persist_blob(state_files::WATERMARKS.name, bytes.into())
            .await?)
    }

    pub(crate) fn failures(&self) -> MutexGuard<'_, BTreeMap<(TableId, Token), String>> {
        lock(&self.failures)
    }

    pub(crate) fn history(&self) -> MutexGuard<'_, ComparisonHistory> {
        lock(&self.history)
    }

    fn change(&self, change: impl Fn(&mut RepairWatermarks)) {
        self.watermarks.shared().rcu(|watermarks| {
            let mut watermarks = RepairWatermarks::clone(watermarks);
            change(&mut watermarks);
            watermarks
        });
    }
}

impl<W: World> LocalReplica<W> {
    pub(crate) fn repair_state(&self) -> &RepairState {
        &self.repair_state
    }

    /// Returns the time, in seconds, before which tombstones may be purged throughout a range. Reads omit
    /// them, and tombstone GC removes them.
    pub(crate) fn purge_before(
        &self,
        metadata: &Metadata,
        table: &TableSchema,
        range: TokenRange,
    ) -> u32 {
        if metadata.catch_up.late_parts.contains_key(&table.id) {
            return 0; // CU4
        }
        let now = self.context.clock.now_in_seconds();
        let by_age = metadata.purge_by_age(table, now);
        by_age.unwrap_or_else(|| {
            self.repair_state()
                .watermarks
                .with(|watermarks| watermarks.purge_before(table.id, range, now))
        })
    }

    /// Returns the time, in seconds, before which decided Paxos state may be purged throughout a range. Even a single
    /// replica uses only recorded cutoffs, because [`Self::paxos_floor_micros`] must cover them.
    pub(crate) fn paxos_purge_before(&self, table: TableId, range: TokenRange) -> u32 {
        let now = self.context.clock.now_in_seconds();
        let cutoff = self
            .repair_state()
            .watermarks
            .shared()
            .load()
            .purge_before(table, range, now);
        if self.context.peek().level >= Level::PAXOS_PURGE && cutoff <= now.0 {
            cutoff
        } else {
            0
        }
    }

    /// Returns an upper bound on the ballots whose state may have been purged, or will be without another repair.
    pub(crate) fn paxos_floor_micros(&self, table: TableId, token: Token) -> u64 {
        let newest = self.newest_watermark(table, TokenRange::only(token));
        (u64::from(newest.purge_before_secs) * 1_000_000).saturating_sub(1)
    }

    /// Returns the minimum lifetime of a tombstone in seconds. This is also the maximum age of a late write,
    /// which could otherwise resurrect deleted data. For a replicated table, see [`replicated_grace_secs`].
    pub(crate) fn grace_secs(&self, table: &TableSchema) -> u32 {
        let grace_secs = table.options.gc_grace_secs();
        if self
            .context
            .cluster
            .with_metadata(|metadata| metadata.can_purge_by_age(table))
        {
            return grace_secs;
        }
        let config = &self.context.config;
        replicated_grace_secs(grace_secs, config.hints.window, config.purge_delay)
    }

    /// Returns the newest watermark of a range.
    pub(crate) fn newest_watermark(&self, table: TableId, range: TokenRange) -> RepairWatermark {
        self.repair_state()
            .watermarks
            .shared()
            .load()
            .newest(table, range)
    }

    /// Persists the watermarks, so that this node never accepts a late write whose tombstone it has purged.
    pub(crate) async fn persist_watermarks(&self) -> Result<(), StorageError> {
        let metadata = self.context.current_metadata();
        let repair_state = self.repair_state();
        repair_state
            .change(|watermarks| watermarks.retain(|table| metadata.table_by_id(table).is_some()));
        let bytes = repair_state.watermarks.shared().load().encode();
        Ok(self
            .context
            .world
            .persist_blob(state_files::WATERMARKS.name, bytes.into())
            .await?)
    }

    /// Like [`Self::persist_watermarks`], but after a delay that batches the changes. A node that lost its
    /// watermarks would return tombstones that the others omit, and cause read repairs until the next repair.
    fn persist_watermarks_soon(self: &Arc<Self>) {
        if self
            .repair_state()
            .is_persist_scheduled
            .swap(true, Ordering::Relaxed)
        {
            return;
        }
        let replica = self.clone();
        self.context.world.spawn(async move {
            replica.context.world.sleep(replica.context.config.purge_delay / 2).await;
            replica.repair_state().is_persist_scheduled.store(false, Ordering::Relaxed);
            if let Err(why) = replica.persist_watermarks().await {
                tracing::warn!(why = why.to_string(), "failed to store the repair times; after a restart, tombstone GC may wait for another repair");
            }
        });
    }

    /// Records, for each range, the time before which tombstones are about to be purged by age alone.
    pub(crate) fn record_age_cutoffs(&self, ranges: &[(TableId, TokenRange, u32)]) {
        let now = self.context.clock.now_in_seconds();
        self.repair_state().change(|watermarks| {
            for (table, range, purge_before_secs) in ranges {
                let watermark = RepairWatermark {
                    purge_before_secs: *purge_before_secs,
                    received_at: NowInSeconds::default(),
                };
                watermarks.record(*table, *range, watermark, now);
            }
        });
    }

    /// Removes the watermarks of these ranges. This must precede deleting their rows, to which the watermarks
    /// refer.
    pub(crate) async fn remove_watermarks(
        &self,
        ranges: &BTreeMap<TableId, Vec<TokenRange>>,
    ) -> Result<(), StorageError> {
        self.repair_state().change(|watermarks| {
            for (table, ranges) in ranges {
                watermarks.remove(*table, ranges);
            }
        });
        self.persist_watermarks().await
    }

    /// Applies repair data, unless tombstones that cover it may have been purged since it was read.
    pub(crate) async fn apply_repair(
        self: &Arc<Self>,
        mutation: EncodedMutation,
        read_at: NowInSeconds,
    ) -> Result<(), PeerFailure> {
        let _place = self
            .queue_shares
            .copies
            .enter_within(&self.context.world, mutation.bytes().len(), PAGE_TIMEOUT)
            .await?;
        let (table, token) = (mutation.table, mutation.token());
        let watermarks = self.repair_state().watermarks.shared().load_full();
        if watermarks.is_read_before_watermark(
            table,
            token,
            read_at,
            self.context.clock.now_in_seconds(),
        ) {
            let message = "the repair data was rejected as too old: tombstones that cover it may have been purged since it was read";
            return Err(PeerFailure::new(FailureReason::Timeout, message));
        }
        self.apply_planned(Access::Read, mutation).await
    }

    /// Executes a range command unless the range has started to move, and returns the range's repair state on
    /// this node. Refuses to raise the watermark of a range that is being recovered, because only the old watermark
    /// shows that the range must be emptied (**RC2**).
    pub(crate) async fn state_of_range(
        self: &Arc<Self>,
        (table, epoch): (TableId, Epoch),
        range: TokenRange,
        command: RangeCommand,
    ) -> Result<ReplicaState, PeerFailure> {
        if let RangeCommand::SetWatermark(report) = command
            && self.context.fence.is_recovering(table, range)
            && report.purge_before_secs > self.newest_watermark(table, range).purge_before_secs
        {
            return Err(WatermarkError::OutdatedRows.into());
        }
        self.execute_range_command((table, epoch), range, command)
            .await
    }

    /// Sets the watermark of a range that recovery has just emptied.
    pub(crate) async fn set_watermark_of_emptied(
        self: &Arc<Self>,
        planned: (TableId, Epoch),
        range: TokenRange,
        report: WatermarkReport,
    ) -> Result<(), PeerFailure> {
        let command = RangeCommand::SetWatermark(report);
        self.execute_range_command(planned, range, command)
            .await
            .map(drop)
    }

    async fn execute_range_command(
        self: &Arc<Self>,
        (table, epoch): (TableId, Epoch),
        range: TokenRange,
        command: RangeCommand,
    ) -> Result<ReplicaState, PeerFailure> {
        let admitted = self.admit_planned(Access::Write, (table, epoch), || range);
        let admitted = admitted.ok_or_else(PeerFailure::stale)?;
        let now = self.context.clock.now_in_seconds();
        match command {
            RangeCommand::GetState => {}
            RangeCommand::Flush => {
                self.context.engine().flush(Some(table)).await?;
                self.record_participation().await;
            }
            RangeCommand::SetWatermark(message) => {
                let watermark = message.accept(now)?;
                self.repair_state()
                    .change(|watermarks| watermarks.record(table, range, watermark, now));
                self.persist_watermarks_soon();
                self.repair_state().failures().remove(&(table, range.end()));
            }
        }
        let mark = self.context.engine().write_mark(table, range).await?;
        if !self.is_still_valid(admitted) {
            return Err(PeerFailure::stale());
        }
        let watermarks = self.repair_state().watermarks.shared().load();
        Ok(ReplicaState {
            watermark: WatermarkReport::of(watermarks.newest(table, range), now),
            watermark_boundary: watermarks.first_boundary(table, range),
            mark,
            is_recovering: self.context.fence.is_recovering(table, range),
        })
    }

    /// Removes expired comparisons, and the failures of dropped tables.
    pub(crate) fn expire_repair_history(&self) {
        let exists = |table| self.context.peek().table_by_id(table).is_some();
        self.repair_state()
            .failures()
            .retain(|(table, _), _| exists(*table));
        let now = self.context.now();
        self.repair_state().history().expire(now);
    }
}

impl From<WatermarkError> for PeerFailure {
    fn from(error: WatermarkError) -> Self {
        let reason = match error {
            WatermarkError::ClockSkew => FailureReason::Unknown,
            WatermarkError::ReplicaRestarted | WatermarkError::OutdatedRows => {
                FailureReason::NodeDown
            }
        };
        Self::new(reason, &error.to_string())
    }
}
