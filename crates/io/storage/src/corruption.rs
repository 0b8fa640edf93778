//! Isolates tables that have a corrupt SST file.
//!
//! Reads, sweeps and compactions report checksum failures. The affected table keeps serving the blocks that are
//! intact, but its compactions are paused, because each would fail on the same file. The node later discards the
//! table and fetches it from other replicas.

use crate::apply::WriterContext;
use crate::state::State;
use crate::table::{Table, table_of_family};
use crate::truncation::{Truncation, empty};
use quorate_engine::EngineError;
use quorate_types::sync::lock;
use std::collections::BTreeMap;
use std::fs;
use std::sync::Mutex;

/// RocksDB's error messages by the name of the corrupt file, until [`isolate`] assigns them to tables.
#[derive(Debug, Default)]
pub(crate) struct CorruptFiles(Mutex<BTreeMap<String, String>>);

impl CorruptFiles {
    /// Records an error message if it is about a corrupt SST file, and returns whether it is.
    pub(crate) fn report(&self, message: &str) -> bool {
        let Some(name) = corrupt_file_name(message) else {
            return false;
        };
        let mut reports = lock(&self.0);
        reports.insert(name, message.to_owned());
        true
    }

    fn take(&self) -> BTreeMap<String, String> {
        std::mem::take(&mut lock(&self.0))
    }
}

/// RocksDB identifies the file only in the text of its error.
fn corrupt_file_name(message: &str) -> Option<String> {
    let (_, detail) = message.split_once("Corruption")?;
    let (path, _) = detail.rsplit_once(".sst")?;
    let (_, number) = path.rsplit_once('/')?;
    Some(format!("{number}.sst"))
}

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
        }
    }
    let last = state.truncations.of(table.id);
    let truncation = Truncation {
        position: context.position,
        epoch: last.map_or(table.truncated(), |last| last.epoch),
    };
    empty(state, context.dirty, table, truncation)
}
