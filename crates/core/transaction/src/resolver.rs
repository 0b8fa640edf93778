//! Ends an attempt whose coordinator may have stopped. Any number of resolvers may run beside that coordinator.

use crate::call::{Attempt, Call, Replies, has_finished, resolved_record};
use quorate_data::paxos_state::{Lock, PaxosInstance, Record};
use quorate_types::ProtocolBug;

/// The state machine that removes one lock or commit record.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Resolver {
    attempt: Attempt,
    /// The partition whose lock was found.
    locked: Option<PaxosInstance>,
    phase: Phase,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Phase {
    Resolve,
    Finish(Option<Record>),
    Forget,
    Over { has_succeeded: bool },
}

impl Resolver {
    /// Starts with the lock of a secondary partition. A ballot after `horizon` is far in the future.
    pub fn of_lock(partition: PaxosInstance, lock: &Lock, horizon: u64) -> Self {
        let mut attempt = Attempt {
            id: lock.attempt,
            primary: lock.primary.clone(),
            epoch: lock.epoch,
            after: lock.attempt.micros,
            horizon,
        };
        attempt.follow(lock.granted);
        Self {
            attempt,
            locked: Some(partition),
            phase: Phase::Resolve,
        }
    }

    /// Starts with a commit record, which a round with this `ballot` has found at its primary partition.
    pub fn of_record(primary: PaxosInstance, record: Record, ballot: u64, horizon: u64) -> Self {
        let mut attempt = Attempt {
            id: record.attempt,
            primary,
            epoch: record.epoch,
            after: 0,
            horizon,
        };
        attempt.follow(ballot);
        Self {
            attempt,
            locked: None,
            phase: Phase::Finish(Some(record)),
        }
    }

    /// Returns the steps to send together. There are none at the end.
    pub fn calls(&self) -> Vec<Call> {
        match &self.phase {
            Phase::Resolve => vec![self.attempt.resolve()],
            Phase::Finish(record) => self.attempt.finish(record.as_ref(), &self.locked),
            Phase::Forget => vec![self.attempt.forget()],
            Phase::Over { .. } => Vec::new(),
        }
    }

    /// Returns whether the resolver has ended without a failed step.
    pub fn has_succeeded(&self) -> bool {
        self.phase
            == Phase::Over {
                has_succeeded: true,
            }
    }

    /// Takes the replies to [`Self::calls`].
    pub fn on_replies<E>(&mut self, mut replies: Replies<E>) {
        self.attempt.note_ballots(&replies);
        let over = Phase::Over {
            has_succeeded: replies.iter().all(Result::is_ok),
        };
        self.phase = match &self.phase {
            Phase::Resolve => match replies.pop() {
                Some(Ok(reply)) => Phase::Finish(resolved_record(reply)),
                _ => over, // TC2
            },
            Phase::Finish(Some(record))
                if has_finished(record, &replies)
                    || ProtocolBug::ForgetBeforeFinish.is_injected() =>
            {
                Phase::Forget
            }
            Phase::Finish(_) | Phase::Forget | Phase::Over { .. } => over,
        };
    }
}
