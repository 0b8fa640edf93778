//! Stores repair watermarks. Tombstones older than a range's watermark may be purged.
//!
//! [`RepairWatermarks`] has the rules, and `services/repair/session.rs` compares the replicas.

mod proposal_cutoff;

use super::storage_error::StorageError;
use crate::World;
use crate::context::published::Published;
use crate::context::{NodeContext, state_files};
use quorate_cluster::{Level, Metadata, TableSchema};
use quorate_data::{ReadCommand, ReadTarget};
use quorate_repair::{ComparisonHistory, RepairWatermark, RepairWatermarks, replicated_grace_secs};
use quorate_types::sync::lock;
use quorate_types::{NowInSeconds, TableId, Token, TokenRange};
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

/// The repair watermarks of this node, and the purge cutoffs that follow from them.
pub(crate) struct Watermarks<W: World> {
    context: Arc<NodeContext<W>>,
    repair_state: RepairState,
}

impl<W: World> Watermarks<W> {
    pub(super) fn new(context: &Arc<NodeContext<W>>, repair_state: RepairState) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            repair_state,
        })
    }

    /// Returns the watermarks of all ranges.
    pub(super) fn current(&self) -> Arc<RepairWatermarks> {
        self.repair_state.watermarks.shared().load_full()
    }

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
        let by_age = metadata.topology().purge_by_age(table, now);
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

    /// Lowers the purge cutoff of a read, so that it omits only tombstones that all replicas are known to
    /// have.
    pub(crate) fn limit_purge_cutoff(&self, mut command: ReadCommand) -> ReadCommand {
        if command.purge_before_secs > 0 {
            let range = command.target.tokens();
            let cutoff = match command.target {
                ReadTarget::PaxosStates(_) => self.paxos_purge_before(command.table, range),
                _ => self.context.cluster.with_metadata(|metadata| {
                    metadata
                        .table_by_id(command.table)
                        .map_or(0, |table| self.purge_before(metadata, table, range))
                }),
            };
            command.purge_before_secs = command.purge_before_secs.min(cutoff);
        }
        command
    }

    /// Returns an upper bound on the ballots whose state may have been purged, or will be without another repair.
    pub(crate) fn paxos_floor_micros(&self, table: TableId, token: Token) -> u64 {
        let newest = self.newest(table, TokenRange::only(token));
        (u64::from(newest.purge_before_secs) * 1_000_000).saturating_sub(1)
    }

    /// Returns the minimum lifetime of a tombstone in seconds. This is also the maximum age of a late write,
    /// which could otherwise resurrect deleted data. For a replicated table, see [`replicated_grace_secs`].
    pub(crate) fn grace_secs(&self, table: &TableSchema) -> u32 {
        let grace_secs = table.options.gc_grace_secs();
        if self
            .context
            .cluster
            .with_metadata(|metadata| metadata.topology().can_purge_by_age(table))
        {
            return grace_secs;
        }
        let config = &self.context.config;
        replicated_grace_secs(grace_secs, config.hints.window, config.purge_delay)
    }

    /// Returns the newest watermark of a range.
    pub(crate) fn newest(&self, table: TableId, range: TokenRange) -> RepairWatermark {
        self.repair_state()
            .watermarks
            .shared()
            .load()
            .newest(table, range)
    }

    /// Persists the watermarks, so that this node never accepts a late write whose tombstone it has purged.
    pub(crate) async fn persist(&self) -> Result<(), StorageError> {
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

    /// Like [`Self::persist`], but after a delay that batches the changes. A node that lost its
    /// watermarks would return tombstones that the others omit, and cause read repairs until the next repair.
    fn persist_soon(self: &Arc<Self>) {
        if self
            .repair_state()
            .is_persist_scheduled
            .swap(true, Ordering::Relaxed)
        {
            return;
        }
        let owner = self.clone();
        self.context.world.spawn(async move {
            owner.context.world.sleep(owner.context.config.purge_delay / 2).await;
            owner.repair_state().is_persist_scheduled.store(false, Ordering::Relaxed);
            if let Err(why) = owner.persist().await {
                tracing::warn!(why = why.to_string(), "failed to store the repair times; after a restart, tombstone GC may wait for another repair");
            }
        });
    }

    /// Records the watermark that a repair of a range has established.
    pub(super) fn record(
        self: &Arc<Self>,
        table: TableId,
        range: TokenRange,
        watermark: RepairWatermark,
        now: NowInSeconds,
    ) {
        self.repair_state
            .change(|watermarks| watermarks.record(table, range, watermark, now));
        self.persist_soon();
        self.repair_state.failures().remove(&(table, range.end()));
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
    pub(crate) async fn remove(
        &self,
        ranges: &BTreeMap<TableId, Vec<TokenRange>>,
    ) -> Result<(), StorageError> {
        self.repair_state().change(|watermarks| {
            for (table, ranges) in ranges {
                watermarks.remove(*table, ranges);
            }
        });
        self.persist().await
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
