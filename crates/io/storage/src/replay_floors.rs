//! Replay floors: for each table, a log position that its files have reached.
//!
//! The exact position is in the table's own files (**E2**), where it can become unreadable. Replay then starts at the
//! floor. Merging a record a second time changes nothing, unless its row or the tombstone that hid it was removed.
//!
//! # Invariants
//!
//! * **RF1** A table's floor is after the records of all rows that were cleared, and after all records that were logged
//!   before the cutoff of a purge was chosen.

use crate::apply::{ApplySink, run_on_writer};
use crate::blob::write_checked;
use crate::error;
use crate::replay_floor_file::{ENTRY_BYTES, ReplayFloors};
use crate::state::State;
use crate::table::{Table, family_name};
use quorate_commitlog::{LogPosition, LogWriter};
use quorate_engine::EngineError;
use quorate_types::TableId;
use quorate_types::sync::lock;

/// Durably raises some floors, and forgets those of dropped tables.
pub(crate) fn raise(
    state: &State,
    floors: impl IntoIterator<Item = (TableId, LogPosition)>,
) -> Result<(), EngineError> {
    let ReplayFloors { path, by_table } = &state.replay_floors;
    let mut stored = lock(by_table);
    let mut raised = stored.clone();
    for (table, position) in floors {
        let floor = raised.entry(table).or_insert(position);
        *floor = position.max(*floor);
    }
    if raised == *stored {
        return Ok(());
    }
    // A table is missing from the map while it is being dropped, and that can fail.
    raised.retain(|table, _| {
        state.db.cf_handle(&family_name(*table)).is_some() || state.stored_table(*table).is_some()
    });
    let mut bytes = Vec::with_capacity(raised.len() * ENTRY_BYTES);
    for (table, floor) in &raised {
        bytes.extend_from_slice(table.0.as_bytes());
        bytes.extend_from_slice(&floor.to_bytes());
    }
    write_checked(path, &bytes).map_err(|error| error::io("write", path, &error))?;
    *stored = raised;
    Ok(())
}

/// Flushes a table, and raises its floor past all earlier writes (**RF1**).
pub(crate) fn flush_and_raise(
    state: &State,
    writer: &LogWriter<ApplySink>,
    table: &Table,
) -> Result<(), EngineError> {
    let position = run_on_writer(state, writer, |context| Ok(context.position))?;
    state.flush(table)?;
    raise(state, [(table.id, position)])
}
