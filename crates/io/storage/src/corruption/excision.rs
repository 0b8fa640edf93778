//! Deletes the unreadable spans of salvaged files in all levels, and then removes the files.
//!
//! # Invariants
//!
//! * **DM1** A corrupt file is removed only when every key that it may hold or hide has a newer put or deletion in
//!   another file. Its removal therefore uncovers no older row, and a crash before it changes nothing.

use super::{SPACE_WAIT_MAX, discard, family_of, files_of, quarantine, update_pause};
use crate::apply::{ApplySink, run_on_writer};
use crate::clear::clear_within;
use crate::damage::Salvaged;
use crate::state::State;
use crate::table::Table;
use crate::{error, file_removal, index, replay_floors};
use quorate_commitlog::LogWriter;
use quorate_engine::{EngineError, lost_ranges};
use quorate_types::TokenRange;
use rocksdb::{CompactionOptions, ErrorKind};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

/// The pause while a read or a compaction is in the way.
const PAUSE: Duration = Duration::from_millis(20);
/// The age at which a RocksDB snapshot no longer belongs to a read that anybody waits for.
const READ_TIME_MAX: Duration = Duration::from_mins(1);
/// RocksDB slows the writes of all tables when one that it compacts has 20 files in level 0.
const LEVEL0_FILES_MAX: usize = 16;

/// See [`quorate_engine::Health::discard_damage`].
pub(crate) fn excise(
    state: &State,
    writer: &LogWriter<ApplySink>,
    table: &Arc<Table>,
    ranges: Vec<TokenRange>,
) -> Result<(), EngineError> {
    if ranges == [TokenRange::FULL] && table.damage.is_total() {
        let table = Arc::clone(table);
        return run_on_writer(state, writer, move |context| discard(context, &table));
    }
    let files = cover(state, writer, table, ranges)?;
    outlast_reads(state)?;
    for (name, salvaged) in &files {
        remove(state, table, name, salvaged)
            .inspect_err(|_| table.damage.set(name, Salvaged::nothing()))?;
    }
    if let Err(error) = merge_level0(state, table) {
        tracing::warn!(table = %table.id, %error, "failed to merge the files of a repaired table; writes may be slow until they are compacted");
    }
    for (name, _) in &files {
        table.damage.files().remove(name);
    }
    update_pause(state, table);
    Ok(())
}

/// Durably deletes the lost keys of the files that lose none outside the sorted `ranges`, and returns those files, which
/// are now redundant (**DM1**). The other rows of the ranges stay, because they may have no other copy.
pub(crate) fn cover(
    state: &State,
    writer: &LogWriter<ApplySink>,
    table: &Arc<Table>,
    ranges: Vec<TokenRange>,
) -> Result<Vec<(String, Salvaged)>, EngineError> {
    let is_covered = |lost: TokenRange| {
        ranges
            .get(ranges.partition_point(|range| range.end() < lost.end()))
            .is_some_and(|range| range.intersection(lost) == Some(lost))
    };
    let known = table.damage.files().clone();
    let files: Vec<(String, Salvaged)> = known
        .into_iter()
        .filter_map(|(name, salvaged)| Some((name, salvaged?)))
        .filter(|(_, salvaged)| salvaged.lost_tokens().all(is_covered))
        .collect();
    if files.is_empty() && ranges.is_empty() {
        return Ok(files);
    }
    let drops_indexes = files.iter().any(|(_, file)| file.has_lost_index_entries());
    let lost = lost_ranges(files.iter().flat_map(|(_, file)| file.lost_tokens()));
    let cleared = Arc::clone(table);
    run_on_writer(state, writer, move |context| {
        if drops_indexes {
            index::drop_generations(context.state, &cleared)?;
        }
        // The snapshot of a running sweep may predate the salvage.
        if let Some(watch) = context.watch {
            watch.note_all(cleared.id);
        }
        // This also stores the log position, whose only copy may be in a corrupt file.
        clear_within(context, &cleared, &ranges, &lost)
    })?;
    replay_floors::flush_and_raise(state, writer, table)?;
    Ok(files)
}

/// Waits for the reads whose snapshots do not show the writes that replace the files.
fn outlast_reads(state: &State) -> Result<(), EngineError> {
    let (begun, last_write) = (Instant::now(), state.db.latest_sequence_number());
    let oldest = || {
        state
            .db
            .property_int_value("rocksdb.oldest-snapshot-sequence")
    };
    while matches!(oldest(), Ok(Some(sequence)) if (1..last_write).contains(&sequence))
        && begun.elapsed() < READ_TIME_MAX
    {
        state.health.check_running()?;
        thread::sleep(PAUSE);
    }
    Ok(())
}

fn remove(
    state: &State,
    table: &Table,
    name: &str,
    salvaged: &Salvaged,
) -> Result<(), EngineError> {
    let find =
        || files_of(state, table).map(|files| files.into_iter().find(|file| file.name == name));
    if find()?.is_some() {
        quarantine(state, name);
    }
    let begun = Instant::now();
    // RocksDB reserves space for the output of every compaction.
    let may_pass = |kind: ErrorKind| {
        kind == ErrorKind::Aborted
            || kind == ErrorKind::CompactionTooLarge && begun.elapsed() < SPACE_WAIT_MAX
    };
    while let Some(file) = find()? {
        state.health.check_running()?;
        match file_removal::remove(&state.db, &family_of(state, table)?, &file, &salvaged.files) {
            Ok(()) => break,
            Err(error) if may_pass(error.kind()) => thread::sleep(PAUSE),
            Err(error) => return Err(error::rocksdb("remove a corrupt file", &error)),
        }
    }
    Ok(())
}

/// Merges the files that have piled up in level 0 while compactions were paused.
fn merge_level0(state: &State, table: &Table) -> Result<(), EngineError> {
    let mut files = files_of(state, table)?;
    files.retain(|file| file.level == 0);
    if files.len() <= LEVEL0_FILES_MAX {
        return Ok(());
    }
    let (family, names) = (
        family_of(state, table)?,
        files.iter().map(|file| file.name.as_str()),
    );
    let merged = state
        .db
        .compact_files_cf(&family, &CompactionOptions::default(), names, 0);
    merged
        .map(drop)
        .map_err(|error| error::rocksdb("compact", &error))
}
