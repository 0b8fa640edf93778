//! Truncates tables.
//!
//! No write that was logged or planned before a truncation may reappear after a crash. The record is therefore durable
//! before the data is deleted, replay skips the writes before it, and opening finishes an interrupted truncation.

use crate::dirty::{DirtyTables, mark_clean};
use crate::state::State;
use crate::table::Table;
use crate::truncation_file::Truncation;
use quorate_engine::EngineError;

/// Deletes all rows of a table, once for each epoch. Must run on the writer thread, or before that starts. The
/// truncation is recorded first, so that the next start can finish it after a crash.
pub(crate) fn truncate(
    state: &State,
    dirty: &mut DirtyTables,
    table: &Table,
    truncation: Truncation,
) -> Result<(), EngineError> {
    if table.is_dropped() {
        return Err(EngineError::UnknownTable(table.id));
    }
    if truncation.epoch <= table.truncated() {
        return Ok(());
    }
    empty(state, dirty, table, truncation)?;
    table.set_truncated(truncation.epoch);
    Ok(())
}

/// Replaces a table's column family with an empty one, and excludes its earlier log records from replay.
pub(crate) fn empty(
    state: &State,
    dirty: &mut DirtyTables,
    table: &Table,
    truncation: Truncation,
) -> Result<(), EngineError> {
    table.journal.end(table.id);
    state.truncations.record(table.id, truncation)?;
    // If the truncation is recorded but the old rows remain, no further write may be accepted.
    state
        .replace_family(table)
        .inspect_err(|error| state.health.poison(error))?;
    mark_clean(dirty, table);
    Ok(())
}
