//! Restores the journals at startup, and ends those that do not match the commit log and the tables.

use crate::blob::read_sealed;
use crate::journal_state::{MANIFEST, Manifest};
use crate::state::State;
use quorate_commitlog::LogPosition;
use quorate_types::sync::lock;
use std::sync::atomic::Ordering::Relaxed;

/// Loads the manifest. This must precede replay and any truncation.
pub(crate) fn load(state: &State, first_segment: u64) {
    let path = state.journals.directory.join(MANIFEST);
    let stored = read_sealed(&path, state.journals.key.as_ref(), MANIFEST).unwrap_or_else(|error| {
        tracing::warn!(%error, "failed to load the change journals; the next repair and backup will read all rows");
        None
    });
    // CJ2 does not hold for an old manifest, or after the run of a build without journals.
    let mut manifest = stored
        .and_then(|bytes| Manifest::decode(&bytes))
        .filter(|manifest| first_segment <= manifest.needed_segment)
        .unwrap_or_default();
    manifest.tables.retain(|id, saved| {
        let table = state.stored_table(*id).filter(|table| {
            state
                .durable_position(table)
                .is_ok_and(|files| files.map_or(0, LogPosition::ordinal) >= saved.flushed)
        });
        table
            .inspect(|table| table.journal.start(&state.journals, saved))
            .is_some()
    });
    *lock(&state.journals.manifest) = manifest;
}

/// Begins a new run after replay.
pub(crate) fn resume(state: &State, has_lost_writes: bool) {
    let replayed = state.log.acknowledged.load(Relaxed);
    let mut manifest = lock(&state.journals.manifest);
    manifest
        .tables
        .retain(|_, saved| !has_lost_writes && saved.last() <= replayed);
    manifest.runs.begin(state.incarnation, replayed);
    state.journals.persist(&mut manifest);
}
