//! The outboxes of a table's change feed (`docs/formats/feed.md`).
//!
//! A change stays in memory (`recent`) if there is room, and is otherwise stored in the table's column family (`spans`).
//! A *spill* moves the recent changes there, so that the commit log can be deleted. A change can be in both places.
//!
//! # Invariants
//!
//! * **OB1** The time of every stored change is in a span, both in memory and in the column family.
//! * **OB2** With its log position, a table stores that of its oldest recent change. The commit log is kept, and replayed
//!   into the outboxes, from there.

mod recent;
mod spans;

pub(crate) use recent::Allowance;
pub(crate) use spans::SPANS_START;

use crate::apply::{ApplySink, WriterContext, run_on_writer};
use crate::dirty::note_dirty;
use crate::index::{failed, pairs_of};
use crate::index_set::Family;
use crate::read::Readers;
use crate::rocks::{POSITION_KEY, stored_position_value};
use crate::state::State;
use crate::table::Table;
use bytes::Bytes;
use quorate_commitlog::{LogPosition, LogWriter};
use quorate_data::Mutation;
use quorate_data::change::ChangeId;
use quorate_data::outbox::{
    KEY_PREFIX, OutboxId, OutboxPage, OutboxQuery, OutboxSummary, PageBuilder, for_each_write,
};
use quorate_data::partition::PairCursor;
use quorate_engine::{EngineError, ReadOrigin};
use quorate_types::TableId;
use quorate_types::sync::lock;
use recent::Recent;
use rocksdb::WriteBatch;
use spans::Spans;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};

/// A change is stored at once if its outbox has one this much older. A stalled feed would take the memory of the others.
const BACKLOG_MICROS: u64 = 2_000_000;

#[derive(Debug, Default)]
struct Contents {
    recent: Recent,
    spans: Spans,
}

/// The outboxes of one table.
#[derive(Debug, Default)]
pub(crate) struct Outboxes {
    contents: Mutex<Contents>,
    /// The number of write batches of the table that have become visible.
    batches: AtomicU64,
    /// Whether the table has ever had a change. Otherwise, its commit batches need not take the lock.
    is_used: AtomicBool,
    /// The number of the last batch that has deleted a stored change, or 0 if that has been reported.
    deleted_in: AtomicU64,
}

impl Outboxes {
    /// Adds and removes the changes of a mutation that is logged at `position`, as part of a batch.
    pub(crate) fn stage(
        &self,
        (mutation, position): (&Mutation, LogPosition),
        allowance: &Allowance,
        family: &Family<'_>,
        batch: &mut WriteBatch,
        buffer: &mut Vec<u8>,
    ) {
        self.is_used.store(true, Release);
        let Contents { recent, spans } = &mut *lock(&self.contents);
        let number = self.batches.load(Acquire) + 1;
        spans.delete_closed(family, batch);
        for_each_write(mutation, buffer, |outbox, id, change| {
            if let Some(change) = change {
                let stored = spans.first_after(outbox, 0).map(|(_, span)| span.oldest);
                let mut oldest = stored.into_iter().chain(recent.oldest_micros(outbox));
                let has_backlog =
                    oldest.any(|micros| micros < id.micros.saturating_sub(BACKLOG_MICROS));
                if has_backlog
                    || !recent.insert((outbox, id), change, (number, position), allowance)
                {
                    spans.put((outbox, id), change, number, family, batch);
                }
            } else {
                recent.remove((outbox, id));
                if spans.may_have(outbox, id) {
                    batch.delete_cf(family, outbox.key(id));
                    self.deleted_in.store(number, Release);
                }
            }
        });
    }

    /// Records that all staged changes have become visible. Called only in commit batches.
    pub(crate) fn publish(&self) {
        self.batches.store(self.batches.load(Acquire) + 1, Release);
    }

    /// Returns whether stored changes have been deleted since the last call that returned `true`.
    pub(crate) fn take_deletions(&self) -> bool {
        let visible = 1..=self.batches.load(Acquire);
        let take = |number: u64| visible.contains(&number).then_some(0);
        self.deleted_in.fetch_update(Release, Acquire, take).is_ok()
    }

    /// Forgets all changes, because the table has been emptied.
    pub(crate) fn reset(&self) {
        *lock(&self.contents) = Contents::default();
    }

    /// Forgets the stored changes, which have been deleted.
    pub(crate) fn reset_stored(&self) {
        lock(&self.contents).spans = Spans::default();
    }

    /// **OB2**
    pub(crate) fn logged_from(&self) -> Option<LogPosition> {
        if !self.is_used.load(Acquire) {
            return None;
        }
        lock(&self.contents).recent.logged_from()
    }

    /// Returns a recent change, even if its batch is still being written.
    pub(crate) fn recent(&self, key: (OutboxId, ChangeId)) -> Option<Bytes> {
        lock(&self.contents).recent.get(key)
    }

    pub(crate) fn summaries(&self) -> Vec<OutboxSummary> {
        let contents = lock(&self.contents);
        let recent = contents
            .recent
            .iter()
            .map(|(outbox, id, change)| OutboxSummary {
                outbox,
                oldest_micros: id.micros,
                changes: 1,
                bytes: change.len() as u64,
            });
        let mut summaries = BTreeMap::new();
        for part in contents.spans.summaries().chain(recent) {
            let summary = summaries.entry(part.outbox).or_insert(OutboxSummary {
                changes: 0,
                bytes: 0,
                ..part
            });
            summary.oldest_micros = summary.oldest_micros.min(part.oldest_micros);
            summary.changes += part.changes;
            summary.bytes += part.bytes;
        }
        summaries.into_values().collect()
    }
}

