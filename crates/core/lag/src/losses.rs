//! A coordinator's record of the writes that it will never deliver.

use crate::ranges::hull;
use crate::{LossCursor, LossReport};
use quorate_types::{Epoch, HostId, TableId, Token, TokenRange};
use std::collections::BTreeMap;

/// The number of entries for one replica from which a loss is merged into another entry of its table.
const SEPARATE_MAX: usize = 64;
/// The number of entries for one replica at which they are replaced by the loss of any write.
const ENTRIES_MAX: usize = 128;

/// The losses that each replica has yet to acknowledge. Every barrier reply repeats them.
#[derive(Debug)]
pub struct LossLog {
    cursor: LossCursor,
    epoch: Epoch,
    replicas: BTreeMap<HostId, LossReport>,
}

impl LossLog {
    /// Creates the log for one run of a node.
    pub const fn new(incarnation: u64) -> Self {
        Self {
            cursor: LossCursor {
                incarnation,
                sequence: 0,
            },
            epoch: Epoch::NONE,
            replicas: BTreeMap::new(),
        }
    }

    /// Sets the members of the cluster. This must precede any write that is planned at `epoch`.
    pub fn set_members(&mut self, epoch: Epoch, members: impl Iterator<Item = HostId>) {
        self.epoch = epoch;
        self.replicas = members
            .map(|host| (host, self.replicas.remove(&host).unwrap_or_default()))
            .collect();
    }

    /// Records that `replica`, or else every replica, may never receive a write to `partition`, or else any write.
    pub fn record(&mut self, replica: Option<HostId>, partition: Option<(TableId, Token)>) {
        self.cursor.sequence += 1;
        let sequence = self.cursor.sequence;
        for (host, losses) in &mut self.replicas {
            if replica.is_some_and(|replica| replica != *host) {
                continue;
            }
            let Some((table, token)) = partition.filter(|_| losses.ranges.len() < ENTRIES_MAX)
            else {
                losses.unknown = Some((sequence, self.epoch));
                losses.ranges.clear();
                continue;
            };
            let range = TokenRange::only(token);
            let must_merge = losses.ranges.len() >= SEPARATE_MAX;
            match losses.ranges.iter_mut().find(|(_, (other, known))| {
                *other == table && (must_merge || known.contains(token))
            }) {
                Some((last, (_, known))) => (*last, *known) = (sequence, hull(*known, range)),
                None => losses.ranges.push((sequence, (table, range))),
            }
        }
    }

    /// Deletes the losses that a replica has acknowledged, and returns the others.
    pub fn report(&mut self, replica: HostId, acknowledged: LossCursor) -> LossReport {
        let Some(losses) = self.replicas.get_mut(&replica) else {
            return LossReport::default();
        };
        losses.cursor = self.cursor;
        losses.remove_up_to(acknowledged);
        losses.clone()
    }

    /// Returns the losses of the replicas that have not acknowledged all of theirs.
    pub fn unacknowledged(&self) -> Vec<(HostId, LossReport)> {
        self.replicas
            .iter()
            .filter(|(_, losses)| !losses.is_empty())
            .map(|(host, losses)| {
                (
                    *host,
                    LossReport {
                        cursor: self.cursor,
                        ..losses.clone()
                    },
                )
            })
            .collect()
    }

    /// Adopts the result of [`Self::unacknowledged`] from the previous run, before any loss is recorded in this one.
    pub fn restore(&mut self, saved: Vec<(HostId, LossReport)>) {
        for (host, losses) in saved {
            self.cursor.sequence = self.cursor.sequence.max(losses.cursor.sequence);
            self.replicas.insert(host, losses);
        }
    }
}

impl LossReport {
    /// Removes the losses up to a cursor, unless that belongs to another run of the coordinator.
    pub(crate) fn remove_up_to(&mut self, seen: LossCursor) {
        if seen.incarnation == self.cursor.incarnation {
            self.cursor.sequence = self.cursor.sequence.max(seen.sequence);
            self.unknown
                .take_if(|(sequence, _)| *sequence <= seen.sequence);
            self.ranges
                .retain(|(sequence, _)| *sequence > seen.sequence);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{host, range, table};

    fn log() -> LossLog {
        let mut log = LossLog::new(7);
        log.set_members(Epoch(3), [1, 2].map(host).into_iter());
        log
    }

    fn uninformed(log: &LossLog) -> Vec<HostId> {
        log.unacknowledged()
            .into_iter()
            .map(|(host, _)| host)
            .collect()
    }

    #[test]
    fn restored_loss_keeps_its_extent_and_can_be_acknowledged() {
        let (mut old, mut new) = (log(), LossLog::new(8));
        old.record(Some(host(1)), Some((table(1), Token::new(5))));
        new.restore(old.unacknowledged());
        let report = new.report(host(1), old.cursor);
        assert_eq!(report.unknown, None);
        assert_eq!(report.ranges, [(1, (table(1), range(4, 5)))]);
        assert!(new.report(host(1), report.cursor).is_empty());
    }

    #[test]
    fn loss_is_reported_until_it_is_acknowledged_in_the_same_run() {
        let mut log = log();
        log.record(Some(host(1)), Some((table(1), Token::new(5))));
        assert_eq!(uninformed(&log), [host(1)]);
        let first = log.report(
            host(1),
            LossCursor {
                incarnation: 6,
                sequence: 99,
            },
        );
        assert_eq!(first.ranges, [(1, (table(1), range(4, 5)))]);
        log.record(Some(host(1)), Some((table(1), Token::new(9))));
        let second = log.report(host(1), first.cursor);
        assert_eq!(second.ranges, [(2, (table(1), range(8, 9)))]);
        assert!(log.report(host(1), second.cursor).is_empty());
    }

    #[test]
    fn many_losses_in_one_table_are_merged_within_that_table() {
        let mut log = log();
        for token in 1..=1_000 {
            log.record(None, Some((table(1), Token::new(token))));
        }
        let report = log.report(host(1), LossCursor::default());
        assert_eq!((report.unknown, report.ranges.len()), (None, SEPARATE_MAX));
        assert_eq!(report.ranges[0], (1_000, (table(1), range(0, 1_000))));
    }

    #[test]
    fn losses_in_many_tables_collapse_and_those_of_departed_nodes_are_freed() {
        let mut log = log();
        for number in 0..2_000 {
            log.record(None, Some((table(number), Token::MAX)));
        }
        let report = log.report(host(2), LossCursor::default());
        assert!(report.unknown.is_some() && report.ranges.len() <= ENTRIES_MAX);
        log.set_members(Epoch(4), [2, 3].map(host).into_iter());
        assert_eq!(uninformed(&log), [host(2)]);
    }
}
