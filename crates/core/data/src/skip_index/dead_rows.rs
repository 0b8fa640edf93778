//! The spans of [dead rows](crate::read::OmittedRows), each with all that its rows contribute to a reply.
//!
//! A span leads from a row that a read has visited, its *anchor*, to a later row in the order of the read. It includes
//! that last row, which can be the anchor of the next span. A summary cannot be divided, so a write removes the whole
//! span.

use crate::fragment::codec::{self, ItemRef};
use crate::read::OmittedRows;
use crate::{CellStateRef, CorruptFragment, Expiring, ReadCommand, Tombstone};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

/// The most rows in a span, and so the most that a read visits again because of one write.
pub(crate) const SPAN_ROWS_MAX: u32 = if cfg!(test) { 8 } else { 512 };
/// The memory of a piece, apart from its keys.
const PIECE_BYTES: usize = 320;

/// An inclusive range of seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Seconds {
    first: u32,
    last: u32,
}

impl Seconds {
    const ALL: Self = Self {
        first: 0,
        last: u32::MAX,
    };

    /// Keeps the seconds that have reached `boundary` if `second` has, and otherwise those that have not.
    fn keep_side_of(&mut self, second: u32, boundary: u32) {
        if second >= boundary {
            self.first = self.first.max(boundary);
        } else {
            self.last = self.last.min(boundary - 1);
        }
    }

    const fn contains(self, second: u32) -> bool {
        self.first <= second && second <= self.last
    }

    fn intersection(self, other: Self) -> Self {
        Self {
            first: self.first.max(other.first),
            last: self.last.min(other.last),
        }
    }

    const fn is_empty(self) -> bool {
        self.first > self.last
    }
}

/// The effect of consecutive dead rows on a read, and the conditions under which it is the same for another read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeadRows {
    /// The number of stored rows, including those that are purgeable as a whole.
    pub(crate) stored: u32,
    pub(crate) omitted: OmittedRows,
    /// Their count against the tombstone limit.
    pub(crate) tombstones: u32,
    /// Their count against the byte limit.
    pub(crate) bytes: usize,
    /// The partition or range tombstone over each of them.
    pub(crate) covering: Option<Tombstone>,
    /// The times at which the same data has expired.
    now: Seconds,
    /// The cutoffs at which the same tombstones are purgeable.
    purge_before: Seconds,
}

impl DeadRows {
    /// Returns one stored row without any effect. Its conditions hold for the reads that would normalize it as
    /// `command` does.
    pub(crate) fn of_row(
        fragment: &[u8],
        covering: Option<Tombstone>,
        command: &ReadCommand,
    ) -> Result<Self, CorruptFragment> {
        let mut row = Self {
            stored: 1,
            omitted: OmittedRows::NONE,
            tombstones: 0,
            bytes: 0,
            covering,
            now: Seconds::ALL,
            purge_before: Seconds::ALL,
        };
        let (head, mut items) = codec::open(fragment)?;
        for tombstone in [covering, head.deletion].into_iter().flatten() {
            row.depend_on_purge(tombstone.local_deletion_secs, command);
        }
        if let Some(expiring) = head.liveness.and_then(|marker| marker.expiring) {
            row.depend_on_expiry(expiring, command);
        }
        while let Some(item) = items.next()? {
            match item {
                ItemRef::ColumnDeletion(_, tombstone) => {
                    row.depend_on_purge(tombstone.local_deletion_secs, command);
                }
                ItemRef::Cell(cell) => match cell.state {
                    CellStateRef::Live(_) => {}
                    CellStateRef::Expiring(_, expiring) => row.depend_on_expiry(expiring, command),
                    CellStateRef::Tombstone {
                        local_deletion_secs,
                    } => row.depend_on_purge(local_deletion_secs, command),
                },
            }
        }
        Ok(row)
    }

    fn depend_on_expiry(&mut self, expiring: Expiring, command: &ReadCommand) {
        self.now.keep_side_of(command.now.0, expiring.expiry);
        self.depend_on_purge(expiring.written_secs(), command);
    }

    fn depend_on_purge(&mut self, local_deletion_secs: u32, command: &ReadCommand) {
        if let Some(first_cutoff) = local_deletion_secs.checked_add(1) {
            self.purge_before
                .keep_side_of(command.purge_before_secs, first_cutoff);
        }
    }

    /// Returns whether the rows have this effect on a read that finds `covering` over all of them.
    pub(crate) fn hold_for(&self, covering: Option<Tombstone>, command: &ReadCommand) -> bool {
        self.covering == covering
            && self.now.contains(command.now.0)
            && self.purge_before.contains(command.purge_before_secs)
    }

    /// Returns the union with adjacent rows under the same tombstone.
    pub(crate) fn and(&self, other: &Self) -> Self {
        Self {
            stored: self.stored + other.stored,
            omitted: self.omitted.and(other.omitted),
            tombstones: self.tombstones.saturating_add(other.tombstones),
            bytes: self.bytes + other.bytes,
            covering: self.covering,
            now: self.now.intersection(other.now),
            purge_before: self.purge_before.intersection(other.purge_before),
        }
    }

    /// Returns the union with the next span, unless that is much shorter. Spans thus shrink towards the head of a
    /// queue, where writes are most likely, and their number grows slowly.
    fn joined_with(&self, next: &Self) -> Option<Self> {
        let both = self.and(next);
        (self.covering == next.covering
            && self.stored < 2 * next.stored
            && both.stored <= SPAN_ROWS_MAX
            && !both.now.is_empty()
            && !both.purge_before.is_empty())
        .then_some(both)
    }
}

