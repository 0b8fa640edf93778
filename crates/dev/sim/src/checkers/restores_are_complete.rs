//! Checks that a restored keyspace has every write and deletion that a quorum acknowledged before its snapshot or
//! backup began, and nothing that was not written by the end of it.
//!
//! A quorum read of the same duration has the same guarantee, so the checkers of such reads are reused.

use super::lww::Timeline;
use super::{
    Violation, counters_add_up, no_invented_value, no_resurrected_delete, no_stale_quorum_read,
    truncations_are_final,
};
use crate::history::{History, WriteOutcome};
use quorate_types::ConsistencyLevel;

/// Checks the contents of all restored tables.
pub fn check(history: &History) -> Vec<Violation> {
    if history.restored.reads.is_empty() && history.restored.refilled.is_empty() {
        return Vec::new();
    }
    let history = &with_restores_as_reads(history);
    let timeline = Timeline::of(history);
    let found = [
        no_invented_value::check(history, &timeline),
        no_stale_quorum_read::check(history, &timeline),
        no_resurrected_delete::check(history, &timeline),
        counters_add_up::check(history),
        truncations_are_final::check(history),
    ];
    let found = found.iter().flatten().map(Violation::to_string);
    found
        .map(|what| Violation {
            guarantee: "restores are complete",
            what,
        })
        .collect()
}

/// Returns a history whose reads are the restored tables, and in which only the writes that a backup must contain
/// count as acknowledged.
fn with_restores_as_reads(original: &History) -> History {
    let mut history = original.clone();
    let restored = std::mem::take(&mut history.restored);
    (history.reads, history.counted, history.refilled) =
        (restored.reads, restored.counted, restored.refilled);
    // A local quorum may be a single replica, whose writes survive only if it keeps its data and its ranges.
    let keeps_local_quorums = !original.moves && original.log_lost_at.is_none();
    for write in history.writes.iter_mut().chain(&mut history.increments) {
        if write.level == ConsistencyLevel::LocalQuorum && keeps_local_quorums {
            write.level = ConsistencyLevel::Quorum;
        }
        let is_weak = original.replicas_at(write.level) <= original.replication_factor / 2;
        if is_weak && write.outcome != WriteOutcome::Refused {
            write.outcome = WriteOutcome::Unknown;
        }
    }
    history
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::samples::{delete, put, quorum_read, sample};

    #[test]
    fn restore_must_match_the_writes_before_its_backup() {
        let violations = |began, seen| {
            let mut history = sample();
            history.writes = vec![
                put(7, 10, 100).acknowledged(20),
                delete(50, 200).acknowledged(60),
            ];
            history
                .restored
                .reads
                .push(quorum_read(began, began + 5, seen));
            check(&history).len()
        };
        assert_eq!(violations(30, Some((7, 100))), 0);
        assert_eq!(violations(15, None), 0, "a concurrent write may be missing");
        assert_eq!(violations(30, None), 1, "a lost write");
        assert_eq!(violations(30, Some((8, 100))), 1, "an invented value");
        assert_eq!(violations(70, Some((7, 100))), 1, "a deleted value");
    }
}
