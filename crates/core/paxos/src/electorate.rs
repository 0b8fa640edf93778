//! The electorate (the acceptors of a decision) and the counting of their votes on one proposal.
//!
//! # Invariants
//!
//! * **Q2** Each acceptor counts once. A node outside the electorate never counts.

use crate::message::ProposeReply;
use quorate_types::{Ballot, HostId};
use std::collections::BTreeSet;

/// The acceptors of which a majority must agree. During a range movement, both a majority of the current replicas
/// and a majority of the pending replicas must agree.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Electorate {
    /// The sets of acceptors, each sorted and without duplicates. Each LWT builds an electorate, and a tree
    /// would cost more.
    side: Vec<HostId>,
    other_side: Option<Vec<HostId>>,
    /// The number of acceptors of each set that a prepare must read. It has an effect only above a majority.
    read_sizes: [usize; 2],
}

fn sorted(acceptors: impl IntoIterator<Item = HostId>) -> Vec<HostId> {
    let mut side = Vec::from_iter(acceptors);
    side.sort_unstable();
    side.dedup();
    side
}

impl Electorate {
    /// Creates an electorate that requires a majority of `acceptors`.
    pub fn new(acceptors: impl IntoIterator<Item = HostId>) -> Self {
        Self {
            side: sorted(acceptors),
            other_side: None,
            read_sizes: [0; 2],
        }
    }

    /// Additionally requires a majority of a second set of acceptors.
    #[must_use]
    pub fn and(self, acceptors: impl IntoIterator<Item = HostId>) -> Self {
        Self {
            other_side: Some(sorted(acceptors)),
            ..self
        }
    }

    /// Requires promises from at least this many acceptors of the first and of the second set, for data that may have
    /// been written to a minority without Paxos. A majority still chooses a proposal.
    #[must_use]
    pub fn reading(self, read_sizes: [usize; 2]) -> Self {
        Self { read_sizes, ..self }
    }

    fn sides(&self) -> impl Iterator<Item = &Vec<HostId>> {
        std::iter::once(&self.side).chain(&self.other_side)
    }

    /// Returns the acceptors of both sets.
    pub fn members(&self) -> BTreeSet<HostId> {
        self.sides().flatten().copied().collect()
    }

    /// Returns the size of the smallest quorum of promises.
    pub fn needed(&self) -> usize {
        let majority = |side: &[HostId]| side.len() / 2 + 1;
        let [own_reads, other_reads] = self.read_sizes;
        let own = majority(&self.side).max(own_reads);
        self.other_side.as_ref().map_or(own, |other| {
            let in_both = self.side.iter().filter(|host| other.contains(host)).count();
            let others = majority(other).max(other_reads);
            own + others - in_both.min(own).min(others)
        })
    }

    /// Returns whether `host` is an acceptor in either set.
    pub fn contains(&self, host: HostId) -> bool {
        self.sides().any(|side| side.contains(&host))
    }

    /// Returns whether the acceptors for which `promises` holds form a quorum that satisfies [`Self::reading`].
    pub fn is_enough_to_read(&self, promises: impl Fn(HostId) -> bool) -> bool {
        let suffices = |side: &[HostId], size: usize| {
            let promising = side.iter().filter(|host| promises(**host)).count();
            promising > side.len() / 2 && promising >= size
        };
        let [own_reads, other_reads] = self.read_sizes;
        suffices(&self.side, own_reads)
            && self
                .other_side
                .as_deref()
                .is_none_or(|other| suffices(other, other_reads))
    }

    /// Returns whether the acceptors for which `agrees` holds form a quorum. The empty set is never a quorum.
    pub fn is_enough(&self, agrees: impl Fn(HostId) -> bool) -> bool {
        self.sides().all(|side| {
            let agreeing = side.iter().filter(|host| agrees(**host)).count();
            agreeing > side.len() / 2
        })
    }
}

/// The acceptors' replies to one proposal.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Votes {
    accepts: BTreeSet<HostId>,
    rejects: BTreeSet<HostId>,
    /// The members of `rejects` that may have accepted the proposal earlier.
    maybe_accepted: BTreeSet<HostId>,
}

/// The outcome of a proposal according to the votes received so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Verdict {
    /// The outcome depends on replies that are still outstanding.
    Open,
    /// A quorum has accepted the proposal.
    Chosen,
    /// No acceptor has accepted the proposal, and none ever will.
    Nothing,
    /// The proposal can no longer reach a quorum, but some acceptor has or may have accepted it.
    Uncertain,
}

