//! Finds the range tombstone that covers a row, and the range tombstones that a reply must include.

use crate::{Bound, Slice, Tombstone};
use std::collections::BTreeSet;

/// The range tombstones of one partition (or of the part of it that matters).
#[derive(Debug, Clone, Default)]
pub struct RangeTombstones {
    /// Sorted by slice. None lies within another that has an equal tombstone.
    ranges: Vec<(Slice, Tombstone)>,
    /// Disjoint and ascending, each with the greatest tombstone over it.
    segments: Vec<(Slice, Tombstone)>,
}

impl RangeTombstones {
    /// Creates the set from range tombstones in any order. They may overlap.
    pub fn new(mut ranges: Vec<(Slice, Tombstone)>) -> Self {
        // Replies must not depend on whether the store still has a range that an equal tombstone supersedes.
        ranges.sort_unstable_by(|(a, of_a), (b, of_b)| {
            (of_a, &a.start, &b.end).cmp(&(of_b, &b.start, &a.end))
        });
        ranges.dedup_by(|next, kept| supersedes(kept, next));
        ranges.sort_unstable();
        let mut segments: Vec<(Slice, Tombstone)> = Vec::with_capacity(ranges.len());
        for_each_segment(&ranges, false, |start, end, active| {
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

    /// Returns the range tombstones, sorted by slice.
    pub(crate) fn all(&self) -> &[(Slice, Tombstone)] {
        &self.ranges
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

    /// Numbers the intervals into which the tombstones divide the rows. All rows of one interval have the same
    /// [covering](Self::covering) tombstone.
    pub(crate) fn interval_of(&self, framed_clustering: &[u8]) -> usize {
        let index = self
            .segments
            .partition_point(|(slice, _)| &slice.end.0[..] < framed_clustering);
        let segment = self.segments.get(index);
        2 * index + usize::from(segment.is_some_and(|(slice, _)| slice.contains(framed_clustering)))
    }

    /// Returns, sorted by slice, the tombstones that pass `matters` and are the greatest of these somewhere in
    /// `window`. The others have no effect on a read of `window`.
    pub fn visible<'a>(
        &'a self,
        window: &'a [Slice],
        matters: impl Fn(&Tombstone) -> bool,
    ) -> Vec<(&'a Slice, Tombstone)> {
        let found = self.in_read_order(window, false, matters).into_iter();
        let mut visible: Vec<_> = found
            .map(|(_, (slice, tombstone))| (slice, *tombstone))
            .collect();
        visible.sort_unstable();
        visible
    }

    /// Returns the [visible](Self::visible) tombstones in the order in which they begin to affect a read, each with the
    /// bound at which it does.
    pub(crate) fn in_read_order<'a>(
        &'a self,
        window: &'a [Slice],
        reversed: bool,
        matters: impl Fn(&Tombstone) -> bool,
    ) -> Vec<(&'a Bound, &'a (Slice, Tombstone))> {
        let mut candidates: Vec<_> = self
            .ranges
            .iter()
            .filter(|(_, tombstone)| matters(tombstone))
            .collect();
        if reversed {
            candidates.reverse();
        }
        let mut found = Vec::new();
        let mut remaining: Vec<_> = candidates.iter().copied().map(Some).collect();
        for_each_segment(candidates, reversed, |start, end, active| {
            let Some(&(greatest, _)) = active.last() else {
                return;
            };
            let mut read = window
                .iter()
                .filter(|slice| slice.start < *end && *start < slice.end);
            let bound = if reversed {
                read.next_back().map(|slice| end.min(&slice.end))
            } else {
                read.next().map(|slice| start.max(&slice.start))
            };
            if let Some(bound) = bound {
                // If one is already visible, so are the equal ones that begin before it.
                let equal = active.range((greatest, 0)..).rev();
                let added = equal.map_while(|(_, index)| remaining.get_mut(*index)?.take());
                found.extend(added.map(|range| (bound, range)));
            }
        });
        found
    }
}

/// Returns whether one range tombstone makes another redundant: it covers the same rows, is not older, and cannot be
/// purged earlier.
pub fn supersedes(
    (outer, newer): &(Slice, Tombstone),
    (inner, older): &(Slice, Tombstone),
) -> bool {
    newer.deleted_at >= older.deleted_at
        && newer.local_deletion_secs >= older.local_deletion_secs
        && outer.start <= inner.start
        && outer.end >= inner.end
}

/// Calls `on_segment` for each interval between adjacent bounds, in read order. It receives the lower bound, the upper
/// bound, and the tombstone and index of each range that covers the interval.
fn for_each_segment<'a>(
    ranges: impl IntoIterator<Item = &'a (Slice, Tombstone)>,
    reversed: bool,
    mut on_segment: impl FnMut(&'a Bound, &'a Bound, &BTreeSet<(Tombstone, usize)>),
) {
    let mut bounds: Vec<(&Bound, bool, (Tombstone, usize))> = Vec::new();
    for (index, (slice, tombstone)) in ranges.into_iter().enumerate() {
        if !slice.is_empty() {
            bounds.push((&slice.start, !reversed, (*tombstone, index)));
            bounds.push((&slice.end, reversed, (*tombstone, index)));
        }
    }
    bounds.sort_unstable();
    if reversed {
        bounds.reverse();
    }
    let mut active = BTreeSet::new();
    let mut previous: Option<&Bound> = None;
    for (bound, starts, range) in bounds {
        if let Some(previous) = previous.filter(|previous| *previous != bound) {
            on_segment(previous.min(bound), previous.max(bound), &active);
        }
        if starts {
            active.insert(range);
        } else {
            active.remove(&range);
        }
        previous = Some(bound);
    }
}
