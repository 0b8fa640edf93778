//! Keeps the log rows that a node has computed beyond the end of a reply, for the next pages of the query.
//!
//! The rows of a change depend on all of it, and on the earlier changes of its stream. Without this cache, each page would
//! read those again. Any node can still serve any page.

use super::heads::StreamId;
use quorate_query::changes::{LogRows, Window};
use quorate_types::{Epoch, Monotonic, RequestError};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The memory of all runs. The newest one stays even if it is larger.
const CACHE_BYTES: usize = 16 << 20;
/// The least size that a run counts for, which limits their number.
const RUN_BYTES_MIN: usize = 16 << 10;
/// The time for which a run is used. Its changes may have expired by then.
const AGE_MAX: Duration = Duration::from_mins(1);

/// The log rows of all changes of a stream between two feed times.
pub(super) struct Run {
    pub(super) times: Range<u64>,
    /// From the oldest.
    pub(super) changes: Vec<LogRows>,
    /// Whether a value may be superseded by a change beyond the lookback.
    pub(super) may_be_superseded: bool,
    /// The cost of the segments that were read for it, in bytes.
    pub(super) cost: usize,
}

impl Run {
    /// Adds its rows in a window as far as they fit, and otherwise moves the window past it.
    pub(super) fn add_to(&self, window: &mut Window<'_>) -> Result<(), RequestError> {
        let index_of = |time: u64| self.changes.partition_point(|rows| rows.time < time);
        let span = index_of(window.times.start)..index_of(window.times.end);
        let mut changes = self.changes.get(span).unwrap_or_default().iter();
        while let Some(rows) = if window.is_reversed() {
            changes.next_back()
        } else {
            changes.next()
        } {
            window.add(rows)?;
            if window.is_full() {
                return Ok(());
            }
        }
        window.pass(if window.is_reversed() {
            self.times.start
        } else {
            self.times.end - 1
        });
        Ok(())
    }
}

/// All that the rows of a run depend on, apart from their times.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RunKey {
    pub(super) stream: StreamId,
    /// The epoch of the schema and the masks.
    pub(super) epoch: Epoch,
    pub(super) hides_values: bool,
}

struct Cached {
    key: RunKey,
    run: Arc<Run>,
    bytes: usize,
    computed_at: Monotonic,
}

/// The latest runs, from the oldest.
#[derive(Default)]
pub(super) struct RunCache {
    runs: VecDeque<Cached>,
    bytes: usize,
}

impl RunCache {
    pub(super) fn insert(&mut self, key: RunKey, run: Arc<Run>, now: Monotonic) {
        let bytes = RUN_BYTES_MIN.max(run.changes.iter().map(LogRows::bytes).sum());
        self.bytes += bytes;
        while self.bytes > CACHE_BYTES
            && let Some(oldest) = self.runs.pop_front()
        {
            self.bytes -= oldest.bytes;
        }
        self.runs.push_back(Cached {
            key,
            run,
            bytes,
            computed_at: now,
        });
    }

    /// Returns the run that covers a feed time.
    pub(super) fn find(&mut self, key: RunKey, time: u64, now: Monotonic) -> Option<Arc<Run>> {
        while let Some(oldest) = self
            .runs
            .pop_front_if(|cached| now.since(cached.computed_at) > AGE_MAX)
        {
            self.bytes -= oldest.bytes;
        }
        let covers = |cached: &&Cached| cached.key == key && cached.run.times.contains(&time);
        let cached = self.runs.iter().rfind(covers)?;
        Some(cached.run.clone())
    }
}

#[cfg(test)]
impl RunCache {
    /// Empties the cache, and returns the number of its runs.
    pub(super) fn clear(&mut self) -> usize {
        std::mem::take(self).runs.len()
    }
}
