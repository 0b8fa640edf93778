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

use crate::apply::{ApplySink, WriterContext, run_on_writer};
use crate::dirty::note_dirty;
use crate::index::{failed, pairs_of};
use crate::keys::{POSITION_KEY, SPANS_START};
use crate::outbox_state::{Contents, Recent};
use crate::read::Readers;
use crate::rocks::stored_position_value;
use crate::state::State;
use crate::table::Table;
use bytes::Bytes;
use quorate_commitlog::LogWriter;
use quorate_data::change::ChangeId;
use quorate_data::outbox::{KEY_PREFIX, OutboxId, OutboxPage, OutboxQuery, PageBuilder};
use quorate_data::partition::PairCursor;
use quorate_engine::{EngineError, ReadOrigin};
use quorate_types::TableId;
use quorate_types::sync::lock;
use rocksdb::WriteBatch;
use std::sync::Arc;
use std::sync::atomic::Ordering::Acquire;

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

/// See [`quorate_engine::Rows::read_outbox`].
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
        is_file: false,
    }
}
