//! Builds the write that removes a difference, with the lowest timestamps that can take effect.

use crate::compare::{Mismatch, counter_value};
use crate::convert::{RowDefaults, deletion_before, newest, raise_timestamps};
use crate::decode::UNKNOWN;
use crate::{Difference, DifferenceKind, Layout, Rules};
use quorate_query::{LoadCell, LoadElement, LoadMarker, LoadRow};

/// The timestamps of a fix. CQL does not return tombstones or row markers, so a fix cannot know whether one in the
/// target will override it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FixTimestamps {
    /// The source's timestamps, raised only as far as needed to override the target's live cells.
    Lowest,
    /// At least the time at which the difference was observed.
    Observed,
    /// At least just after this time, unless the difference was observed earlier.
    After(i64),
}

impl Difference {
    /// Returns the write that gives the target the source's version. The difference must have persisted since
    /// `observed_at`, in microseconds since 1970.
    pub fn fix(
        &self,
        layout: &Layout,
        rules: Rules,
        observed_at: i64,
        timestamps: FixTimestamps,
    ) -> LoadRow {
        let least = match timestamps {
            FixTimestamps::Lowest => UNKNOWN,
            FixTimestamps::Observed => observed_at,
            FixTimestamps::After(time) => observed_at.min(time.saturating_add(1)),
        };
        let mut fix = LoadRow {
            key: self.row.key.clone(),
            ..LoadRow::default()
        };
        let rewritten = self.mismatches.iter().chain(&self.key_carrier);
        if layout.is_counter() {
            // The condition protects increments that arrive after the read.
            fix.cells.extend(rewritten.map(|mismatch| LoadCell {
                column: mismatch.position().column,
                element: LoadElement::CounterIf(counter_value(&mismatch.target)),
                value: mismatch.source.first().and_then(|cell| cell.value.clone()),
                timestamp: observed_at,
                expires_at: None,
            }));
            return fix;
        }
        // A deletion with the key of a static row would delete the whole partition.
        if self.kind == DifferenceKind::Extra && !layout.is_static(&fix.key) {
            let newest = newest(&self.row.cells)
                .unwrap_or(rules.boundary.saturating_sub(1).min(observed_at));
            fix.deleted_at = Some(newest.max(least));
            return fix;
        }
        let defaults = RowDefaults::new(layout, rules, &self.row, observed_at / 1000);
        if self.kind == DifferenceKind::Missing || self.row.cells.is_empty() {
            fix.marker = defaults.marker.map(|marker| LoadMarker {
                timestamp: marker.timestamp.max(least),
                ..marker
            });
        }
        for mismatch in rewritten {
            fix.cells
                .extend(fix_cells(layout, mismatch, &defaults, least));
        }
        fix
    }
}

fn fix_cells(
    layout: &Layout,
    mismatch: &Mismatch,
    defaults: &RowDefaults,
    least: i64,
) -> Vec<LoadCell> {
    let position = mismatch.position();
    let is_list = layout.is_list(position);
    let in_target = newest(&mismatch.target).unwrap_or(UNKNOWN);
    if mismatch.source.is_empty() {
        // A tombstone overrides a value with the same timestamp.
        return vec![LoadCell {
            column: position.column,
            element: if is_list {
                LoadElement::Whole
            } else {
                position.element.clone()
            },
            value: None,
            timestamp: in_target.max(least),
            expires_at: None,
        }];
    }
    let mut cells = mismatch.source.clone();
    defaults.apply(&mut cells);
    raise_timestamps(&mut cells, in_target.saturating_add(1).max(least));
    if is_list {
        cells.extend(deletion_before(&cells));
    }
    cells
}
