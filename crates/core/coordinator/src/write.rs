//! The coordinator's state machine for one write: sends it to the replicas, answers the client and stores hints.
//!
//! A write goes to *every* live replica at every consistency level; the level only determines when the client is
//! answered.
//!
//! ```text
//!   plan ──▶ Waiting ──enough acknowledged────────▶ Answered(ok) ─┐
//!              ├──too many failed─────────────────▶ Answered(failure)├──▶ late ones: hint
//!              ├──deadline────────────────────────▶ Answered(timeout)┤
//!              └──a replica has a newer epoch─────▶ planned again ───┘
//! ```
//!
//! # Invariants
//!
//! * **CW1** A write is answered, or planned again, exactly once.
//! * **CW2** Success is reported only when distinct replicas satisfying the level have acknowledged (or, for ANY, a
//!   hint was stored).
//! * **CW3** Every replica of the plan either acknowledges the write or is passed to hinted handoff.
//! * **CW4** A write needs no retry (`needs_no_retry`) only when it is durable somewhere, and every replica that is not
//!   left to repair has the write or a stored hint.
//! * **CW5** A write that awaits all live replicas succeeds only when each has acknowledged it or has been excused.

use crate::{Answer, BlockFor, Coverage, ReplicaReceipt, Replicas, Tally};
use quorate_cluster::{Replica, ReplicaSet, ReplicationStrategy};
use quorate_data::ReplyTrailer;
use quorate_types::{ConsistencyLevel, FailureReason, HostId, RequestError, WriteType};
use smallvec::SmallVec;
use std::sync::Arc;
use std::time::Duration;

/// The replicas to contact for a write.
#[derive(Debug, Clone)]
pub struct WritePlan {
    /// The acknowledgements required before the client is answered.
    pub block_for: BlockFor,
    /// The live replicas, current and pending. Each is sent the write.
    pub contacts: Replicas,
    /// Replicas down: each gets a hint at once.
    pub down: Replicas,
}

impl WritePlan {
    /// Plans a write (step W3).
    ///
    /// # Errors
    /// [`RequestError::Unavailable`] before anything is sent or hinted, when too few are alive.
    pub fn new(
        level: ConsistencyLevel,
        strategy: &ReplicationStrategy,
        replicas: &ReplicaSet,
        local_datacenter: &Arc<str>,
        is_up: impl Fn(HostId) -> bool,
    ) -> Result<Self, RequestError> {
        let block_for = BlockFor::write(level, strategy, replicas, local_datacenter)?;
        let (mut contacts, mut down) = (Replicas::new(), Replicas::new());
        // `Iterator::partition` would extend a list for each replica, which is slower than a push.
        for replica in replicas.all() {
            let list = if is_up(replica.host_id) {
                &mut contacts
            } else {
                &mut down
            };
            list.push(Arc::clone(replica));
        }
        if block_for.level() == ConsistencyLevel::Any {
            // A stored hint is enough; only a keyspace without replicas here cannot be written.
            if contacts.is_empty() && down.is_empty() {
                let available = block_for.check_available(std::iter::empty());
                return available.map(|()| Self {
                    block_for,
                    contacts,
                    down,
                });
            }
        } else {
            block_for.check_available(contacts.iter().map(AsRef::as_ref))?;
        }
        Ok(Self {
            block_for,
            contacts,
            down,
        })
    }

    /// Like [`Self::new`], but the write must also satisfy `QUORUM`.
    ///
    /// # Errors
    /// [`RequestError::Unavailable`] if too few replicas are alive for either level.
    pub fn with_quorum(
        level: ConsistencyLevel,
        strategy: &ReplicationStrategy,
        replicas: &ReplicaSet,
        local_datacenter: &Arc<str>,
        is_up: impl Fn(HostId) -> bool,
    ) -> Result<Self, RequestError> {
        let mut plan = Self::new(level, strategy, replicas, local_datacenter, &is_up)?;
        let quorum = Self::new(
            ConsistencyLevel::Quorum,
            strategy,
            replicas,
            local_datacenter,
            &is_up,
        )?;
        plan.block_for = plan.block_for.and(quorum.block_for, replicas);
        Ok(plan)
    }
}

/// An event for the write state machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Input {
    /// The replica has made the write durable.
    Acknowledged(HostId),
    /// The replica refused, or could not be reached.
    Failed(HostId, FailureReason),
    /// The replica rejected the write because its metadata is newer than the plan's.
    Stale(HostId),
    /// The replica does not answer, so the write [awaits](Write::await_live_replicas) it only for its level.
    Excused(HostId),
    /// A hint for this replica is stored durably.
    HintStored(HostId),
    /// The hint policy stores no hints for this replica, so it depends on read repair and anti-entropy repair.
    HintRefused(HostId),
    /// The hint for this replica could not be stored this time.
    HintFailed(HostId),
    /// The request's deadline has passed.
    DeadlinePassed,
}

