//! Compacts a table in small steps when the disk has no space to do it at once.
//!
//! Keys are hashed, so every level 0 file overlaps the whole next level, and RocksDB's own compaction needs space for a
//! copy of both. Overwritten rows would then keep the disk full forever. [`plan`] chooses steps that fit.

mod plan;

use crate::state::State;
use crate::stats::{available_bytes, compaction_backlog, table_stats};
use crate::table::Table;
use crate::{Space, error, sweep};
use plan::{File, Step, has_much_to_merge, next_step};
use quorate_engine::{DiskAdmission, EngineError};
use quorate_types::TableId;
use quorate_types::sync::lock;
use rocksdb::{CompactionOptions, ErrorKind};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use std::{io, thread};

/// The pause while RocksDB's own compactions hold the files or the space.
const BUSY_PAUSE: Duration = Duration::from_millis(200);
/// The pause after a step that cost work and achieved nothing.
const FAILURE_PAUSE: Duration = Duration::from_secs(10);
/// The number of pauses for which a manual compaction waits for space that other compactions hold.
const SPACE_WAITS_MAX: u32 = 300;

enum Outcome {
    Advanced,
    /// Another compaction holds the files.
    Busy,
    /// No step fits.
    NoSpace,
    Done,
}

/// Starts the thread.
pub(crate) fn spawn(state: Arc<State>) -> io::Result<JoinHandle<()>> {
    thread::Builder::new()
        .name("stepwise".to_owned())
        .spawn(move || {
            let signal = &state.stepwise.signal;
            let mut reclaiming = BTreeSet::new();
            while signal.wait(Duration::from_hours(1))
                && signal.pause(run_round(&state, &mut reclaiming))
            {}
        })
}

/// Returns the space for a table's due compactions. RocksDB's estimate, `pending_bytes`, omits the last level when
/// level 0 is merged directly into it, so small files could pile up until they stall the table.
pub(crate) fn space_needed(state: &State, table: &Table, pending_bytes: u64) -> u64 {
    if pending_bytes == 0 {
        return 0;
    }
    table_stats(state, table).bytes_on_disk.clamp(
        pending_bytes,
        pending_bytes.saturating_add(state.config.base_level_bytes()),
    )
}

/// Runs one step for each table that needs it, and returns the pause before the next round. `reclaiming` has the
/// tables with flushed deletions from their outboxes that may not have reached the lowest level.
fn run_round(state: &State, reclaiming: &mut BTreeSet<TableId>) -> Duration {
    let space = available_bytes(state);
    let is_full = state.health.disk_admission() < DiskAdmission::Everything;
    let shortfall =
        Space::of(&state.config.directory).map_or(u64::MAX, |disk| disk.shortfall(&state.config));
    let mut has_advanced = false;
    let mut pause = BUSY_PAUSE;
    for table in state.all_tables() {
        // These deletions are far smaller than the changes that they free, so no size shows that they are worth merging.
        if is_full && !reclaiming.contains(&table.id) && table.outboxes.take_deletions() {
            reclaiming.insert(table.id);
            if let Err(error) = state.flush(&table) {
                tracing::warn!(table = %table.id, %error, "failed to flush a table on a nearly full disk");
            }
        }
        let (_, pending_bytes) = compaction_backlog(state, &table);
        // A full node gets no more flushes, so RocksDB might never find a compaction due.
        let may_free_space = is_full
            && (reclaiming.contains(&table.id)
                || table_stats(state, &table).bytes_on_disk > space / 4
                    && has_much_to_merge(&files_of(state, &table), shortfall));
        if space_needed(state, &table, pending_bytes) <= space && !may_free_space
            || table.corrupt_file().is_some()
        {
            continue;
        }
        match run_step(state, &table, u64::MAX, &BTreeSet::new()) {
            Ok(Outcome::Advanced) => has_advanced = true,
            Ok(Outcome::Done) => {
                reclaiming.remove(&table.id);
            }
            Ok(Outcome::Busy | Outcome::NoSpace) => {}
            Err(error) => {
                tracing::warn!(table = %table.id, %error, "failed to compact a table on a nearly full disk; will retry");
                pause = FAILURE_PAUSE;
            }
        }
    }
    if has_advanced {
        state.stepwise.signal.request();
        return Duration::ZERO;
    }
    pause
}

