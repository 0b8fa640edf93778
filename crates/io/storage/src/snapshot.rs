//! Takes snapshots: decides which tables of a new snapshot can be exported, and exports them.
//!
//! Nothing here runs on the writer thread. Acknowledged writes are already in RocksDB (**E1**), and the caller excludes
//! schema changes.

use crate::index_set::Family;
use crate::snapshot_catalog::{Manifest, delete};
use crate::state::State;
use crate::write_stall::without_stalls;
use crate::{Space, error, export};
use quorate_engine::{DiskAdmission, EngineError, SnapshotRequest};
use quorate_types::{Epoch, TableId};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::panic::resume_unwind;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;

/// The space that an export must leave for its own small files, and for the DROP or TRUNCATE that follows.
const SPARE_BYTES: u64 = 2 << 20;
/// An export waits for about 17 syncs, and transactions are paused until the last table is exported.
const EXPORTS_AT_ONCE: usize = 16;
/// Each export opens up to 20 further files, so a node with a low limit on open files runs fewer.
const TABLE_FILES_PER_EXPORT: usize = 128;

/// Exports the snapshots that have not been attempted yet, except those that `defer` takes over. A failure is
/// logged here, and the coordinator of the statement warns its client.
pub(crate) fn export_new(
    state: &State,
    requests: &[SnapshotRequest],
    mut defer: impl FnMut(&SnapshotRequest) -> bool,
) {
    for request in requests {
        if !state.snapshots.mark_handled(request.epoch) || defer(request) {
            continue;
        }
        let mut export = SnapshotExport::new(request.clone());
        while !export.is_finished {
            if export.step(state, exports_at_once(state)).is_err() {
                return;
            }
        }
    }
    state.snapshots.persist_handled();
}

/// Returns the number of tables to export together. Each checks the space for only its own flush.
fn exports_at_once(state: &State) -> usize {
    let all_flushes = 2 * state.config.memory.write_buffer_bytes as u64;
    match Space::of(&state.config.directory) {
        Ok(space) if space.free_bytes > all_flushes + SPARE_BYTES => {
            let table_files = usize::try_from(state.config.table_files_max).unwrap_or(usize::MAX);
            (table_files / TABLE_FILES_PER_EXPORT).clamp(1, EXPORTS_AT_ONCE)
        }
        _ => 1,
    }
}

/// A snapshot whose tables are being exported.
pub(crate) struct SnapshotExport {
    pub(crate) request: SnapshotRequest,
    attempted: usize,
    exported: BTreeMap<TableId, u64>,
    is_finished: bool,
}

impl SnapshotExport {
    pub(crate) const fn new(request: SnapshotRequest) -> Self {
        Self {
            request,
            attempted: 0,
            exported: BTreeMap::new(),
            is_finished: false,
        }
    }

    /// Exports the next `count` tables, or writes the manifest. Fails only if the engine has stopped, which is treated
    /// like a crash: the next opening exports the snapshot.
    pub(crate) fn step(&mut self, state: &State, count: usize) -> Result<(), EngineError> {
        let request = &self.request;
        let remaining = request.tables.get(self.attempted..).unwrap_or_default();
        let Some(tables) = remaining.chunks(count).next() else {
            let manifest = Manifest {
                is_automatic: request.is_automatic,
                tables: std::mem::take(&mut self.exported),
            };
            state.snapshots.commit(request.epoch, manifest);
            self.is_finished = true;
            return Ok(());
        };
        for (&(table, _), exported) in tables.iter().zip(export_tables(state, request, tables)) {
            match exported {
                Ok(bytes) => {
                    self.exported.insert(table, bytes);
                }
                Err(error) => {
                    state.health.check_running()?;
                    tracing::warn!(snapshot = request.epoch.0, %table, %error, "failed to export a table; this node's snapshot will not include it");
                }
            }
        }
        self.attempted += tables.len();
        Ok(())
    }
}

/// Records the snapshots that have not been attempted yet as failed, because writes or exports were lost.
pub(crate) fn skip_new(state: &State, requests: &[SnapshotRequest]) {
    for request in requests {
        if state.snapshots.mark_handled(request.epoch) {
            state.snapshots.end_pending(request.epoch);
            tracing::warn!(
                snapshot = request.epoch.0,
                "skipping a snapshot because this node may have lost writes or snapshot files"
            );
        }
    }
    state.snapshots.persist_handled();
}

/// Exports tables in parallel, and returns the results in their order.
fn export_tables(
    state: &State,
    request: &SnapshotRequest,
    tables: &[(TableId, Epoch)],
) -> Vec<Result<u64, EngineError>> {
    thread::scope(|scope| {
        let start = |&(table, truncated)| {
            let export = move || export_table(state, request, table, truncated);
            thread::Builder::new()
                .spawn_scoped(scope, export)
                .map_err(|_| export())
        };
        let started: Vec<_> = tables.iter().map(start).collect();
        started
            .into_iter()
            .map(|export| match export {
                Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
                Err(without_thread) => without_thread,
            })
            .collect()
    })
}

/// Exports one table, and returns the bytes of its files.
fn export_table(
    state: &State,
    request: &SnapshotRequest,
    id: TableId,
    truncated: Epoch,
) -> Result<u64, EngineError> {
    let Some(table) = state.stored_table(id) else {
        return Ok(0);
    };
    match table.truncated().cmp(&truncated) {
        Ordering::Less => return Ok(0),
        Ordering::Equal => {}
        Ordering::Greater => {
            return Err(EngineError::Io(
                "the table was truncated after the snapshot".to_owned(),
            ));
        }
    }
    if table.corrupt_file().is_some() {
        return Err(EngineError::Io("the table has a corrupt file".to_owned()));
    }
    let family = table
        .handle(&state.db)
        .ok_or(EngineError::UnknownTable(id))?;
    if state.is_blank(&table) {
        return Ok(0);
    }
    let memtable_bytes = property(state, &family, "rocksdb.cur-size-all-mem-tables")?;
    check_space(state, request, memtable_bytes)?;
    let directory = state.snapshots.export_directory(request.epoch, id);
    let scratch = state.snapshots.scratch()?;
    without_stalls(state, &table, &family, || {
        export::write(
            &state.db,
            &family,
            &scratch,
            &directory,
            state.config.key.as_ref(),
        )
    })
    .inspect_err(|_| delete(&directory))
}

/// Checks that the flush fits, and that the snapshot would not be evicted at once.
fn check_space(
    state: &State,
    request: &SnapshotRequest,
    memtable_bytes: u64,
) -> Result<(), EngineError> {
    let is_short = Space::of(&state.config.directory).is_ok_and(|space| {
        space.free_bytes < memtable_bytes + SPARE_BYTES
            || request.is_automatic && space.free_bytes < space.mark(&state.config)
    });
    let health = &state.health;
    if is_short
        || health.disk_full.load(Relaxed)
        || health.disk_admission() == DiskAdmission::Nothing
    {
        return Err(EngineError::DiskFull(
            "there is no space for a snapshot".to_owned(),
        ));
    }
    Ok(())
}

fn property(state: &State, family: &Family<'_>, name: &str) -> Result<u64, EngineError> {
    let text = state
        .db
        .property_value_cf(family, name)
        .map_err(|error| error::rocksdb("read a property", &error))?;
    text.and_then(|text| text.parse().ok())
        .ok_or_else(|| EngineError::Io(format!("RocksDB does not report {name}")))
}
