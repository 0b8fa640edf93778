//! Exhaustive model check of one decision, with three acceptors and a few proposers that use one ballot each.
//!
//! A sent message stays in flight for ever and may arrive at any time, any number of times, or never. This models
//! loss, duplication and reordering. An acceptor that crashes and recovers its durable state is equivalent to a
//! slow one, so crashes are covered too (the `schedules` tests cover lost state). A proposer receives replies at
//! the moment that it acts on them, because receiving some earlier makes no difference. States are identified by a
//! 64-bit hash.

use crate::tests::{ballot_of, host};
use crate::*;
use bytes::Bytes;
use quorate_types::{Ballot, Epoch};
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

const ACCEPTORS: usize = 3;

#[derive(Debug, Clone)]
struct World {
    acceptors: [AcceptorState; ACCEPTORS],
    attempts: Vec<Attempt>,
}

/// One proposer and the replies that the acceptors have sent to it.
#[derive(Debug, Clone)]
struct Attempt {
    proposer: Proposer,
    /// The proposed value, once there is one.
    value: Option<Bytes>,
    /// Prepare replies by acceptor. Replies to duplicates do not matter.
    promised: [Option<PrepareReply>; ACCEPTORS],
    /// Propose replies by acceptor. A duplicate may get a different reply.
    proposed: [Vec<ProposeReply>; ACCEPTORS],
    /// Whether the proposer may have concluded that no acceptor has accepted its value or ever will.
    reported_no_effect: bool,
}