/// Consecutive dead rows that a read has visited.
#[derive(Debug, Clone, Copy)]
pub struct DeadSpan<'a> {
    /// The storage key of the row that the read visited before them.
    pub(crate) anchor: &'a [u8],
    /// The storage key of the last one.
    pub(crate) last: &'a [u8],
    pub(crate) rows: DeadRows,
}

/// A read's callback, which receives the last key and the rows of a span. If it returns true, it has counted the rows
/// and will not visit them.
pub type TakeSpan<'a> = &'a mut dyn FnMut(&[u8], &DeadRows) -> bool;

/// The result of looking for the spans that follow a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DeadSkip {
    /// No span starts or ends at the row.
    Unknown,
    /// A span starts or ends at the row, but the read has taken none. Its own spans should also end there, so that
    /// they can confirm or replace that one.
    Boundary,
    /// The read has taken all rows up to and including this storage key.
    Past(Bytes),
}

#[derive(Debug)]
struct Piece {
    high: Bytes,
    /// The version since which no key of the piece has been written (**SI1**).
    version: u64,
    /// `None` until a read confirms the piece. The read that reported it may have missed concurrent writes.
    rows: Option<DeadRows>,
}

impl Piece {
    fn bytes(&self, low: &[u8]) -> usize {
        PIECE_BYTES + low.len() + self.high.len()
    }
}

/// The spans for the reads of one direction.
#[derive(Debug, Default)]
pub(super) struct DeadSpans {
    /// By their lowest key. They have no keys in common, except at their ends.
    pieces: BTreeMap<Bytes, Piece>,
    pub(super) bytes: usize,
}

impl DeadSpans {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }

    /// Removes the pieces that contain a key.
    pub(super) fn invalidate(&mut self, key: &[u8]) {
        while let Some((low, piece)) = self.last_from(key)
            && piece.high[..] >= *key
        {
            let low = low.clone();
            self.remove(&low);
        }
    }

    /// Offers consecutive spans to a read with the version `seen`, which has just visited the row at `key`.
    pub(super) fn skip(
        &self,
        key: &[u8],
        reversed: bool,
        seen: u64,
        take: TakeSpan<'_>,
    ) -> DeadSkip {
        let mut reached: Option<&Bytes> = None;
        while let Some((low, piece)) = self.adjacent(reached.map_or(key, |at| &at[..]), reversed)
            && piece.version <= seen
            && let Some(rows) = &piece.rows
        {
            let last = if reversed { low } else { &piece.high };
            if !take(last, rows) {
                break;
            }
            reached = Some(last);
        }
        if let Some(last) = reached {
            return DeadSkip::Past(last.clone());
        }
        match self.last_from(key) {
            Some((low, piece)) if low[..] == *key || piece.high[..] == *key => DeadSkip::Boundary,
            _ => DeadSkip::Unknown,
        }
    }

    /// Records a span that a read with the version `seen` has found. `current` is the version of the index.
    pub(super) fn record(&mut self, span: &DeadSpan<'_>, seen: u64, current: u64) {
        let reversed = span.last < span.anchor;
        let mut low = Bytes::copy_from_slice(span.anchor.min(span.last));
        let mut high = Bytes::copy_from_slice(span.anchor.max(span.last));
        let mut version = match self.last_from(&low).filter(|(_, known)| known.high >= high) {
            Some((_, known)) if known.version > seen => return,
            Some((_, known)) => known.version,
            None => current,
        };
        while let Some((start, piece)) = self.last_before(&high)
            && piece.high > low
        {
            let start = start.clone();
            self.remove(&start);
        }
        // SI2
        let mut rows = (version <= seen).then_some(span.rows);
        while let Some(own) = rows
            && let Some((start, before)) =
                self.adjacent(if reversed { &high } else { &low }, !reversed)
            && let Some(both) = before.rows.and_then(|earlier| earlier.joined_with(&own))
        {
            let start = start.clone();
            if reversed {
                high.clone_from(&before.high);
            } else {
                low.clone_from(&start);
            }
            (version, rows) = (version.max(before.version), Some(both));
            self.remove(&start);
        }
        let piece = Piece {
            high,
            version,
            rows,
        };
        self.bytes += piece.bytes(&low);
        self.pieces.insert(low, piece);
    }

    /// Returns the piece that reaches from `key` to lower keys if `is_below` is set, and otherwise to higher ones.
    fn adjacent(&self, key: &[u8], is_below: bool) -> Option<(&Bytes, &Piece)> {
        if is_below {
            self.last_before(key)
                .filter(|(_, piece)| piece.high[..] == *key)
        } else {
            self.pieces.get_key_value(key)
        }
    }

    /// Returns the last piece that starts at or before `key`.
    fn last_from(&self, key: &[u8]) -> Option<(&Bytes, &Piece)> {
        self.pieces
            .range::<[u8], _>((Unbounded, Included(key)))
            .next_back()
    }

    /// Returns the last piece that starts before `key`.
    fn last_before(&self, key: &[u8]) -> Option<(&Bytes, &Piece)> {
        self.pieces
            .range::<[u8], _>((Unbounded, Excluded(key)))
            .next_back()
    }

    fn remove(&mut self, low: &[u8]) {
        if let Some(piece) = self.pieces.remove(low) {
            self.bytes -= piece.bytes(low);
        }
    }
}

#[cfg(test)]
mod tests;
