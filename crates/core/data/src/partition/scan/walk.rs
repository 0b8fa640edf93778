//! Moves a cursor through the entries of one partition.

use super::{PartitionScan, RowOutcome, Scan};
use crate::key::{header_suffix, split_range_tombstone, static_suffix};
use crate::partition::skipping::{RangeCollector, ShadowedRows};
use crate::partition::{Pair, PairCursor, RangeTombstones, ReadError};
use crate::skip_index::{Skip, Skippable};
use crate::{Bound, EntryKind, FragmentView, Slice, Tombstone};
use bytes::Bytes;
use quorate_value::CorruptKey;

impl PartitionScan<'_, '_> {
    /// Reads the header, range tombstones and static row, from a cursor at the partition's first entry.
    pub(in crate::partition) fn scan_to_rows<C: PairCursor>(
        &mut self,
        cursor: &mut C,
        scan: &mut Scan<'_>,
    ) -> Result<(), ReadError<C::Error>> {
        match self.entry(cursor)? {
            Some((suffix, fragment)) if suffix == header_suffix() => {
                self.take_header(scan, fragment)?;
                cursor.next();
            }
            Some((suffix, _)) if EntryKind::of_suffix(suffix) != Some(EntryKind::Row) => {}
            Some(_) | None => return Ok(()),
        }
        if self
            .entry(cursor)?
            .is_some_and(|(suffix, _)| suffix < &static_suffix()[..])
        {
            self.scan_range_tombstones(cursor, scan)?;
        }
        if let Some((suffix, fragment)) = self.entry(cursor)?
            && self.kind_of(suffix)? == EntryKind::Static
        {
            self.take_static(scan, fragment)?;
            cursor.next();
        }
        Ok(())
    }

    /// Reads the rows of the window, from a cursor at the first row. Returns whether the cursor has arrived at the next
    /// partition.
    pub(in crate::partition) fn scan_rows<C: PairCursor>(
        &mut self,
        cursor: &mut C,
        scan: &mut Scan<'_>,
    ) -> Result<bool, ReadError<C::Error>> {
        if !self.enter(scan)? {
            return Ok(self.entry(cursor)?.is_none());
        }
        let (slices, mut shadowed) = (
            std::mem::take(&mut self.window.slices),
            ShadowedRows::default(),
        );
        let result = if scan.command.reversed {
            self.scan_backward(cursor, scan, &slices, &mut shadowed)
                .map(|()| false)
        } else {
            self.scan_forward(cursor, scan, &slices, &mut shadowed)
        };
        shadowed.finish(cursor);
        self.window.slices = slices;
        result
    }

    fn scan_forward<C: PairCursor>(
        &mut self,
        cursor: &mut C,
        scan: &mut Scan<'_>,
        mut slices: &[Slice],
        shadowed: &mut ShadowedRows,
    ) -> Result<bool, ReadError<C::Error>> {
        while let Some((key, fragment)) = cursor.item().map_err(ReadError::Store)?
            && let Some(suffix) = key.strip_prefix(self.prefix)
        {
            while let [slice, rest @ ..] = slices
                && !precedes(suffix, &slice.end)
            {
                slices = rest;
            }
            let Some(slice) = slices.first() else {
                return Ok(false);
            };
            if precedes(suffix, &slice.start) {
                shadowed.finish(cursor);
                cursor.seek(&self.row_key(&slice.start.0));
                continue;
            }
            if self.visit_row(cursor, scan, (key, fragment), shadowed)? {
                return Ok(false);
            }
            match shadowed.skip(cursor, Skip::Forward(&Skippable::Shadowed)) {
                Some(end) => cursor.seek(&end),
                None => cursor.next(),
            }
        }
        Ok(true)
    }

    fn scan_backward<C: PairCursor>(
        &mut self,
        cursor: &mut C,
        scan: &mut Scan<'_>,
        slices: &[Slice],
        shadowed: &mut ShadowedRows,
    ) -> Result<(), ReadError<C::Error>> {
        for slice in slices.iter().rev().filter(|slice| !slice.is_empty()) {
            let from = self.row_key(&slice.start.0);
            shadowed.finish(cursor);
            cursor.seek_for_prev(&self.row_key(&slice.end.0));
            while let Some((key, fragment)) = cursor.item().map_err(ReadError::Store)?
                && key > &from[..]
            {
                if self.visit_row(cursor, scan, (key, fragment), shadowed)? {
                    return Ok(());
                }
                match shadowed.skip(cursor, Skip::Backward) {
                    Some(start) => cursor.seek_for_prev(&start),
                    None => cursor.prev(),
                }
            }
        }
        Ok(())
    }

