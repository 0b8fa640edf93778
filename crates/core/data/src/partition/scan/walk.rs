//! Moves a cursor through the entries of one partition.

use super::{PartitionScan, RowOutcome, Scan};
use crate::key::{header_suffix, is_row_suffix, static_suffix};
use crate::partition::skipping::ShadowedRows;
use crate::partition::{Pair, PairCursor, ReadError};
use crate::skip_index::{Skip, Skippable, successor};
use crate::{Bound, EntryKind, Slice};
use bytes::Bytes;

/// The move of a scan after a row.
enum Step {
    Next,
    /// Continue after this storage key. The rows up to it have been counted.
    Past(Bytes),
    Stop,
}

impl PartitionScan<'_, '_> {
    /// Reads the header, first range tombstones and static row, from a cursor at the partition's first entry.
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
            self.load_next_ranges(cursor, scan)?;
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
        if self.range_progress.until.is_some() {
            return self.scan_in_parts(cursor, scan).map(|()| false);
        }
        let slices = std::mem::take(&mut self.window.slices);
        let result = self.scan_slices(cursor, scan, &slices);
        self.window.slices = slices;
        result
    }

    /// Alternates between reading rows and loading the range tombstones for the next ones.
    #[cold]
    fn scan_in_parts<C: PairCursor>(
        &mut self,
        cursor: &mut C,
        scan: &mut Scan<'_>,
    ) -> Result<(), ReadError<C::Error>> {
        let mut after = Bytes::new();
        loop {
            let until = self.range_progress.until.clone();
            let part = self
                .window
                .between(scan.command.reversed, &after, until.as_deref());
            self.scan_slices(cursor, scan, &part)?;
            let Some(until) = until.filter(|_| self.stopped_after.is_none()) else {
                return Ok(());
            };
            if self.range_progress.fills_reply {
                self.stop_after(until);
                return Ok(());
            }
            after = until;
            cursor.seek(&self.ranges_key());
            self.load_next_ranges(cursor, scan)?;
        }
    }

    #[inline]
    fn scan_slices<C: PairCursor>(
        &mut self,
        cursor: &mut C,
        scan: &mut Scan<'_>,
        slices: &[Slice],
    ) -> Result<bool, ReadError<C::Error>> {
        let mut shadowed = ShadowedRows::default();
        let result = if scan.command.reversed {
            self.scan_backward(cursor, scan, slices, &mut shadowed)
                .map(|()| false)
        } else {
            self.scan_forward(cursor, scan, slices, &mut shadowed)
        };
        shadowed.finish(cursor);
        scan.finish_dead_run(cursor);
        result
    }

    fn scan_forward<C: PairCursor>(
        &mut self,
        cursor: &mut C,
        scan: &mut Scan<'_>,
        mut slices: &[Slice],
        shadowed: &mut ShadowedRows,
    ) -> Result<bool, ReadError<C::Error>> {
        let mut is_in_slice = false;
        while let Some((key, fragment)) = cursor.item().map_err(ReadError::Store)?
            && let Some(suffix) = key.strip_prefix(self.prefix)
        {
            while let [slice, rest @ ..] = slices
                && !precedes(suffix, &slice.end)
            {
                (slices, is_in_slice) = (rest, false);
            }
            let Some(slice) = slices.first() else {
                return Ok(false);
            };
            if !is_in_slice && precedes(suffix, &slice.start) {
                shadowed.finish(cursor);
                scan.finish_dead_run(cursor);
                cursor.seek(&self.row_key(&slice.start.0));
                continue;
            }
            is_in_slice = true;
            match self.visit_row(cursor, scan, (key, fragment), slice, shadowed)? {
                Step::Next => match shadowed.skip(cursor, Skip::Forward(&Skippable::Shadowed)) {
                    Some(end) => cursor.seek(&end),
                    None => cursor.next(),
                },
                Step::Past(last) => cursor.seek(&successor(&last)),
                Step::Stop => return Ok(false),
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
            scan.finish_dead_run(cursor);
            cursor.seek_for_prev(&self.row_key(&slice.end.0));
            while let Some((key, fragment)) = cursor.item().map_err(ReadError::Store)?
                && key > &from[..]
            {
                match self.visit_row(cursor, scan, (key, fragment), slice, shadowed)? {
                    Step::Next => match shadowed.skip(cursor, Skip::Backward) {
                        Some(start) => cursor.seek_for_prev(&start),
                        None => cursor.prev(),
                    },
                    Step::Past(last) => seek_before(cursor, &last).map_err(ReadError::Store)?,
                    Step::Stop => return Ok(()),
                }
            }
        }
        Ok(())
    }

    /// Processes the row at the cursor, which lies in `slice`.
    #[inline]
    fn visit_row<C: PairCursor>(
        &mut self,
        cursor: &C,
        scan: &mut Scan<'_>,
        (key, fragment): Pair<'_>,
        slice: &Slice,
        shadowed: &mut ShadowedRows,
    ) -> Result<Step, ReadError<C::Error>> {
        let suffix = key.get(self.prefix.len()..).unwrap_or_default();
        if !is_row_suffix(suffix) {
            self.kind_of(suffix)?;
        }
        match self.take_row(scan, suffix, fragment)? {
            RowOutcome::Shadowed => shadowed.push(key),
            RowOutcome::Read => shadowed.finish(cursor),
            RowOutcome::Omitted(row) => {
                shadowed.finish(cursor);
                let skipped = self.skip_dead_rows(cursor, scan, (key, &row), slice);
                return Ok(skipped.map_or(Step::Next, Step::Past));
            }
            RowOutcome::Last => {
                self.stopped_after = Some(Bytes::copy_from_slice(suffix));
                return Ok(Step::Stop);
            }
        }
        scan.finish_dead_run(cursor);
        Ok(Step::Next)
    }

    /// Returns the suffix and fragment at the cursor, if that entry belongs to this partition.
    pub(super) fn entry<'k, C: PairCursor>(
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

/// Moves a cursor to the last key before `key`.
fn seek_before<C: PairCursor>(cursor: &mut C, key: &[u8]) -> Result<(), C::Error> {
    cursor.seek_for_prev(key);
    if cursor.item()?.is_some_and(|(found, _)| found == key) {
        cursor.prev();
    }
    Ok(())
}

/// Returns whether the entry with this suffix sorts before a bound among the rows.
#[inline]
fn precedes(suffix: &[u8], bound: &Bound) -> bool {
    // The first byte usually decides, which saves a call to `memcmp`.
    suffix.split_first().is_none_or(|(kind, rest)| {
        (*kind, rest.first(), rest) < (EntryKind::Row.byte(), bound.0.first(), &bound.0[..])
    })
}
