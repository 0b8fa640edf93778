//! Derives checkpoints from delivery watermarks, without reading rows.
//!
//! A node polls the replicas of a table for their cursors. Every write before these cursors was begun before the poll
//! ended. If a later poll finds all delivery watermarks beyond that time, the two polls satisfy **CJ3**.

use quorate_engine::TableStats;
use quorate_engine::journal::{Cursor, Visit};
use quorate_types::{HostId, Monotonic};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// A new checkpoint is due after one write for this many entries of the table, or after this time.
const ENTRIES_PER_WRITE: u64 = 10_000;
const INTERVAL_MAX: Duration = Duration::from_secs(30);
/// The number of polls that may wait for the watermarks.
const PENDING_MAX: usize = 8;

/// A replica's answer to a poll.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JournalState {
    /// Its lag in all its ranges of the table, if known.
    pub lag: Option<Duration>,
    /// Its cursor, taken after the lag.
    pub cursor: Cursor,
}

/// The polls of one table under one placement.
#[derive(Debug, Default)]
pub struct Deliveries {
    /// The end and the answers of each unconfirmed poll, oldest first.
    pending: VecDeque<(Monotonic, BTreeMap<HostId, JournalState>)>,
    /// The time of the last poll that was kept, and the number of local writes before it.
    last: Option<(Monotonic, u64)>,
}

impl Deliveries {
    fn is_outdated(&self, stats: &TableStats, now: Monotonic) -> bool {
        self.last.is_none_or(|(at, writes)| {
            stats.writes.abs_diff(writes) > stats.entries_estimated / ENTRIES_PER_WRITE
                || now.since(at) >= INTERVAL_MAX
        })
    }

    /// Returns whether a poll is useful, given the local statistics and lag.
    pub fn is_due(&self, stats: &TableStats, lag: Option<Duration>, now: Monotonic) -> bool {
        self.is_outdated(stats, now) && self.pending.len() < PENDING_MAX
            || self
                .pending
                .front()
                .is_some_and(|(ended, _)| has_passed(lag, *ended, now))
    }

    /// Records the answers of all replicas to a poll. Returns the visits of a new checkpoint, if there is one.
    pub fn on_poll(
        &mut self,
        stats: &TableStats,
        (begun, ended): (Monotonic, Monotonic),
        states: BTreeMap<HostId, JournalState>,
    ) -> Option<BTreeMap<HostId, Visit>> {
        let count = self.pending.partition_point(|(at, _)| {
            states
                .values()
                .all(|state| has_passed(state.lag, *at, begun))
        });
        let confirmed = self.pending.drain(..count).next_back();
        let visits = confirmed.and_then(|(_, earlier)| {
            let visits = states.iter().map(|(host, state)| {
                Some((
                    *host,
                    Visit {
                        before: earlier.get(host)?.cursor,
                        after: state.cursor,
                    },
                ))
            });
            visits.collect()
        });
        if self.is_outdated(stats, ended) && self.pending.len() < PENDING_MAX {
            self.last = Some((ended, stats.writes));
            self.pending.push_back((ended, states));
        }
        visits
    }
}

/// Returns whether a lag that was measured at `now` or later puts the watermark after `time`. The margin allows for
/// clocks that run at different rates.
fn has_passed(lag: Option<Duration>, time: Monotonic, now: Monotonic) -> bool {
    lag.is_some_and(|lag| lag.saturating_add(lag / 100) < now.since(time))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::host;

    /// **CJ3**.
    #[test]
    fn cursors_count_only_after_every_watermark_has_passed_them() {
        let mut deliveries = Deliveries::default();
        let mut poll = |secs: u64, lag_secs: Option<u64>| {
            let state = |lag: Option<u64>| JournalState {
                lag: lag.map(Duration::from_secs),
                cursor: Cursor {
                    origin: 1,
                    position: secs,
                },
            };
            let at = |secs| Monotonic(0).after(Duration::from_secs(secs));
            let stats = TableStats {
                writes: secs,
                ..TableStats::default()
            };
            let states = [(host(1), state(Some(0))), (host(2), state(lag_secs))];
            let visit =
                deliveries.on_poll(&stats, (at(secs), at(secs + 2)), states.into())?[&host(1)];
            Some((visit.before.position, visit.after.position))
        };
        assert_eq!(poll(10, Some(0)), None);
        assert_eq!(
            poll(20, Some(9)),
            None,
            "the watermark lies within the first poll"
        );
        assert_eq!(poll(30, None), None);
        assert_eq!(poll(40, Some(15)), Some((20, 40)));
    }
}
