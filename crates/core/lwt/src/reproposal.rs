//! Collects the earlier changes that a round must re-propose: an undecided one that may have been chosen, and the last
//! decided one if a replica lacks it.

use crate::evaluate::Change;
use quorate_cluster::Metadata;
use quorate_data::change::{FeedId, split_suffix};
use quorate_data::paxos_state::{Accepted, LwtOutcome, PaxosInstance, Proposal, RequestId};
use quorate_data::{Entry, Mutation};
use quorate_types::{Ballot, Epoch, ProtocolBug};
use std::collections::BTreeMap;

/// The maximum number of earlier outcomes that a round re-proposes.
const OUTCOMES_MAX: usize = 4_096;

/// The rows and outcomes of the earlier changes that a round re-proposes.
#[derive(Debug)]
pub struct Reproposal<'r> {
    instance: &'r PaxosInstance,
    rows: Mutation,
    outcomes: BTreeMap<RequestId, LwtOutcome>,
    feed: Option<FeedId>,
}

/// A decided change that is too large to re-propose. It must be sent to the replicas that lack it, and then the round
/// is retried.
#[derive(Debug)]
pub struct CatchUp(pub Mutation);

impl<'r> Reproposal<'r> {
    /// Starts with the undecided change, if there is one, and adapts it to the table as `metadata` defines it.
    pub fn under(
        metadata: &Metadata,
        instance: &'r PaxosInstance,
        undecided: Option<&Accepted>,
        mutation_bytes_max: usize,
    ) -> Self {
        let feed = metadata.feed_of(instance.table).map(|feed| feed.id);
        Self::new(instance, metadata.epoch, undecided).with_feed(feed, mutation_bytes_max)
    }

    pub(crate) fn new(
        instance: &'r PaxosInstance,
        epoch: Epoch,
        undecided: Option<&Accepted>,
    ) -> Self {
        let mut rows = Mutation::new(instance.table, epoch, instance.key.clone());
        let mut outcomes = BTreeMap::new();
        if let Some(undecided) = undecided {
            rows.entries.clone_from(&undecided.entries);
            outcomes.extend(
                undecided
                    .evaluated
                    .iter()
                    .chain(&undecided.reproposed)
                    .copied(),
            );
        }
        Self {
            instance,
            rows,
            outcomes,
            feed: None,
        }
    }

    /// Adds an undecided change that predates the table's feed to that feed. Must precede [`Self::with_decided`].
    #[must_use]
    pub(crate) fn with_feed(mut self, feed: Option<FeedId>, mutation_bytes_max: usize) -> Self {
        self.feed = feed;
        match feed {
            Some(feed) if !ProtocolBug::UndecidedWithoutChanges.is_injected() => {
                feed.adopt(&mut self.rows);
                // Without room for a copy, the entry stands for all rows of the proposal. One that exceeded the limit
                // would block the partition forever.
                if self.rows.encoded_len() < mutation_bytes_max / 3 {
                    let changes = self.rows.detach_changes();
                    self.rows = self.rows.merge(changes);
                }
            }
            _ => self.rows.remove_changes(),
        }
        self
    }

    /// Returns the mutation that writes some stored entries of the last decided change.
    pub fn part_of_decided(&self, mut entries: Vec<Entry>) -> Mutation {
        let current_feed = self.feed.map(|feed| feed.epoch);
        entries.retain(|entry| {
            split_suffix(&entry.suffix).is_none_or(|(outbox, _)| {
                Some(outbox.feed) == current_feed
                    && !ProtocolBug::DecidedWithoutChanges.is_injected()
            })
        });
        Mutation {
            entries,
            key: self.rows.key.clone(),
            ..self.rows
        }
    }

    /// Adds the last decided change. `entries` are its rows as they are stored now.
    ///
    /// # Errors
    /// Fails if the re-proposed rows would exceed half the maximum size of a mutation, or there are too many outcomes.
    pub fn with_decided(
        mut self,
        last: &Accepted,
        entries: Vec<Entry>,
        mutation_bytes_max: usize,
    ) -> Result<Self, CatchUp> {
        let mut rows = self.part_of_decided(entries);
        let all = self.rows.entries.iter().chain(&rows.entries);
        let bytes: usize = all
            .map(|entry| entry.suffix.len() + entry.fragment.len())
            .sum();
        self.outcomes
            .extend(last.evaluated.iter().chain(&last.reproposed).copied());
        if bytes > mutation_bytes_max / 2 || self.outcomes.len() > OUTCOMES_MAX {
            last.write(&mut rows, self.instance.datacenter.as_ref());
            return Err(CatchUp(rows));
        }
        self.rows = self.rows.merge(rows);
        Ok(self)
    }

    /// Returns whether there is no row or outcome to re-propose.
    pub fn is_empty(&self) -> bool {
        self.outcomes.is_empty() && self.rows.entries.is_empty()
    }

    /// Returns the proposal of a round, from its own change and the re-proposed ones.
    pub fn into_proposal(self, ballot: Ballot, change: Change) -> Proposal {
        let mut rows = change.rows.merge(self.rows);
        if let Some(feed) = self.feed {
            feed.exempt(&mut rows);
        }
        Proposal {
            ballot,
            datacenter: self.instance.datacenter.clone(),
            evaluated: change.evaluated,
            reproposed: self.outcomes.into_iter().collect(),
            rows,
            transactions: change.transactions,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{accepted, ballot, id, instance, row};
    use quorate_data::paxos_state::outcomes_in;

    #[test]
    fn proposal_includes_the_undecided_and_the_missing_change() {
        let instance = instance();
        let undecided = Accepted {
            entries: row(2, 60).entries,
            ..accepted(60, false, 55)
        };
        let reproposed = Reproposal::new(&instance, Epoch::NONE, Some(&undecided));
        let reproposed = reproposed
            .with_decided(&accepted(50, true, 40), row(1, 50).entries, 1 << 20)
            .unwrap();
        let change = Change {
            evaluated: Vec::new(),
            rows: row(3, 70),
            transactions: None,
        };
        let proposal = reproposed.into_proposal(ballot(70, 1), change);
        assert_eq!(
            proposal.reproposed,
            [40, 55].map(|micros| (id(micros), LwtOutcome::Applied))
        );
        assert_eq!(
            proposal.rows,
            row(1, 50).merge(row(2, 60)).merge(row(3, 70))
        );
    }

    #[test]
    fn change_with_too_many_bytes_or_outcomes_is_sent_separately() {
        let instance = instance();
        let catch_up = |last: &Accepted, bytes_max| {
            let reproposed = Reproposal::new(&instance, Epoch::NONE, None);
            let CatchUp(mutation) = reproposed
                .with_decided(last, row(1, 50).entries, bytes_max)
                .unwrap_err();
            assert_eq!(outcomes_in(&mutation, "dc1"), last.evaluated);
        };
        let mut last = accepted(50, true, 40);
        catch_up(&last, 4);
        last.evaluated = (0..=OUTCOMES_MAX as u64)
            .map(|micros| (id(micros), LwtOutcome::Applied))
            .collect();
        catch_up(&last, 1 << 20);
    }
}
