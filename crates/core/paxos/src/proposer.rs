//! The Paxos proposer: a state machine that drives one decision under one ballot.
//!
//! The proposer has no socket, clock or thread. The caller sends the messages that an [`Action`] requests, passes
//! the replies back, and calls [`Proposer::on_timeout`] when its timeout expires. After a final action, a retry
//! needs a new [`Proposer`] with a higher ballot.
//!
//! ```text
//!   start ──▶ Preparing ──majority promised──▶ Proposing ──majority accepted──▶ Chosen
//!                ├──a larger ballot──▶ Preempted   ├──all rejected──▶ Preempted
//!                └──timeout──▶ Unanswered          └──no majority, or timeout──▶ Uncertain
//! ```
//!
//! # Invariants
//!
//! * **Q1** The proposer proposes the value accepted under the highest ballot that its majority reported, and its
//!   own value only if none was reported.
//! * **Q3** It reports a value as chosen only after a majority accepted it under this ballot, or after a node
//!   reported the slot as decided.
//! * **Q4** It returns [`Action::Preempted`] or [`Action::Unanswered`] only if no acceptor has accepted its
//!   proposal or ever will: both mean that the attempt had no effect. Any other failure is [`Action::Uncertain`].
//! * **Q5** It finishes once; afterwards every action is [`Action::Wait`].

use crate::electorate::{Electorate, Verdict, Votes};
use crate::message::{PrepareReply, ProposeReply, Reply, Request};
use bytes::Bytes;
use quorate_types::{Ballot, Epoch, HostId};
use std::collections::{BTreeMap, BTreeSet};

/// The next action that the caller of a [`Proposer`] must take.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Action {
    /// Wait for the next reply or the timeout.
    Wait,
    /// Send a prepare.
    SendPrepare {
        /// The recipients.
        to: BTreeSet<HostId>,
        /// The ballot to prepare.
        ballot: Ballot,
    },
    /// Send a propose.
    SendPropose {
        /// The recipients.
        to: BTreeSet<HostId>,
        /// The ballot of the proposal.
        ballot: Ballot,
        /// The value, which may be another proposer's.
        value: Bytes,
    },
    /// Final: this value was chosen. Announce it to all nodes ([`Request::Learn`]).
    Chosen {
        /// The value.
        value: Bytes,
        /// Whether the value equals this proposer's own. This is true for every proposer of the same bytes, so
        /// include something unique in the value if that matters.
        mine: bool,
    },
    /// Final: another proposer has a higher ballot, and no acceptor accepted this proposal. Back off for a random
    /// time, then retry with a higher ballot.
    Preempted {
        /// The ballot to exceed.
        by: Ballot,
    },
    /// Final: too few acceptors answered the prepare in time. Nothing was proposed, so a retry is safe.
    Unanswered {
        /// Promises received.
        received: usize,
        /// Promises needed.
        required: usize,
    },
    /// Final: the value was proposed, but the replies do not show whether it is or will be chosen. A new round with
    /// the same value and a higher ballot resolves the outcome.
    Uncertain,
}

/// Drives one decision under one ballot.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Proposer {
    slot: Epoch,
    ballot: Ballot,
    acceptors: Electorate,
    mine: Bytes,
    ballot_max: Ballot,
    phase: Phase,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Phase {
    New,
    Preparing {
        /// The previously accepted ballot and value of each acceptor that has promised.
        promises: BTreeMap<HostId, Option<(Ballot, Bytes)>>,
    },
    Proposing {
        value: Bytes,
        votes: Votes,
    },
    Finished,
}

impl Proposer {
    /// Creates an attempt to get `value` chosen for `slot` by a majority of `acceptors`. The ballot must be one
    /// that this proposer has never used ([`Ballot::after`] the highest seen).
    pub fn new(slot: Epoch, ballot: Ballot, acceptors: BTreeSet<HostId>, value: Bytes) -> Self {
        Self {
            slot,
            ballot,
            acceptors: Electorate::new(acceptors),
            mine: value,
            ballot_max: ballot,
            phase: Phase::New,
        }
    }

    /// Starts the prepare phase. Later calls return `Action::Wait`.
    pub fn start(&mut self) -> Action {
        if self.phase != Phase::New {
            return Action::Wait;
        }
        self.phase = Phase::Preparing {
            promises: BTreeMap::new(),
        };
        Action::SendPrepare {
            to: self.acceptors.members(),
            ballot: self.ballot,
        }
    }

    /// Handles a reply to this proposer's prepare. The caller must know that the reply is for this slot and ballot;
    /// otherwise use [`Self::on_reply`].
    pub fn on_prepare_reply(&mut self, from: HostId, reply: PrepareReply) -> Action {
        let Phase::Preparing { promises } = &mut self.phase else {
            return Action::Wait;
        };
        if !self.acceptors.contains(from) {
            return Action::Wait; // Q2
        }
        match reply {
            PrepareReply::Promise { accepted } => {
                let before = accepted
                    .as_ref()
                    .is_none_or(|(under, _)| *under < self.ballot);
                if !before {
                    return Action::Wait; // no correct acceptor sends this; counting it could break Q1
                }
                promises.entry(from).or_insert(accepted);
                self.propose_if_promised()
            }
            PrepareReply::Reject { promised } => {
                self.ballot_max = self.ballot_max.max(promised);
                if promised <= self.ballot {
                    // This rejects a duplicate prepare; the promise for the original may still arrive.
                    return Action::Wait;
                }
                self.end(Action::Preempted { by: promised })
            }
        }
    }

