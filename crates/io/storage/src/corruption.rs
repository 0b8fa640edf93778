//! Isolates and removes the corrupt SST files of tables.
//!
//! Reads, sweeps and compactions report checksum failures and read errors. The affected table keeps serving the blocks
//! that are intact, but its compactions are paused, because each would fail on the same file. `salvage` then writes the
//! file's readable keys again, `excision` deletes the rest, and the node fetches that from other replicas.

pub(crate) mod excision;
mod salvage;

use crate::apply::{ApplySink, WriterContext};
use crate::damage::Salvaged;
use crate::error;
use crate::index_set::Family;
use crate::state::State;
use crate::table::{Table, table_of_family};
use crate::truncation::empty;
use crate::truncation_file::Truncation;
use quorate_commitlog::LogWriter;
use quorate_engine::{EngineError, damaged_ranges};
use quorate_types::TokenRange;
use quorate_types::sync::lock;
use rocksdb::LiveFile;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

/// The longest wait for disk space, after which the whole table is discarded. Its paused compactions may be the cause.
const SPACE_WAIT_MAX: Duration = Duration::from_mins(10);

/// Marks the tables of the reported files as corrupt, and pauses their compactions.
pub(crate) fn isolate(state: &State) {
    let reports = state.health.corrupt_files.take();
    if reports.is_empty() {
        return;
    }
    // A file that is no longer live has been removed, or its table has been emptied or dropped.
    for file in state.db.live_files().unwrap_or_default() {
        let name = file.name.trim_start_matches('/');
        let table = table_of_family(&file.column_family_name).and_then(|id| state.stored_table(id));
        let Some((message, table)) = reports.get(name).zip(table) else {
            continue;
        };
        if table.damage.files().contains_key(name) {
            continue;
        }
        table.damage.files().entry(name.to_owned()).or_default();
        let table_name = table.schema().map(|schema| schema.full_name());
        tracing::error!(
            table = table_name,
            error = message,
            "found a corrupt file; pausing compactions of the table"
        );
        update_pause(state, &table);
    }
}

/// Pauses a table's compactions if it has a corrupt file, and resumes them otherwise.
fn update_pause(state: &State, table: &Table) {
    let _pausing = lock(&table.damage.pausing);
    let is_paused = table.corrupt_file().is_some().to_string();
    if let Some(family) = table.handle(&state.db)
        && let Err(error) = state
            .db
            .set_options_cf(&family, &[("disable_auto_compactions", is_paused.as_str())])
    {
        tracing::warn!(%error, "failed to pause or resume the compactions of a table; restart the node");
    }
}

/// See [`quorate_engine::Health::confine_damage`].
pub(crate) fn confine(
    state: &State,
    writer: &LogWriter<ApplySink>,
    table: &Arc<Table>,
) -> Result<Vec<TokenRange>, EngineError> {
    loop {
        // The salvage of one file can reveal another.
        isolate(state);
        let files = table.damage.files().clone();
        let next = files.iter().find(|(_, salvaged)| salvaged.is_none());
        let Some((name, _)) = next.filter(|_| !table.damage.is_total()) else {
            let salvaged = files.values().flatten();
            return Ok(damaged_ranges(
                salvaged.flat_map(Salvaged::tokens_to_repair),
            ));
        };
        let salvaged = salvage::salvage(state, writer, table, name);
        state.health.check_running()?;
        let salvaged = salvaged.unwrap_or_else(|error| {
            tracing::warn!(file = name, %error, "failed to keep the readable rows of a corrupt file; the whole table will be fetched");
            Salvaged::nothing()
        });
        table.damage.set(name, salvaged);
    }
}

/// Empties a table without reading it.
pub(crate) fn discard(context: &mut WriterContext<'_>, table: &Table) -> Result<(), EngineError> {
    let state = context.state;
    if table.is_dropped() {
        return Err(EngineError::UnknownTable(table.id));
    }
    if let Some(name) = table.corrupt_file() {
        quarantine(state, &name);
    }
    let last = state.truncations.of(table.id);
    let truncation = Truncation {
        position: context.position,
        epoch: last.map_or(table.truncated(), |last| last.epoch),
    };
    empty(state, context.dirty, table, truncation)
}

/// Keeps a file for inspection.
fn quarantine(state: &State, name: &str) {
    let directory = state.config.quarantine_directory();
    let (live, kept) = (
        state.config.rocksdb_directory().join(name),
        directory.join(name),
    );
    match fs::create_dir_all(&directory).and_then(|()| fs::hard_link(live, &kept)) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
            tracing::warn!(file = name, %error, "failed to quarantine the corrupt file; deleting it");
        }
        Ok(()) | Err(_) => {
            tracing::warn!(path = %kept.display(), "quarantined a corrupt file; delete it when it is no longer needed");
        }
    }
}

fn family_of<'db>(state: &'db State, table: &Table) -> Result<Family<'db>, EngineError> {
    let family = table.handle(&state.db).filter(|_| !table.is_dropped());
    family.ok_or(EngineError::UnknownTable(table.id))
}

/// Returns a table's files by level, and below level 0 in the order of their keys.
fn files_of(state: &State, table: &Table) -> Result<Vec<LiveFile>, EngineError> {
    let mut files = state
        .db
        .live_files()
        .map_err(|error| error::rocksdb("list files", &error))?;
    files.retain(|file| file.column_family_name == table.family);
    for file in &mut files {
        file.name.retain(|character| character != '/');
    }
    Ok(files)
}
