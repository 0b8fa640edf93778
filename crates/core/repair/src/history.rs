//! Lets background repair skip the ranges that have not been written since their replicas were found equal.

use crate::Baseline;
use quorate_types::{Monotonic, TableId, Token, TokenRange};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time after which a range is compared again even if it has not been written, because disks can lose data.
pub const COMPARISON_AGE_MAX: Duration = Duration::from_hours(7 * 24);

/// The baseline of the last complete comparison of each range, by table and end token.
#[derive(Debug, Default)]
pub struct ComparisonHistory(BTreeMap<(TableId, Token), Baseline>);

impl ComparisonHistory {
    /// Records that a session read the part `repaired` of its range and left all replicas equal. A partial
    /// comparison is ignored.
    pub fn record(&mut self, table: TableId, baseline: Baseline, repaired: TokenRange) {
        if repaired == baseline.range {
            self.0.insert((table, repaired.end()), baseline);
        }
    }

    /// Returns whether no replica has changed since a recent comparison found them equal.
    pub fn is_unchanged(&self, table: TableId, now: &Baseline) -> bool {
        self.0.get(&(table, now.range.end())).is_some_and(|last| {
            (last.range, last.layout, &last.marks) == (now.range, now.layout, &now.marks)
                && now.begun.since(last.begun) < COMPARISON_AGE_MAX
        })
    }

    /// Removes the comparisons that are too old to be used.
    pub fn expire(&mut self, now: Monotonic) {
        self.0
            .retain(|_, last| now.since(last.begun) < COMPARISON_AGE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TABLE, host, mark, range, state};
    use quorate_types::{Epoch, NowInSeconds};

    fn baseline() -> Baseline {
        let begun = (Monotonic(0), NowInSeconds(0));
        Baseline::new(
            range(0, 10),
            Epoch(1),
            &[host(1), host(2)],
            &[state(0, 0, 0); 2],
            begun,
        )
    }

    #[test]
    fn range_is_skipped_only_while_nothing_has_changed() {
        let mut history = ComparisonHistory::default();
        history.record(TABLE, baseline(), range(0, 10));
        let is_skipped = |change: fn(&mut Baseline)| {
            let mut now = baseline();
            change(&mut now);
            history.is_unchanged(TABLE, &now)
        };
        assert!(is_skipped(
            |now| now.begun = now.begun.after(COMPARISON_AGE_MAX / 2)
        ));
        assert!(!is_skipped(
            |now| now.begun = now.begun.after(COMPARISON_AGE_MAX)
        ));
        assert!(!is_skipped(|now| now.marks[1].1 = mark(1, 1)), "a write");
        assert!(!is_skipped(|now| now.marks[1].1 = mark(2, 0)), "a restart");
        assert!(!is_skipped(|now| now.marks[1].0 = host(3)));
        assert!(!is_skipped(|now| now.layout = Epoch(2)));
        assert!(!is_skipped(|now| now.range = range(-5, 10)));
    }

    #[test]
    fn partial_and_expired_comparisons_are_not_kept() {
        let mut history = ComparisonHistory::default();
        history.record(TABLE, baseline(), range(0, 5));
        assert!(history.0.is_empty());
        history.record(TABLE, baseline(), range(0, 10));
        history.expire(Monotonic(0).after(COMPARISON_AGE_MAX));
        assert!(history.0.is_empty());
    }
}
