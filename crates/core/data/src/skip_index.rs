//! An in-memory index of the key spans that reads can skip (`docs/decisions/0038-skip-index.md`).
//!
//! Shadowed entries stay in the store until tombstone GC removes them. A read that has stepped over many of them
//! reports their span, and later reads seek past it. The same holds for the deleted and expired rows that a reply
//! omits, whose spans are in `dead_rows`. The index is only a cache: it never changes a reply.
//!
//! Each change of the table increments a *version*. A read passes the version that was visible before it took its
//! snapshot.
//!
//! # Invariants
//!
//! * **SI1** No key of a piece has been written since the piece was created.
//! * **SI2** A read confirms or skips a piece only if its snapshot includes all changes up to the piece's version.

mod dead_rows;

pub(crate) use dead_rows::SPAN_ROWS_MAX;
pub use dead_rows::{DeadRows, DeadSkip, DeadSpan, TakeSpan};

use crate::EntryKind;
use bytes::Bytes;
use dead_rows::DeadSpans;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

/// The size at which the index of a table is emptied.
const BYTES_MAX: usize = 8 << 20;
/// The memory of a piece, apart from its keys.
const PIECE_BYTES: usize = 192;
/// The age, in versions, at which adjacent pieces are joined. Joining sooner would make the result too new for
/// concurrent reads (**SI2**).
const JOIN_AGE: u64 = if cfg!(test) { 4 } else { 1_024 };
/// The number of shadowed entries in one span that justifies an early tombstone GC of its partition.
const SWEEP_ENTRIES: u64 = 100_000;
/// The longest partition prefix that [`SkipIndex::note_emptied`] stores.
const EMPTIED_PREFIX_BYTES_MAX: usize = 1_024;

/// The reason why the entries of a span can be skipped.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Skippable {
    /// Newer tombstones cover them completely.
    Shadowed,
    /// They are shadowed, or are range tombstones that end at or before this bound.
    EndsBy(Bytes),
}

/// Consecutive entries that a read has stepped over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SkippableSpan {
    /// The inclusive lower bound of their storage keys.
    pub start: Bytes,
    /// The exclusive upper bound.
    pub end: Bytes,
    /// What holds for all of them.
    pub reason: Skippable,
    /// The number of shadowed entries that the read visited.
    pub entries: u64,
}

/// A read's request to skip entries.
#[derive(Debug, Clone, Copy)]
pub enum Skip<'a> {
    /// Forward, over spans whose reason is at most this one.
    Forward(&'a Skippable),
    /// Backward, over shadowed entries.
    Backward,
}

#[derive(Debug, Clone)]
struct Piece {
    end: Bytes,
    version: u64,
    /// `None` until a read confirms the piece. The read that reported it may have missed concurrent writes.
    reason: Option<Skippable>,
    entries: u64,
}

impl Piece {
    fn is_shadowed(&self) -> bool {
        self.reason == Some(Skippable::Shadowed)
    }

    fn bytes(&self, start: &[u8]) -> usize {
        let bound = match &self.reason {
            Some(Skippable::EndsBy(bound)) => bound.len(),
            Some(Skippable::Shadowed) | None => 0,
        };
        PIECE_BYTES + start.len() + self.end.len() + bound
    }
}

/// The skippable spans of one table.
#[derive(Debug, Default)]
pub struct SkipIndex {
    version: u64,
    /// Disjoint spans, by their first key.
    pieces: BTreeMap<Bytes, Piece>,
    bytes: usize,
    /// The prefix and version of recently deleted partitions, by the first byte of their token. They become pieces
    /// only when a read needs them, because most deleted partitions are small.
    emptied: BTreeMap<u8, (Vec<u8>, u64)>,
    dead_ascending: DeadSpans,
    dead_descending: DeadSpans,
    /// The size at the last call of [`Self::take_growth`].
    reported_bytes: usize,
}

impl SkipIndex {
    /// Returns the version of the last change, which may not be visible yet.
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// Returns the memory that the spans use.
    pub const fn size(&self) -> usize {
        self.bytes + self.dead_ascending.bytes + self.dead_descending.bytes
    }

    /// Returns how much the size has grown since the previous call.
    pub const fn take_growth(&mut self) -> usize {
        let size = self.size();
        size.saturating_sub(std::mem::replace(&mut self.reported_bytes, size))
    }