/// Rewrites all files of a table into one level, or fails for lack of space.
pub(crate) fn compact(state: &State, table: &Table) -> Result<(), EngineError> {
    state.flush(table)?;
    let space = available_bytes(state);
    // RocksDB's limit dates from the last periodic check, and the operator may just have freed space.
    state.shared.allow_compactions(space);
    if table_stats(state, table).bytes_on_disk <= space / 4 {
        return sweep::compact_range(state, table, None);
    }
    let last_write = state.db.latest_sequence_number();
    let original = files_of(state, table)
        .into_iter()
        .map(|file| file.name)
        .collect();
    // RocksDB skips a compaction that does not fit, and reports no error.
    match sweep::compact_range(state, table, None) {
        Ok(()) | Err(EngineError::DiskFull(_)) => {}
        Err(error) => return Err(error),
    }
    let mut waits = 0;
    loop {
        state.health.check_running()?;
        let was_compacting = is_compacting(state);
        match run_step(state, table, last_write, &original)? {
            Outcome::Advanced => waits = 0,
            Outcome::Done => return Ok(()),
            Outcome::Busy => thread::sleep(BUSY_PAUSE),
            // A running compaction returns its space when it ends.
            Outcome::NoSpace if waits < SPACE_WAITS_MAX && (waits == 0 || was_compacting) => {
                waits += 1;
                thread::sleep(BUSY_PAUSE);
            }
            Outcome::NoSpace => {
                let name = table
                    .schema()
                    .map_or_else(|| table.id.to_string(), |schema| schema.full_name());
                return Err(EngineError::DiskFull(format!(
                    "too little space is left to compact table {name}; free some space, or truncate or drop a table"
                )));
            }
        }
    }
}

fn is_compacting(state: &State) -> bool {
    matches!(
        state
            .db
            .property_int_value("rocksdb.num-running-compactions"),
        Ok(Some(1..))
    )
}

/// Runs the next step, unless all writes up to the sequence number `last_write` are in the lowest level and none of
/// the files in `to_rewrite` is left.
fn run_step(
    state: &State,
    table: &Table,
    last_write: u64,
    to_rewrite: &BTreeSet<String>,
) -> Result<Outcome, EngineError> {
    if let Some(name) = table.corrupt_file().as_ref() {
        return Err(EngineError::Io(format!(
            "cannot compact a table whose file {name} is corrupt"
        )));
    }
    let _running = lock(&state.stepwise.running);
    let mut files = files_of(state, table);
    files.retain(|file| file.level > 0 || file.first_write <= last_write);
    let lowest = files
        .iter()
        .map(|file| file.level)
        .max()
        .unwrap_or(0)
        .max(1);
    let is_due = files
        .iter()
        .any(|file| file.level < lowest && file.first_write <= last_write);
    // Writes continue during the step, and need some of the space.
    let space = available_bytes(state) / 4 * 3;
    let file_bytes = state.shared.file_bytes();
    let step = if is_due {
        next_step(&files, space, file_bytes)
    } else if let Some(file) = files.iter().find(|file| to_rewrite.contains(&file.name)) {
        (file.bytes <= space).then(|| Step {
            inputs: vec![file],
            level: file.level,
            file_bytes,
        })
    } else {
        return Ok(Outcome::Done);
    };
    let Some(step) = step else {
        return Ok(Outcome::NoSpace);
    };
    let Some(family) = table.handle(&state.db) else {
        return Ok(Outcome::Done);
    };
    let rewrite = |names: &[String], file_bytes: u64| {
        let mut options = CompactionOptions::default();
        options.set_output_file_size_limit(file_bytes);
        let names = names.iter().map(String::as_str);
        let result = state
            .db
            .compact_files_cf(&family, &options, names, step.level);
        result.map(|result| result.output_files)
    };
    let is_unsplit = |outputs: &[String]| is_due && step.is_split() && outputs.len() == 1;
    let names: Vec<String> = step.inputs.iter().map(|file| file.name.clone()).collect();
    let mut result = rewrite(&names, step.file_bytes);
    // One block can have most of a file's bytes, or all of its deletions. These limits cut at each block, and at each key.
    for file_bytes in [1, 0] {
        result = match result {
            Ok(outputs) if is_unsplit(&outputs) && file_bytes < step.file_bytes => {
                rewrite(&outputs, file_bytes)
            }
            other => other,
        };
    }
    match result {
        Ok(outputs) if is_unsplit(&outputs) => Err(EngineError::DiskFull(
            "a file is too large to merge and cannot be split".to_owned(),
        )),
        Ok(_) => Ok(Outcome::Advanced),
        Err(error) if error.kind() == ErrorKind::Aborted => Ok(Outcome::Busy),
        Err(error) if error.kind() == ErrorKind::CompactionTooLarge => Ok(Outcome::NoSpace),
        // Another compaction or a truncation has replaced an input.
        Err(_)
            if step
                .inputs
                .iter()
                .any(|input| !files_of(state, table).contains(input)) =>
        {
            Ok(Outcome::Busy)
        }
        Err(error) => Err(error::rocksdb("compact", &error)),
    }
}

/// Returns a table's files in RocksDB's order: level 0 from the newest, and each other level by key.
fn files_of(state: &State, table: &Table) -> Vec<File> {
    state
        .db
        .live_files()
        .unwrap_or_default()
        .into_iter()
        .filter(|file| file.column_family_name == table.family)
        .map(|file| File {
            name: file.name,
            level: file.level,
            bytes: file.size as u64,
            entries: file.num_entries,
            first_write: file.smallest_seqno,
            keys: file.start_key.unwrap_or_default()..=file.end_key.unwrap_or_default(),
        })
        .collect()
}
