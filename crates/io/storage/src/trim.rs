//! The trimmer thread: deletes obsolete commit log segments and token lists, and resumes RocksDB after a full disk.
//!
//! When the log exceeds its size limit, the trimmer flushes the tables that still need its oldest segments. The writer
//! thread determines which segments can be deleted.

use crate::apply::{ApplySink, WriterContext, publish_segments, run_on_writer};
use crate::outbox::spill_and_flush;
use crate::signal::Signal;
use crate::state::{RESUME_PERIOD, State, resume_after_full_disk};
use crate::table::CLEAN;
use crate::{error, journal, log_hold, token_list};
use quorate_commitlog::{LogPosition, LogWriter, SegmentInfo};
use quorate_engine::{DiskAdmission, EngineError};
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

/// The number of dropped tables beyond which their log segments are deleted early.
pub(crate) const DROP_RECORDS_MAX: usize = 1_000;

/// Starts the thread.
pub(crate) fn spawn_trimmer(
    state: Arc<State>,
    writer: LogWriter<ApplySink>,
    signal: Arc<Signal>,
) -> std::io::Result<JoinHandle<()>> {
    let run = move || {
        let mut pruned_at = None;
        loop {
            let full = state.health.disk_full.load(Relaxed);
            let is_running = signal.wait(if full { RESUME_PERIOD } else { PERIOD });
            if !is_running {
                break;
            }
            resume_after_full_disk(&state);
            pruned_at = token_list::prune(&state.config.rocksdb_directory(), pruned_at);
            if let Err(error) = trim(&state, &writer)
                && !state.health.is_closing()
            {
                tracing::warn!(%error, "failed to delete old commit log segments; will retry");
            }
        }
    };
    thread::Builder::new()
        .name("log-trim".to_owned())
        .spawn(run)
}

/// Deletes obsolete segments. If the log still exceeds its limit, flushes the tables that need the oldest segments and
/// tries again.
pub(crate) fn trim(state: &State, writer: &LogWriter<ApplySink>) -> Result<(), EngineError> {
    let mut needed = discard(state, writer)?;
    // Every DROP and TRUNCATE rewrites the records of earlier drops, which must stay for as long as their segments do.
    // A node with few writes might never fill a segment.
    let drops = state
        .truncations
        .drop_segments(needed.first().map_or(0, |oldest| oldest.id));
    if drops.len() > DROP_RECORDS_MAX
        && state.health.disk_admission() == DiskAdmission::Everything
        && let Some(last) = drops.into_iter().max()
    {
        run_on_writer(state, writer, move |context| close_segment(context, last))?;
        flush_through(state, writer, last)?;
        needed = discard(state, writer)?;
    }
    let cap = state.config.log.bytes_max;
    let bytes: u64 = needed.iter().map(|segment| segment.bytes_on_disk).sum();
    if bytes <= cap || state.health.disk_admission() == DiskAdmission::Nothing {
        return Ok(());
    }
    // Trim to three quarters of the limit, so that not every new segment causes small flushes.
    let excess = bytes - cap / 4 * 3;
    let segments = excess.div_ceil(u64::from(state.config.log.segment_bytes).max(1));
    let last = needed.first().map_or(0, |oldest| oldest.id) + segments.saturating_sub(1);
    flush_through(state, writer, last)?;
    discard(state, writer).map(drop)
}

/// Continues the log in a new segment, if `segment` is still the active one.
fn close_segment(context: &mut WriterContext<'_>, segment: u64) -> Result<(), EngineError> {
    let end = LogPosition {
        segment,
        offset: u32::MAX,
    };
    let closed = context
        .log
        .advance_past(end)
        .map_err(|error| error::of_append(&error));
    if let Err(error) = &closed
        && context.log.is_poisoned()
    {
        context.state.health.poison(error);
    }
    publish_segments(context.state, context.log);
    closed
}

/// Flushes the tables that need the segment `last` or an earlier one. A shutdown limits its flushes itself.
fn flush_through(
    state: &State,
    writer: &LogWriter<ApplySink>,
    last: u64,
) -> Result<(), EngineError> {
    for table in state.all_tables() {
        if table.dirty_segment.load(Relaxed) <= last && !state.health.is_closing() {
            spill_and_flush(state, writer, &table, last)?;
        }
    }
    Ok(())
}

/// Returns the segments that the tables still need. A flush would not free those that are held for the archive.
fn discard(state: &State, writer: &LogWriter<ApplySink>) -> Result<Vec<SegmentInfo>, EngineError> {
    let allowance = log_hold::allowance(state);
    let durable = durable_positions(state)?;
    journal::save_due(state, writer, &durable)?;
    run_on_writer(state, writer, move |context| {
        discard_before(context, &durable, allowance)
    })
}

/// Deletes log segments, given the flushed position of each dirty table.
fn discard_before(
    context: &mut WriterContext<'_>,
    durable: &[(TableId, LogPosition)],
    allowance: u64,
) -> Result<Vec<SegmentInfo>, EngineError> {
    for (table, position) in durable {
        let Some(dirty) = context.dirty.get_mut(table) else {
            continue;
        };
        if *position >= dirty.applied {
            dirty.table.set_dirty_segment(CLEAN);
            context.dirty.remove(table);
        } else {
            dirty.from = dirty.from.max(*position);
            dirty.table.set_dirty_segment(dirty.from.segment);
        }
    }
    let oldest = context.dirty.values().map(|dirty| dirty.from).min();
    let needed = oldest.unwrap_or(context.position).min(context.position);
    let needed = needed.min(context.state.journals.needed_from());
    let deletable =
        log_hold::deletable_before(context.state, &context.log.segments(), needed, allowance);
    let discarded = context
        .log
        .discard_before(deletable)
        .map_err(|error| error::of_append(&error))
        .inspect_err(|error| context.state.health.poison(error))?;
    if discarded > 0 {
        tracing::debug!(discarded, before = %deletable, "log segments discarded");
        publish_segments(context.state, context.log);
    }
    let mut segments = context.log.segments();
    segments.retain(|segment| segment.id >= needed.segment);
    Ok(segments)
}

/// Returns the flushed position of each dirty table.
fn durable_positions(state: &State) -> Result<Vec<(TableId, LogPosition)>, EngineError> {
    let mut positions = Vec::new();
    for table in state.all_tables() {
        if table.dirty_segment.load(Relaxed) == CLEAN {
            continue;
        }
        if let Some(durable) = state.durable_positions(&table)? {
            positions.push((table.id, durable.outboxes)); // OB2
        }
    }
    Ok(positions)
}
