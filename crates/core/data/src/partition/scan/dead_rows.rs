//! Omits [dead rows](crate::read::OmittedRows) from a reply, and skips the spans of them that the store's
//! [skip index](crate::skip_index) knows.
//!
//! An omitted row counts against the limits as if it were in the reply. A span is skipped only if none of its rows
//! would reach a limit, so the index cannot change where a read stops or fails (**OM1**).

use super::{PartitionScan, RowOutcome, Scan, Span};
use crate::Slice;
use crate::partition::{PairCursor, ReadError};
use crate::read::{OmittedRows, REDUCED_BYTES_MIN};
use crate::reconcile::RowVerdict;
use crate::skip_index::{DeadRows, DeadSkip, DeadSpan, SPAN_ROWS_MAX};
use bytes::Bytes;

/// The number of consecutive dead rows after which the index is consulted.
const ROWS_BEFORE_LOOKUP: u32 = if cfg!(test) { 1 } else { 4 };
/// The number of dead rows that are worth a span.
const SPAN_ROWS_MIN: u32 = if cfg!(test) { 2 } else { 8 };

/// The state of a read that may omit rows, from its first dead row on.
#[derive(Debug, Default)]
pub(super) struct Omission {
    pub(super) omitted: OmittedRows,
    /// The first dead row is always returned. A read of one row thus shows its tombstone, and a partition with omitted
    /// rows is never missing from the reply.
    has_returned_one: bool,
    run: DeadRun,
    /// Scratch space for hashing.
    content: Vec<u8>,
}

impl Omission {
    /// Returns whether this many further rows may be omitted.
    const fn admits(&self, count: u32, count_max: u32) -> bool {
        count == 0 || self.has_returned_one && self.omitted.count.saturating_add(count) <= count_max
    }
}

/// The consecutive dead rows that a scan has just passed, all under the same tombstone.
#[derive(Debug, Default)]
struct DeadRun {
    /// The number of rows visited, up to [`ROWS_BEFORE_LOOKUP`].
    visited: u32,
    /// Their [interval](crate::partition::RangeTombstones::interval_of) among the range tombstones.
    interval: usize,
    /// The anchor of the span that has not been reported yet, and its last key and rows.
    anchor: Vec<u8>,
    last: Vec<u8>,
    rows: Option<DeadRows>,
}

impl DeadRun {
    /// Adds a row. Returns whether the run is long enough for a lookup.
    fn push(
        &mut self,
        cursor: &impl PairCursor,
        key: &[u8],
        row: &DeadRows,
        interval: usize,
    ) -> bool {
        if interval != self.interval {
            self.finish(cursor);
            self.interval = interval;
        }
        if self.visited < ROWS_BEFORE_LOOKUP {
            self.visited += 1;
            key.clone_into(&mut self.anchor);
        } else {
            key.clone_into(&mut self.last);
            self.rows = Some(self.rows.map_or(*row, |rows| rows.and(row)));
        }
        self.visited == ROWS_BEFORE_LOOKUP
    }

    /// Reports the current span, and starts the next one at `anchor`.
    fn restart(&mut self, cursor: &impl PairCursor, anchor: &[u8]) {
        self.report(cursor, 1);
        anchor.clone_into(&mut self.anchor);
    }

    fn finish(&mut self, cursor: &impl PairCursor) {
        self.report(cursor, SPAN_ROWS_MIN);
        self.visited = 0;
    }

    fn report(&mut self, cursor: &impl PairCursor, rows_min: u32) {
        if let Some(rows) = self.rows.take().filter(|rows| rows.stored >= rows_min) {
            cursor.report_dead_span(&DeadSpan {
                anchor: &self.anchor,
                last: &self.last,
                rows,
            });
        }
    }
}

impl Scan<'_> {
    /// Records that the next dead row will not directly follow the previous one.
    #[inline]
    pub(super) fn finish_dead_run(&mut self, cursor: &impl PairCursor) {
        if let Some(omission) = &mut self.omission {
            omission.run.finish(cursor);
        }
    }
}

