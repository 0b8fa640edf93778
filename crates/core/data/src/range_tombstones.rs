//! Finds the range tombstone that covers a row, and the range tombstones that a reply must include.

use crate::{Bound, Slice, Tombstone};
use std::collections::BTreeSet;

/// The range tombstones of one partition (or of the part of it that matters).
#[derive(Debug, Clone, Default)]
pub struct RangeTombstones {
    /// Sorted by slice.
    ranges: Vec<(Slice, Tombstone)>,
    /// Disjoint and ascending, each with the greatest tombstone over it.
    segments: Vec<(Slice, Tombstone)>,
}

impl RangeTombstones {
    /// Creates the set from range tombstones in any order. They may overlap.
    pub fn new(mut ranges: Vec<(Slice, Tombstone)>) -> Self {
        ranges.sort_unstable();
        let mut segments: Vec<(Slice, Tombstone)> = Vec::with_capacity(ranges.len());
        let everything = (0..ranges.len()).collect::<Vec<_>>();
        for_each_segment(&ranges, &everything, |start, end, active| {
            let Some(&(tombstone, _)) = active.last() else {
                return;
            };
            match segments.last_mut() {
                Some((last, same)) if last.end == *start && *same == tombstone => {
                    last.end = end.clone();
                }
                _ => {
                    let slice = Slice {
                        start: start.clone(),
                        end: end.clone(),
                    };
                    segments.push((slice, tombstone));
                }
            }
        });
        Self { ranges, segments }
    }

    /// Returns whether there are no range tombstones.
    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Returns the greatest tombstone that covers the row.
    pub fn covering(&self, framed_clustering: &[u8]) -> Option<Tombstone> {
        if self.segments.is_empty() {
            return None;
        }
        let index = self
            .segments
            .partition_point(|(slice, _)| &slice.end.0[..] < framed_clustering);
        let (slice, tombstone) = self.segments.get(index)?;
        slice.contains(framed_clustering).then_some(*tombstone)
    }

    /// Returns, sorted by slice, the tombstones that pass `matters` and are the greatest of these somewhere in
    /// `window`. The others have no effect on a read of `window`.
    pub fn visible(
        &self,
        window: &[Slice],
        matters: impl Fn(&Tombstone) -> bool,
    ) -> Vec<(&Slice, Tombstone)> {
        let candidates: Vec<usize> = (0..)
            .zip(&self.ranges)
            .filter(|(_, (_, tombstone))| matters(tombstone))
            .map(|(index, _)| index)
            .collect();
        let mut visible = BTreeSet::new();
        for_each_segment(&self.ranges, &candidates, |start, end, active| {
            let is_read = |slice: &Slice| slice.start < *end && *start < slice.end;
            let Some(&(greatest, _)) = active.last() else {
                return;
            };
            if window.iter().any(is_read) {
                for &(tombstone, index) in active.iter().rev() {
                    // If this one is already visible, so are the equal ones that start before it.
                    if tombstone != greatest || !visible.insert(index) {
                        break;
                    }
                }
            }
        });
        visible
            .into_iter()
            .filter_map(|index| self.ranges.get(index))
            .map(|(slice, tombstone)| (slice, *tombstone))
            .collect()
    }
}

/// Returns whether one range tombstone makes another redundant: it covers the same rows, is newer, and cannot be
/// purged earlier.
pub fn supersedes(
    (outer, newer): &(Slice, Tombstone),
    (inner, older): &(Slice, Tombstone),
) -> bool {
    newer.deleted_at > older.deleted_at
        && newer.local_deletion_secs >= older.local_deletion_secs
        && outer.start <= inner.start
        && outer.end >= inner.end
}

/// Calls `on_segment` for each interval between adjacent bounds, with the `chosen` ranges that cover it.
fn for_each_segment(
    ranges: &[(Slice, Tombstone)],
    chosen: &[usize],
    mut on_segment: impl FnMut(&Bound, &Bound, &BTreeSet<(Tombstone, usize)>),
) {
    let mut bounds: Vec<(&Bound, bool, (Tombstone, usize))> = Vec::with_capacity(2 * chosen.len());
    for &index in chosen {
        if let Some((slice, tombstone)) = ranges.get(index).filter(|(slice, _)| !slice.is_empty()) {
            bounds.push((&slice.start, true, (*tombstone, index)));
            bounds.push((&slice.end, false, (*tombstone, index)));
        }
    }
    bounds.sort_unstable();
    let mut active = BTreeSet::new();
    let mut previous: Option<&Bound> = None;
    for (bound, starts, range) in bounds {
        if let Some(previous) = previous.filter(|previous| *previous != bound) {
            on_segment(previous, bound, &active);
        }
        if starts {
            active.insert(range);
        } else {
            active.remove(&range);
        }
        previous = Some(bound);
    }
}
