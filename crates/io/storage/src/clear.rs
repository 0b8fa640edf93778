//! Range cleanup: deletes the rows of token ranges that this node no longer replicates, or is about to stream.
//!
//! The deletion is flushed, together with the table's log position, before the caller relies on it, so replay cannot
//! restore the rows. Their disk space is reclaimed even if the table is never written again.

use crate::apply::WriterContext;
use crate::keys::POSITION_KEY;
use crate::rocks::position_value;
use crate::state::State;
use crate::table::Table;
use quorate_data::key::token_bounds;
use quorate_engine::EngineError;
use quorate_types::TokenRange;
use rocksdb::{BoundColumnFamily, WriteBatch};
use std::sync::Arc;

/// An upper bound for all keys, in which a token is followed by `40`.
const KEYS_END: [u8; 9] = [0xFF; 9];

/// Deletes the files that lie entirely within the ranges. This may uncover older row versions, which are never read.
/// Must run before [`clear`], because afterwards it could remove the range deletion too.
pub(crate) fn drop_files(state: &State, table: &Table, ranges: &[TokenRange]) {
    table.journal.invalidate(table.id, ranges);
    for_space(state, table, ranges, |family, lower, upper| {
        state.db.delete_file_in_range_cf(family, lower, upper)
    });
}

/// Schedules a low-priority compaction of the files that also hold other ranges. Runs after [`clear`] and its flush.
pub(crate) fn compact_soon(state: &State, table: &Table, ranges: &[TokenRange]) {
    for_space(state, table, ranges, |family, lower, upper| {
        state
            .db
            .suggest_compact_range_cf(family, Some(lower), Some(upper))
    });
}

/// Calls `act` with the key bounds of each range. A failure is only logged, because `act` merely reclaims space.
fn for_space(
    state: &State,
    table: &Table,
    ranges: &[TokenRange],
    act: impl Fn(&Arc<BoundColumnFamily<'_>>, &[u8], &[u8]) -> Result<(), rocksdb::Error>,
) {
    let Some(family) = table.handle(&state.db) else {
        return;
    };
    let done = ranges.iter().try_for_each(|range| {
        let (lower, upper) = token_bounds(*range);
        act(
            &family,
            &lower,
            upper.as_ref().map_or(&KEYS_END[..], |upper| upper),
        )
    });
    if let Err(error) = done {
        tracing::warn!(table = %table.id, %error, "failed to free the disk space of ranges that this node no longer owns; a later compaction will free it");
    }
}

/// Deletes all entries in these ranges. Runs on the writer thread. The caller must then flush the table and raise
/// its replay floor.
pub(crate) fn clear(
    context: &WriterContext<'_>,
    table: &Table,
    ranges: &[TokenRange],
) -> Result<(), EngineError> {
    clear_within(context, table, ranges, ranges)
}

/// Like [`clear`], but deletes only these `parts` of the ranges, which may be very many.
pub(crate) fn clear_within(
    context: &WriterContext<'_>,
    table: &Table,
    ranges: &[TokenRange],
    parts: &[TokenRange],
) -> Result<(), EngineError> {
    let db = &context.state.db;
    let Some(family) = table.handle(db).filter(|_| !table.is_dropped()) else {
        return Err(EngineError::UnknownTable(table.id));
    };
    let mut batch = WriteBatch::default();
    // A range deletion would keep ingested files out of the bottom level.
    let is_blank = context.state.is_blank(table);
    for range in parts.iter().filter(|_| !is_blank) {
        let (lower, upper) = token_bounds(*range);
        batch.delete_range_cf(&family, &lower[..], upper.as_deref().unwrap_or(&KEYS_END));
    }
    let position = position_value(table, context.position);
    batch.put_cf(&family, POSITION_KEY, position);
    let written = table.change_ranges(ranges, || db.write_opt(&batch, context.options));
    table.large_partitions().clear(ranges);
    written.map_err(|error| context.state.health.rocksdb_failed("write", &error))
}
