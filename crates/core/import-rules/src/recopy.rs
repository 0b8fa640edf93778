//! Adjusts converted rows for a target that may hold an earlier copy of them.
//!
//! Cells with a known write time need no adjustment, because last-write-wins makes loading them idempotent. Lists and
//! counters have no such property.

use crate::{Layout, Rules};
use quorate_query::{LoadCell, LoadRow};
use std::cmp::Ordering;
use std::collections::BTreeSet;

/// Returns whether a row contains a non-frozen list.
pub fn has_lists(layout: &Layout, row: &LoadRow) -> bool {
    row.cells.iter().any(|cell| layout.is_list(cell))
}

/// Removes from `row` each list that would be mixed with the elements in `stored`, the target's version of the row.
/// Returns whether a removed list differs from the target's.
///
/// Loaded elements are identified by their position. After an element has been removed, the others have new positions,
/// and would collide with the old elements and their tombstones. Dual-written elements have no position, so their
/// tombstones do not cover a loaded copy.
pub fn skip_copied_lists(
    layout: &Layout,
    rules: Rules,
    row: &mut LoadRow,
    stored: &LoadRow,
) -> bool {
    let lists = row.cells.iter().filter(|cell| layout.is_list(cell));
    let columns: BTreeSet<u32> = lists.map(|cell| cell.column).collect();
    let stored_since = stored
        .cells
        .iter()
        .map(|cell| cell.timestamp)
        .min()
        .unwrap_or(i64::MIN);
    let mut differs = false;
    for column in columns {
        let (loaded, stored) = (elements(row, column), elements(stored, column));
        let is_skipped = if rules.prefers_target {
            // If the target had the row when an element was written, then it has removed that element since.
            !stored.is_empty() || loaded.iter().any(|cell| cell.timestamp >= stored_since)
        } else {
            was_copied(&loaded, &stored)
        };
        if is_skipped {
            differs |= loaded.len() != stored.len() || !starts_equal(&loaded, &stored);
            row.cells.retain(|cell| cell.column != column);
        }
    }
    differs
}

fn elements(row: &LoadRow, column: u32) -> Vec<&LoadCell> {
    let cells = row.cells.iter();
    cells
        .filter(|cell| cell.column == column && cell.value.is_some())
        .collect()
}

fn starts_equal(a: &[&LoadCell], b: &[&LoadCell]) -> bool {
    a.iter().zip(b).all(|(a, b)| a.value == b.value)
}

fn was_copied(loaded: &[&LoadCell], stored: &[&LoadCell]) -> bool {
    let timestamps = loaded.iter().map(|cell| cell.timestamp);
    let Some((oldest, newest)) = timestamps.clone().min().zip(timestamps.max()) else {
        return false;
    };
    let mut stored_times = stored.iter().map(|cell| cell.timestamp);
    let starts_equal = starts_equal(loaded, stored);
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
