//! Limits the memory of the skip indexes of all tables together.

use crate::state::State;
use crate::table::Table;
use quorate_data::skip_index::SkipIndex;
use std::sync::atomic::Ordering::Relaxed;

/// The ratio of the memtables' memory to the limit.
const WRITE_BUFFER_RATIO: usize = 3;
/// The number of times that the sizes are added up while the indexes grow by the limit.
const SURVEYS: usize = 16;

pub(crate) const fn limit(state: &State) -> usize {
    state.config.memory.write_buffer_bytes / WRITE_BUFFER_RATIO
}

/// Changes the skip index of a table, and accounts for its growth since the previous call.
pub(crate) fn change<R>(
    state: &State,
    table: &Table,
    change: impl FnOnce(&mut SkipIndex) -> R,
) -> R {
    let mut index = table.skip_index();
    let result = change(&mut index);
    let growth = index.take_growth();
    drop(index);
    if growth > 0 && state.skip_growth.fetch_add(growth, Relaxed) + growth > limit(state) / SURVEYS
    {
        state.skip_growth.store(0, Relaxed);
        clear_largest(state);
    }
    result
}

/// Clears the largest indexes until the others fit the limit.
fn clear_largest(state: &State) {
    let mut tables = state.all_tables();
    tables.sort_by_cached_key(|table| table.skip_index().size());
    let mut total = 0;
    for table in tables {
        let mut index = table.skip_index();
        total += index.size();
        if total > limit(state) {
            index.clear();
        }
    }
}
