//! The engine's support for the log archive: holds back commit log segments, logs clock and catalog records, and reads
//! the log. The two kinds of record begin with a byte that no mutation begins with (`docs/formats/commitlog.md`).

use crate::apply::{ApplySink, run_on_writer};
use crate::log_hold_state::{CLOCK, append_clock, now_secs};
use crate::state::State;
use crate::{Space, error};
use bytes::Bytes;
use quorate_commitlog::{CommitLog, LogError, LogPosition, LogWriter, SegmentInfo};
use quorate_engine::{DiskAdmission, EngineError, LogPage, LogRecord};
use std::io::ErrorKind;
use std::sync::atomic::Ordering::Relaxed;

const CATALOG: u8 = 0xC1;

/// The approximate size of a [`LogPage`].
const PAGE_BYTES: usize = 1 << 20;

/// The maximum size of the segments that only the archive needs.
const HELD_BYTES_MAX: u64 = 4 << 30;

/// Classifies the payload of a commit log record.
pub(crate) fn decode(payload: Bytes) -> LogRecord {
    match *payload {
        [CLOCK, a, b, c, d] => LogRecord::Clock(u32::from_be_bytes([a, b, c, d])),
        [CATALOG, ..] => LogRecord::Catalog(payload.slice(1..)),
        _ => LogRecord::Mutation(payload),
    }
}

/// Returns the size of the segments that may be held now. They give way before writes are rejected.
pub(crate) fn allowance(state: &State) -> u64 {
    let config = &state.config;
    if state.health.disk_admission() < DiskAdmission::Everything {
        0
    } else if Space::of(&config.directory)
        .is_ok_and(|space| space.free_bytes / 2 < space.mark(config))
    {
        2 * u64::from(config.log.segment_bytes)
    } else {
        HELD_BYTES_MAX
    }
}

/// Returns the position before which the log may be deleted, given the one from which the tables need it.
pub(crate) fn deletable_before(
    state: &State,
    segments: &[SegmentInfo],
    needed: LogPosition,
    allowance: u64,
) -> LogPosition {
    let segment = LogPosition::from_ordinal(state.log_hold.0.load(Relaxed)).segment;
    let held = segments
        .iter()
        .filter(|held| (segment..needed.segment).contains(&held.id));
    if held.map(|held| held.bytes_on_disk).sum::<u64>() > allowance {
        return needed;
    }
    needed.min(LogPosition { segment, offset: 0 })
}

/// Runs `act` on the writer thread. A failure that has stopped the log also stops the engine.
fn with_log<T: Send + 'static>(
    state: &State,
    writer: &LogWriter<ApplySink>,
    act: impl FnOnce(&mut CommitLog) -> Result<T, LogError> + Send + 'static,
) -> Result<T, EngineError> {
    run_on_writer(state, writer, |context| {
        act(context.log)
            .map_err(|error| error::of_append(&error))
            .inspect_err(|error| {
                if context.log.is_poisoned() {
                    context.state.health.poison(error);
                }
            })
    })
}

/// See [`quorate_engine::LogTail::log_catalog`].
pub(crate) fn log_catalog(
    state: &State,
    writer: &LogWriter<ApplySink>,
    catalog: Bytes,
) -> Result<u64, EngineError> {
    // On a full disk the writer thread may be blocked, and the caller may be about to free space.
    state.health.check_writable()?;
    with_log(state, writer, move |log| {
        let position = append_clock(log, now_secs())?;
        log.append_parts(&[&[CATALOG], &catalog])?;
        log.sync().map(|()| position.ordinal())
    })
}

/// See [`quorate_engine::LogTail::read_log`].
pub(crate) fn read(
    state: &State,
    writer: &LogWriter<ApplySink>,
    from: u64,
) -> Result<Option<LogPage>, EngineError> {
    match with_log(state, writer, CommitLog::tail)?
        .read(LogPosition::from_ordinal(from), PAGE_BYTES)
    {
        Ok(page) => Ok(Some(LogPage {
            records: page
                .records
                .into_iter()
                .map(|(payload, after)| (decode(payload), after.ordinal()))
                .collect(),
            is_last: page.is_last,
        })),
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::NotFound | ErrorKind::InvalidData | ErrorKind::UnexpectedEof
            ) =>
        {
            Ok(None)
        }
        Err(error) => Err(error::io(
            "read",
            &state.config.log_config().directory,
            &error,
        )),
    }
}