impl PartitionScan<'_, '_> {
    /// Completes [`Self::take_row`] for a dead row, in a read that may omit it.
    #[inline(never)]
    pub(super) fn take_dead_row<E>(
        &mut self,
        scan: &mut Scan<'_>,
        (suffix, fragment): (&[u8], &[u8]),
        verdict: RowVerdict,
        mut span: Option<Span>,
    ) -> Result<RowOutcome, ReadError<E>> {
        let command = scan.command;
        let omission = scan.omission.get_or_insert_default();
        let mut outcome = RowOutcome::Read;
        // The effect of a larger row depends on the command's selection of cells.
        if fragment.len() <= REDUCED_BYTES_MIN
            && omission.admits(u32::from(span.is_some()), command.omitted_rows_max)
        {
            let mut row = DeadRows::of_row(fragment, self.covering(suffix), command)
                .map_err(|source| self.corrupt_fragment(suffix, source))?;
            row.tombstones = verdict.tombstones;
            if let Some(span) = span.take() {
                row.bytes = span.fragment.end - span.suffix.start;
                let normalized = scan.buffer.get(span.fragment).unwrap_or_default();
                row.omitted =
                    OmittedRows::of_row(suffix, normalized, command.now, &mut omission.content);
                omission.omitted = omission.omitted.and(row.omitted);
                scan.buffer.truncate(span.suffix.start);
                scan.unbuffered_bytes += row.bytes;
            }
            outcome = RowOutcome::Omitted(row);
        }
        omission.has_returned_one |= span.is_some();
        let is_last = self.count_row(scan, verdict, span)?;
        Ok(if is_last { RowOutcome::Last } else { outcome })
    }

    /// Adds the omitted row at `key` to the current run, and counts the known spans that follow it in `slice`. Returns
    /// the last key of those spans, if there are any.
    #[inline(never)]
    pub(super) fn skip_dead_rows(
        &self,
        cursor: &impl PairCursor,
        scan: &mut Scan<'_>,
        (key, row): (&[u8], &DeadRows),
        slice: &Slice,
    ) -> Option<Bytes> {
        let command = scan.command;
        let limits = command.limits;
        let bytes_left = limits.reply_bytes.bytes().saturating_sub(scan.used_bytes());
        let omission = scan.omission.as_deref_mut()?;
        let interval = self.ranges.interval_of(self.clustering_of(key));
        if !omission.run.push(cursor, key, row, interval) {
            return None;
        }
        let (mut bytes, mut tombstones) = (0_usize, scan.tombstones);
        let mut take = |last: &[u8], rows: &DeadRows| {
            let last = self.clustering_of(last);
            let is_taken = rows.hold_for(row.covering, command)
                && slice.contains(last)
                && self.ranges.interval_of(last) == interval
                && omission.admits(rows.omitted.count, command.omitted_rows_max)
                && bytes + rows.bytes < bytes_left
                && tombstones.saturating_add(rows.tombstones) <= limits.tombstones;
            if is_taken {
                omission.omitted = omission.omitted.and(rows.omitted);
                bytes += rows.bytes;
                tombstones = tombstones.saturating_add(rows.tombstones);
            }
            is_taken
        };
        let found = cursor.skip_dead_spans(key, command.reversed, &mut take);
        scan.unbuffered_bytes += bytes;
        scan.tombstones = tombstones;
        let run = &mut omission.run;
        if let DeadSkip::Past(last) = found {
            run.restart(cursor, &last);
            return Some(last);
        }
        if found == DeadSkip::Boundary || run.rows.is_some_and(|rows| rows.stored >= SPAN_ROWS_MAX)
        {
            run.restart(cursor, key);
        }
        None
    }

    fn clustering_of<'k>(&self, row_key: &'k [u8]) -> &'k [u8] {
        row_key.get(self.prefix.len() + 1..).unwrap_or_default()
    }
}