    /// Forgets all spans, to free their memory.
    pub fn clear(&mut self) {
        *self = Self {
            version: self.version,
            ..Self::default()
        };
    }

    /// Records a write, before it becomes visible.
    #[inline]
    pub fn note_write(&mut self, key: &[u8]) {
        self.version += 1;
        if !self.pieces.is_empty() || !self.emptied.is_empty() {
            self.invalidate(key);
        }
        if !self.dead_ascending.is_empty() || !self.dead_descending.is_empty() {
            self.invalidate_dead_rows(key);
        }
    }

    fn invalidate_dead_rows(&mut self, key: &[u8]) {
        self.dead_ascending.invalidate(key);
        self.dead_descending.invalidate(key);
    }

    fn invalidate(&mut self, key: &[u8]) {
        self.take_emptied(key);
        let Some((start, piece)) = self.containing(key) else {
            return;
        };
        if let Some(Skippable::EndsBy(_)) = piece.reason {
            // These pieces are short and are never joined, so splitting them would only fragment the index.
            self.remove(&start.clone());
        } else {
            self.cut(&Bytes::copy_from_slice(key), &successor(key));
            self.limit_size();
        }
    }

    /// Records that the last write shadows all rows of a partition.
    pub fn note_emptied(&mut self, prefix: &[u8]) {
        if let Some(slot) = prefix
            .first()
            .filter(|_| prefix.len() <= EMPTIED_PREFIX_BYTES_MAX)
        {
            self.emptied.insert(*slot, (prefix.to_vec(), self.version));
        }
    }

