//! Isolates tables that have a corrupt SST file.
//!
//! Reads, sweeps and compactions report checksum failures and read errors.
//! The affected table keeps serving the blocks that are
//! intact, but its compactions are paused, because each would fail on the same file. The node later discards the
//! table and fetches it from other replicas.

use crate::apply::WriterContext;
use crate::state::State;
use crate::table::{Table, table_of_family};
use crate::truncation::empty;
use crate::truncation_file::Truncation;
use quorate_engine::EngineError;
use std::fs;

/// Marks the tables of the reported files as corrupt, and pauses their compactions.
pub(crate) fn isolate(state: &State) {
    let reports = state.health.corrupt_files.take();
    if reports.is_empty() {
        return;
    }
    // A file that is no longer live belonged to a table that has been emptied or dropped.
    for file in state.db.live_files().unwrap_or_default() {
        let name = file.name.trim_start_matches('/');
        let table = table_of_family(&file.column_family_name).and_then(|id| state.stored_table(id));
        let Some((message, table)) = reports.get(name).zip(table) else {
            continue;
        };
        if table.corrupt_file().is_some() {
            continue;
        }
        *table.corrupt_file() = Some(name.to_owned());
        let table_name = table.schema().map(|schema| schema.full_name());
        tracing::error!(
            table = table_name,
            error = message,
            "found a corrupt file; pausing compactions of the table"
        );
        if let Some(family) = table.handle(&state.db)
            && let Err(error) = state
                .db
                .set_options_cf(&family, &[("disable_auto_compactions", "true")])
        {
            tracing::warn!(%error, "failed to pause compactions; they will keep failing");
        }
    }
}

/// Empties a table without reading it. Its corrupt file is kept in the quarantine directory for inspection.
pub(crate) fn discard(context: &mut WriterContext<'_>, table: &Table) -> Result<(), EngineError> {
    let state = context.state;
    if table.is_dropped() {
        return Err(EngineError::UnknownTable(table.id));
    }
    let corrupt_file = table.corrupt_file().clone();
    if let Some(name) = corrupt_file {
        let (live, quarantine) = (
            state.config.rocksdb_directory(),
            state.config.quarantine_directory(),
        );
        let kept = fs::create_dir_all(&quarantine)
            .and_then(|()| fs::hard_link(live.join(&name), quarantine.join(&name)));
        if let Err(error) = kept {
            tracing::warn!(file = name, %error, "failed to quarantine the corrupt file; deleting it");
        } else {
            tracing::warn!(path = %quarantine.join(&name).display(), "quarantined a corrupt file; delete it when it is no longer needed");
        }
    }
    let last = state.truncations.of(table.id);
    let truncation = Truncation {
        position: context.position,
        epoch: last.map_or(table.truncated(), |last| last.epoch),
    };
    empty(state, context.dirty, table, truncation)
}
