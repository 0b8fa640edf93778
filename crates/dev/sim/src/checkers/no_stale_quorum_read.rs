//! Checks that a read returns every write that was acknowledged before it began, or a newer version, whenever
//! the replicas of the write and of the read must overlap: R + W > N (Dynamo, section 4.5).

use super::Violation;
use super::lww::{Timeline, Version};
use crate::history::{History, Read, Register};

/// Checks every read against the values that it must see. `no_resurrected_delete` covers deletions.
pub fn check(history: &History, timeline: &Timeline<'_>) -> Vec<Violation> {
    let reads = history.reads.iter().filter(|read| !read.is_final);
    reads
        .flat_map(|read| {
            let floor = |cell| timeline.value_floor(cell, read);
            stale_cells(read, timeline, floor)
        })
        .map(|what| Violation {
            guarantee: "no stale quorum read",
            what,
        })
        .collect()
}

/// Describes each cell in which a read returned a version older than the cell's floor.
pub(super) fn stale_cells(
    read: &Read,
    timeline: &Timeline<'_>,
    floor: impl Fn(Register) -> Option<Version>,
) -> Vec<String> {
    let mut found = Vec::new();
    for (cell, seen) in &read.cells {
        let Some(floor) = floor(*cell) else {
            continue;
        };
        let is_enough = match seen {
            Some(seen) => Version::from(*seen) >= floor,
            None => timeline.may_be_deleted(*cell, floor, read.completed),
        };
        if !is_enough {
            found.push(format!(
                "{} (at {}..{}) showed {seen:?} in {cell:?}, expected at least {floor:?}",
                read.text, read.invoked, read.completed
            ));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::samples::*;
    use quorate_types::ConsistencyLevel;

    fn verdict(history: &History) -> usize {
        check(history, &Timeline::of(history)).len()
    }

    #[test]
    fn a_quorum_read_that_misses_an_acknowledged_write_is_flagged() {
        let mut history = sample();
        history.writes.push(put(7, 10, 5).acknowledged(20));
        history.writes.push(put(8, 20, 9).acknowledged(25));
        history.reads.push(quorum_read(30, 40, Some((8, 9))));
        assert_eq!(verdict(&history), 0);
        history.reads.push(quorum_read(30, 40, Some((7, 5))));
        history.reads.push(quorum_read(30, 40, None));
        assert_eq!(verdict(&history), 2);
    }

    #[test]
    fn concurrent_and_non_overlapping_reads_may_be_stale() {
        let mut history = sample();
        history.writes.push(put(7, 10, 5).acknowledged(20));
        let weak = put(8, 10, 6).at_level(ConsistencyLevel::One);
        history.writes.push(weak.acknowledged(20));
        history.reads.push(quorum_read(20, 40, None));
        history.reads.push(quorum_read(21, 40, Some((7, 5))));
        assert_eq!(verdict(&history), 0);
    }

    #[test]
    fn a_replica_that_lost_its_log_does_not_count_among_those_that_acknowledged() {
        let mut history = sample();
        history.writes.push(put(7, 10, 5).acknowledged(20));
        history.reads.push(quorum_read(30, 40, None));
        history.log_lost_at = Some(35);
        assert_eq!(verdict(&history), 0);
        let by_all = put(8, 10, 6).at_level(ConsistencyLevel::All);
        history.writes.push(by_all.acknowledged(20));
        assert_eq!(verdict(&history), 1, "two others acknowledged it");
        history.log_lost_at = Some(9);
        assert_eq!(verdict(&history), 1, "it was written after the loss");
    }

    #[test]
    fn versions_are_ordered_by_timestamp() {
        let mut history = sample();
        history.writes.push(put(7, 10, 50).acknowledged(20));
        history.writes.push(put(8, 30, 40).acknowledged(35));
        history.reads.push(quorum_read(50, 60, Some((7, 50))));
        assert_eq!(verdict(&history), 0, "the later write lost by its clock");
        history.reads.push(quorum_read(50, 60, Some((8, 40))));
        assert_eq!(verdict(&history), 1);
    }

    #[test]
    fn a_deletion_that_timed_out_excuses_an_absent_value() {
        let mut history = sample();
        history.writes.push(put(7, 10, 50).acknowledged(20));
        history.writes.push(delete(25, 40));
        history.reads.push(quorum_read(50, 60, None));
        assert_eq!(verdict(&history), 1, "it is older than the value");
        history.writes.push(delete(25, 60));
        assert_eq!(verdict(&history), 0);
    }
}
