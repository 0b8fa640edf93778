//! Checks that a counter includes every acknowledged increment and counts none twice: acknowledged sum ≤
//! value ≤ sum of all increments that may have been applied.

use super::Violation;
use crate::history::{History, Read, Register, WriteOutcome};

/// Checks every counter read. All increments are positive.
pub fn check(history: &History) -> Vec<Violation> {
    let mut violations = Vec::new();
    for read in &history.counted {
        for (counter, seen) in &read.cells {
            let value = seen.map_or(0, |seen| seen.value);
            let (least, most) = bounds(history, read, *counter);
            if value < least || most < value {
                violations.push(Violation {
                    guarantee: "counters add up",
                    what: format!(
                        "{} at {:?}, from {} to {}, shows {value} for counter {}, not {least} to {most}",
                        read.text, read.level, read.invoked, read.completed, counter.partition
                    ),
                });
            }
        }
    }
    violations
}

/// Returns the minimum and maximum value that a read of a counter may return.
fn bounds(history: &History, read: &Read, counter: Register) -> (i64, i64) {
    let (mut least, mut most) = (0, 0);
    for increment in &history.increments {
        let own = increment.cells.iter().filter(|(cell, _)| *cell == counter);
        let delta: i64 = own.filter_map(|(_, delta)| *delta).sum();
        if increment.outcome != WriteOutcome::Refused && increment.invoked <= read.completed {
            most += delta;
        }
        if let WriteOutcome::Acknowledged(at) = increment.outcome
            && at <= read.invoked
        {
            let holders = history.replicas_at(increment.level);
            if history.must_overlap(holders, at, read) {
                least += delta;
            }
        }
    }
    (least, most)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::samples::*;

    fn verdict(seen: i64) -> usize {
        let mut history = sample();
        history.increments = vec![
            put(5, 1, 0).acknowledged(3),
            put(1, 2, 0),
            put(7, 2, 0).refused(),
            put(2, 30, 0).acknowledged(40),
        ];
        history.counted = vec![quorum_read(10, 20, Some((seen, 0)))];
        check(&history).len()
    }

    #[test]
    fn counter_lies_between_acknowledged_and_possible_sum() {
        assert_eq!([5, 6].map(verdict), [0, 0]);
        assert_eq!([0, 4, 7, 10, 12].map(verdict), [1; 5]);
    }

    #[test]
    fn quorum_read_may_miss_an_increment_at_one() {
        let mut history = sample();
        let one = quorate_types::ConsistencyLevel::One;
        history.increments = vec![put(5, 1, 0).at_level(one).acknowledged(3)];
        history.counted = vec![quorum_read(10, 20, None)];
        assert_eq!(check(&history), []);
        history.counted = vec![final_read(10, 20, None)];
        assert_eq!(check(&history).len(), 1);
    }
}
