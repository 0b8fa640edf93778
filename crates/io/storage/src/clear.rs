//! Forgetting the rows of token ranges that this node does not replicate, or is about to.
//!
//! Decides that they stay forgotten: the deletion is in files, and with it the position in the log up to which the table's files say
//! everything, before anybody relies on it. And that their space comes back, whether the table is ever written again or not.

use crate::apply::Turn;
use crate::error;
use crate::rocks::POSITION_KEY;
use crate::rocks::position_value;
use crate::state::State;
use crate::table::Table;
use quorate_data::key::token_bounds;
use quorate_engine::EngineError;
use quorate_types::TokenRange;
use rocksdb::BoundColumnFamily;
use rocksdb::IteratorMode;
use rocksdb::WriteBatch;
use std::sync::Arc;

/// Before the keys of the last token only.
const LAST_TOKEN: [u8; 8] = [0xFF; 8];

/// Before [`clear`]: gives up the files that hold nothing but these ranges. That may uncover older versions of their rows, which
/// nobody reads; afterwards it could take the deletion along.
pub(crate) fn drop_files(state: &State, table: &Table, ranges: &[TokenRange]) {
    for_space(state, table, ranges, |family, lower, upper| {
        state.db.delete_file_in_range_cf(family, lower, upper)
    });
}

/// After [`clear`] and its flush: has the files that hold other ranges too written anew, when there is nothing more urgent.
pub(crate) fn compact_soon(state: &State, table: &Table, ranges: &[TokenRange]) {
    for_space(state, table, ranges, |family, lower, upper| {
        state
            .db
            .suggest_compact_range_cf(family, Some(lower), Some(upper))
    });
}

/// Does something with the bounds of each range that only saves space.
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
            upper.as_ref().map_or(&LAST_TOKEN[..], |upper| upper),
        )
    });
    if let Err(error) = done {
        tracing::warn!(table = %table.id, %error, "failed to free the disk space of ranges that this node no longer owns; a later compaction will free it");
    }
}

/// Deletes all entries of these ranges, in a turn of the writer thread. The caller flushes the table then.
pub(crate) fn clear(
    turn: &Turn<'_>,
    table: &Table,
    ranges: &[TokenRange],
) -> Result<(), EngineError> {
    let db = &turn.state.db;
    let Some(family) = table.handle(db).filter(|_| !table.is_dropped()) else {
        return Err(EngineError::UnknownTable(table.id));
    };
    let mut batch = WriteBatch::default();
    for range in ranges {
        let (lower, upper) = token_bounds(*range);
        if let Some(upper) = &upper {
            batch.delete_range_cf(&family, &lower, upper);
            continue;
        }
        batch.delete_range_cf(&family, &lower[..], &LAST_TOKEN[..]);
        let last = IteratorMode::From(&LAST_TOKEN, rocksdb::Direction::Forward);
        for entry in db.iterator_cf(&family, last) {
            let (key, _) = entry.map_err(|error| error::rocksdb("read", &error))?;
            batch.delete_cf(&family, key);
        }
    }
    let position = position_value(table, turn.position);
    batch.put_cf(&family, POSITION_KEY, position);
    let written = db.write_opt(&batch, turn.options);
    written.map_err(|error| turn.state.health.rocksdb_failed("write", &error))
}