    /// Processes the row at the cursor. Returns whether a limit stops the read after it.
    #[inline]
    fn visit_row<C: PairCursor>(
        &mut self,
        cursor: &C,
        scan: &mut Scan<'_>,
        (key, fragment): Pair<'_>,
        shadowed: &mut ShadowedRows,
    ) -> Result<bool, ReadError<C::Error>> {
        let suffix = key.get(self.prefix.len()..).unwrap_or_default();
        self.kind_of(suffix)?;
        match self.take_row(scan, suffix, fragment)? {
            RowOutcome::Shadowed => shadowed.push(key),
            RowOutcome::Read => shadowed.finish(cursor),
            RowOutcome::Last => self.stopped_after = Some(Bytes::copy_from_slice(suffix)),
        }
        Ok(self.stopped_after.is_some())
    }

    /// Reads the range tombstones that affect the window, from a cursor at the first of the partition.
    pub(super) fn scan_range_tombstones<C: PairCursor>(
        &mut self,
        cursor: &mut C,
        scan: &mut Scan<'_>,
    ) -> Result<(), ReadError<C::Error>> {
        let (start, mut end) = (
            self.storage_key(&[EntryKind::RangeTombstone.byte()]),
            self.storage_key(&static_suffix()),
        );
        let mut ranges = RangeCollector::new(start.into(), &self.window.slices, self.deletion);
        let mut counted = 0;
        while let Some((suffix, fragment)) = self.entry(cursor)?
            && suffix < &static_suffix()[..]
        {
            scan.ranges_read = scan.ranges_read.saturating_add(1);
            let corrupt = |source: CorruptKey| self.corrupt_key(suffix, source);
            let (key, slice) = (
                self.storage_key(suffix),
                split_range_tombstone(suffix).map_err(corrupt)?,
            );
            if self
                .window
                .slices
                .last()
                .is_none_or(|last| slice.start >= last.end)
            {
                // Range tombstones are sorted by start bound, so none of the rest overlaps the window.
                cursor.seek(&end);
                end = key;
                break;
            }
            let view = FragmentView::parse(fragment)
                .map_err(|source| self.corrupt_fragment(suffix, source))?;
            match view.deletion() {
                Some(tombstone) => ranges.take(cursor, key.into(), (slice, tombstone)),
                None => cursor.next(),
            }
            self.count_ranges(scan, &ranges.found, &mut counted)?;
        }
        ranges.finish_group(cursor, end.into());
        self.count_ranges(scan, &ranges.found, &mut counted)?;
        self.ranges = RangeTombstones::new(ranges.found);
        Ok(())
    }

    /// Counts the range tombstones after the first `counted` against the tombstone limit.
    fn count_ranges<E>(
        &self,
        scan: &mut Scan<'_>,
        ranges: &[(Slice, Tombstone)],
        counted: &mut usize,
    ) -> Result<(), ReadError<E>> {
        for (_, tombstone) in ranges.iter().skip(std::mem::replace(counted, ranges.len())) {
            if !scan.may_purge(*tombstone) && Some(*tombstone) > self.deletion {
                scan.tombstones = scan.tombstones.saturating_add(1);
                self.check_tombstones(scan)?;
            }
        }
        Ok(())
    }

    /// Returns the suffix and fragment at the cursor, if that entry belongs to this partition.
    fn entry<'k, C: PairCursor>(
        &self,
        cursor: &'k C,
    ) -> Result<Option<Pair<'k>>, ReadError<C::Error>> {
        let item = cursor.item().map_err(ReadError::Store)?;
        Ok(item.and_then(|(key, fragment)| Some((key.strip_prefix(self.prefix)?, fragment))))
    }

    fn kind_of<E>(&self, suffix: &[u8]) -> Result<EntryKind, ReadError<E>> {
        EntryKind::check_suffix(suffix).map_err(|source| self.corrupt_key(suffix, source))
    }
}

/// Returns whether the entry with this suffix sorts before a bound among the rows.
#[inline]
fn precedes(suffix: &[u8], bound: &Bound) -> bool {
    // The first byte usually decides, which saves a call to `memcmp`.
    suffix.split_first().is_none_or(|(kind, rest)| {
        (*kind, rest.first(), rest) < (EntryKind::Row.byte(), bound.0.first(), &bound.0[..])
    })
}
