//! The maintenance thread: finds rows with many merge operands, sweeps partitions with many shadowed entries,
//! exports and deletes dropped tables, and assigns memtable filters.

use crate::apply::{ApplySink, run_on_writer};
use crate::deferred_exports::DeferredExports;
use crate::memtable_filters::MemtableFilters;
use crate::state::State;
use crate::work_queue::WorkQueue;
use crate::{deferred_exports, dropping, operands, sweep};
use quorate_commitlog::LogWriter;
use quorate_engine::{EngineError, PurgePolicy};
use quorate_types::{NowInSeconds, Token, TokenRange};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use std::{io, iter, thread};

/// The shortest time between rounds.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The longest pause. A stalled process or disk would otherwise delay the deletion of dropped tables for far longer.
const PAUSE_MAX: Duration = Duration::from_mins(1);
/// The ratio of the pause to the time of reading the samples, which may be large rows.
const PAUSE_FACTOR: u32 = 20;

/// Starts the thread.
pub(crate) fn spawn(
    state: Arc<State>,
    writer: LogWriter<ApplySink>,
    exports: Arc<Mutex<DeferredExports>>,
) -> io::Result<JoinHandle<()>> {
    thread::Builder::new()
        .name("maintenance".to_owned())
        .spawn(move || {
            let (signal, mut pause) = (&state.backlog.signal, PAUSE_MIN);
            let mut is_dropping_stuck = false;
            let mut filters = MemtableFilters::new();
            while signal.wait(Duration::from_hours(1)) && signal.pause(pause) {
                let begun = Instant::now();
                read_samples(&state);
                pause = pause_after(begun.elapsed());
                if let Err(error) = filters.update(&state, &writer) {
                    tracing::debug!(%error, "failed to change a memtable filter");
                }
                dropping::delete_some(&state);
                match deferred_exports::export_some(&state, &writer, &exports) {
                    Ok(()) | Err(EngineError::Closed) => is_dropping_stuck = false,
                    Err(_) if is_dropping_stuck => {}
                    Err(error) => {
                        is_dropping_stuck = true;
                        tracing::warn!(%error, "failed to delete dropped tables; will retry");
                    }
                }
                if let Err(error) = run_queued(&state, &writer) {
                    tracing::debug!(%error, "skipping optional storage maintenance");
                }
            }
        })
}

/// Returns the pause before the next round, given the time that reading the samples took.
fn pause_after(reading: Duration) -> Duration {
    (reading * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)
}

fn read_samples(state: &State) {
    for (id, key) in iter::from_fn(|| state.backlog.samples.pop()).take(WorkQueue::KEYS_MAX) {
        if let Some(family) = state
            .stored_table(id)
            .and_then(|table| table.handle(&state.db))
        {
            operands::watching(state, id, || drop(state.db.get_pinned_cf(&family, key)));
        }
    }
}

fn run_queued(state: &State, writer: &LogWriter<ApplySink>) -> Result<(), EngineError> {
    if !state.backlog.collapses.is_empty() {
        // Any commit batch collapses rows, but an idle node has none.
        run_on_writer(state, writer, |_| Ok(()))?;
    }
    while let Some((id, key)) = state.backlog.sweeps.pop()
        && let Some(token) = key.first_chunk()
    {
        // At time zero nothing has expired and no tombstone is purgeable, so only shadowed entries are removed.
        let policy = PurgePolicy::after_gc_grace(NowInSeconds(0));
        sweep::sweep(
            state,
            writer,
            &state.table(id)?,
            &policy,
            TokenRange::only(Token::from_sorted_bytes(*token)),
        )?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_grows_with_the_reading_time_up_to_a_minute() {
        let pauses = [0, 1, 3_600].map(|secs| pause_after(Duration::from_secs(secs)).as_millis());
        assert_eq!(pauses, [100, 20_000, 60_000]);
    }
}
