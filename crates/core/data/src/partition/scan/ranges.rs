//! Loads the range tombstones of a partition in batches, so that the cost of a page does not depend on how many follow
//! it.
//!
//! A scan loads those for the first part of its window. When it has read the rows of that part, it loads twice as many,
//! again from the start of the window. The end of a batch depends on the skip index, and so never ends a reply
//! (**PT3**).

use super::{PartitionScan, Scan};
use crate::key::{row_suffix, split_range_tombstone, static_suffix};
use crate::partition::skipping::RangeCollector;
use crate::partition::{PairCursor, Pairs, RangeTombstones, ReadError};
use crate::read::window::compare_suffixes;
use crate::skip_index::Skip;
use crate::{Bound, EntryKind, FragmentView, ReadCommand, Slice, Tombstone};
use bytes::Bytes;

/// The limits on the number of range tombstones in the first batch.
const FIRST_BATCH_MIN: usize = if cfg!(test) { 1 } else { 64 };
const FIRST_BATCH_MAX: usize = if cfg!(test) { 4 } else { 65_536 };
/// The size of a range tombstone in a reply, apart from its bounds.
const ENTRY_BYTES: usize = 19;

/// The progress of loading a partition's range tombstones.
#[derive(Debug, Default)]
pub(super) struct RangeProgress {
    /// The position up to which they are loaded, or `None` for the whole window.
    pub(super) until: Option<Bytes>,
    /// Whether they fill the reply, which must then stop at `until`.
    pub(super) fills_reply: bool,
    /// The size of the last batch.
    batch_size: usize,
    /// How many have been counted against the tombstone limit.
    counted: usize,
}

/// The range tombstones for the first part of a window.
struct Batch {
    ranges: Vec<(Slice, Tombstone)>,
    /// The position at which that part ends, or `None` for the whole window.
    until: Option<Bytes>,
}

/// Returns a batch size that allows for one range tombstone per row of the reply.
fn first_batch_size(command: &ReadCommand) -> usize {
    let limits = command.limits;
    let rows_read = command
        .choice
        .as_ref()
        .map_or(u32::MAX, |it| it.rows_read_max);
    let rows = limits.rows.min(limits.rows_per_partition).min(rows_read) as usize;
    rows.min(limits.reply_bytes.bytes() / ENTRY_BYTES)
        .clamp(FIRST_BATCH_MIN, FIRST_BATCH_MAX)
}

/// Returns the position of a bound, which lies between rows.
fn position_of(bound: &Bound) -> Bytes {
    row_suffix(&bound.0)
}

fn entry_bytes(slice: &Slice) -> usize {
    ENTRY_BYTES + slice.start.0.len() + slice.end.0.len()
}

impl PartitionScan<'_, '_> {
    /// Loads the next batch for a scan, from a cursor at the first range tombstone. Leaves the cursor after the last.
    pub(super) fn load_next_ranges<C: PairCursor>(
        &mut self,
        cursor: &mut C,
        scan: &mut Scan<'_>,
    ) -> Result<(), ReadError<C::Error>> {
        let reversed = scan.command.reversed;
        let previous = self.range_progress.until.take().unwrap_or_default();
        let Batch { ranges, until } = loop {
            let size = first_batch_size(scan.command).max(2 * self.range_progress.batch_size);
            self.range_progress.batch_size = size;
            let batch = if reversed {
                self.collect_last(cursor, scan, size)?
            } else {
                self.collect_first(cursor, scan, &self.window.slices, size)?
            };
            if batch
                .until
                .as_ref()
                .is_none_or(|until| compare_suffixes(reversed, until, &previous).is_gt())
            {
                break batch;
            }
            cursor.seek(&self.ranges_key());
        };
        self.ranges = RangeTombstones::new(ranges);
        let stop = self.stop_at_byte_limit(scan, until.as_deref());
        self.range_progress.fills_reply = stop.is_some();
        self.range_progress.until = stop.or(until);
        self.count_ranges(scan)
    }

    /// Loads the range tombstones for a window that consists of single rows.
    pub(super) fn load_all_ranges<P: Pairs>(
        &mut self,
        pairs: &P,
        scan: &mut Scan<'_>,
    ) -> Result<(), ReadError<P::Error>> {
        let mut cursor = self.ranges_cursor(pairs);
        let batch = self.collect_first(&mut cursor, scan, &self.window.slices, usize::MAX)?;
        self.ranges = RangeTombstones::new(batch.ranges);
        self.count_ranges(scan)
    }

