//! Exports the snapshots of many dropped tables in the background.
//!
//! An export takes tens of milliseconds per table, and the metadata log waits for each schema change. Until they are
//! exported, the tables stay stored without a schema, so they accept no requests. After a crash they look like tables
//! whose drop has not reached the engine, and the next opening exports them.

use crate::apply::ApplySink;
use crate::dropping::drop_tables;
use crate::snapshot::SnapshotExport;
use crate::state::State;
use crate::stats::table_stats;
use crate::table::Table;
use quorate_commitlog::LogWriter;
use quorate_engine::{DiskAdmission, EngineError, SnapshotRequest};
use quorate_types::sync::lock;
use quorate_types::{Epoch, TableId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// A snapshot with no more non-empty tables than this is exported before the schema change returns.
const EXPORTED_AT_ONCE: usize = 8;
/// The time after which the maintenance thread turns to its other work.
const ROUND: Duration = Duration::from_secs(1);
/// The pause between tables, in which a waiting schema change gets the lock.
const PAUSE: Duration = Duration::from_millis(5);

/// The deferred exports, oldest first. Schema changes hold the lock on this value.
#[derive(Default)]
pub(crate) struct DeferredExports {
    queue: VecDeque<SnapshotExport>,
    /// The tables that have left the schema, and are kept only for an export.
    kept: BTreeMap<TableId, Arc<Table>>,
}

impl DeferredExports {
    /// Queues a new snapshot, and returns whether it did.
    pub(crate) fn defer(&mut self, state: &State, request: &SnapshotRequest) -> bool {
        // On a full disk, the drop must free its space at once.
        if !request.are_tables_dropped || state.health.disk_admission() < DiskAdmission::Everything
        {
            return false;
        }
        let size = |id| {
            let table = state
                .stored_table(id)
                .filter(|table| !state.is_blank(table));
            table.map_or(0, |table| {
                let stats = table_stats(state, &table);
                stats.bytes_on_disk + stats.memtable_bytes
            })
        };
        let sizes: BTreeMap<_, _> = request
            .tables
            .iter()
            .map(|(id, _)| (*id, size(*id)))
            .collect();
        let is_deferred = sizes.values().filter(|bytes| **bytes > 0).count() > EXPORTED_AT_ONCE
            && state.snapshots.begin_pending(request.epoch, sizes).is_ok();
        if is_deferred {
            self.queue.push_back(SnapshotExport::new(request.clone()));
            state.backlog.signal.request();
        }
        is_deferred
    }

    /// Drops tables, except that those which an export needs only lose their schema.
    pub(crate) fn drop_or_keep(
        &mut self,
        state: &State,
        writer: &LogWriter<ApplySink>,
        tables: Vec<Arc<Table>>,
    ) -> Result<(), EngineError> {
        let needed = self.queue.iter().flat_map(|export| &export.request.tables);
        let needed: BTreeSet<TableId> = needed.map(|(id, _)| *id).collect();
        let (kept, dropped): (Vec<_>, Vec<_>) = tables
            .into_iter()
            .partition(|table| needed.contains(&table.id));
        for table in kept {
            table.remove_schema();
            self.kept.insert(table.id, table);
        }
        let result = drop_tables(state, writer, &dropped);
        self.kept.retain(|_, table| !table.is_dropped());
        result
    }

    /// Exports and drops a kept table, so that a new table can take its ID.
    pub(crate) fn release(
        &mut self,
        state: &State,
        writer: &LogWriter<ApplySink>,
        id: TableId,
    ) -> Result<(), EngineError> {
        while self.kept.contains_key(&id) {
            self.step(state, writer)?;
        }
        Ok(())
    }

    fn is_empty(&self) -> bool {
        self.queue.is_empty() && self.kept.is_empty()
    }

    /// Exports one table, or drops the tables of a snapshot that is complete or was deleted.
    fn step(&mut self, state: &State, writer: &LogWriter<ApplySink>) -> Result<(), EngineError> {
        state.health.check_running()?;
        if let Some(export) = self.queue.front_mut()
            && state.snapshots.is_pending(export.request.epoch)
        {
            return export.step(state, 1);
        }
        self.queue.pop_front();
        let kept = self.kept.values().cloned().collect();
        self.drop_or_keep(state, writer, kept)
    }
}

/// Runs deferred exports until a snapshot is no longer pending.
pub(crate) fn finish(
    state: &State,
    writer: &LogWriter<ApplySink>,
    exports: &Mutex<DeferredExports>,
    epoch: Epoch,
) -> Result<(), EngineError> {
    run_while(state, writer, exports, || state.snapshots.is_pending(epoch))
}

/// Runs deferred exports for a short time, and asks to be called again if some are left.
pub(crate) fn export_some(
    state: &State,
    writer: &LogWriter<ApplySink>,
    exports: &Mutex<DeferredExports>,
) -> Result<(), EngineError> {
    let begun = Instant::now();
    let result = run_while(state, writer, exports, || begun.elapsed() < ROUND);
    if !lock(exports).is_empty() {
        state.backlog.signal.request();
    }
    result
}

fn run_while(
    state: &State,
    writer: &LogWriter<ApplySink>,
    exports: &Mutex<DeferredExports>,
    condition: impl Fn() -> bool,
) -> Result<(), EngineError> {
    while condition() && !lock(exports).is_empty() {
        if !state.backlog.signal.pause(PAUSE) {
            return Err(EngineError::Closed);
        }
        lock(exports).step(state, writer)?;
    }
    Ok(())
}
