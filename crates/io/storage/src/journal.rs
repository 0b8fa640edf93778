//! The change journals of the tables. [`quorate_engine::journal`] has their contract.
//!
//! A commit batch appends a record to the table's `buffer`. The trimmer saves the buffer as a sorted `file`, and lists
//! that in the `manifest`. A journal is only an optimization, so any failure ends it.
//!
//! # Invariants
//!
//! * **CJ2** The commit log has every record that the stored manifest does not cover, so replay restores the buffers.

mod cost;
mod recovery;
mod saving;

pub(crate) use cost::is_scan_cheaper;
pub(crate) use recovery::{load, resume};
pub(crate) use saving::save_due;

use crate::apply::{ApplySink, run_on_writer};
use crate::journal_state::{Journals, Manifest, Saved, random_id};
use crate::state::State;
use crate::table::Table;
use quorate_commitlog::LogWriter;
use quorate_engine::journal::{ChangePage, ChangeSet, Cursor, Visit};
use quorate_engine::{DiskAdmission, EngineError};
use quorate_types::sync::{IgnorePoison, lock};
use quorate_types::{TableId, TokenRange};
use std::sync::atomic::Ordering::SeqCst;

/// Returns the journal of a table and the position of its last record, unless it has ended.
fn current<'m>(manifest: &'m Manifest, table: &Table) -> Option<(&'m Saved, u64)> {
    manifest.tables.get(&table.id).zip(table.journal.last())
}

/// See [`quorate_engine::Journals::journal_cursors`].
pub(crate) fn cursors(
    state: &State,
    writer: &LogWriter<ApplySink>,
    tables: Vec<TableId>,
) -> Result<Vec<(TableId, Cursor)>, EngineError> {
    // Between commit batches, every recorded write is visible and synced.
    let (cursors, has_started) = run_on_writer(state, writer, move |context| {
        let (state, mut cursors, mut has_started) = (context.state, Vec::new(), false);
        let mut manifest = lock(&state.journals.manifest);
        for table in tables.into_iter().filter_map(|id| state.table(id).ok()) {
            if current(&manifest, &table).is_none()
                && state.health.disk_admission() == DiskAdmission::Everything
            {
                let segment = context.position.segment;
                manifest.needed_segment = state
                    .journals
                    .needed_segment
                    .fetch_min(segment, SeqCst)
                    .min(segment);
                let saved = Saved::new(random_id(), state.log.acknowledged.load(SeqCst));
                table.journal.start(&state.journals, &saved);
                manifest.tables.insert(table.id, saved);
                has_started = true;
            }
            if let Some((saved, last)) = current(&manifest, &table) {
                cursors.push((
                    table.id,
                    manifest.runs.cursor(saved.clearings.id(saved.id), last),
                ));
            }
        }
        Ok((cursors, has_started))
    })?;
    if has_started {
        state.journals.persist(&mut lock(&state.journals.manifest));
    }
    Ok(cursors)
}

/// See [`quorate_engine::Journals::changes`].
pub(crate) fn changes(
    journals: &Journals,
    table: &Table,
    range: TokenRange,
    visit: Visit,
) -> Option<ChangePage> {
    let _reading = journals.readers.read().ignore_poison();
    let since = visit.before.position;
    let (files, chunks) = {
        let manifest = lock(&journals.manifest);
        let (saved, last) = current(&manifest, table)?;
        if !saved
            .clearings
            .valid_ids(saved.id, range)
            .any(|id| manifest.runs.includes(id, (saved.floor, last), visit))
        {
            return None;
        }
        (saved.files.clone(), table.journal.chunks_after(since)?)
    };
    let mut changes = ChangeSet::new(range);
    for file in files.iter().filter(|file| file.last > since) {
        if let Err(error) = file.add_to(journals, &mut changes, since) {
            tracing::warn!(table = %table.id, %error, "failed to read a change journal; the next repair and backup will read all rows");
            journals.end(|id| id == table.id);
            return None;
        }
    }
    for chunk in chunks {
        changes.add_records(&chunk.records, since);
    }
    Some(changes.finish())
}
