//! Tombstone GC: scans (*sweeps*) ranges for purgeable data, and removes that data from disk. A manual compaction sweeps
//! a whole table, whereas the automatic `rounds` choose the parts that have garbage.

mod rounds;

use crate::World;
use crate::context::NodeContext;
use crate::replica::LocalReplica;
use quorate_cluster::{TableSchema, is_system_keyspace};
use quorate_engine::prelude::*;
use quorate_engine::{EngineError, PurgePolicy, SweepReport};
use quorate_types::{TableId, Token, TokenRange};
use std::sync::Arc;
use std::time::Duration;

/// The pause after an urgent sweep, which syncs the purge cutoffs to disk.
const URGENT_PAUSE: Duration = Duration::from_millis(100);

/// The result of a manual compaction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CompactReport {
    /// The result of the tombstone GC that preceded it.
    pub sweep: SweepReport,
    /// The size of the table's files before, in bytes.
    pub bytes_before: u64,
    /// The size of the table's files afterwards, in bytes.
    pub bytes_after: u64,
}

/// Schedules tombstone GC and runs manual compactions.
pub struct TombstoneGc<W: World> {
    context: Arc<NodeContext<W>>,
    replica: Arc<LocalReplica<W>>,
}

impl<W: World> TombstoneGc<W> {
    pub(crate) fn new(context: &Arc<NodeContext<W>>, replica: &Arc<LocalReplica<W>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            replica: replica.clone(),
        })
    }

    /// Returns the local ranges of a table, each with its purge cutoff in seconds.
    fn sweepable(&self, table: &TableSchema) -> Vec<(TokenRange, u32)> {
        let metadata = self.context.current_metadata();
        if is_system_keyspace(&table.keyspace) {
            // A node-local table is not distributed over the ring.
            let all = TokenRange::FULL;
            return vec![(
                all,
                self.replica.watermarks.purge_before(&metadata, table, all),
            )];
        }
        if metadata.backups.holds_tombstones() {
            return Vec::new();
        }
        let ranges = metadata.ranges_of(table).into_iter();
        // RC2: with outdated metadata, a restored node could purge by age, which raises its watermark.
        let mine = ranges.filter(|(range, replicas)| {
            replicas.contains(self.context.me())
                && !self.context.fence.is_recovering(table.id, *range)
        });
        mine.map(|(range, _)| {
            (
                range,
                self.replica
                    .watermarks
                    .purge_before(&metadata, table, range),
            )
        })
        .collect()
    }

    /// **OV2**
    fn is_paused_by_backup(&self, table: &TableSchema) -> bool {
        !is_system_keyspace(&table.keyspace)
            && (self.replica.catalog_log.holds_tombstones()
                || self.context.peek().backups.holds_tombstones())
    }

    fn policy(
        self: &Arc<Self>,
        table: &Arc<TableSchema>,
        range: TokenRange,
        purge_before_secs: u32,
    ) -> PurgePolicy {
        let (service, of) = (self.clone(), Arc::clone(table));
        PurgePolicy {
            is_background: false,
            precedes_compaction: false,
            now: self.context.clock.expiry_time(),
            purge_before_secs,
            paxos_before_secs: self
                .replica
                .watermarks
                .paxos_purge_before(table.id, range)
                .min(purge_before_secs),
            is_still_valid: Arc::new(move || {
                let metadata = service.context.peek();
                !service.is_paused_by_backup(&of)
                    && service
                        .replica
                        .watermarks
                        .purge_before(&metadata, &of, range)
                        >= purge_before_secs
            }),
        }
    }

    /// Persists the purge cutoffs before tombstones are purged. Otherwise a late write could resurrect their
    /// rows.
    async fn persist_cutoffs(
        &self,
        ranges: Vec<(&Arc<TableSchema>, TokenRange)>,
    ) -> Result<(), EngineError> {
        let context = &self.context;
        let (metadata, now) = (context.current_metadata(), context.clock.expiry_time());
        let ages = ranges.into_iter().filter_map(|(table, range)| {
            Some((
                table.id,
                range,
                metadata.topology().purge_by_age(table, now)?,
            ))
        });
        self.replica
            .watermarks
            .record_age_cutoffs(&ages.collect::<Vec<_>>());
        self.replica
            .watermarks
            .persist()
            .await
            .map_err(|error| EngineError::Io(error.to_string()))
    }

    /// Runs tombstone GC on a table on this node, and then compacts the table.
    ///
    /// # Errors
    /// The engine's error.
    pub async fn compact(
        self: &Arc<Self>,
        table: &Arc<TableSchema>,
    ) -> Result<CompactReport, EngineError> {
        let task =
            self.context
                .tasks
                .begin("compaction", Some(table), self.context.clock.unix_millis());
        let mut ranges = self.sweepable(table);
        if self.context.clock.purge_time().is_some() {
            self.persist_cutoffs(ranges.iter().map(|(range, _)| (table, *range)).collect())
                .await?;
        } else {
            tracing::warn!("compacting without tombstone GC: no peer confirms this node's clock");
            ranges.clear();
        }
        self.context.engine().flush(Some(table.id)).await?;
        let mut report = CompactReport {
            bytes_before: self.context.table_stats(table).bytes_on_disk,
            ..CompactReport::default()
        };
        // RocksDB reports no progress and cannot be interrupted, so the compaction counts as one last step.
        let steps = ranges.len() + 1;
        for (done, (range, cutoff)) in ranges.into_iter().enumerate() {
            let policy = PurgePolicy {
                precedes_compaction: true,
                ..self.policy(table, range, cutoff)
            };
            let swept = task.unless_cancelled(async {
                self.context.engine().sweep(table.id, range, policy).await
            });
            report.sweep += swept.await.unwrap_or(Err(EngineError::Cancelled))?;
            task.set_fraction((done + 1) as f64 / steps as f64);
        }
        self.context.engine().compact(table.id).await?;
        report.bytes_after = self.context.table_stats(table).bytes_on_disk;
        Ok(report)
    }

    /// Runs a round of tombstone GC at each interval, until the node stops.
    pub(crate) async fn sweep_rounds(self: Arc<Self>) {
        rounds::GcRounds::load(self).run().await;
    }

    /// Sweeps the partitions in which garbage is filling a row, until the node stops. Such a row can be too small a
    /// part of its table for any round to choose it.
    pub(crate) async fn sweep_urgent(self: Arc<Self>) {
        loop {
            let (table, token) = self.replica.urgent_sweeps.take().await;
            match self.sweep_partition(table, token).await {
                Ok(())
                | Err(
                    EngineError::Cancelled | EngineError::Closed | EngineError::UnknownTable(_),
                ) => {}
                Err(failure) => {
                    tracing::warn!(%failure, "tombstone GC of a large row failed; will retry");
                }
            }
            self.context.world.sleep(URGENT_PAUSE).await;
        }
    }

    async fn sweep_partition(
        self: &Arc<Self>,
        id: TableId,
        token: Token,
    ) -> Result<(), EngineError> {
        let metadata = self.context.current_metadata();
        let table = metadata
            .table_by_id(id)
            .ok_or(EngineError::UnknownTable(id))?;
        let mut ranges = self.sweepable(table).into_iter().map(|(range, _)| range);
        let Some(range) = ranges.find(|range| range.contains(token)) else {
            return Ok(());
        };
        // The row was measured with the cutoff of its token, which may be later than that of the range.
        let tokens = TokenRange::only(token);
        let cutoff = self
            .replica
            .watermarks
            .purge_before(&metadata, table, tokens);
        if self.context.clock.purge_time().is_none() || self.is_paused_by_backup(table) {
            return Ok(());
        }
        self.persist_cutoffs(vec![(table, range)]).await?;
        let policy = PurgePolicy {
            is_background: true,
            ..self.policy(table, tokens, cutoff)
        };
        let swept = self.context.engine().sweep(id, tokens, policy).await;
        swept.map(drop)
    }
}
