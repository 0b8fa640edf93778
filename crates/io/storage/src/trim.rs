//! Keeps the commit log short, and asks RocksDB to go on after a full disk.
//!
//! Decides when memtables are flushed for the log's sake: when the log exceeds its cap, the tables
//! that hold back its oldest segments. Which segments may go is decided on the writer thread.

use crate::apply::ApplySink;
use crate::apply::Turn;
use crate::apply::publish_segments;
use crate::apply::take_turn;
use crate::error;
use crate::signal::Signal;
use crate::state::State;
use crate::table::CLEAN;
use quorate_commitlog::LogPosition;
use quorate_commitlog::LogWriter;
use quorate_engine::EngineError;
use quorate_engine::Room;
use quorate_types::TableId;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::thread::JoinHandle;
use std::time::Duration;

/// Interval between trims that were not requested. Unit tests disable them, so that a periodic
/// trim cannot hide a missing request.
const PERIOD: Duration = if cfg!(test) {
    Duration::from_hours(24)
} else {
    Duration::from_secs(10)
};
/// How often it asks RocksDB to go on.
pub(crate) const RESUME_PERIOD: Duration = Duration::from_secs(1);

/// Starts the thread.
pub(crate) fn spawn_trimmer(
    state: Arc<State>,
    writer: LogWriter<ApplySink>,
    signal: Arc<Signal>,
) -> std::io::Result<JoinHandle<()>> {
    let run = move || {
        loop {
            let full = state.health.disk_full.load(Relaxed);
            let go_on = signal.wait(if full { RESUME_PERIOD } else { PERIOD });
            if !go_on {
                break;
            }
            resume_after_full_disk(&state);
            if let Err(error) = trim(&state, &writer) {
                tracing::warn!(%error, "failed to delete old commit log segments; will retry");
            }
        }
    };
    thread::Builder::new()
        .name("log-trim".to_owned())
        .spawn(run)
}

pub(crate) fn resume_after_full_disk(state: &State) {
    if state.health.disk_full.load(Relaxed) && state.db.resume().is_ok() {
        state.health.disk_full.store(false, Relaxed);
        tracing::info!("memtables can be flushed again");
    }
}

/// Discards what is not needed; over the cap, flushes what holds the log back and tries again.
pub(crate) fn trim(state: &State, writer: &LogWriter<ApplySink>) -> Result<(), EngineError> {
    discard(state, writer)?;
    let cap = state.config.log.bytes_max;
    let bytes = state.log.bytes.load(Relaxed);
    if bytes <= cap || state.health.room() == Room::Nothing {
        return Ok(());
    }
    // Some room to spare, so that not every segment causes small flushes.
    let excess = bytes - cap / 4 * 3;
    let segments = excess.div_ceil(u64::from(state.config.log.segment_bytes).max(1));
    let last = state.log.oldest_segment.load(Relaxed) + segments.saturating_sub(1);
    for table in state.all_tables() {
        if table.dirty_segment.load(Relaxed) <= last {
            state.flush(&table)?;
        }
    }
    discard(state, writer)
}

fn discard(state: &State, writer: &LogWriter<ApplySink>) -> Result<(), EngineError> {
    let durable = durable_positions(state)?;
    take_turn(state, writer, move |turn| discard_before(turn, &durable))
}

/// Discards log segments, given how far the files of dirty tables go.
fn discard_before(
    turn: &mut Turn<'_>,
    durable: &[(TableId, LogPosition)],
) -> Result<(), EngineError> {
    for (table, position) in durable {
        let Some(dirty) = turn.dirty.get_mut(table) else {
            continue;
        };
        if *position >= dirty.applied {
            dirty.table.set_dirty_segment(CLEAN);
            turn.dirty.remove(table);
        } else {
            dirty.from = dirty.from.max(*position);
            dirty.table.set_dirty_segment(dirty.from.segment);
        }
    }
    let oldest = turn.dirty.values().map(|dirty| dirty.from).min();
    let needed = oldest.unwrap_or(turn.position).min(turn.position);
    let discarded = turn
        .log
        .discard_before(needed)
        .map_err(|error| error::of_append(&error))
        .inspect_err(|error| turn.state.health.poison(error))?;
    if discarded > 0 {
        tracing::debug!(discarded, before = %needed, "log segments discarded");
        publish_segments(turn.state, turn.log);
    }
    Ok(())
}

/// How far the files of each dirty table go.
fn durable_positions(state: &State) -> Result<Vec<(TableId, LogPosition)>, EngineError> {
    let mut positions = Vec::new();
    for table in state.all_tables() {
        if table.dirty_segment.load(Relaxed) == CLEAN {
            continue;
        }
        if let Some(position) = state.durable_position(&table)? {
            positions.push((table.id, position));
        }
    }
    Ok(positions)
}
