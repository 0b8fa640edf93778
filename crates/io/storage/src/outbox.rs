//! The outboxes of a table's change feed, which are stored in its column family (`docs/formats/feed.md`).
//!
//! Every published change leaves a RocksDB tombstone, and a late write can arrive far behind them. Reads therefore visit
//! only *spans*: the periods in which an outbox may have changes.
//!
//! # Invariants
//!
//! * **OB1** The time of every stored change is in a span, both in memory and in the column family.

use crate::index::{failed, pairs_of};
use crate::index_set::Family;
use crate::read::Readers;
use crate::state::State;
use crate::table::Table;
use bytes::Bytes;
use quorate_data::Mutation;
use quorate_data::change::ChangeId;
use quorate_data::field::{ByteReader, DecodeError, Field, fields};
use quorate_data::outbox::{
    KEY_PREFIX, OutboxId, OutboxPage, OutboxQuery, OutboxSummary, PageBuilder, for_each_write,
};
use quorate_data::partition::PairCursor;
use quorate_engine::{EngineError, ReadOrigin};
use quorate_types::TableId;
use quorate_types::sync::lock;
use rocksdb::WriteBatch;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::sync::{Arc, Mutex};

/// The start of the key of every stored span. It sorts between the index entries and the changes.
pub(crate) const SPANS_START: [u8; 9] = [0, 0, 0, 0, 0, 0, 0, 0, 0xFE];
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
struct Span {
    extent: Extent,
    /// No change in the span is earlier.
    oldest: u64,
    /// The value of `Outboxes::batches` from which all its changes are visible.
    visible_from: u64,
}

#[derive(Debug, Default)]
struct Spans {
    open: BTreeMap<SpanKey, Span>,
    /// The empty spans that are still stored. The next batch deletes them.
    closed: Vec<SpanKey>,
}

/// The spans of a table's outboxes.
#[derive(Debug, Default)]
pub(crate) struct Outboxes {
    spans: Mutex<Spans>,
    /// The number of write batches of the table that have become visible.
    batches: AtomicU64,
}

fn storage_key((outbox, end): SpanKey) -> Vec<u8> {
    [&SPANS_START[..], &outbox.to_array(), &end.to_be_bytes()].concat()
}

impl Spans {
    /// Returns the first span of an outbox that ends after a time.
    fn first_after(&self, outbox: OutboxId, micros: u64) -> Option<(u64, Span)> {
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
}

impl Outboxes {
    /// Adds a mutation's writes to the outboxes to a batch.
    pub(crate) fn stage(
        &self,
        mutation: &Mutation,
        family: &Family<'_>,
        batch: &mut WriteBatch,
        buffer: &mut Vec<u8>,
    ) {
        let mut spans = lock(&self.spans);
        for key in spans.closed.drain(..) {
            batch.delete_cf(family, storage_key(key));
        }
        for_each_write(mutation, buffer, |outbox, id, change| {
            let Some(change) = change else {
                return batch.delete_cf(family, outbox.key(id));
            };
            let span = spans.covering(outbox, id.micros, |key, extent| {
                batch.put_cf(family, storage_key(key), extent.to_bytes());
            });
            span.extent.changes += 1;
            span.extent.bytes += change.len() as u64;
            span.oldest = span.oldest.min(id.micros);
            span.visible_from = self.batches.load(Acquire) + 1;
            batch.put_cf(family, outbox.key(id), change);
        });
    }

    /// Records that all staged changes have become visible. Called only in commit batches.
    pub(crate) fn publish(&self) {
        self.batches.store(self.batches.load(Acquire) + 1, Release);
    }

    /// Forgets all spans, because the outboxes have been deleted.
    pub(crate) fn reset(&self) {
        *lock(&self.spans) = Spans::default();
    }

    pub(crate) fn summaries(&self) -> Vec<OutboxSummary> {
        let mut summaries = BTreeMap::new();
        for (&(outbox, _), span) in &lock(&self.spans).open {
            let summary = summaries.entry(outbox).or_insert(OutboxSummary {
                outbox,
                oldest_micros: span.oldest,
                changes: 0,
                bytes: 0,
            });
            summary.changes += span.extent.changes;
            summary.bytes += span.extent.bytes;
        }
        summaries.into_values().collect()
    }