    /// Handles a reply to this proposer's propose. The caller must know that it is for this slot and ballot.
    pub fn on_propose_reply(&mut self, from: HostId, reply: ProposeReply) -> Action {
        let Phase::Proposing { value, votes } = &mut self.phase else {
            return Action::Wait;
        };
        if !self.acceptors.contains(from) {
            return Action::Wait; // Q2
        }
        if let ProposeReply::Reject { promised, .. } = reply {
            self.ballot_max = self.ballot_max.max(promised);
        }
        votes.count(from, self.ballot, reply);
        match votes.verdict(&self.acceptors) {
            Verdict::Open => Action::Wait,
            Verdict::Chosen => {
                let value = value.clone();
                let mine = value == self.mine;
                self.end(Action::Chosen { value, mine }) // Q3
            }
            Verdict::Nothing => {
                let by = self.ballot_max;
                self.end(Action::Preempted { by }) // Q4
            }
            Verdict::Uncertain => self.end(Action::Uncertain),
        }
    }

    /// Handles a reply from a [`SlotLog`](crate::SlotLog), ignoring replies for another slot or ballot. Two replies
    /// are left to the caller. On `Behind`, bring the peer up to date and send it [`Self::request`] again. On
    /// `SnapshotNeeded`, this node must abandon the attempt and catch up.
    pub fn on_reply(&mut self, from: HostId, reply: Reply) -> Action {
        match reply {
            Reply::Prepared {
                slot,
                ballot,
                reply,
            } if (slot, ballot) == (self.slot, self.ballot) => self.on_prepare_reply(from, reply),
            Reply::Proposed {
                slot,
                ballot,
                reply,
            } if (slot, ballot) == (self.slot, self.ballot) => self.on_propose_reply(from, reply),
            Reply::Decided { slot, value } if slot == self.slot => self.on_decided(value),
            Reply::Prepared { .. }
            | Reply::Proposed { .. }
            | Reply::Decided { .. }
            | Reply::Behind { .. }
            | Reply::Learned { .. }
            | Reply::Entries { .. }
            | Reply::SnapshotNeeded { .. } => Action::Wait,
        }
    }

    /// Handles a notification that the slot is decided.
    pub fn on_decided(&mut self, value: Bytes) -> Action {
        if self.phase == Phase::Finished {
            return Action::Wait; // Q5
        }
        let mine = value == self.mine;
        self.end(Action::Chosen { value, mine })
    }

    /// Ends the attempt after a timeout.
    pub fn on_timeout(&mut self) -> Action {
        let required = self.required();
        match &self.phase {
            Phase::New => self.end(Action::Unanswered {
                received: 0,
                required,
            }),
            Phase::Preparing { promises } => {
                let received = promises.len();
                self.end(Action::Unanswered { received, required })
            }
            Phase::Proposing { .. } => self.end(Action::Uncertain),
            Phase::Finished => Action::Wait,
        }
    }

    /// Returns the request of the current phase, for resending to a peer. Returns `None` before the start and after
    /// the end.
    pub fn request(&self) -> Option<Request> {
        let (slot, ballot) = (self.slot, self.ballot);
        match &self.phase {
            Phase::New | Phase::Finished => None,
            Phase::Preparing { .. } => Some(Request::Prepare { slot, ballot }),
            Phase::Proposing { value, .. } => Some(Request::Propose {
                slot,
                ballot,
                value: value.clone(),
            }),
        }
    }

    /// Returns the highest ballot seen, including the proposer's own. A retry must exceed it.
    pub const fn ballot_max(&self) -> Ballot {
        self.ballot_max
    }

    /// Returns the size of a majority. With no acceptors this is one, which is never reached.
    fn required(&self) -> usize {
        self.acceptors.members().len() / 2 + 1
    }

    fn propose_if_promised(&mut self) -> Action {
        let Phase::Preparing { promises } = &self.phase else {
            return Action::Wait;
        };
        let has_promised = |host| promises.contains_key(&host);
        if !self.acceptors.is_enough(has_promised) {
            return Action::Wait;
        }
        let reported = promises.values().flatten();
        let latest = reported.max_by_key(|(ballot, _)| *ballot);
        let value = latest.map_or_else(|| self.mine.clone(), |(_, value)| value.clone()); // Q1
        self.phase = Phase::Proposing {
            value: value.clone(),
            votes: Votes::default(),
        };
        Action::SendPropose {
            to: self.acceptors.members(),
            ballot: self.ballot,
            value,
        }
    }

    fn end(&mut self, action: Action) -> Action {
        self.phase = Phase::Finished;
        action
    }
}
