//! Checks that deleted data stays deleted unless it is rewritten, however long a replica that missed the
//! deletion was down. A read whose replicas overlap with an acknowledged deletion's returns nothing that it
//! covers.

use super::Violation;
use super::lww::{State, Timeline};
use super::no_stale_quorum_read::stale_cells;
use crate::history::History;

/// Checks every read of cells whose newest acknowledged version is a deletion. `no_stale_quorum_read` and
/// `no_lost_acknowledged_write` cover the other cells.
pub fn check(history: &History, timeline: &Timeline<'_>) -> Vec<Violation> {
    let reads = history.reads.iter();
    reads
        .flat_map(|read| {
            let floor = |cell| {
                let floor = timeline.floor(cell, read)?;
                (floor.state == State::Deleted).then_some(floor)
            };
            stale_cells(read, timeline, floor)
        })
        .map(|what| Violation {
            guarantee: "no resurrected delete",
            what,
        })
        .collect()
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
    fn a_value_that_an_acknowledged_deletion_covers_must_not_be_seen() {
        let mut history = sample();
        history.writes.push(put(7, 10, 50).acknowledged(20));
        history.reads.push(quorum_read(50, 60, Some((7, 50))));
        history.reads.push(final_read(70, 80, Some((7, 50))));
        assert_eq!(verdict(&history), 0);
        let by_one = delete(36, 50).at_level(ConsistencyLevel::One);
        history.writes.push(by_one.acknowledged(40));
        assert_eq!(verdict(&history), 1, "only the final read must meet it");
        history.writes.push(delete(36, 50).acknowledged(40));
        assert_eq!(verdict(&history), 2, "a tie goes to the deletion");
    }

    #[test]
    fn rewritten_row_is_not_a_resurrection() {
        let mut history = sample();
        history.writes.push(delete(10, 50).acknowledged(20));
        history.writes.push(put(8, 10, 51));
        history.reads.push(final_read(70, 80, Some((8, 51))));
        history.reads.push(final_read(70, 80, None));
        assert_eq!(verdict(&history), 0);
    }
}
