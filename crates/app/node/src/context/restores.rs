//! Bounds the time of the writes that a restore has brought back.

use super::clocks::Clock;
use crate::World;
use quorate_cluster::{Metadata, TableSchema};
use quorate_types::sync::lock;
use quorate_types::{Epoch, Monotonic};
use std::sync::Mutex;

/// The job of the last successful restore, and the time at which this run of the node first knew of it.
pub(crate) struct LastRestore(Mutex<(Option<Epoch>, Monotonic)>);

fn last_job(metadata: &Metadata) -> Option<Epoch> {
    let last = metadata.backups.last_restore_until(metadata.epoch);
    last.map(|(id, _)| id)
}

impl LastRestore {
    pub(super) fn new(metadata: &Metadata, now: Monotonic) -> Self {
        Self(Mutex::new((last_job(metadata), now)))
    }

    /// Must be called before requests can see `metadata`.
    pub(super) fn on_metadata(&self, metadata: &Metadata, now: Monotonic) {
        let (job, mut known) = (last_job(metadata), lock(&self.0));
        if job != known.0 {
            *known = (job, now);
        }
    }

    /// Returns a time, in microseconds, that follows all restored writes of a table, if it may have any. A table that was
    /// truncated after a restore cannot be told from one that was restored.
    pub(crate) fn restored_before<W: World>(
        &self,
        clock: &Clock<W>,
        metadata: &Metadata,
        table: &TableSchema,
    ) -> Option<i64> {
        let (_, job) = metadata.backups.last_restore_until(table.truncated)?;
        // The job's time is in whole seconds, and alone would also cover the first requests after a quick restore.
        let started = (i64::from(job.started_secs) + 1) * 1_000_000;
        let known_at = lock(&self.0).1;
        Some(started.min(clock.unix_micros_at(known_at)))
    }
}