    /// Records the time of the first change that a read has found in a span, if it saw `batches` batches.
    fn narrow(&self, key: SpanKey, batches: u64, oldest: Option<u64>) {
        let mut spans = lock(&self.spans);
        match (spans.open.get_mut(&key), oldest) {
            // OB1: the read may have missed a change.
            (Some(span), _) if span.visible_from > batches => {}
            (Some(span), Some(oldest)) => span.oldest = oldest,
            (Some(_), None) => {
                spans.open.remove(&key);
                spans.closed.push(key);
            }
            (None, _) => {}
        }
    }
}

/// Loads the spans of a table before its writes are replayed.
pub(crate) fn load(state: &State, table: &Table) -> Result<(), EngineError> {
    let pairs = pairs_of(state, table)?;
    let mut cursor = pairs.scan(&SPANS_START, Some(&KEY_PREFIX));
    cursor.seek(&SPANS_START);
    while let Some((key, value)) = cursor.item().map_err(failed)? {
        let outbox = key.strip_prefix(&SPANS_START).and_then(<[u8]>::first_chunk);
        let extent = Extent::parse(&Bytes::copy_from_slice(value));
        let (Some(outbox), Some(end), Some(extent)) = (outbox, key.last_chunk(), extent) else {
            return Err(corrupt(table, key));
        };
        lock(&table.outboxes.spans).open.insert(
            (OutboxId::from_array(*outbox), u64::from_be_bytes(*end)),
            Span {
                extent,
                oldest: extent.start,
                visible_from: 0,
            },
        );
        cursor.next();
    }
    Ok(())
}

/// See [`quorate_engine::Engine::read_outbox`].
pub(crate) async fn read(
    state: &Arc<State>,
    readers: &Readers,
    table: TableId,
    outbox: OutboxId,
    query: OutboxQuery,
) -> Result<OutboxPage, EngineError> {
    let table = state.table(table)?;
    if lock(&table.outboxes.spans).first_after(outbox, 0).is_none() {
        return Ok(PageBuilder::new(query).finish());
    }
    let state = Arc::clone(state);
    let work = move || {
        scan(&state, &table, outbox, query).inspect_err(|error| {
            state.health.corrupt_files.report(&error.to_string());
        })
    };
    readers.process_replies(ReadOrigin::Node, work).await?
}

fn scan(
    state: &State,
    table: &Table,
    outbox: OutboxId,
    query: OutboxQuery,
) -> Result<OutboxPage, EngineError> {
    let outboxes = &table.outboxes;
    let batches = outboxes.batches.load(Acquire);
    let pairs = pairs_of(state, table)?;
    let first_after = |micros| lock(&outboxes.spans).first_after(outbox, micros);
    let mut page = PageBuilder::new(query);
    for times in query.times() {
        let mut position = times.start;
        while let Some((end, span)) = first_after(position)
            && span.oldest < times.end
        {
            position = end;
            let lower = outbox.key(ChangeId::first_at(span.oldest.max(times.start)));
            let mut cursor = pairs.scan(&lower, Some(&outbox.key(ChangeId::first_at(end))));
            cursor.seek(&lower);
            let mut oldest = None;
            let mut is_full = false;
            while let Some((key, change)) = cursor.item().map_err(failed)? {
                let (_, id) = OutboxId::split_key(key).ok_or_else(|| corrupt(table, key))?;
                oldest.get_or_insert(id.micros);
                is_full = id.micros < times.end && !page.push(id, change);
                if is_full || id.micros >= times.end {
                    break;
                }
                cursor.next();
            }
            if span.oldest >= times.start {
                outboxes.narrow((outbox, end), batches, oldest);
            }
            if is_full {
                return Ok(page.finish());
            }
        }
    }
    Ok(page.finish())
}

fn corrupt(table: &Table, key: &[u8]) -> EngineError {
    EngineError::Corrupt {
        table: table.id,
        key: Bytes::copy_from_slice(key),
        what: "an entry of the change feed's outbox cannot be decoded".to_owned(),
    }
}
