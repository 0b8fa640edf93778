//! Steps over shadowed rows and irrelevant range tombstones, with the help of the store's
//! [skip index](crate::skip_index).

use super::{PairCursor, supersedes};
use crate::skip_index::{Skip, Skippable, SkippableSpan, successor};
use crate::{Bound, Slice, Tombstone};
use bytes::Bytes;

/// The number of steps after which the index is consulted. Most partitions never get that far.
const STEPS_BEFORE_LOOKUP: u64 = if cfg!(test) { 1 } else { 4 };
/// The number of shadowed entries from which a seek is cheaper than stepping.
const SPAN_ENTRIES_MIN: u64 = if cfg!(test) { 2 } else { 16 };
/// The number of range tombstones in a span that is skipped because it ends before the rows being read.
const GROUP_TOMBSTONES: usize = if cfg!(test) { 4 } else { 64 };

/// The consecutive shadowed rows that a scan has just visited.
#[derive(Debug, Default)]
pub(super) struct ShadowedRows {
    first: Vec<u8>,
    last: Vec<u8>,
    entries: u64,
}

impl ShadowedRows {
    pub(super) fn push(&mut self, key: &[u8]) {
        if self.entries == 0 {
            key.clone_into(&mut self.first);
        }
        key.clone_into(&mut self.last);
        self.entries += 1;
    }

    /// Returns the key to seek to, if the rows after the last one are known to be shadowed too.
    #[inline]
    pub(super) fn skip(&self, cursor: &impl PairCursor, skip: Skip<'_>) -> Option<Bytes> {
        (self.entries >= STEPS_BEFORE_LOOKUP)
            .then(|| cursor.skip_target(&self.last, skip))
            .flatten()
    }

    /// Ends the run of rows, and reports it if it is long.
    #[inline]
    pub(super) fn finish(&mut self, cursor: &impl PairCursor) {
        let entries = std::mem::take(&mut self.entries);
        if entries >= SPAN_ENTRIES_MIN {
            cursor.report_span(&SkippableSpan {
                start: Bytes::copy_from_slice((&self.first).min(&self.last)),
                end: successor((&self.first).max(&self.last)),
                reason: Skippable::Shadowed,
                entries,
            });
        }
    }
}

/// A range tombstone that no other one is known to supersede.
#[derive(Debug)]
struct Survivor {
    key: Bytes,
    range: (Slice, Tombstone),
    /// The number of superseded tombstones between the previous survivor and this one.
    superseded_before: u64,
}

/// Reduces the range tombstones of a partition, in key order, to those that may affect a read.
#[derive(Debug)]
pub(super) struct RangeCollector<'w> {
    window: &'w [Slice],
    /// Matches the spans that end before the window.
    before_window: Skippable,
    deletion: Option<Tombstone>,
    /// The first key of the current group.
    start: Bytes,
    group: Vec<Survivor>,
    /// The number of superseded tombstones after the last survivor.
    superseded: u64,
    steps: u64,
    /// The survivors of finished groups that overlap the window.
    pub(super) found: Vec<(Slice, Tombstone)>,
}

impl<'w> RangeCollector<'w> {
    /// Starts at the storage key `start`, in a partition with the tombstone `deletion`.
    pub(super) fn new(start: Bytes, window: &'w [Slice], deletion: Option<Tombstone>) -> Self {
        let first = window
            .first()
            .map_or(Bound::BOTTOM, |slice| slice.start.clone());
        Self {
            window,
            before_window: Skippable::EndsBy(first.0),
            deletion,
            start,
            group: Vec::new(),
            superseded: 0,
            steps: 0,
            found: Vec::new(),
        }
    }

    /// Takes the range tombstone at the cursor, and moves the cursor on.
    pub(super) fn take(
        &mut self,
        cursor: &mut impl PairCursor,
        key: Bytes,
        range: (Slice, Tombstone),
    ) {
        self.steps += 1;
        if self.steps >= STEPS_BEFORE_LOOKUP {
            if let Some(end) = cursor.skip_target(&key, Skip::Forward(&Skippable::Shadowed)) {
                self.superseded += 1;
                return cursor.seek(&end);
            }
            if let Some(end) = cursor.skip_target(&key, Skip::Forward(&self.before_window)) {
                self.report_group(cursor, &key);
                self.finish_group(cursor, key);
                self.start = end;
                return cursor.seek(&self.start);
            }
        }
        if self.deletion.is_some_and(|deletion| deletion >= range.1)
            || self
                .group
                .last()
                .is_some_and(|last| supersedes(&last.range, &range))
        {
            self.superseded += 1;
            return cursor.next();
        }
        while let Some(last) = self.group.pop_if(|last| supersedes(&range, &last.range)) {
            self.superseded += 1 + last.superseded_before;
        }
        if self.group.len() >= GROUP_TOMBSTONES {
            self.report_group(cursor, &key);
            self.finish_group(cursor, key.clone());
        }
        let superseded_before = std::mem::take(&mut self.superseded);
        self.group.push(Survivor {
            key,
            range,
            superseded_before,
        });
        cursor.next();
    }

    /// Reports the current group, which ends before the key `end`, if all its tombstones end before the window.
    fn report_group(&self, cursor: &impl PairCursor, end: &Bytes) {
        let last = self
            .group
            .iter()
            .map(|survivor| &survivor.range.0.end)
            .max();
        let reason = last.map(|last| Skippable::EndsBy(last.0.clone()));
        if let Some(reason) = reason.filter(|reason| *reason <= self.before_window) {
            cursor.report_span(&SkippableSpan {
                start: self.start.clone(),
                end: end.clone(),
                reason,
                entries: 0,
            });
        }
    }

    /// Ends the current group before the key `end`, and reports its long runs of superseded tombstones.
    pub(super) fn finish_group(&mut self, cursor: &impl PairCursor, end: Bytes) {
        let report = |previous: Option<&Bytes>, end: &Bytes, entries| {
            if entries >= SPAN_ENTRIES_MIN {
                let start = previous.map_or_else(|| self.start.clone(), |key| successor(key));
                cursor.report_span(&SkippableSpan {
                    start,
                    end: end.clone(),
                    reason: Skippable::Shadowed,
                    entries,
                });
            }
        };
        let mut previous = None;
        for Survivor {
            key,
            range,
            superseded_before,
        } in self.group.drain(..)
        {
            report(previous.as_ref(), &key, superseded_before);
            previous = Some(key);
            if self.window.iter().any(|read| read.overlaps(&range.0)) {
                self.found.push(range);
            }
        }
        report(previous.as_ref(), &end, self.superseded);
        (self.start, self.superseded) = (end, 0);
    }
}