/// An action that the caller of the write state machine must perform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Send the replica the write.
    Send(HostId),
    /// Answer the client, now.
    Answer(Result<(), RequestError>),
    /// Fetch newer metadata from this replica and plan the write again, instead of answering. Acknowledgements
    /// received so far do not count for the next plan.
    PlanAgain(HostId),
    /// Keep a hint for the replica.
    Hint(HostId),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    Pending,
    Acknowledged,
    Failed(FailureReason),
    Down,
}

/// The state of the hint for a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HintProgress {
    Unneeded,
    Requested,
    Stored,
    Refused,
    Failed,
}

/// A replica and the progress of the write on it.
#[derive(Debug)]
struct Contact {
    replica: Arc<Replica>,
    progress: Progress,
    hint: HintProgress,
    /// Whether success needs this replica's acknowledgement, even if the level does not (**CW5**).
    is_awaited: bool,
    took: Duration,
    trailer: ReplyTrailer,
}

impl Contact {
    const fn new(replica: Arc<Replica>, progress: Progress, hint: HintProgress) -> Self {
        Self {
            replica,
            progress,
            hint,
            is_awaited: false,
            took: Duration::ZERO,
            trailer: ReplyTrailer::NONE,
        }
    }

    /// Returns whether the replica has acknowledged the write or has a stored hint for it.
    fn has_write_or_hint(&self) -> bool {
        self.progress == Progress::Acknowledged || self.hint == HintProgress::Stored
    }

    /// Returns whether the replica's response or the storing of its hint is outstanding.
    fn is_outstanding(&self) -> bool {
        self.progress == Progress::Pending || self.hint == HintProgress::Requested
    }
}

/// The state machine of one write (step W4).
#[derive(Debug)]
pub struct Write {
    block_for: BlockFor,
    write_type: WriteType,
    contacts: SmallVec<Contact, 3>,
    /// An empty list, in which the answer is returned.
    spare_effects: Vec<Effect>,
    tally: Tally,
    answered: bool,
}

impl Write {
    /// Starts the write. The returned effects send it to each live replica and store hints for those that are down.
    pub fn new(plan: WritePlan, write_type: WriteType) -> (Self, Vec<Effect>) {
        let tally = Tally::new(&plan.block_for);
        let sends = plan.contacts.iter().map(|to| Effect::Send(to.host_id));
        let hints = plan.down.iter().map(|to| Effect::Hint(to.host_id));
        let effects = sends.chain(hints).collect();
        let pending = plan
            .contacts
            .into_iter()
            .map(|replica| Contact::new(replica, Progress::Pending, HintProgress::Unneeded));
        let down = plan
            .down
            .into_iter()
            .map(|replica| Contact::new(replica, Progress::Down, HintProgress::Requested));
        let write = Self {
            block_for: plan.block_for,
            write_type,
            contacts: pending.chain(down).collect(),
            spare_effects: Vec::new(),
            tally,
            answered: false,
        };
        (write, effects)
    }

    /// Makes success wait for every live replica until that is [excused](Input::Excused). Call it before any input.
    pub fn await_live_replicas(&mut self) {
        for contact in &mut self.contacts {
            contact.is_awaited = contact.progress == Progress::Pending;
        }
    }

    /// Returns the replicas that have to acknowledge the write or be excused before it succeeds (**CW5**).
    pub fn awaited(&self) -> impl Iterator<Item = HostId> {
        let awaited = self.contacts.iter().filter(|contact| contact.is_awaited);
        awaited.map(|contact| contact.replica.host_id)
    }

    fn awaits_any(&self) -> bool {
        self.contacts.iter().any(|contact| contact.is_awaited)
    }

    /// Handles an event that occurred `elapsed` after the start of the request, and returns the resulting effects.
    pub fn on(&mut self, elapsed: Duration, input: Input) -> Vec<Effect> {
        let mut effects = Vec::new();
        match input {
            Input::Acknowledged(host) => self.acknowledged(elapsed, host, &mut effects),
            Input::Failed(host, reason) => self.failed(elapsed, host, reason, &mut effects),
            Input::Stale(host) => {
                // A write that has been answered is not planned again; the replica gets a hint instead.
                if !self.answered && Self::pending(&mut self.contacts, host).is_some() {
                    self.answered = true;
                    effects.push(Effect::PlanAgain(host));
                }
                self.failed(elapsed, host, FailureReason::Unknown, &mut effects);
            }
            Input::HintStored(host) => {
                self.hinted(host, HintProgress::Stored);
                self.succeed_if_due(&mut effects);
            }
            Input::Excused(host) => {
                for contact in &mut self.contacts {
                    contact.is_awaited &= contact.replica.host_id != host;
                }
                self.succeed_if_due(&mut effects);
            }
            Input::HintRefused(host) => self.hinted(host, HintProgress::Refused),
            Input::HintFailed(host) => self.hinted(host, HintProgress::Failed),
            Input::DeadlinePassed => self.deadline_passed(&mut effects),
        }
        effects
    }

