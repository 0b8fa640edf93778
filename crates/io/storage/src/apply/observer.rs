//! Follows the commit log's appends and syncs, for the archive, the metrics and the detection of a stalled disk.

use crate::state::State;
use quorate_commitlog::{CommitLog, LogObserver};
use std::sync::Arc;
use std::time::{Duration, Instant};

pub(super) struct Observer {
    pub(super) state: Arc<State>,
    /// The second of the last clock record.
    pub(super) logged_secs: u32,
}

impl LogObserver for Observer {
    fn before_batch(&mut self, log: &mut CommitLog) {
        self.state.log_hold.log_clock(log, &mut self.logged_secs);
    }

    fn sync_begins(&self, now: Instant) {
        *self.state.log.sync_began() = Some(now);
    }

    fn synced(&self, took: Duration) {
        *self.state.log.sync_began() = None;
        self.state.counts.syncs.record(took);
    }
}
