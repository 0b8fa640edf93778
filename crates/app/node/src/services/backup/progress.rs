//! The progress of this node's share of a job. It is kept in memory, and other nodes ask for it.

use quorate_internode::JobProgress;
use quorate_types::sync::lock;
use quorate_types::{Epoch, Monotonic};
use std::sync::Mutex;
use std::time::Duration;

/// The interval at which a lasting obstacle is logged.
pub(super) const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// The progress of one job.
pub(super) struct Progress(Mutex<State>);

struct State {
    report: JobProgress,
    /// The start of the measurement of the rate, and the work that was done before it.
    begun: Monotonic,
    done_before: u64,
    store_failing_since: Option<Monotonic>,
    last_logged: Option<Monotonic>,
}

impl Progress {
    pub(super) fn new(job: Epoch, now: Monotonic) -> Self {
        Self(Mutex::new(State {
            report: JobProgress {
                job,
                ..JobProgress::default()
            },
            begun: now,
            done_before: 0,
            store_failing_since: None,
            last_logged: None,
        }))
    }

    /// Starts or resumes work of size `total`. All nodes use the same unit for a step.
    pub(super) fn begin(&self, done: u64, total: u64, now: Monotonic) {
        let mut state = lock(&self.0);
        (state.begun, state.done_before) = (now, done);
        (state.report.done, state.report.total, state.report.bytes) = (done, total, 0);
    }

    /// Records finished work, and the bytes of rows that it processed.
    pub(super) fn advance(&self, work: u64, bytes: u64) {
        let report = &mut lock(&self.0).report;
        report.done = report.total.min(report.done + work);
        report.bytes += bytes;
    }

    /// Records that work has become durable, or that none is left.
    pub(super) fn clear_obstacle(&self) {
        let mut state = lock(&self.0);
        state.report.obstacle.clear();
        state.store_failing_since = None;
    }

    /// Records and logs a failure. Returns the time for which the store has been failing.
    pub(super) fn set_obstacle(
        &self,
        obstacle: String,
        is_store: bool,
        now: Monotonic,
    ) -> Duration {
        let mut state = lock(&self.0);
        if state
            .last_logged
            .is_none_or(|last| now.since(last) >= LOG_INTERVAL)
        {
            state.last_logged = Some(now);
            tracing::warn!(
                job = state.report.job.0,
                error = obstacle,
                "a backup or restore job cannot proceed"
            );
        }
        state.report.obstacle = obstacle;
        state.store_failing_since = is_store.then(|| state.store_failing_since.unwrap_or(now));
        state
            .store_failing_since
            .map_or(Duration::ZERO, |since| now.since(since))
    }

    pub(super) fn report(&self, now: Monotonic) -> JobProgress {
        let state = lock(&self.0);
        let (report, elapsed) = (&state.report, now.since(state.begun));
        let (did, left) = (
            report.done.saturating_sub(state.done_before),
            report.total.saturating_sub(report.done),
        );
        JobProgress {
            elapsed,
            time_left: Duration::try_from_secs_f64(
                elapsed.as_secs_f64() * left as f64 / did as f64,
            )
            .ok(),
            ..report.clone()
        }
    }
}