    /// Takes back the list that [`Self::new`] returned, so that the answer needs no allocation.
    pub fn reuse(&mut self, mut effects: Vec<Effect>) {
        effects.clear();
        self.spare_effects = effects;
    }

    /// Keeps the trailer of a reply for the receipt. Call it before the reply is passed to [`Self::on`].
    pub fn add_trailer(&mut self, host: HostId, trailer: ReplyTrailer) {
        if let Some(contact) = Self::pending(&mut self.contacts, host) {
            contact.trailer = trailer;
        }
    }

    fn acknowledged(&mut self, elapsed: Duration, host: HostId, effects: &mut Vec<Effect>) {
        let Some(contact) = Self::pending(&mut self.contacts, host) else {
            return;
        };
        contact.progress = Progress::Acknowledged;
        contact.is_awaited = false;
        contact.took = elapsed;
        self.tally.count(&contact.replica);
        self.succeed_if_due(effects);
    }

    fn succeed_if_due(&mut self, effects: &mut Vec<Effect>) {
        if self.answered {
            return;
        }
        let has_level = self.tally.is_satisfied()
            || self.block_for.level() == ConsistencyLevel::Any
                && self.contacts.iter().any(Contact::has_write_or_hint);
        if has_level && !self.awaits_any() {
            self.answer(Ok(()), effects);
        }
    }

    fn failed(
        &mut self,
        elapsed: Duration,
        host: HostId,
        reason: FailureReason,
        effects: &mut Vec<Effect>,
    ) {
        let Some(contact) = Self::pending(&mut self.contacts, host) else {
            return;
        };
        contact.progress = Progress::Failed(reason);
        contact.hint = HintProgress::Requested;
        contact.took = elapsed;
        effects.push(Effect::Hint(host));
        // A replica that refuses the write is within reach, and so will not be excused.
        let has_refused = contact.is_awaited
            && !matches!(reason, FailureReason::Timeout | FailureReason::NodeDown);
        if has_refused || self.block_for.level() != ConsistencyLevel::Any && self.cannot_succeed() {
            let error = self.failure();
            self.answer(Err(error), effects);
        }
    }

    fn deadline_passed(&mut self, effects: &mut Vec<Effect>) {
        for contact in &mut self.contacts {
            if contact.progress == Progress::Pending {
                contact.progress = Progress::Failed(FailureReason::Timeout);
                contact.hint = HintProgress::Requested;
                effects.push(Effect::Hint(contact.replica.host_id));
            }
        }
        if self.block_for.level() != ConsistencyLevel::Any || self.awaits_any() {
            let error = self.timeout();
            self.answer(Err(error), effects);
        }
    }

    fn hinted(&mut self, host: HostId, outcome: HintProgress) {
        let mut contacts = self.contacts.iter_mut();
        if let Some(contact) = contacts.find(|contact| contact.replica.host_id == host) {
            contact.hint = outcome;
        }
    }

    /// Returns whether the level is out of reach even if all outstanding replicas acknowledge.
    fn cannot_succeed(&self) -> bool {
        let mut best = self.tally.clone();
        for contact in &self.contacts {
            if contact.progress == Progress::Pending {
                best.count(&contact.replica);
            }
        }
        !best.is_satisfied()
    }

    fn failures(&self) -> Vec<(String, FailureReason)> {
        self.contacts
            .iter()
            .filter_map(|contact| match contact.progress {
                Progress::Failed(reason) => Some((contact.replica.address.to_string(), reason)),
                Progress::Pending | Progress::Acknowledged | Progress::Down => None,
            })
            .collect()
    }

    /// Returns a timeout error if every failure was a timeout, and a write failure otherwise.
    fn failure(&self) -> RequestError {
        let failures = self.failures();
        if failures
            .iter()
            .all(|(_, reason)| *reason == FailureReason::Timeout)
        {
            return self.timeout();
        }
        let (received, block_for) = self.numbers();
        RequestError::WriteFailure {
            level: self.block_for.level(),
            received,
            block_for,
            write_type: self.write_type,
            failures,
        }
    }

    /// Returns the received and the required acknowledgements for an error.
    fn numbers(&self) -> (u32, u32) {
        if self.tally.is_satisfied() && self.awaits_any() {
            let received = self.holders().count() as u32;
            return (received, received + self.awaited().count() as u32);
        }
        self.tally.numbers()
    }