    /// Loads a batch that starts at a row, unless the last batch includes that row. Rows must come in storage order.
    /// Earlier batches are dropped, so this is only for filtered reads, whose replies contain no tombstones.
    pub(super) fn load_ranges_for_row<P: Pairs>(
        &mut self,
        pairs: &P,
        scan: &mut Scan<'_>,
        suffix: &[u8],
    ) -> Result<(), ReadError<P::Error>> {
        if self
            .range_progress
            .until
            .as_deref()
            .is_none_or(|until| suffix < until)
        {
            return Ok(());
        }
        let rest = Slice {
            start: Bound::just_before(suffix.get(1..).unwrap_or_default()),
            end: Bound::TOP,
        };
        let size = FIRST_BATCH_MIN.max(2 * self.range_progress.batch_size);
        self.range_progress.batch_size = size;
        let batch = self.collect_first(&mut self.ranges_cursor(pairs), scan, &[rest], size)?;
        self.ranges = RangeTombstones::new(batch.ranges);
        self.range_progress.until = batch.until;
        Ok(())
    }

    /// Collects about `size` range tombstones from the start of `window`. Moves the cursor from the partition's first
    /// range tombstone to the entry after its last.
    fn collect_first<C: PairCursor>(
        &self,
        cursor: &mut C,
        scan: &mut Scan<'_>,
        window: &[Slice],
        size: usize,
    ) -> Result<Batch, ReadError<C::Error>> {
        let mut end = self.storage_key(&static_suffix());
        let mut collector = RangeCollector::new(self.ranges_key().into(), window, self.deletion);
        let mut last_start: Option<Bound> = None;
        let (mut checked, mut excess) = (self.range_progress.batch_size, 0);
        while let Some((suffix, fragment)) = self.entry(cursor)?
            && suffix < &static_suffix()[..]
        {
            scan.ranges_read = scan.ranges_read.saturating_add(1);
            let key = self.storage_key(suffix);
            let slice = split_range_tombstone(suffix).map_err(|it| self.corrupt_key(suffix, it))?;
            if window.last().is_none_or(|last| slice.start >= last.end)
                || last_start.as_ref().is_some_and(|last| slice.start > *last)
            {
                // Range tombstones are sorted by start bound, so none of the rest is needed.
                cursor.seek(&end);
                end = key;
                break;
            }
            if collector.found.len() >= size
                && window
                    .first()
                    .is_some_and(|first| slice.start > first.start)
            {
                last_start = Some(slice.start.clone());
            }
            let view = FragmentView::parse(fragment)
                .map_err(|source| self.corrupt_fragment(suffix, source))?;
            match view.deletion() {
                Some(tombstone) => collector.take(cursor, key.into(), (slice, tombstone)),
                None => cursor.next(),
            }
            // Tombstones over the same row cannot be split into batches, so only the limit bounds their memory.
            while let Some((_, tombstone)) = collector.found.get(checked) {
                checked += 1;
                excess += usize::from(self.needs_range(scan, *tombstone));
            }
            if excess > scan.command.limits.tombstones as usize {
                self.add_tombstones(scan, excess)?;
            }
        }
        collector.finish_group(cursor, end.into());
        Ok(Batch {
            ranges: collector.found,
            until: last_start.as_ref().map(position_of),
        })
    }

    /// Like [`Self::collect_first`], but from the end of the partition's window.
    fn collect_last<C: PairCursor>(
        &self,
        cursor: &mut C,
        scan: &mut Scan<'_>,
        size: usize,
    ) -> Result<Batch, ReadError<C::Error>> {
        let first = self.collect_first(cursor, scan, &self.window.slices, FIRST_BATCH_MIN)?;
        if first.until.is_none() {
            return Ok(first);
        }
        let until = self.step_back(cursor, size)?;
        // Any earlier tombstone may reach into this part. The skip index knows which ones do not.
        cursor.seek(&self.ranges_key());
        let part = self.window.until(true, until.as_deref());
        let ranges = self.collect_first(cursor, scan, &part, usize::MAX)?.ranges;
        Ok(Batch { ranges, until })
    }

