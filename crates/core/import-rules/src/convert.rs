//! Converts source rows to loaded rows, estimating the times and row markers that CQL does not return.

use crate::decode::{UNKNOWN, expiry};
use crate::{BadRow, Decoder, Layout};
use bytes::Bytes;
use quorate_query::{LoadCell, LoadElement, LoadMarker, LoadRow};
use serde::{Deserialize, Serialize};
use std::ops::AddAssign;

/// The estimated write time with [`Rules::prefers_target`]. It loses to every write that uses a clock.
const EARLIEST_TIMESTAMP: i64 = 0;

/// The settings of a conversion or comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rules {
    /// A time before all dual writes, in microseconds since 1970.
    pub boundary: i64,
    /// Whether every row gets a row marker, as from INSERT. Otherwise only rows without cells get one.
    pub row_markers: bool,
    /// Whether the target may have writes that the source lacks. Data without a write time then loses to the target's.
    pub prefers_target: bool,
}

/// Counts the data that was loaded with other times than it has in the source.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Estimates {
    /// Cells whose write time and TTL the source cannot return.
    pub timestamps: u64,
    /// Cells that were given an estimated expiry time, and key-only rows, whose TTL the source cannot return.
    pub ttls: u64,
    /// Lists that were replaced at a later timestamp, because they may contain dual-written elements.
    pub lists: u64,
}

impl AddAssign for Estimates {
    fn add_assign(&mut self, other: Self) {
        self.timestamps += other.timestamps;
        self.ttls += other.ttls;
        self.lists += other.lists;
    }
}

/// A converted page.
#[derive(Debug, Default)]
pub struct Converted {
    /// The rows to load. The static cells of a partition form a separate row.
    pub rows: Vec<LoadRow>,
    /// The rows that could not be decoded.
    pub rejected: Vec<BadRow>,
    /// The estimates that were made.
    pub estimates: Estimates,
    /// Whether the source returned a TTL. Expiry times are late by up to the time that it took to read the page.
    pub has_ttls: bool,
}

/// Converts one page of [`Layout::range_query`].
pub fn convert(layout: &Layout, rules: Rules, rows: &[Vec<Option<Bytes>>]) -> Converted {
    let mut page = Decoder::new(layout).page(rows);
    let now = page.read_at.unwrap_or_default();
    let (mut estimates, mut has_ttls) = (Estimates::default(), false);
    for row in &mut page.rows {
        has_ttls = has_ttls || row.cells.iter().any(|cell| cell.expires_at.is_some());
        let defaults = RowDefaults::new(layout, rules, row, now);
        row.marker = defaults.marker;
        estimates.ttls += u64::from(row.cells.is_empty());
        let mut deletions = Vec::new();
        for cells in row.cells.chunk_by_mut(|a, b| a.column == b.column) {
            let newest = newest(cells).unwrap_or(UNKNOWN);
            if newest == UNKNOWN {
                defaults.apply(cells);
                let count = if layout.is_counter() {
                    0
                } else {
                    cells.len() as u64
                };
                estimates.timestamps += count;
                estimates.ttls += defaults.expires_at.map_or(0, |_| count);
            }
            if cells.first().is_some_and(|cell| layout.is_list(cell)) {
                if let Some(timestamp) = list_replacement_time(newest, rules, now) {
                    raise_timestamps(cells, timestamp);
                    estimates.lists += 1;
                }
                deletions.extend(deletion_before(cells));
            }
        }
        row.cells.append(&mut deletions);
        if rules.prefers_target && layout.is_counter() {
            require_absent_counters(row);
        }
    }
    Converted {
        rows: page.rows,
        rejected: page.rejected,
        estimates,
        has_ttls,
    }
}

/// Returns the timestamp at which a list must be replaced, or `None` if its elements can keep theirs.
///
/// Each cluster chooses its own cell paths for a list, so a dual-written element would not merge with its copy.
const fn list_replacement_time(newest: i64, rules: Rules, now: i64) -> Option<i64> {
    if rules.prefers_target {
        None
    } else if newest == UNKNOWN {
        Some(now.saturating_mul(1000))
    } else if newest >= rules.boundary {
        Some(newest.saturating_add(1))
    } else {
        None
    }
}

/// The estimated marker of a source row, and the times for those of its cells that have none.
pub(crate) struct RowDefaults {
    pub(crate) marker: Option<LoadMarker>,
    timestamp: i64,
    expires_at: Option<u32>,
}

impl RowDefaults {
    /// Estimates the times of a decoded row that was read at `now`, in milliseconds since 1970.
    pub(crate) fn new(layout: &Layout, rules: Rules, row: &LoadRow, now: i64) -> Self {
        let timestamp = if rules.prefers_target {
            EARLIEST_TIMESTAMP
        } else {
            rules.boundary.saturating_sub(1)
        };
        let known = row.cells.iter().filter(|cell| cell.timestamp != UNKNOWN);
        let expires_at = known
            .clone()
            .map(|cell| cell.expires_at)
            .reduce(|a, b| Some(a?.max(b?)))
            .unwrap_or_else(|| (layout.default_ttl > 0).then(|| expiry(now, layout.default_ttl)));
        let has_marker = (rules.row_markers || row.cells.is_empty())
            && !layout.is_static(&row.key)
            && !layout.is_counter();
        let marker = has_marker.then(|| LoadMarker {
            timestamp: known.map(|cell| cell.timestamp).min().unwrap_or(timestamp),
            expires_at,
        });
        Self {
            marker,
            timestamp,
            expires_at,
        }
    }

    pub(crate) fn apply(&self, cells: &mut [LoadCell]) {
        for cell in cells.iter_mut().filter(|cell| cell.timestamp == UNKNOWN) {
            cell.timestamp = self.timestamp;
            cell.expires_at = self.expires_at;
        }
    }
}

pub(crate) fn newest(cells: &[LoadCell]) -> Option<i64> {
    cells.iter().map(|cell| cell.timestamp).max()
}

pub(crate) fn raise_timestamps(cells: &mut [LoadCell], least: i64) {
    for cell in cells {
        cell.timestamp = cell.timestamp.max(least);
    }
}

/// Returns a deletion of the elements of a list that are older than all of `cells`.
pub(crate) fn deletion_before(cells: &[LoadCell]) -> Option<LoadCell> {
    let oldest = cells.iter().min_by_key(|cell| cell.timestamp)?;
    Some(LoadCell {
        column: oldest.column,
        element: LoadElement::Whole,
        value: None,
        timestamp: oldest
            .timestamp
            .checked_sub(1)
            .filter(|at| *at != UNKNOWN)?,
        expires_at: None,
    })
}

/// Makes the load of a counter row conditional on the target not having other values.
fn require_absent_counters(row: &mut LoadRow) {
    for cell in &mut row.cells {
        cell.element = LoadElement::CounterIf(None);
    }
}
