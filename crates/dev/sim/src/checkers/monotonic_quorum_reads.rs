//! Checks that quorum reads are monotonic. Once a quorum read has returned a version, later quorum reads
//! return it or a newer one, even if its write was never acknowledged. Blocking read repair provides this
//! (invariant **CR4** of the coordinator's read).

use super::Violation;
use super::lww::{State, Timeline, Version};
use super::no_stale_quorum_read::stale_cells;
use crate::history::{History, Read, Register};
use std::collections::BTreeMap;

/// Checks each pair of quorum reads in which one completed before the other began.
pub fn check(history: &History, timeline: &Timeline<'_>) -> Vec<Violation> {
    let quorum = history.replication_factor / 2 + 1;
    let mut reads: Vec<&Read> = history
        .reads
        .iter()
        .filter(|read| history.replicas_at(read.level) >= quorum)
        .collect();
    reads.sort_by_key(|read| read.invoked);
    let mut by_end = reads.clone();
    by_end.sort_by_key(|read| read.completed);
    let mut ended = by_end.into_iter().peekable();
    let is_after_loss = |read: &Read| {
        !history.is_loss_fenced && history.log_lost_at.is_some_and(|at| read.invoked > at)
    };
    let mut shown: BTreeMap<(bool, Register), Version> = BTreeMap::new();
    let mut violations = Vec::new();
    for read in reads {
        while let Some(earlier) = ended.next_if(|earlier| earlier.completed < read.invoked) {
            for (cell, version) in versions_shown(earlier, timeline) {
                let place = (is_after_loss(earlier), cell);
                let greatest = shown.entry(place).or_insert(version);
                *greatest = version.max(*greatest);
            }
        }
        let meets_all = history.must_overlap(quorum, 0, read);
        let floor = |cell| {
            let before = shown.get(&(false, cell)).filter(|_| meets_all);
            before.max(shown.get(&(true, cell))).copied()
        };
        let found = stale_cells(read, timeline, floor).into_iter();
        violations.extend(found.map(|what| Violation {
            guarantee: "monotonic quorum reads",
            what,
        }));
    }
    violations
}

/// Returns the version that a read certainly observed in each cell. An empty cell that must have had a value
/// counts as an observed deletion.
fn versions_shown(read: &Read, timeline: &Timeline<'_>) -> Vec<(Register, Version)> {
    let version = |cell: Register, seen: Option<_>| match seen {
        Some(seen) => Some(Version::from(seen)),
        None => timeline.floor(cell, read).map(|floor| Version {
            timestamp: floor.timestamp,
            state: State::Deleted,
        }),
    };
    read.cells
        .iter()
        .filter_map(|(cell, seen)| Some((*cell, version(*cell, *seen)?)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::samples::*;

    fn verdict(history: &History) -> usize {
        check(history, &Timeline::of(history)).len()
    }

    #[test]
    fn a_value_that_was_seen_must_not_vanish_even_when_its_write_timed_out() {
        let mut history = sample();
        history.writes.push(put(7, 10, 5));
        history.reads.push(quorum_read(20, 30, Some((7, 5))));
        history.reads.push(quorum_read(25, 40, None));
        assert_eq!(verdict(&history), 0, "the reads overlap");
        history.reads.push(quorum_read(31, 40, None));
        assert_eq!(verdict(&history), 1);
    }

    #[test]
    fn a_value_that_was_seen_deleted_must_not_come_back() {
        let mut history = sample();
        history.writes.push(put(7, 10, 5).acknowledged(11));
        history.writes.push(delete(12, 8));
        history.reads.push(quorum_read(20, 30, None));
        history.reads.push(quorum_read(31, 40, Some((7, 5))));
        assert_eq!(verdict(&history), 1);
    }

    #[test]
    fn unfenced_log_loss_excuses_a_non_monotonic_quorum_read() {
        let mut history = sample();
        history.writes.push(put(7, 10, 5));
        history.reads.push(quorum_read(20, 30, Some((7, 5))));
        history.reads.push(quorum_read(35, 40, None));
        assert_eq!(verdict(&history), 1);
        history.log_lost_at = Some(33);
        assert_eq!(verdict(&history), 0);
        history.reads.push(final_read(41, 50, None));
        assert_eq!(verdict(&history), 1, "two others have it");
    }

    #[test]
    fn newer_values_are_accepted() {
        let mut history = sample();
        history.writes.push(put(7, 10, 5));
        history.writes.push(put(8, 10, 6));
        history.reads.push(quorum_read(20, 30, Some((7, 5))));
        history.reads.push(quorum_read(31, 40, Some((8, 6))));
        assert_eq!(verdict(&history), 0);
    }
}
