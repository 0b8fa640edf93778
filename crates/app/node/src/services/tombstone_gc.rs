//! Tombstone GC: scans (*sweeps*) each range that may contain purgeable data, and removes that data from disk.

use crate::World;
use crate::context::NodeContext;
use crate::membership::metadata_log::engine_tables;
use crate::replica::LocalReplica;
use quorate_cluster::{TableSchema, is_system_keyspace};
use quorate_engine::{Engine, EngineError, PurgePolicy, SweepReport, WriteMark};
use quorate_types::{Monotonic, TableId, Token, TokenRange};
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

/// A range is swept after this time even if its purge cutoff has not advanced, to remove overwritten and
/// expired rows.
const SWEEP_AGE_MAX: Duration = Duration::from_hours(24);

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

/// The time and purge cutoff of the last sweep of a range.
struct Swept {
    at: Monotonic,
    purge_before_secs: u32,
    /// The range's write position, and the time in seconds by which it had been reached.
    written: (WriteMark, u32),
}

/// Schedules tombstone GC and runs manual compactions.
#[derive(Clone)]
pub(crate) struct TombstoneGc<W: World>(Arc<TombstoneGcInner<W>>);

struct TombstoneGcInner<W: World> {
    context: NodeContext<W>,
    replica: LocalReplica<W>,
}

impl<W: World> Deref for TombstoneGc<W> {
    type Target = NodeContext<W>;

    fn deref(&self) -> &NodeContext<W> {
        &self.0.context
    }
}

impl<W: World> TombstoneGc<W> {
    pub(crate) fn new(context: &NodeContext<W>, replica: &LocalReplica<W>) -> Self {
        Self(Arc::new(TombstoneGcInner {
            context: context.clone(),
            replica: replica.clone(),
        }))
    }

    fn replica(&self) -> &LocalReplica<W> {
        &self.0.replica
    }

    /// Returns the local ranges of a table, each with its purge cutoff in seconds.
    fn sweepable(&self, table: &TableSchema) -> Vec<(TokenRange, u32)> {
        let metadata = self.current_metadata();
        if is_system_keyspace(&table.keyspace) {
            // A node-local table is not distributed over the ring.
            let all = TokenRange::FULL;
            return vec![(all, self.replica().purge_before(&metadata, table, all))];
        }
        let ranges = metadata.ranges_of(table).into_iter();
        let mine = ranges.filter(|(_, replicas)| replicas.contains(self.me()));
        mine.map(|(range, _)| (range, self.replica().purge_before(&metadata, table, range)))
            .collect()
    }

    async fn sweep_range(
        &self,
        table: &Arc<TableSchema>,
        range: TokenRange,
        purge_before_secs: u32,
    ) -> Result<SweepReport, EngineError> {
        let (service, of) = (self.clone(), Arc::clone(table));
        let policy = PurgePolicy {
            now: self.expiry_time(),
            purge_before_secs,
            is_still_valid: Arc::new(move || {
                service.replica().purge_before(&service.peek(), &of, range) >= purge_before_secs
            }),
        };
        self.engine().sweep(table.id, range, policy).await
    }

    /// Persists the purge cutoffs before tombstones are purged. Otherwise a late write could resurrect their
    /// rows.
    async fn write_down<'t>(
        &self,
        tables: impl Iterator<Item = &'t Arc<TableSchema>>,
    ) -> Result<(), EngineError> {
        let (metadata, now) = (self.current_metadata(), self.expiry_time());
        let ages = tables.filter_map(|table| Some((table.id, metadata.purge_by_age(table, now)?)));
        self.replica().note_ages(&ages.collect::<Vec<_>>());
        self.replica()
            .persist_watermarks()
            .await
            .map_err(EngineError::Io)
    }

    /// Runs tombstone GC on a table on this node, and then compacts the table.
    ///
    /// # Errors
    /// The engine's error.
    pub(crate) async fn compact(
        &self,
        table: &Arc<TableSchema>,
    ) -> Result<CompactReport, EngineError> {
        let mut ranges = self.sweepable(table);
        if self.purge_time().is_some() {
            self.write_down(std::iter::once(table)).await?;
        } else {
            tracing::warn!("compacting without tombstone GC: no peer confirms this node's clock");
            ranges.clear();
        }
        self.engine().flush(Some(table.id)).await?;
        let mut report = CompactReport {
            bytes_before: self.table_stats(table).bytes_on_disk,
            ..CompactReport::default()
        };
        for (range, second) in ranges {
            report.sweep += self.sweep_range(table, range, second).await?;
        }
        self.engine().compact(table.id).await?;
        report.bytes_after = self.table_stats(table).bytes_on_disk;
        Ok(report)
    }

    /// Sweeps a range, or returns `None` if the last sweep could already purge all of its tombstones.
    async fn sweep_again(
        &self,
        table: &Arc<TableSchema>,
        range: TokenRange,
        purge_before_secs: u32,
        last: Option<&Swept>,
    ) -> Result<Option<Swept>, EngineError> {
        let mark = self.engine().write_mark(table.id, range).await?;
        let written = match last.filter(|last| last.written.0 == mark) {
            Some(last) if last.written.1 < last.purge_before_secs => return Ok(None),
            Some(last) => last.written,
            None => (mark, self.expiry_time().0),
        };
        self.sweep_range(table, range, purge_before_secs).await?;
        Ok(Some(Swept {
            at: self.now(),
            purge_before_secs,
            written,
        }))
    }

    /// Sweeps the ranges that are due at each interval, until the node stops.
    pub(crate) async fn sweep_rounds(self) {
        let mut swept: BTreeMap<(TableId, Token), Swept> = BTreeMap::new();
        loop {
            self.world().sleep(self.config().sweep_interval).await;
            let now = self.now();
            let mut due = Vec::new();
            for table in engine_tables(&self.current_metadata()) {
                let step_secs = table.options.gc_grace_secs() / 10;
                for (range, second) in self.sweepable(&table) {
                    let last = swept.get(&(table.id, range.end()));
                    let is_due = last.is_none_or(|last| {
                        second > last.purge_before_secs.saturating_add(step_secs)
                            || now.since(last.at) >= SWEEP_AGE_MAX
                    });
                    if is_due {
                        due.push((table.clone(), range, second));
                    }
                }
            }
            // This comes after reading the clock for the purge times, so that no jump can fall in between.
            if self.purge_time().is_none() {
                continue;
            }
            let written = self.write_down(due.iter().map(|(table, ..)| table));
            if let Err(failure) = written.await {
                tracing::error!(%failure, "skipping tombstone GC: failed to store the repair times that it depends on");
                continue;
            }
            swept.retain(|_, last| now.since(last.at) < SWEEP_AGE_MAX);
            for (table, range, purge_before_secs) in due {
                let place = (table.id, range.end());
                match self
                    .sweep_again(&table, range, purge_before_secs, swept.get(&place))
                    .await
                {
                    Ok(now) => swept.extend(now.map(|now| (place, now))),
                    Err(failure) => {
                        tracing::error!(table = table.full_name(), %failure, "tombstone GC failed; will retry");
                    }
                }
            }
        }
    }
}
