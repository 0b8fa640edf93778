//! Compacts a table in small steps when the disk has no space to do it at once.
//!
//! Keys are hashed, so every level 0 file overlaps the whole next level, and RocksDB's own compaction needs space for a
//! copy of both. Overwritten rows would then keep the disk full forever. [`plan`] chooses steps that fit.

mod plan;

use crate::signal::Signal;
use crate::state::State;
use crate::stats::{compaction_backlog, table_stats};
use crate::table::Table;
use crate::{Space, error};
use plan::{File, has_much_to_merge, next_step};
use quorate_engine::{DiskAdmission, EngineError};
use quorate_types::sync::lock;
use rocksdb::{CompactionOptions, ErrorKind};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{io, thread};

/// The pause while RocksDB's own compactions hold the files or the space.
const BUSY_PAUSE: Duration = Duration::from_millis(200);
/// The pause after a step that cost work and achieved nothing.
const FAILURE_PAUSE: Duration = Duration::from_secs(10);

/// The state of stepwise compaction.
#[derive(Debug, Default)]
pub(crate) struct Stepwise {
    /// Wakes the thread while disk space is short.
    pub(crate) signal: Signal,
    /// Held during a step, because each counts on the free space.
    running: Mutex<()>,
}

enum Outcome {
    Advanced,
    /// Another compaction holds the files or the space.
    Busy,
    /// Nothing is left to merge, or no step fits.
    Idle,
}

/// Starts the thread.
pub(crate) fn spawn(state: Arc<State>) -> io::Result<JoinHandle<()>> {
    thread::Builder::new()
        .name("stepwise".to_owned())
        .spawn(move || {
            let signal = &state.stepwise.signal;
            while signal.wait(Duration::from_hours(1)) && signal.pause(run_round(&state)) {}
        })
}

/// Runs one step for each table that needs it, and returns the pause before the next round.
fn run_round(state: &State) -> Duration {
    let space = available_bytes(state);
    let is_full = state.health.disk_admission() < DiskAdmission::Everything;
    let mut has_advanced = false;
    let mut pause = BUSY_PAUSE;
    for table in state.all_tables() {
        let (_, pending_bytes) = compaction_backlog(state, &table);
        // A full node gets no more flushes, so RocksDB might never find a compaction due.
        let may_free_space = is_full
            && table_stats(state, &table).bytes_on_disk > space / 4
            && has_much_to_merge(&files_of(state, &table));
        if pending_bytes <= space && !may_free_space {
            continue;
        }
        match run_step(state, &table, u64::MAX) {
            Ok(Outcome::Advanced) => has_advanced = true,
            Ok(Outcome::Busy | Outcome::Idle) => {}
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

/// Merges the levels of a table that is too large for a manual compaction, which RocksDB skips without an error.
pub(crate) fn finish_compaction(state: &State, table: &Table) -> Result<(), EngineError> {
    if table_stats(state, table).bytes_on_disk <= available_bytes(state) {
        return Ok(());
    }
    let last_write = state.db.latest_sequence_number();
    loop {
        state.health.check_running()?;
        match run_step(state, table, last_write)? {
            Outcome::Advanced => {}
            Outcome::Busy => thread::sleep(BUSY_PAUSE),
            Outcome::Idle => return Ok(()),
        }
    }
}

/// Runs the next step, unless all writes up to the sequence number `last_write` are in the lowest level.
fn run_step(state: &State, table: &Table, last_write: u64) -> Result<Outcome, EngineError> {
    let _running = lock(&state.stepwise.running);
    let mut files = files_of(state, table);
    files.retain(|file| file.level > 0 || file.first_write <= last_write);
    let lowest = files
        .iter()
        .map(|file| file.level)
        .max()
        .unwrap_or(0)
        .max(1);
    let is_due = table.corrupt_file().is_none()
        && files
            .iter()
            .any(|file| file.level < lowest && file.first_write <= last_write);
    // Writes continue during the step, and need some of the space.
    let space = available_bytes(state) / 4 * 3;
    let step = next_step(&files, space, state.shared.file_bytes());
    let (true, Some(step), Some(family)) = (is_due, step, table.handle(&state.db)) else {
        return Ok(Outcome::Idle);
    };
    let mut options = CompactionOptions::default();
    options.set_output_file_size_limit(step.file_bytes);
    let names = step.inputs.iter().map(|file| file.name.as_str());
    match state
        .db
        .compact_files_cf(&family, &options, names, step.level)
    {
        Ok(result) if step.is_split() && result.output_files.len() == 1 => Err(
            EngineError::DiskFull("a file is too large to merge and cannot be split".to_owned()),
        ),
        Ok(_) => Ok(Outcome::Advanced),
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::Aborted | ErrorKind::CompactionTooLarge
            ) =>
        {
            Ok(Outcome::Busy)
        }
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

fn available_bytes(state: &State) -> u64 {
    Space::of(&state.config.directory)
        .map_or(u64::MAX, |space| space.for_compactions(&state.config))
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
