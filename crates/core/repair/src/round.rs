//! Schedules background repair: a round repairs each range once, at even steps over the repair interval.

use quorate_cluster::{Metadata, TableSchema};
use quorate_types::{Monotonic, NowInSeconds, TokenRange};
use std::sync::Arc;
use std::time::Duration;

/// The longest pause before checking again when there is no range to repair.
const IDLE_PAUSE_MAX: Duration = Duration::from_mins(1);

/// Returns the ranges of these tables that have more than one replica, and so can be repaired.
pub fn replicated_ranges(
    metadata: &Metadata,
    tables: &[Arc<TableSchema>],
) -> Vec<(Arc<TableSchema>, TokenRange)> {
    let mut ranges = Vec::new();
    for table in tables {
        let of_table = metadata.ranges_of(table).into_iter();
        let replicated = of_table.filter(|(_, set)| set.natural.len() > 1);
        ranges.extend(replicated.map(|(range, _)| (Arc::clone(table), range)));
    }
    ranges
}

/// Returns the pause before checking again when there is no range to repair.
pub fn idle_pause(interval: Duration) -> Duration {
    interval.min(IDLE_PAUSE_MAX)
}

/// The ranges of one round, in the order of their repair.
#[derive(Debug)]
pub struct RepairRound<R>(Vec<R>);

impl<R> RepairRound<R> {
    /// Orders the ranges by the time of their last repair, and breaks ties by `random`.
    pub fn new(mut ranges: Vec<R>, random: u64, repaired_at: impl Fn(&R) -> NowInSeconds) -> Self {
        // Start at a random range, so that a node that restarts often does not always skip the same ones.
        let first = random as usize % ranges.len().max(1);
        ranges.rotate_left(first);
        // Repair the oldest range first, which keeps each range at the same point of every round.
        ranges.sort_by_cached_key(repaired_at);
        Self(ranges)
    }

    /// Returns each range with the time at which its repair starts. The times are fixed, so that the time spent on
    /// repair counts towards the interval.
    pub fn schedule(
        self,
        now: Monotonic,
        interval: Duration,
    ) -> impl Iterator<Item = (Monotonic, R)> {
        let step = interval / u32::try_from(self.0.len().max(1)).unwrap_or(u32::MAX);
        self.0.into_iter().scan(now, move |start, range| {
            *start = start.after(step);
            Some((*start, range))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_range_comes_first_and_ties_start_at_a_random_range() {
        let repaired_at = |range: &usize| NowInSeconds([0, 90, 0, 50, 0][*range]);
        let order = |random| RepairRound::new(vec![0, 1, 2, 3, 4], random, repaired_at).0;
        assert_eq!(order(0), [0, 2, 4, 3, 1]);
        assert_eq!(order(7), [2, 4, 0, 3, 1]);
    }

    #[test]
    fn ranges_are_spread_evenly_over_the_interval() {
        let round = RepairRound::new(vec!['a', 'b', 'c'], 0, |_| NowInSeconds(0));
        let now = Monotonic(5);
        let schedule = round.schedule(now, Duration::from_secs(30));
        let starts: Vec<_> = schedule
            .map(|(start, range)| (start.since(now).as_secs(), range))
            .collect();
        assert_eq!(starts, [(10, 'a'), (20, 'b'), (30, 'c')]);
    }
}