    /// Returns the timeout error for the current state.
    pub fn timeout(&self) -> RequestError {
        let (received, block_for) = self.numbers();
        RequestError::WriteTimeout {
            level: self.block_for.level(),
            // An acknowledgement may race with the deadline; never report a timeout with enough responses.
            received: received.min(block_for.saturating_sub(1)),
            block_for,
            write_type: self.write_type,
        }
    }

    fn answer(&mut self, outcome: Result<(), RequestError>, effects: &mut Vec<Effect>) {
        if self.answered {
            return;
        }
        self.answered = true;
        if outcome.is_ok() && self.block_for.level() != ConsistencyLevel::Any {
            assert!(self.tally.is_satisfied(), "CW2");
        }
        if effects.is_empty() {
            *effects = std::mem::take(&mut self.spare_effects);
        }
        effects.push(Effect::Answer(outcome));
    }

    /// Returns the contact for `host` if its response is outstanding.
    fn pending(contacts: &mut [Contact], host: HostId) -> Option<&mut Contact> {
        contacts
            .iter_mut()
            .find(|contact| contact.replica.host_id == host)
            .filter(|contact| contact.progress == Progress::Pending)
    }

    /// Returns whether the client has been answered, or the write is being planned again (**CW1**).
    pub const fn is_answered(&self) -> bool {
        self.answered
    }

    /// Returns whether no response from `host` is outstanding: it acknowledged, failed or is down.
    pub fn is_done_with(&self, host: HostId) -> bool {
        let mut contacts = self.contacts.iter();
        !contacts.any(|one| one.replica.host_id == host && one.progress == Progress::Pending)
    }

    /// Returns whether the response of `host`, or the storing of its hint, is outstanding.
    pub fn is_outstanding(&self, host: HostId) -> bool {
        let mut contacts = self.contacts.iter();
        contacts.any(|one| one.replica.host_id == host && one.is_outstanding())
    }

    /// Returns whether no response is outstanding and no hint is being stored (**CW3**), and the answer does not wait
    /// for a replica to be excused.
    #[inline]
    pub fn is_over(&self) -> bool {
        !self.contacts.iter().any(Contact::is_outstanding) && (self.answered || !self.awaits_any())
    }

    /// Returns whether the write needs no retry to reach its replicas (**CW4**). Replicas that get no hints need
    /// repair anyway, but repair can only find a write that is stored somewhere.
    pub fn needs_no_retry(&self) -> bool {
        let mut contacts = self.contacts.iter();
        self.is_over()
            && self.contacts.iter().any(Contact::has_write_or_hint)
            && contacts.all(|contact| contact.hint != HintProgress::Failed)
    }

    /// Returns the acknowledgements required.
    pub const fn block_for(&self) -> &BlockFor {
        &self.block_for
    }

    /// Returns the number of acknowledgements so far that count towards the consistency level.
    pub fn received(&self) -> u32 {
        self.tally.received()
    }

    /// Returns the share of the replicas that have acknowledged.
    #[inline]
    pub fn coverage(&self) -> Coverage {
        let contacts = self.contacts.iter();
        let acknowledged = contacts.filter(|contact| contact.progress == Progress::Acknowledged);
        Coverage::of(acknowledged.count(), self.contacts.len())
    }

    /// Returns every replica, with the time of its acknowledgement if it has sent one.
    pub fn reply_times(&self) -> impl Iterator<Item = (HostId, Option<Duration>)> {
        self.contacts.iter().map(|contact| {
            let has_acknowledged = contact.progress == Progress::Acknowledged;
            (
                contact.replica.host_id,
                has_acknowledged.then_some(contact.took),
            )
        })
    }

    /// Returns the replicas that have acknowledged so far.
    pub fn holders(&self) -> impl Iterator<Item = HostId> {
        self.reply_times()
            .filter_map(|(host, took)| took.map(|_| host))
    }

    /// Returns each replica's part in the write, for the receipt.
    pub fn replica_receipts(&self) -> Vec<ReplicaReceipt> {
        self.contacts
            .iter()
            .map(|contact| ReplicaReceipt {
                replica: Replica::clone(&contact.replica),
                alive: contact.progress != Progress::Down,
                asked: contact.progress != Progress::Down,
                answer: match contact.progress {
                    Progress::Pending => None,
                    Progress::Acknowledged => Some(Answer::Acknowledged),
                    Progress::Failed(reason) => Some(Answer::Failed(reason)),
                    Progress::Down => {
                        (contact.hint == HintProgress::Stored).then_some(Answer::Hinted)
                    }
                },
                cause: None,
                took: contact.took,
                trailer: contact.trailer,
            })
            .collect()
    }
}

#[cfg(test)]
mod tests;
