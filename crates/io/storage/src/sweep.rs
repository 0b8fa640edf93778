//! Tombstone GC, called a sweep: removes shadowed data, expired values and purgeable tombstones from the disk.
//!
//! This module scans the entries and orders the removal of tombstones; `quorate_data::reconcile` determines which data
//! is dead. A sweep proceeds in legs. In each leg it scans a snapshot on its own thread and only collects candidates.
//! The writer thread then purges each candidate, after reading it again if it has been written since.
//! The sweep's puts and
//! deletes are therefore newer than everything they replace and older than all later writes, so RocksDB's sequence
//! number rules cannot revive the data that they hide. See `docs/decisions/0002-tombstone-gc.md`.
//!
//! ```text
//!   leg:  watch writes ─▶ snapshot ─▶ scan partitions ─▶ candidates ─▶ writer: check, write
//!           ▲                                                            │
//!           └──────────────── some 10,000 entries later ◀────────────────┘
//! ```
//!
//! # Invariants
//!
//! * **E5** A partition or range tombstone is purged only after every entry that it covers was swept, and only if all
//!   writes to the partition since the leg began are newer than it.
//! * **E6** Nothing newer than the table's `gc_grace` is purged, regardless of the caller's policy, and nothing is
//!   purged once the caller revokes the policy.

mod chunk;
pub(crate) mod files;
mod reclaim;
mod scan;
mod survey;

#[cfg(test)]
pub(crate) use chunk::SweepChunk;
pub(crate) use files::verify;
pub(crate) use reclaim::reclaim;
pub(crate) use survey::survey;

use crate::apply::ApplySink;
use crate::state::State;
use crate::stats::{available_bytes, table_stats};
use crate::table::Table;
use quorate_cluster::TableSchema;
use quorate_commitlog::LogWriter;
use quorate_data::key::token_bounds;
use quorate_engine::{DiskAdmission, EngineError, PurgePolicy, SweepReport};
use quorate_types::sync::lock;
use quorate_types::{ProtocolBug, TokenRange};
use rocksdb::{BottommostLevelCompaction, CompactOptions};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Returns the second before which this table's tombstones may be purged.
fn purge_before(policy: &PurgePolicy, schema: &TableSchema) -> u32 {
    let allowed = policy.now.0.saturating_sub(schema.options.gc_grace_secs());
    policy.purge_before_secs.min(allowed)
}

/// Sweeps a range of a table and then compacts it, unless the compaction is deferred. Blocks until it is done.
pub(crate) fn sweep(
    state: &State,
    writer: &LogWriter<ApplySink>,
    table: &Arc<Table>,
    policy: &PurgePolicy,
    range: TokenRange,
) -> Result<SweepReport, EngineError> {
    state
        .health
        .disk_admission()
        .check(DiskAdmission::Deletions)?;
    let report = sweep_entries(state, writer, table, policy, range)?;
    let is_deferred =
        || policy.is_background || policy.precedes_compaction && can_defer(state, table, range);
    if report.entries_purged() > 0 && !is_deferred() {
        compact_range(state, table, Some(range))?;
    }
    Ok(report)
}

/// Returns whether a range is better compacted with its whole table. Compacting each range would rewrite a shared file
/// repeatedly, which is worthwhile only if disk space is short.
fn can_defer(state: &State, table: &Table, range: TokenRange) -> bool {
    let table_bytes = table_stats(state, table).bytes_on_disk;
    let is_within_file = table_bytes as f64 * range.fraction() < state.shared.file_bytes() as f64;
    is_within_file
        && state.health.disk_admission() == DiskAdmission::Everything
        && table_bytes <= available_bytes(state) / 4
}

fn sweep_entries(
    state: &State,
    writer: &LogWriter<ApplySink>,
    table: &Arc<Table>,
    policy: &PurgePolicy,
    range: TokenRange,
) -> Result<SweepReport, EngineError> {
    let schema = table.schema().ok_or(EngineError::UnknownTable(table.id))?;
    let _guard = lock(&state.sweep_lock);
    let purge_before_secs = if state.config.is_injected(ProtocolBug::PurgeEarly) {
        u32::MAX
    } else {
        purge_before(policy, &schema)
    };
    let report = scan::scan(
        state,
        writer,
        Arc::clone(table),
        PurgePolicy {
            purge_before_secs,
            paxos_before_secs: policy.paxos_before_secs.min(purge_before_secs),
            ..policy.clone()
        },
        range,
    )?;
    let counters = &table.counters;
    counters.sweeps.fetch_add(1, Relaxed);
    counters
        .swept_entries
        .fetch_add(report.entries_dropped + report.entries_rewritten, Relaxed);
    Ok(report)
}

/// Compacts a range, or the whole table if `range` is `None`. This merges a sweep's deletes with the data that they
/// hide, and removes both from the disk.
pub(crate) fn compact_range(
    state: &State,
    table: &Table,
    range: Option<TokenRange>,
) -> Result<(), EngineError> {
    state.flush(table)?;
    // Otherwise RocksDB may move a file to the bottom level unchanged, with its deletes and its old compression.
    run_compaction(
        state,
        table,
        range,
        BottommostLevelCompaction::ForceOptimized,
    )
}

fn run_compaction(
    state: &State,
    table: &Table,
    range: Option<TokenRange>,
    bottom: BottommostLevelCompaction,
) -> Result<(), EngineError> {
    let Some(family) = table.handle(&state.db) else {
        return Ok(());
    };
    let (start, end) = match range {
        Some(range) => {
            let (start, end) = token_bounds(range);
            (Some(start), end)
        }
        None => (None, None),
    };
    let mut options = CompactOptions::default();
    // Allow other compactions to run concurrently.
    options.set_exclusive_manual_compaction(false);
    options.set_bottommost_level_compaction(bottom);
    // RocksDB's C API reports the result only to the listener.
    let failures = &state.health.compaction_failures;
    lock(failures).remove(&table.id);
    state.db.compact_range_cf_opt(&family, start, end, &options);
    lock(failures).get(&table.id).cloned().map_or(Ok(()), Err)
}