impl Votes {
    /// Records an acceptor's reply to the proposal made under `ballot`.
    pub fn count(&mut self, from: HostId, ballot: Ballot, reply: ProposeReply) {
        match reply {
            ProposeReply::Accept => {
                // An accept overrides a reject from the same acceptor, which was the reply to a duplicate.
                self.rejects.remove(&from);
                self.maybe_accepted.remove(&from);
                self.accepts.insert(from);
            }
            ProposeReply::Reject { .. } if self.accepts.contains(&from) => {}
            ProposeReply::Reject { accepted, .. } => {
                self.rejects.insert(from);
                if accepted >= ballot {
                    self.maybe_accepted.insert(from);
                }
            }
        }
    }

    /// Returns the outcome according to the votes received so far.
    pub fn verdict(&self, electorate: &Electorate) -> Verdict {
        assert!(self.accepts.is_disjoint(&self.rejects), "Q2");
        let mut voters = self.accepts.union(&self.rejects);
        assert!(voters.all(|host| electorate.contains(*host)), "Q2");
        if electorate.is_enough(|host| self.accepts.contains(&host)) {
            return Verdict::Chosen;
        }
        let has_rejected = |host| self.rejects.contains(&host);
        let may_be_accepted = !self.accepts.is_empty() || !self.maybe_accepted.is_empty();
        if !may_be_accepted && electorate.members().into_iter().all(has_rejected) {
            return Verdict::Nothing;
        }
        if may_be_accepted && !electorate.is_enough(|host| !has_rejected(host)) {
            return Verdict::Uncertain;
        }
        // Even if a quorum is out of reach, the outstanding replies may still show that all acceptors rejected.
        Verdict::Open
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{ballot, host};

    fn hosts(numbers: &[u64]) -> BTreeSet<HostId> {
        numbers.iter().copied().map(host).collect()
    }

    fn verdict(
        electorate: &Electorate,
        accepts: &[u64],
        rejects: &[u64],
        maybe_accepted: &[u64],
    ) -> Verdict {
        let mut votes = Votes::default();
        let reject = |accepted| ProposeReply::Reject {
            promised: ballot(9),
            accepted: ballot(accepted),
        };
        for (answers, reply) in [
            (accepts, ProposeReply::Accept),
            (rejects, reject(1)),
            (maybe_accepted, reject(6)),
        ] {
            for number in answers {
                votes.count(host(*number), ballot(5), reply);
            }
        }
        votes.verdict(electorate)
    }

    #[test]
    fn majority_chooses_and_only_unanimous_rejection_is_definite() {
        let three = Electorate::new(hosts(&[1, 2, 3]));
        assert_eq!(verdict(&three, &[1], &[], &[]), Verdict::Open);
        assert_eq!(verdict(&three, &[1, 3], &[2], &[]), Verdict::Chosen);
        assert_eq!(verdict(&three, &[], &[1, 2], &[]), Verdict::Open);
        assert_eq!(verdict(&three, &[], &[1, 2, 3], &[]), Verdict::Nothing);
        assert_eq!(verdict(&three, &[1], &[2, 3], &[]), Verdict::Uncertain);
        assert_eq!(verdict(&three, &[], &[1, 2], &[3]), Verdict::Uncertain);
        let nobody = Electorate::new(BTreeSet::new());
        assert!(!nobody.is_enough(|_| true));
    }

    #[test]
    fn range_movement_requires_current_and_pending_majorities() {
        let moving = Electorate::new(hosts(&[1, 2, 3])).and(hosts(&[2, 3, 4]));
        assert_eq!(moving.members(), hosts(&[1, 2, 3, 4]));
        assert_eq!(verdict(&moving, &[1, 2], &[], &[]), Verdict::Open);
        assert_eq!(verdict(&moving, &[1, 2, 4], &[], &[]), Verdict::Chosen);
        assert_eq!(verdict(&moving, &[2, 3], &[], &[]), Verdict::Chosen);
        assert_eq!(verdict(&moving, &[1], &[3, 4], &[]), Verdict::Uncertain);
        assert_eq!(verdict(&moving, &[], &[1, 2, 3], &[]), Verdict::Open);
    }
}
