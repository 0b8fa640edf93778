//! The changes that are stored in the table's column family.
//!
//! Every published change leaves a RocksDB tombstone, and a late write can arrive far behind them. Reads therefore visit
//! only *spans*: the periods in which an outbox may have stored changes.

use crate::index_set::Family;
use crate::keys::SPANS_START;
use bytes::Bytes;
use quorate_data::change::ChangeId;
use quorate_data::field::{ByteReader, DecodeError, Field, fields};
use quorate_data::outbox::{OutboxId, OutboxSummary};
use rocksdb::WriteBatch;
use std::collections::BTreeMap;

/// The length of a span in microseconds, while there are few.
const SPAN_MICROS: u64 = 1 << 17;
/// New spans grow by that length for each this many spans of the table, which limits the memory of a backlog.
const SPANS_PER_STEP: u64 = 512;

/// An outbox and the exclusive end of one of its spans.
type SpanKey = (OutboxId, u64);

/// The stored part of a span. Its counts include the changes that have been removed.
#[derive(Debug, Clone, Copy)]
struct Extent {
    start: u64,
    changes: u64,
    bytes: u64,
}

fields! { Extent { start, changes, bytes } }

#[derive(Debug, Clone, Copy)]
pub(crate) struct Span {
    extent: Extent,
    /// No change in the span is earlier.
    pub(crate) oldest: u64,
    /// The value of `Outboxes::batches` from which all its changes are visible.
    visible_from: u64,
}

/// The spans of a table's outboxes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Spans {
    open: BTreeMap<SpanKey, Span>,
    /// The empty spans that are still stored. The next batch deletes them.
    closed: Vec<SpanKey>,
}

fn storage_key((outbox, end): SpanKey) -> Vec<u8> {
    [&SPANS_START[..], &outbox.to_array(), &end.to_be_bytes()].concat()
}

impl Spans {
    /// Returns the first span of an outbox that ends after a time.
    pub(crate) fn first_after(&self, outbox: OutboxId, micros: u64) -> Option<(u64, Span)> {
        let ((_, end), span) = self
            .open
            .range((outbox, micros.checked_add(1)?)..=(outbox, u64::MAX))
            .next()?;
        Some((*end, *span))
    }

    /// Returns the span that contains a time. Calls `store` for the spans that must be written.
    fn covering(
        &mut self,
        outbox: OutboxId,
        micros: u64,
        mut store: impl FnMut(SpanKey, Extent),
    ) -> &mut Span {
        let length = SPAN_MICROS * (1 + self.open.len() as u64 / SPANS_PER_STEP);
        let mut extent = Extent {
            start: micros - micros % length,
            changes: 0,
            bytes: 0,
        };
        let end = match self.first_after(outbox, micros) {
            Some((end, span)) if span.extent.start <= micros => end,
            next => {
                let limit = next.map_or(u64::MAX, |(_, span)| span.extent.start);
                let end = extent.start.saturating_add(length).min(limit);
                if let Some((key, previous)) =
                    self.open.range((outbox, 0)..(outbox, end)).next_back()
                {
                    extent.start = extent.start.max(key.1);
                    // Its counts are nearly final now.
                    store(*key, previous.extent);
                }
                store((outbox, end), extent);
                end
            }
        };
        self.open.entry((outbox, end)).or_insert(Span {
            extent,
            oldest: micros,
            visible_from: 0,
        })
    }

    /// Adds a change to a batch, which is the table's batch number `visible_from`.
    pub(crate) fn put(
        &mut self,
        (outbox, id): (OutboxId, ChangeId),
        change: &[u8],
        visible_from: u64,
        family: &Family<'_>,
        batch: &mut WriteBatch,
    ) {
        let span = self.covering(outbox, id.micros, |key, extent| {
            batch.put_cf(family, storage_key(key), extent.to_bytes());
        });
        span.extent.changes += 1;
        span.extent.bytes += change.len() as u64;
        span.oldest = span.oldest.min(id.micros);
        span.visible_from = visible_from;
        batch.put_cf(family, outbox.key(id), change);
    }

    pub(super) fn may_have(&self, outbox: OutboxId, id: ChangeId) -> bool {
        self.first_after(outbox, id.micros)
            .is_some_and(|(_, span)| span.extent.start <= id.micros)
    }

    /// Deletes the empty spans. Must precede [`Self::put`], which may open them again.
    pub(crate) fn delete_closed(&mut self, family: &Family<'_>, batch: &mut WriteBatch) {
        for key in self.closed.drain(..) {
            batch.delete_cf(family, storage_key(key));
        }
    }

    /// Describes each span.
    pub(super) fn summaries(&self) -> impl Iterator<Item = OutboxSummary> {
        self.open.iter().map(|(&(outbox, _), span)| OutboxSummary {
            outbox,
            oldest_micros: span.oldest,
            changes: span.extent.changes,
            bytes: span.extent.bytes,
        })
    }

    /// Records the time of the first change that a read has found in a span, if it saw `batches` batches.
    pub(crate) fn narrow(&mut self, key: SpanKey, batches: u64, oldest: Option<u64>) {
        match (self.open.get_mut(&key), oldest) {
            // OB1: the read may have missed a change.
            (Some(span), _) if span.visible_from > batches => {}
            (Some(span), Some(oldest)) => span.oldest = oldest,
            (Some(_), None) => {
                self.open.remove(&key);
                self.closed.push(key);
            }
            (None, _) => {}
        }
    }

    /// Adds a stored span. Returns `None` if it is corrupt.
    pub(crate) fn load(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        let outbox = OutboxId::from_array(*key.strip_prefix(&SPANS_START)?.first_chunk()?);
        let extent = Extent::parse(&Bytes::copy_from_slice(value))?;
        let span = Span {
            extent,
            oldest: extent.start,
            visible_from: 0,
        };
        self.open
            .insert((outbox, u64::from_be_bytes(*key.last_chunk()?)), span);
        Some(())
    }
}