/// Flushes a table, so that neither its rows nor its outboxes need the log segment `last` or an earlier one.
pub(crate) fn spill_and_flush(
    state: &State,
    writer: &LogWriter<ApplySink>,
    table: &Arc<Table>,
    last: u64,
) -> Result<(), EngineError> {
    let mut spilled = Ok(());
    // On a full disk the writer thread may be blocked, and the flush fails anyway.
    if table
        .outboxes
        .logged_from()
        .is_some_and(|from| from.segment <= last)
        && !state.health.disk_full.load(Acquire)
    {
        let table = Arc::clone(table);
        spilled = run_on_writer(state, writer, move |context| spill(context, &table));
    }
    spilled.and(state.flush(table))
}

fn spill(context: &mut WriterContext<'_>, table: &Arc<Table>) -> Result<(), EngineError> {
    let (state, outboxes) = (context.state, &table.outboxes);
    let (Some(family), Some(from)) = (
        table.handle(&state.db).filter(|_| !table.is_dropped()),
        outboxes.logged_from(),
    ) else {
        return Ok(());
    };
    let number = outboxes.batches.load(Acquire) + 1;
    let mut batch = WriteBatch::default();
    let contents = lock(&outboxes.contents);
    // Reads go on during the write, which may block or fail.
    let mut spans = contents.spans.clone();
    spans.delete_closed(&family, &mut batch);
    for (outbox, id, change) in contents.recent.iter() {
        spans.put((outbox, id), change, number, &family, &mut batch);
    }
    drop(contents);
    batch.put_cf(
        &family,
        POSITION_KEY,
        stored_position_value(table, context.position),
    );
    let written = state.db.write_opt(&batch, context.options);
    written.map_err(|error| state.health.rocksdb_failed("write", &error))?;
    *lock(&outboxes.contents) = Contents {
        recent: Recent::default(),
        spans,
    };
    outboxes.publish();
    note_dirty(context.dirty, table, from, context.position);
    Ok(())
}

/// Loads the spans of a table before its writes are replayed.
pub(crate) fn load(state: &State, table: &Table) -> Result<(), EngineError> {
    let pairs = pairs_of(state, table)?;
    let mut cursor = pairs.scan(&SPANS_START, Some(&KEY_PREFIX));
    cursor.seek(&SPANS_START);
    while let Some((key, value)) = cursor.item().map_err(failed)? {
        lock(&table.outboxes.contents)
            .spans
            .load(key, value)
            .ok_or_else(|| corrupt(table, key))?;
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
    // The recent changes are read first, so that a concurrent spill cannot hide them.
    let (recent, has_stored) = {
        let contents = lock(&table.outboxes.contents);
        (
            contents
                .recent
                .select(outbox, query, table.outboxes.batches.load(Acquire)),
            contents.spans.first_after(outbox, 0).is_some(),
        )
    };
    let page = MergedPage {
        page: PageBuilder::new(query),
        recent: recent.into_iter().peekable(),
    };
    if !has_stored {
        return Ok(page.finish());
    }
    let state = Arc::clone(state);
    let work = move || {
        scan(&state, &table, outbox, query, page).inspect_err(|error| {
            state.health.corrupt_files.report(&error.to_string());
        })
    };
    readers.process_replies(ReadOrigin::Node, work).await?
}

/// Puts the recent changes between the stored ones.
struct MergedPage {
    page: PageBuilder,
    recent: std::iter::Peekable<std::vec::IntoIter<(ChangeId, Bytes)>>,
}

impl MergedPage {
    /// Adds the next stored change. Returns `false` if the page is full.
    fn push(&mut self, id: ChangeId, change: &[u8]) -> bool {
        while let Some((recent_id, recent)) = self.recent.next_if(|(other, _)| *other <= id) {
            let fits = self.page.push(recent_id, &recent);
            if !fits || recent_id == id {
                return fits;
            }
        }
        self.page.push(id, change)
    }

    /// Returns a page that the stored changes have not filled.
    fn finish(mut self) -> OutboxPage {
        for (id, change) in self.recent {
            if !self.page.push(id, &change) {
                break;
            }
        }
        self.page.finish()
    }
}

fn scan(
    state: &State,
    table: &Table,
    outbox: OutboxId,
    query: OutboxQuery,
    mut merged: MergedPage,
) -> Result<OutboxPage, EngineError> {
    let outboxes = &table.outboxes;
    let batches = outboxes.batches.load(Acquire);
    let pairs = pairs_of(state, table)?;
    let first_after = |micros| lock(&outboxes.contents).spans.first_after(outbox, micros);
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
                is_full = id.micros < times.end && !merged.push(id, change);
                if is_full || id.micros >= times.end {
                    break;
                }
                cursor.next();
            }
            if span.oldest >= times.start {
                lock(&outboxes.contents)
                    .spans
                    .narrow((outbox, end), batches, oldest);
            }
            if is_full {
                return Ok(merged.page.finish());
            }
        }
    }
    Ok(merged.finish())
}

fn corrupt(table: &Table, key: &[u8]) -> EngineError {
    EngineError::Corrupt {
        table: table.id,
        key: Bytes::copy_from_slice(key),
        what: "an entry of the change feed's outbox cannot be decoded".to_owned(),
    }
}