    /// Records that tombstone GC is about to remove or rewrite entries, which older snapshots will still contain.
    pub fn note_purge<'k>(&mut self, keys: impl IntoIterator<Item = &'k [u8]>) {
        self.version += 1;
        for key in keys {
            self.invalidate_dead_rows(key);
        }
    }

    /// Records that any key may be about to change.
    pub fn reset(&mut self) {
        self.clear();
        self.version += 1;
    }

    /// Returns the key to which a read at `key` can seek. `seen` is the read's version.
    pub fn skip(&mut self, key: &[u8], skip: Skip<'_>, seen: u64) -> Option<Bytes> {
        if let Some((prefix, version)) = self.take_emptied(key) {
            let [start, end] = [0, 1]
                .map(|after| Bytes::from([&prefix[..], &[EntryKind::Row.byte() + after]].concat()));
            self.cut(&start, &end);
            self.limit_size();
            self.insert(
                start,
                Piece {
                    end,
                    version,
                    reason: Some(Skippable::Shadowed),
                    entries: 0,
                },
            );
        }
        let (first, containing) = self.containing(key)?;
        let reached = match skip {
            Skip::Forward(most) => {
                let mut reached = first;
                for (start, piece) in self.pieces.range::<Bytes, _>(first..) {
                    if start != reached
                        || piece.version > seen
                        || piece.reason.as_ref().is_none_or(|reason| reason > most)
                    {
                        break;
                    }
                    reached = &piece.end;
                }
                Some(reached).filter(|reached| **reached > key)
            }
            Skip::Backward => {
                let mut reached = &containing.end;
                for (start, piece) in self.pieces.range::<Bytes, _>(..=first).rev() {
                    if piece.end != reached || piece.version > seen || !piece.is_shadowed() {
                        break;
                    }
                    reached = start;
                }
                Some(reached).filter(|reached| **reached < key)
            }
        };
        reached.cloned()
    }

    /// Records a span that a read with the version `seen` has found. Returns whether its partition should be swept.
    pub fn record(&mut self, span: &SkippableSpan, seen: u64) -> bool {
        self.limit_size();
        let (mut at, mut entries) = (span.start.clone(), span.entries);
        while at < span.end {
            let known = self.containing(&at).map(|(_, piece)| piece);
            let next = || {
                self.pieces
                    .range::<Bytes, _>(&at..)
                    .next()
                    .map_or(&span.end, |(start, _)| start)
            };
            let end = known
                .map_or_else(next, |piece| &piece.end)
                .min(&span.end)
                .clone();
            let confirms = known.map_or(self.version == seen, |piece| {
                let is_news = piece.reason.is_none()
                    || span.reason == Skippable::Shadowed && !piece.is_shadowed();
                is_news && piece.version <= seen
            });
            if confirms || known.is_none() {
                self.cut(&at, &end);
                let piece = Piece {
                    end: end.clone(),
                    version: self.version,
                    reason: confirms.then(|| span.reason.clone()),
                    entries: if confirms {
                        std::mem::take(&mut entries)
                    } else {
                        0
                    },
                };
                self.insert(at, piece);
            }
            at = end;
        }
        self.join(span)
    }

    /// Offers the spans of dead rows that follow the row at `key` to a read with the version `seen`.
    pub fn skip_dead_spans(
        &self,
        key: &[u8],
        reversed: bool,
        seen: u64,
        take: TakeSpan<'_>,
    ) -> DeadSkip {
        let spans = if reversed {
            &self.dead_descending
        } else {
            &self.dead_ascending
        };
        spans.skip(key, reversed, seen, take)
    }

    /// Records a span of dead rows that a read with the version `seen` has found.
    pub fn record_dead_span(&mut self, span: &DeadSpan<'_>, seen: u64) {
        self.limit_size();
        let spans = if span.last < span.anchor {
            &mut self.dead_descending
        } else {
            &mut self.dead_ascending
        };
        spans.record(span, seen, self.version);
    }

    /// Joins the old shadowed pieces of a span. Returns whether one of them has reached [`SWEEP_ENTRIES`].
    fn join(&mut self, span: &SkippableSpan) -> bool {
        let mut at = self
            .containing(&span.start)
            .map_or(&span.start, |(start, _)| start)
            .clone();
        let mut is_large = false;
        while at < span.end
            && let Some(mut piece) = self.remove(&at)
        {
            while let Some(next) = self.pieces.get(&piece.end)
                && piece.is_shadowed()
                && next.is_shadowed()
                && piece.version.max(next.version) + JOIN_AGE <= self.version
                && let Some(next) = self.remove(&piece.end)
            {
                piece = Piece {
                    version: piece.version.max(next.version),
                    entries: piece.entries + next.entries,
                    ..next
                };
            }
            if piece.entries >= SWEEP_ENTRIES {
                (piece.entries, is_large) = (0, true);
            }
            let start = std::mem::replace(&mut at, piece.end.clone());
            self.insert(start, piece);
        }
        is_large
    }

    fn take_emptied(&mut self, key: &[u8]) -> Option<(Vec<u8>, u64)> {
        let slot = key.first()?;
        self.emptied
            .get(slot)
            .filter(|(prefix, _)| key.starts_with(prefix))?;
        self.emptied.remove(slot)
    }

    fn containing(&self, key: &[u8]) -> Option<(&Bytes, &Piece)> {
        let before = self
            .pieces
            .range::<[u8], _>((Unbounded, Included(key)))
            .next_back();
        before.filter(|(_, piece)| piece.end > key)
    }

    /// Removes the keys from `from` to `to` from all pieces.
    fn cut(&mut self, from: &Bytes, to: &Bytes) {
        while let Some((start, piece)) = self
            .pieces
            .range::<Bytes, _>((Unbounded, Excluded(to)))
            .next_back()
            && piece.end > from
        {
            let (start, piece) = (start.clone(), piece.clone());
            self.remove(&start);
            if piece.end > to {
                self.insert(
                    to.clone(),
                    Piece {
                        entries: 0,
                        ..piece.clone()
                    },
                );
            }
            if start < from {
                self.insert(
                    start,
                    Piece {
                        end: from.clone(),
                        ..piece
                    },
                );
            }
        }
    }

    fn insert(&mut self, start: Bytes, piece: Piece) {
        self.bytes += piece.bytes(&start);
        self.pieces.insert(start, piece);
    }

    fn remove(&mut self, start: &[u8]) -> Option<Piece> {
        self.pieces
            .remove(start)
            .inspect(|piece| self.bytes -= piece.bytes(start))
    }

    fn limit_size(&mut self) {
        if self.size() > BYTES_MAX {
            self.dead_ascending = DeadSpans::default();
            self.dead_descending = DeadSpans::default();
        }
        if self.bytes > BYTES_MAX {
            (self.pieces, self.bytes) = (BTreeMap::new(), 0);
        }
    }
}

/// Returns the smallest key after `key`.
pub(crate) fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

#[cfg(test)]
mod tests;
