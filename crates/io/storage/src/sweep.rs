//! How dead data leaves the disk.
//!
//! Decides which entries a sweep looks at and in which order tombstones go; whether an entry is
//! dead is decided in `quorate_data::reconcile`. A sweep reads ahead on its own thread, from a
//! snapshot, and only collects candidates; each candidate is read again and decided on the writer
//! thread, where nothing can be written in between. Its puts and deletes are therefore younger than
//! all they replace and older than all that comes: none of RocksDB's sequence rules can revive what
//! they hide. See `docs/decisions/0002-tombstone-gc-through-the-writer.md`.
//!
//! ```text
//!   leg:  watch writes ─▶ snapshot ─▶ scan partitions ─▶ candidates ─▶ writer: read, decide, write
//!           ▲                                                            │
//!           └──────────────── some 10,000 entries later ◀────────────────┘
//! ```
//!
//! # Invariants
//!
//! * **E5** A tombstone that covers other keys (a partition's, a range's) goes only after every
//!   entry it covers was swept, and only when the partition was not written since the leg began.
//! * **E6** Nothing younger than the table's gc_grace is purged, whatever the caller asks for; and nothing once the caller takes that back.

mod chunk;
mod scan;

#[cfg(test)]
pub(crate) use chunk::SweepChunk;
pub(crate) use chunk::SweepWatch;

use crate::apply::ApplySink;
use crate::state::State;
use crate::table::Table;
use quorate_cluster::TableSchema;
use quorate_commitlog::LogWriter;
use quorate_data::key::token_bounds;
use quorate_engine::EngineError;
use quorate_engine::PurgePolicy;
use quorate_engine::Room;
use quorate_engine::SweepReport;
use quorate_types::TokenRange;
use rocksdb::CompactOptions;
use std::sync::Arc;
use std::sync::PoisonError;
use std::sync::atomic::Ordering::Relaxed;

/// The second before which tombstones of this table may go.
#[cfg(not(feature = "planted-purge-early"))]
fn purge_before(policy: &PurgePolicy, schema: &TableSchema) -> u32 {
    let allowed = policy.now.0.saturating_sub(schema.options.gc_grace_secs());
    policy.purge_before_secs.min(allowed)
}

#[cfg(feature = "planted-purge-early")]
fn purge_before(_: &PurgePolicy, _: &TableSchema) -> u32 {
    u32::MAX
}

/// Sweeps a range of a table and gives the disk space back. Takes as long as it takes.
pub(crate) fn sweep(
    state: &State,
    writer: &LogWriter<ApplySink>,
    table: &Arc<Table>,
    policy: &PurgePolicy,
    range: TokenRange,
) -> Result<SweepReport, EngineError> {
    state.health.room().check(Room::Deletions)?;
    let report = sweep_entries(state, writer, table, policy, range)?;
    if report.entries_purged() > 0 {
        compact_range(state, table, Some(range))?;
    }
    Ok(report)
}

fn sweep_entries(
    state: &State,
    writer: &LogWriter<ApplySink>,
    table: &Arc<Table>,
    policy: &PurgePolicy,
    range: TokenRange,
) -> Result<SweepReport, EngineError> {
    let schema = table.schema().ok_or(EngineError::UnknownTable(table.id))?;
    let _turn = state
        .sweep_turn
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    let purge_before_secs = purge_before(policy, &schema);
    let report = scan::scan(
        state,
        writer,
        Arc::clone(table),
        PurgePolicy {
            purge_before_secs,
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

/// Writes the files of a range anew: what was swept comes together with what it hides, and both leave the disk. `None`: the whole
/// table.
pub(crate) fn compact_range(
    state: &State,
    table: &Table,
    range: Option<TokenRange>,
) -> Result<(), EngineError> {
    state.flush(table)?;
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
    // Other tables' compactions go on beside it.
    options.set_exclusive_manual_compaction(false);
    state.db.compact_range_cf_opt(&family, start, end, &options);
    // RocksDB's interface does not say whether it worked; a failure shows in the next write.
    Ok(())
}
