//! Adjusts converted rows for a target that may hold an earlier copy of them.
//!
//! Cells with a known write time need no adjustment, because last-write-wins makes loading them idempotent. Lists and
//! counters have no such property.

use crate::Layout;
use quorate_query::{LoadCell, LoadElement, LoadRow};
use std::cmp::Ordering;

/// Returns whether a row contains a non-frozen list.
pub fn has_lists(layout: &Layout, row: &LoadRow) -> bool {
    row.cells.iter().any(|cell| layout.is_list(cell))
}

/// Removes from `row` each list that would be mixed with an earlier copy. `stored` is the target's version of the row.
///
/// Loaded elements are identified by their position. After an element has been removed, the others have new positions,
/// and would collide with the old elements and their tombstones.
pub fn skip_copied_lists(layout: &Layout, row: &mut LoadRow, stored: &LoadRow) {
    let columns = stored.cells.chunk_by(|a, b| a.column == b.column);
    for stored in columns {
        let Some(first) = stored.first().filter(|cell| layout.is_list(cell)) else {
            continue;
        };
        let is_element = |cell: &&LoadCell| cell.column == first.column && cell.value.is_some();
        let loaded: Vec<_> = row.cells.iter().filter(is_element).collect();
        if was_copied(&loaded, stored) {
            row.cells.retain(|cell| cell.column != first.column);
        }
    }
}

fn was_copied(loaded: &[&LoadCell], stored: &[LoadCell]) -> bool {
    let timestamps = loaded.iter().map(|cell| cell.timestamp);
    let Some((oldest, newest)) = timestamps.clone().min().zip(timestamps.max()) else {
        return false;
    };
    let mut stored_times = stored.iter().map(|cell| cell.timestamp);
    let starts_equal = loaded.iter().zip(stored).all(|(a, b)| a.value == b.value);
    match stored.len().cmp(&loaded.len()) {
        // An interrupted load leaves a prefix, whose positions still match.
        Ordering::Less if starts_equal => false,
        // The conversion adds one to the timestamps of a dual-written list.
        Ordering::Equal if starts_equal => {
            stored_times.any(|time| time >= oldest.saturating_sub(1))
        }
        // The load deletes older elements, and newer ones come from dual writes.
        _ => stored_times.any(|time| (oldest..=newest).contains(&time)),
    }
}

/// Makes the load of a counter row conditional on the target not having other values.
pub(crate) fn require_absent_counters(row: &mut LoadRow) {
    for cell in &mut row.cells {
        cell.element = LoadElement::CounterIf(None);
    }
}
