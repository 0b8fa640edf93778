//! A replica's list of the partitions that have a lock or a commit record.
//!
//! Proposals arrive in any order, also through hints and repair. A marker is therefore *open* while the highest ballot
//! with a lock or record is not below a decided ballot without any. A closed marker is kept for a while, so that a busy
//! partition does not store and delete one for each transaction.

use quorate_data::paxos_state::{Accepted, Lock, PaxosInstance, RequestId};
use quorate_types::{Ballot, Monotonic, Token};
use std::collections::BTreeMap;

/// The knowledge about one partition. `K` is the key of its durable copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Marker<K> {
    /// The key of the durable copy.
    pub key: K,
    /// Whether that copy has been stored.
    pub is_durable: bool,
    /// The lock of the newest open proposal.
    pub lock: Option<Lock>,
    /// The number of its commit records.
    pub records: usize,
    /// The time since which its oldest lock or record has been known.
    pub since: Monotonic,
    /// The attempt of that lock or record.
    oldest: Option<RequestId>,
    /// The highest ballot with a lock or record.
    opened: Ballot,
    /// The highest ballot that is decided and stored without any.
    closed: Ballot,
}

impl<K> Marker<K> {
    /// Returns whether the partition may have a lock or a commit record on this replica.
    pub fn is_open(&self) -> bool {
        self.opened >= self.closed
    }
}

/// The markers of a replica. The token in the key makes most comparisons cheap, and the box makes insertions cheap.
#[derive(Debug)]
pub struct MarkerSet<K>(BTreeMap<(Token, PaxosInstance), Box<Marker<K>>>);

impl<K> Default for MarkerSet<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K> MarkerSet<K> {
    /// Returns the marker of a partition. A new one is open until a stored proposal closes it.
    pub fn entry(
        &mut self,
        partition: PaxosInstance,
        now: Monotonic,
        new_key: impl FnOnce() -> K,
    ) -> &mut Marker<K> {
        self.0
            .entry((Token::of_key(&partition.key), partition))
            .or_insert_with(|| {
                Box::new(Marker {
                    key: new_key(),
                    is_durable: false,
                    lock: None,
                    records: 0,
                    since: now,
                    oldest: None,
                    opened: Ballot::NONE,
                    closed: Ballot::NONE,
                })
            })
    }

    /// Returns the marker of a partition, if it has one.
    pub fn get_mut(&mut self, partition: &PaxosInstance) -> Option<&mut Marker<K>> {
        self.0
            .get_mut(&(Token::of_key(&partition.key), partition.clone()))
            .map(Box::as_mut)
    }

    /// Returns all markers.
    pub fn iter(&self) -> impl Iterator<Item = (&PaxosInstance, &Marker<K>)> {
        self.0
            .iter()
            .map(|((_, partition), marker)| (partition, &**marker))
    }

    /// Records that all durable copies were deleted.
    pub fn forget_durability(&mut self) {
        for marker in self.0.values_mut() {
            marker.is_durable = false;
        }
    }

    /// Removes the markers that satisfy `is_removed`, and returns the keys of their durable copies.
    pub fn remove_where(
        &mut self,
        mut is_removed: impl FnMut(&PaxosInstance, &Marker<K>) -> bool,
    ) -> Vec<K> {
        self.0
            .extract_if(.., |(_, partition), marker| is_removed(partition, marker))
            .map(|(_, marker)| marker.key)
            .collect()
    }
}

impl<K> Marker<K> {
    /// Records a proposal with a lock or a record, before it is stored.
    pub fn on_open_proposal(&mut self, proposal: &Accepted, now: Monotonic) {
        let Some(state) = &proposal.transactions else {
            return;
        };
        if proposal.ballot < self.opened {
            return;
        }
        let records = state.records.iter().map(|record| record.attempt);
        let mut attempts = records.chain(state.lock.iter().map(|lock| lock.attempt));
        if !self.is_open() || !attempts.clone().any(|attempt| Some(attempt) == self.oldest) {
            self.oldest = attempts.next();
            self.since = now;
        }
        self.opened = proposal.ballot;
        self.lock.clone_from(&state.lock);
        self.records = state.records.len();
    }

    /// Records that the stored state is decided under `ballot`, and has no lock or record.
    pub fn on_closed(&mut self, ballot: Ballot) {
        self.closed = self.closed.max(ballot);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{id, partition};
    use quorate_data::paxos_state::{Record, TransactionState};
    use quorate_types::Epoch;

    fn ballot(micros: u64) -> Ballot {
        Ballot {
            micros,
            ..Ballot::NONE
        }
    }

    fn with_records(micros: u64, attempts: &[u64]) -> Accepted {
        let record = |attempt: &u64| Record {
            attempt: id(*attempt),
            request: id(*attempt),
            timestamp: micros,
            epoch: Epoch::NONE,
            mutations: Vec::new(),
        };
        Accepted {
            ballot: ballot(micros),
            is_decided: true,
            evaluated: Vec::new(),
            reproposed: Vec::new(),
            entries: Vec::new(),
            transactions: Some(Box::new(TransactionState {
                records: attempts.iter().map(record).collect(),
                ..TransactionState::NEW
            })),
        }
    }

    #[test]
    fn highest_ballot_decides_in_any_order_of_arrival() {
        let mut markers = MarkerSet::default();
        let marker = markers.entry(partition(0), Monotonic(0), || ());
        assert!(
            marker.is_open(),
            "a loaded marker is open until it is checked"
        );
        marker.on_closed(ballot(20));
        marker.on_open_proposal(&with_records(10, &[1]), Monotonic(0));
        assert!(!marker.is_open());
        marker.on_open_proposal(&with_records(30, &[2]), Monotonic(0));
        marker.on_closed(ballot(25));
        assert!(marker.is_open());
    }

    #[test]
    fn age_is_that_of_the_oldest_remaining_attempt() {
        let mut markers = MarkerSet::default();
        let marker = markers.entry(partition(0), Monotonic(1), || ());
        marker.on_open_proposal(&with_records(10, &[1]), Monotonic(1));
        marker.on_open_proposal(&with_records(20, &[1, 2]), Monotonic(2));
        assert_eq!(marker.since, Monotonic(1));
        marker.on_open_proposal(&with_records(30, &[2]), Monotonic(3));
        assert_eq!(marker.since, Monotonic(3));
    }
}
