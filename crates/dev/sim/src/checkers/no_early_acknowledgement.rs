//! Checks that a write is acknowledged only after as many distinct replicas have stored it as its consistency
//! level requires.

use super::Violation;
use crate::history::{History, Stored, WriteOutcome};
use quorate_types::ConsistencyLevel;
use std::collections::{BTreeMap, BTreeSet};

/// Checks each partition of every acknowledged write against the replicas that had stored it at the time of
/// the acknowledgement.
pub fn check(history: &History) -> Vec<Violation> {
    let mut copies: BTreeMap<(i64, i64), Vec<&Stored>> = BTreeMap::new();
    for stored in &history.stored {
        let place = (stored.partition, stored.timestamp);
        copies.entry(place).or_default().push(stored);
    }
    let mut violations = Vec::new();
    for write in &history.writes {
        let WriteOutcome::Acknowledged(at) = write.outcome else {
            continue;
        };
        let Some(timestamp) = write.stamp.known() else {
            continue;
        };
        let needed = if history.moves {
            // The replication factor may have changed, so require only one replica.
            u32::from(write.level != ConsistencyLevel::Any)
        } else {
            history.replicas_at(write.level)
        };
        let cells = write.cells.iter();
        let partitions: BTreeSet<i64> = cells.map(|(cell, _)| cell.partition).collect();
        for partition in partitions {
            let copies = copies.get(&(partition, timestamp)).into_iter().flatten();
            let in_time = copies.filter(|copy| copy.at <= at);
            let holders: BTreeSet<_> = in_time.map(|copy| copy.host).collect();
            if (holders.len() as u32) < needed {
                violations.push(Violation {
                    guarantee: "no early acknowledgement",
                    what: format!(
                        "{} (at {}) was acknowledged at {:?} at {at}, when partition {partition} was \
                         stored by {} of {needed} replicas: {holders:?}",
                        write.text,
                        write.invoked,
                        write.level,
                        holders.len()
                    ),
                });
            }
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::samples::*;
    use quorate_types::HostId;
    use uuid::Uuid;

    fn stored(at: u64, host: u128) -> Stored {
        Stored {
            at,
            host: HostId(Uuid::from_u128(host)),
            partition: 1,
            timestamp: 5,
        }
    }

    #[test]
    fn a_replica_counts_once_and_only_when_it_has_the_write() {
        let mut history = sample();
        history.writes.push(put(7, 10, 5).acknowledged(20));
        history.stored = vec![stored(12, 1), stored(13, 1), stored(21, 2)];
        assert_eq!(check(&history).len(), 1, "one twice, the other too late");
        history.stored.push(stored(20, 3));
        assert_eq!(check(&history), []);
        let by_all = put(7, 10, 5).at_level(ConsistencyLevel::All);
        history.writes.push(by_all.acknowledged(20));
        assert_eq!(check(&history).len(), 1);
    }

    #[test]
    fn unacknowledged_and_hinted_writes_need_no_replica() {
        let mut history = sample();
        history.writes.push(put(7, 10, 5));
        let hinted = put(7, 10, 5).at_level(ConsistencyLevel::Any);
        history.writes.push(hinted.acknowledged(20));
        assert_eq!(check(&history), []);
    }
}