    /// Steps back over `count` range tombstones from the end of the window, and returns the position at which the last
    /// of them starts. Returns `None` if fewer start in the window.
    fn step_back<C: PairCursor>(
        &self,
        cursor: &mut C,
        count: usize,
    ) -> Result<Option<Bytes>, ReadError<C::Error>> {
        let (Some(first), Some(last)) = (self.window.slices.first(), self.window.slices.last())
        else {
            return Ok(None);
        };
        let [from, to] =
            [&first.start, &last.end].map(|bound| [&self.ranges_key()[..], &bound.0[..]].concat());
        cursor.seek_for_prev(&to);
        let mut steps = 0;
        while let Some((key, _)) = cursor.item().map_err(ReadError::Store)?
            && key > &from[..]
        {
            steps += 1;
            if steps >= count {
                let suffix = key.get(self.prefix.len()..).unwrap_or_default();
                let slice =
                    split_range_tombstone(suffix).map_err(|it| self.corrupt_key(suffix, it))?;
                return Ok(Some(position_of(&slice.start)));
            }
            match cursor.skip_target(key, Skip::Backward) {
                Some(start) => cursor.seek_for_prev(&start),
                None => cursor.prev(),
            }
        }
        Ok(None)
    }

    /// Returns the position at which the range tombstones alone exceed the reply's byte limit, if they do before
    /// `until`. A filtered reply omits them, but stops there too.
    fn stop_at_byte_limit(&self, scan: &Scan<'_>, until: Option<&[u8]>) -> Option<Bytes> {
        let (reversed, limit) = (
            scan.command.reversed,
            scan.command.limits.reply_bytes.bytes(),
        );
        let sizes = self
            .ranges
            .all()
            .iter()
            .map(|(slice, _)| entry_bytes(slice));
        if sizes.sum::<usize>() <= limit {
            return None;
        }
        let window = self.window.until(reversed, until);
        let origin = if reversed {
            &window.last()?.end
        } else {
            &window.first()?.start
        };
        let needed = |tombstone: &Tombstone| self.needs_range(scan, *tombstone);
        let mut bytes = 0;
        for (bound, (slice, _)) in self.ranges.in_read_order(&window, reversed, needed) {
            bytes += entry_bytes(slice);
            // PT2: if the previous page stopped at this bound, the origin is the bound and one more byte.
            if bytes > limit && !origin.0.starts_with(&bound.0) {
                return Some(position_of(bound));
            }
        }
        None
    }

    /// Counts the range tombstones that were not in earlier batches against the tombstone limit.
    fn count_ranges<E>(&mut self, scan: &mut Scan<'_>) -> Result<(), ReadError<E>> {
        let needed = self.ranges_needed(scan, self.range_progress.until.as_deref());
        let added = needed.saturating_sub(self.range_progress.counted);
        self.range_progress.counted += added;
        self.add_tombstones(scan, added)
    }

    /// Returns how many of the counted range tombstones lie beyond the position at which the read stopped.
    pub(super) fn ranges_counted_after(&self, scan: &Scan<'_>, stop: &[u8]) -> u32 {
        let needed = self.ranges_needed(scan, Some(stop));
        let unused = self.range_progress.counted.saturating_sub(needed);
        unused.try_into().unwrap_or(u32::MAX)
    }

    /// Returns how many of the loaded range tombstones affect the window up to `until`.
    fn ranges_needed(&self, scan: &Scan<'_>, until: Option<&[u8]>) -> usize {
        let window = self.window.until(scan.command.reversed, until);
        let needed = self.ranges.all().iter().filter(|(slice, tombstone)| {
            self.needs_range(scan, *tombstone) && window.iter().any(|read| read.overlaps(slice))
        });
        needed.count()
    }

    fn add_tombstones<E>(&self, scan: &mut Scan<'_>, count: usize) -> Result<(), ReadError<E>> {
        scan.tombstones = scan
            .tombstones
            .saturating_add(count.try_into().unwrap_or(u32::MAX));
        self.check_tombstones(scan)
    }

    /// Returns whether a range tombstone is neither purgeable nor covered by the partition tombstone.
    pub(super) fn needs_range(&self, scan: &Scan<'_>, tombstone: Tombstone) -> bool {
        !scan.may_purge(tombstone) && Some(tombstone) > self.deletion
    }

    /// Returns the common prefix of the storage keys of the range tombstones.
    pub(super) fn ranges_key(&self) -> Vec<u8> {
        self.storage_key(&[EntryKind::RangeTombstone.byte()])
    }

    fn ranges_cursor<'s, P: Pairs>(&self, pairs: &'s P) -> P::Cursor<'s> {
        let lower = self.ranges_key();
        let mut cursor = pairs.cursor(&lower, Some(&self.storage_key(&static_suffix())));
        cursor.seek(&lower);
        cursor
    }
}