fn ballot(proposer: usize) -> Ballot {
    ballot_of(proposer as u64 + 1, proposer as u64)
}

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl World {
    fn new(proposers: usize) -> Self {
        let acceptors: BTreeSet<_> = (0..ACCEPTORS as u64).map(host).collect();
        let start = |index| {
            let value = Bytes::from(format!("value {index}"));
            let mut proposer = Proposer::new(Epoch(1), ballot(index), acceptors.clone(), value);
            proposer.start();
            Attempt {
                proposer,
                value: None,
                promised: Default::default(),
                proposed: Default::default(),
                reported_no_effect: false,
            }
        };
        Self {
            acceptors: std::array::from_fn(|_| AcceptorState::NEW),
            attempts: (0..proposers).map(start).collect(),
        }
    }

    /// Returns all successor states. Some may equal this state.
    fn successors(&self) -> Vec<Self> {
        let mut all = Vec::new();
        for index in 0..self.attempts.len() {
            for acceptor in 0..ACCEPTORS {
                all.extend(self.with_prepare_delivered(index, acceptor));
                all.extend(self.with_propose_delivered(index, acceptor));
                // The majority without this one.
                all.extend(self.with_proposal(index, acceptor));
            }
        }
        all
    }

    fn with_prepare_delivered(&self, index: usize, acceptor: usize) -> Option<Self> {
        let mut next = self.clone();
        let reply = next.acceptors[acceptor].prepare(ballot(index));
        let promised = matches!(reply, PrepareReply::Promise { .. });
        next.attempts[index].promised[acceptor] = promised.then_some(reply);
        promised.then_some(next)
    }

    fn with_propose_delivered(&self, index: usize, acceptor: usize) -> Option<Self> {
        let value = self.attempts[index].value.clone()?;
        let mut next = self.clone();
        let reply = next.acceptors[acceptor].propose(ballot(index), value);
        let replies = &mut next.attempts[index].proposed[acceptor];
        if replies.contains(&reply) {
            return None;
        }
        replies.push(reply);
        next.deliver_replies(index);
        Some(next)
    }

    fn with_proposal(&self, index: usize, absent: usize) -> Option<Self> {
        let mut next = self.clone();
        let this = &mut next.attempts[index];
        if this.value.is_some() {
            return None;
        }
        let others = (0..ACCEPTORS).filter(|acceptor| *acceptor != absent);
        for acceptor in others {
            let promise = this.promised[acceptor].clone()?;
            let from = host(acceptor as u64);
            if let Action::SendPropose { value, .. } = this.proposer.on_prepare_reply(from, promise)
            {
                this.value = Some(value);
            }
        }
        assert!(this.value.is_some(), "two promises are a majority");
        Some(next)
    }

    /// Feeds the proposer every combination of one reply per acceptor, and both orders of differing replies to a
    /// duplicate. Records the conclusions that the proposer can reach.
    fn deliver_replies(&mut self, index: usize) {
        let ways = |replies: &Vec<ProposeReply>| {
            let mut ways = vec![vec![]];
            for first in replies {
                ways.push(vec![*first]);
                let others = replies.iter().filter(|second| *second != first);
                ways.extend(others.map(|second| vec![*first, *second]));
            }
            ways
        };
        let [a, b, c] = self.attempts[index].proposed.each_ref().map(ways);
        for a in &a {
            for b in &b {
                for c in &c {
                    let reported_no_effect = self.reports_no_effect(index, [a, b, c]);
                    self.attempts[index].reported_no_effect |= reported_no_effect;
                }
            }
        }
    }

    /// Returns whether these replies make the proposer report that its attempt had no effect.
    fn reports_no_effect(&self, index: usize, replies: [&[ProposeReply]; ACCEPTORS]) -> bool {
        let mut proposer = self.attempts[index].proposer.clone();
        for (acceptor, replies) in (0..).zip(replies) {
            for reply in replies {
                match proposer.on_propose_reply(host(acceptor), *reply) {
                    Action::Wait | Action::Uncertain => {}
                    Action::Chosen { value, .. } => {
                        assert_eq!(self.chosen(index), Some(&value), "Q3: {self:#?}");
                    }
                    Action::Preempted { .. } => return true,
                    other => panic!("{other:?}"),
                }
            }
        }
        false
    }

    /// Returns a hash that is equal for states that differ only in the order of the acceptors. The rest of a
    /// proposer's state follows from its value.
    fn identity(&self) -> u64 {
        let of_acceptor = |acceptor: usize| {
            let answers =
                |this: &Attempt| hash(&(&this.promised[acceptor], &this.proposed[acceptor]));
            let answers: Vec<u64> = self.attempts.iter().map(answers).collect();
            hash(&(&self.acceptors[acceptor], answers))
        };
        let attempts = self.attempts.iter();
        let attempts: Vec<_> = attempts
            .map(|this| (&this.value, this.reported_no_effect))
            .collect();
        (0..ACCEPTORS)
            .map(of_acceptor)
            .fold(hash(&attempts), u64::wrapping_add)
    }

    fn has_accepted(&self, index: usize, acceptor: usize) -> bool {
        self.attempts[index].proposed[acceptor].contains(&ProposeReply::Accept)
    }

    /// Returns the value chosen under the ballot of this attempt.
    fn chosen(&self, index: usize) -> Option<&Bytes> {
        let accepts = (0..ACCEPTORS).filter(|acceptor| self.has_accepted(index, *acceptor));
        let value = self.attempts[index].value.as_ref();
        value.filter(|_| accepts.count() > ACCEPTORS / 2)
    }

    fn check(&self) {
        for (index, this) in self.attempts.iter().enumerate() {
            let accepted = (0..ACCEPTORS).any(|acceptor| self.has_accepted(index, acceptor));
            assert!(!(this.reported_no_effect && accepted), "Q4: {self:#?}");
            for earlier in 0..index {
                let chosen = self.chosen(earlier);
                let same = chosen == this.value.as_ref();
                assert!(!accepted || chosen.is_none() || same, "P2: {self:#?}");
            }
        }
    }
}

/// Visits every state. Returns the number of states, and the number in which every ballot chose a value.
fn explore(proposers: usize) -> (usize, usize) {
    let mut seen = BTreeSet::new();
    let mut open = vec![World::new(proposers)];
    let mut all_chosen = 0;
    while let Some(world) = open.pop() {
        for next in world.successors() {
            if seen.insert(next.identity()) {
                next.check();
                let mut attempts = 0..proposers;
                all_chosen += usize::from(attempts.all(|index| next.chosen(index).is_some()));
                open.push(next);
            }
        }
    }
    (seen.len(), all_chosen)
}

#[test]
fn no_run_of_two_proposers_chooses_two_values() {
    let (worlds, all_chosen) = explore(2);
    assert!(worlds > 1_000, "{worlds}");
    assert!(all_chosen > 0, "some runs choose under every ballot");
}
