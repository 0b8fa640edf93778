//! The coordinator's state machine for one read: contacts replicas, compares digests, reconciles and repairs.
//!
//! ```text
//!   plan ──▶ Comparing ──enough replied, digests agree──────────────▶ Done(rows)
//!               │  └──a replica failed or is slow──▶ ask a spare one
//!               └──digests differ──▶ (CollectingKeys) ──▶ Reconciling ──▶ Repairing ──▶ Done(rows)
//!            any of them ──deadline, too many failed──▶ Done(error)
//!            any of them ──a replica has a newer epoch▶ planned again
//! ```
//!
//! A single-partition read requests data from the nearest replica and digests from the others. A token range read
//! requests data from all contacts and skips the digest comparison, unless the replicas filter rows. In that case
//! their candidate rows are compared, and on a mismatch the rows are read unfiltered. If an index drives the read,
//! the keys of all replicas' candidates are collected first, and only those rows are read.
//!
//! Replies may omit deleted rows. After a mismatch, the replicas are asked to return the last of those. If the rest
//! differs too, they are asked for all.
//!
//! # Invariants
//!
//! * **CR1** A read is answered, or planned again, exactly once.
//! * **CR2** Rows are answered only when distinct replicas satisfying the level replied, at least
//!   one of them with data.
//! * **CR3** Every effect names a replica of the plan.
//! * **CR4** With blocking read repair, rows are answered only when replicas satisfying the level
//!   are known to hold them: a later read at the level never sees less.
//! * **CR5** A read with a [`Requirement`] ends each phase only with replies that meet it. The error budget may waive
//!   a staleness bound, but never a session's dependencies.

mod failure;
mod plan;
mod repair;
mod report;
mod requirement;
mod widening;

pub use failure::overload_error;
pub use plan::ReadPlan;
pub use requirement::{Dependencies, Dependency, Evidence, ReplicaStatus, Requirement};

use crate::{BlockFor, DigestVerdict, Replicas, Tally};
use quorate_cluster::Replica;
use quorate_data::read::{OmittedRows, merge_replies};
use quorate_data::{DataReply, Mutation, Position, ReadCommand, ReplyTrailer, RowDigest};
use quorate_types::{FailureReason, HostId, RequestError};
use smallvec::SmallVec;
use std::sync::Arc;
use std::time::Duration;
use widening::Widening;

/// The ids of some replicas.
pub type Hosts = SmallVec<HostId, 4>;

/// An event for the read state machine.
#[derive(Debug, Clone)]
pub enum Input {
    /// A replica sent rows.
    Data(HostId, DataReply),
    /// A replica sent rows, and the caller has computed their digest.
    DigestedData(HostId, Box<(DataReply, RowDigest)>),
    /// A replica sent a digest.
    Digest(HostId, RowDigest),
    /// A replica refused, or could not be reached.
    Failed(HostId, FailureReason),
    /// A replica rejected the read because its metadata is newer than the plan's.
    Stale(HostId),
    /// The speculative retry delay has passed: contact one more replica.
    SpeculationDue,
    /// These nodes have stopped answering: contact other replicas if the read waits for one of them.
    Silent(Vec<HostId>),
    /// A replica has durably applied its read repair.
    Repaired(HostId),
    /// The request's deadline has passed.
    DeadlinePassed,
    /// The target latency of an adaptive read has passed.
    TargetPassed,
    /// Whether the error budget lets an adaptive read miss its bound. See [`Read::wants_waiver`].
    Waiver(bool),
}

/// An action that the caller of the read state machine must perform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Ask the replica for rows.
    AskData(HostId),
    /// Ask the replica for a digest.
    AskDigest(HostId),
    /// Send the replica these read repair mutations.
    Repair(HostId, Vec<Mutation>),
    /// Answer the client, now.
    Answer(Result<DataReply, RequestError>),
    /// Fetch newer metadata from this replica and plan the read again, instead of answering.
    PlanAgain(HostId),
}

#[derive(Debug)]
enum Reply {
    Pending,
    Data(DataReply),
    Digest(RowDigest),
    Failed(FailureReason),
}

#[derive(Debug)]
struct Contact {
    replica: Arc<Replica>,
    reply: Reply,
    /// The digest of the rows in `reply`, if it is known.
    data_digest: Option<Box<RowDigest>>,
    /// Whether the latest request to it was for a digest.
    is_asked_for_digest: bool,
    took: Duration,
    trailer: ReplyTrailer,
    repaired: bool,
    contribution: Contribution,
    /// The read repairs that it has not acknowledged. A repair may remain from an earlier round.
    repairs_pending: u8,
}

/// The relation between a replica's data and the result of the read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Contribution {
    /// The result was computed without this replica.
    Unused,
    /// The result includes the replica's data, and more.
    Part,
    /// The replica holds the whole result.
    Whole,
}

#[derive(Debug)]
enum Phase {
    /// Waiting for one data reply and digests.
    Comparing,
    /// Waiting for the keys of candidates.
    CollectingKeys,
    /// Waiting for data replies only.
    Reconciling,
    /// Waiting for replicas to acknowledge read repairs.
    Repairing {
        merged: DataReply,
        holders: Box<Tally>,
    },
    Done,
}

/// The state of a filtered read that fell back to other commands because the replicas' candidates differed.
#[derive(Debug)]
struct Fallback {
    first: ReadCommand,

    /// The position at which key collection stopped, if it did not reach the end.
    collected_to: Option<Position>,
    /// The replicas whose keys were collected.
    key_sources: Option<Hosts>,
}

/// The state machine of one read (step R4).
#[derive(Debug)]
pub struct Read {
    command: ReadCommand,
    /// Set once the command differs from the original.
    fallback: Option<Box<Fallback>>,
    /// Set for a bounded or session read.
    widening: Option<Box<Widening>>,
    block_for: BlockFor,
    read_repair: bool,
    contacts: Vec<Contact>,
    spare: Replicas,
    down: Replicas,
    phase: Phase,
    verdict: DigestVerdict,
    received: u32,
}

impl Read {
    /// Starts a single-partition or filtered read: requests data from the first contact and digests from the
    /// others. `read_repair` is whether the table's option is BLOCKING.
    pub fn compared(
        plan: ReadPlan,
        mut command: ReadCommand,
        read_repair: bool,
    ) -> (Self, Vec<Effect>) {
        if let Some(choice) = &mut command.choice {
            choice.is_compared = plan.contacts.len() > 1;
        }
        let mut read = Self::new(plan, command, read_repair, Phase::Comparing);
        for contact in read.contacts.iter_mut().skip(1) {
            contact.is_asked_for_digest = true;
        }
        let effects = read
            .contacts
            .iter()
            .enumerate()
            .map(|(index, contact)| match index {
                0 => Effect::AskData(contact.replica.host_id),
                _ => Effect::AskDigest(contact.replica.host_id),
            })
            .collect();
        (read, effects)
    }

    /// Starts a token range read: requests data from all contacts.
    pub fn range(plan: ReadPlan, command: ReadCommand, read_repair: bool) -> (Self, Vec<Effect>) {
        let read = Self::new(plan, command, read_repair, Phase::Reconciling);
        let effects = read
            .contacts
            .iter()
            .map(|contact| Effect::AskData(contact.replica.host_id))
            .collect();
        (read, effects)
    }

    fn new(plan: ReadPlan, command: ReadCommand, read_repair: bool, phase: Phase) -> Self {
        let verdict = if plan.contacts.len() == 1 {
            DigestVerdict::SingleReplica
        } else {
            DigestVerdict::Agreed
        };
        let contacts = plan.contacts.into_iter().map(Contact::new).collect();
        Self {
            command,
            fallback: None,
            widening: None,
            block_for: plan.block_for,
            read_repair,
            contacts,
            spare: plan.spare,
            down: plan.down,
            phase,
            verdict,
            received: 0,
        }
    }

    /// Handles an event that occurred `elapsed` after the start of the request, and returns the resulting effects.
    pub fn on(&mut self, elapsed: Duration, input: Input) -> Vec<Effect> {
        if matches!(self.phase, Phase::Done) {
            return Vec::new();
        }
        let mut effects = Vec::new();
        match input {
            Input::Data(host, reply) => {
                self.replied(elapsed, host, Reply::Data(reply), None, &mut effects);
            }
            Input::DigestedData(host, both) => {
                let (reply, digest) = (Reply::Data(both.0), Some(Box::new(both.1)));
                self.replied(elapsed, host, reply, digest, &mut effects);
            }
            Input::Digest(host, digest) => {
                self.replied(elapsed, host, Reply::Digest(digest), None, &mut effects);
            }
            Input::Failed(host, reason) => {
                let limit = self.command.limits.tombstones;
                if reason == FailureReason::ReadTooManyTombstones
                    && let Some(contact) = self.contact(host)
                {
                    // A failure carries no counts, but this one implies a lower bound.
                    contact.trailer.scanned.tombstones = limit.saturating_add(1);
                }
                self.failed(elapsed, host, reason, &mut effects);
            }
            Input::Stale(host) => {
                self.phase = Phase::Done;
                effects.push(Effect::PlanAgain(host));
            }
            Input::SpeculationDue => self.speculate(&mut effects),
            Input::Silent(hosts) => self.bypass(elapsed, &hosts, &mut effects),
            Input::Repaired(host) => self.repaired(host, &mut effects),
            Input::TargetPassed => self.target_passed(&mut effects),
            Input::Waiver(is_granted) => self.waive(is_granted, &mut effects),
            Input::DeadlinePassed => {
                let error = self.timeout();
                self.finish(Err(error), &mut effects);
            }
        }
        debug_assert!(
            effects.iter().all(|effect| match effect {
                Effect::AskData(host) | Effect::AskDigest(host) | Effect::Repair(host, _) =>
                    self.contacts.iter().any(|it| it.replica.host_id == *host),
                Effect::Answer(_) | Effect::PlanAgain(_) => true,
            }),
            "CR3: a request goes to a node outside the plan"
        );
        effects
    }

    fn replied(
        &mut self,
        elapsed: Duration,
        host: HostId,
        reply: Reply,
        data_digest: Option<Box<RowDigest>>,
        effects: &mut Vec<Effect>,
    ) {
        let reconciling = self.needs_data();
        // Ignore a reply to an earlier command: a filtered result lacks rows that the current command needs.
        let is_out_of_date = match &reply {
            Reply::Data(reply) => {
                let wants_keys = |_| matches!(self.phase, Phase::CollectingKeys);
                let has_keys = reply.chosen.as_ref().map(|chosen| chosen.is_keys);
                has_keys != self.command.choice.as_ref().map(wants_keys)
                    || reply.is_partial && self.command.cells.is_none()
            }
            Reply::Digest(_) | Reply::Pending | Reply::Failed(_) => false,
        };
        if is_out_of_date {
            return;
        }
        let Some(contact) = self.contact(host) else {
            return;
        };
        // Ignore duplicate replies, and digests that arrive while data is required.
        let useful = matches!(contact.reply, Reply::Pending)
            && (!reconciling || matches!(reply, Reply::Data(_)));
        if !useful {
            return;
        }
        if let Reply::Data(data) = &reply {
            contact.trailer.scanned = contact.trailer.scanned.larger(data.scanned_or_estimate());
        }
        contact.reply = reply;
        contact.data_digest = data_digest;
        contact.took = elapsed;
        self.advance(effects);
    }

    fn advance(&mut self, effects: &mut Vec<Effect>) {
        match self.phase {
            Phase::Comparing => self.compare(effects),
            Phase::CollectingKeys => self.collect_keys(effects),
            Phase::Reconciling => self.reconcile(effects),
            Phase::Repairing { .. } | Phase::Done => {}
        }
    }

    /// Returns whether the current phase requires data rather than digests.
    const fn needs_data(&self) -> bool {
        matches!(self.phase, Phase::CollectingKeys | Phase::Reconciling)
    }

    /// Counts the replies towards the consistency level. With `data_only`, digests do not count.
    fn tally(&self, data_only: bool) -> Tally {
        let mut tally = Tally::new(&self.block_for);
        for contact in &self.contacts {
            match contact.reply {
                Reply::Data(_) => tally.count(&contact.replica),
                Reply::Digest(_) if !data_only => tally.count(&contact.replica),
                Reply::Digest(_) | Reply::Pending | Reply::Failed(_) => {}
            }
        }
        tally
    }

    fn first_data(&self) -> Option<&DataReply> {
        self.contacts
            .iter()
            .find_map(|contact| match &contact.reply {
                Reply::Data(reply) => Some(reply),
                Reply::Digest(_) | Reply::Pending | Reply::Failed(_) => None,
            })
    }

    fn take_first_data(&mut self) -> DataReply {
        let first = self
            .contacts
            .iter_mut()
            .find_map(|contact| match &mut contact.reply {
                Reply::Data(reply) => Some(std::mem::take(reply)),
                Reply::Digest(_) | Reply::Pending | Reply::Failed(_) => None,
            });
        first.unwrap_or_default()
    }

    fn compare(&mut self, effects: &mut Vec<Effect>) {
        let tally = self.tally(false);
        self.received = tally.received();
        if !tally.is_satisfied() || !self.check_requirement(effects) {
            return;
        }
        let Some(data) = self.first_data() else {
            return;
        };
        if !self.lacks_candidates() && self.digests_agree(data) {
            let rows = self.take_first_data();
            self.mark_replies_used();
            self.finish(Ok(rows), effects);
        } else {
            self.start_reconciling(effects);
        }
    }

    /// Records that the result is computed from the replies so far. They count as equal until a merge shows otherwise.
    fn mark_replies_used(&mut self) {
        let mut used = 0;
        for contact in &mut self.contacts {
            contact.contribution = if contact.has_replied() {
                used += 1;
                Contribution::Whole
            } else {
                Contribution::Unused
            };
        }
        self.verdict = if used > 1 {
            DigestVerdict::Agreed
        } else {
            DigestVerdict::SingleReplica
        };
    }

    /// Returns whether every reply so far matches `data`. A single reply agrees with itself.
    fn digests_agree(&self, data: &DataReply) -> bool {
        let is_source =
            |one: &&Contact| matches!(&one.reply, Reply::Data(reply) if std::ptr::eq(reply, data));
        let digest_of = |contact: &Contact| match (&contact.reply, &contact.data_digest) {
            (Reply::Digest(digest), _) => Some(*digest),
            (Reply::Data(_), Some(digest)) => Some(**digest),
            (Reply::Data(reply), None) => Some(reply.digest(&self.command)),
            (Reply::Pending | Reply::Failed(_), _) => None,
        };
        let others = self.contacts.iter().filter(|contact| !is_source(contact));
        let mut others = others.filter_map(digest_of).peekable();
        if others.peek().is_none() {
            return true;
        }
        let expected = self.contacts.iter().find(is_source).and_then(digest_of);
        others.all(|digest| Some(digest) == expected)
    }

    /// Requests data from every replica that sent a digest. Data already received is kept, unless it was filtered or
    /// omits rows.
    fn start_reconciling(&mut self, effects: &mut Vec<Effect>) {
        self.phase = Phase::Reconciling;
        self.verdict = DigestVerdict::Differed;
        let choice = self.command.choice.as_ref();
        let uses_index = choice.map(|choice| choice.lead().is_some());
        if let Some(uses_index) = uses_index {
            self.fallback = Some(Box::new(Fallback {
                first: self.command.clone(),

                collected_to: None,
                key_sources: None,
            }));
            if uses_index {
                self.phase = Phase::CollectingKeys;
                self.command.request_candidate_keys();
            } else {
                self.command.remove_filter();
            }
        }
        let omitted = self
            .first_data()
            .map_or(OmittedRows::NONE, |data| data.omitted);
        self.command.return_recent_dead_rows(omitted);
        self.ask_again(uses_index.is_some() || omitted.count > 0, effects);
    }

    /// Takes the union of the candidate keys of replicas that satisfy the level. A matching row that was
    /// acknowledged is a candidate on at least one of them.
    fn collect_keys(&mut self, effects: &mut Vec<Effect>) {
        let tally = self.tally(true);
        self.received = tally.received();
        if !tally.is_satisfied() || !self.check_requirement(effects) {
            return;
        }
        let (hosts, keys) = self.take_data();
        let (command, collected_to) = self.command.of_candidates(&keys);
        (self.command, self.phase) = (command, Phase::Reconciling);
        if let Some(fallback) = &mut self.fallback {
            fallback.collected_to = collected_to;
            fallback.key_sources = Some(hosts.into());
        }
        self.ask_again(true, effects);
    }

    /// Requests data: from every contact that has not failed if the command `is_new`, otherwise from those that
    /// were asked for a digest.
    fn ask_again(&mut self, is_new: bool, effects: &mut Vec<Effect>) {
        for contact in &mut self.contacts {
            let is_asked = match contact.reply {
                Reply::Digest(_) => true,
                Reply::Data(_) => is_new,
                // An outstanding digest will be ignored, but the read depends on this contact if another one fails.
                Reply::Pending => is_new || contact.is_asked_for_digest || self.widening.is_some(),
                Reply::Failed(_) => false,
            };
            if is_asked {
                contact.reply = Reply::Pending;
                contact.is_asked_for_digest = false;
                effects.push(Effect::AskData(contact.replica.host_id));
            }
        }
        self.advance(effects);
    }

    /// Takes the data replies, and returns them with their senders.
    fn take_data(&mut self) -> (Vec<HostId>, Vec<DataReply>) {
        self.contacts
            .iter_mut()
            .filter_map(|contact| match &mut contact.reply {
                Reply::Data(reply) => Some((contact.replica.host_id, std::mem::take(reply))),
                Reply::Digest(_) | Reply::Pending | Reply::Failed(_) => None,
            })
            .unzip()
    }

    /// Returns whether the replies differ, and one of them has only some cells of a row.
    fn has_differing_partial_rows(&self) -> bool {
        self.contacts
            .iter()
            .find_map(|contact| match &contact.reply {
                Reply::Data(reply) if reply.is_partial => Some(reply),
                Reply::Data(_) | Reply::Digest(_) | Reply::Pending | Reply::Failed(_) => None,
            })
            .is_some_and(|partial| !self.digests_agree(partial))
    }

    fn reconcile(&mut self, effects: &mut Vec<Effect>) {
        let tally = self.tally(true);
        self.received = tally.received();
        if !tally.is_satisfied() || !self.check_requirement(effects) {
            return;
        }
        let omitted = self.first_data().map(|data| data.omitted);
        let mut replies = self.contacts.iter().map(|contact| &contact.reply);
        if replies.any(|reply| matches!(reply, Reply::Data(data) if Some(data.omitted) != omitted))
        {
            // OM2. A late reply to an earlier command also leads here.
            self.command.omitted_rows_max = 0;
            return self.ask_again(true, effects);
        }
        if self.has_differing_partial_rows() {
            // CE2: the omitted cells may decide whether a row is live, and read repair needs their values.
            self.command.include_all_cells();
            return self.ask_again(true, effects);
        }
        self.mark_replies_used();
        let (hosts, replies) = self.take_data();
        if let [_] = replies.as_slice() {
            let only = replies.into_iter().next().unwrap_or_default();
            return self.finish(Ok(only), effects);
        }
        // R7 resolve: digests agree, or reconcile.
        match merge_replies(&self.command, &replies) {
            Ok(mut merged) => {
                merged.reply.is_partial = replies.iter().any(|reply| reply.is_partial);
                self.repair(&hosts, merged.reply, merged.repairs, effects);
            }
            Err(corruption) => {
                let error =
                    RequestError::Server(format!("a replica sent a corrupt row: {corruption}"));
                self.finish(Err(error), effects);
            }
        }
    }

    fn finish(&mut self, mut outcome: Result<DataReply, RequestError>, effects: &mut Vec<Effect>) {
        assert!(!matches!(self.phase, Phase::Done), "CR1");
        if let Ok(reply) = &mut outcome {
            assert!(self.received >= self.block_for.total(), "CR2");
            reply.scanned = self.scanned();
            // If key collection stopped early, the result is complete only up to that position.
            if let Some(end) = self.fallback.as_mut().and_then(|it| it.collected_to.take()) {
                reply.stopped_at = reply.stopped_at.take().into_iter().chain([end]).min();
            }
        }
        self.phase = Phase::Done;
        effects.push(Effect::Answer(outcome));
    }

    fn contact(&mut self, host: HostId) -> Option<&mut Contact> {
        self.contacts
            .iter_mut()
            .find(|contact| contact.replica.host_id == host)
    }

    /// Returns whether the client has been answered, or the read is being planned again.
    pub const fn is_done(&self) -> bool {
        matches!(self.phase, Phase::Done)
    }

    /// Returns the responses required.
    pub const fn block_for(&self) -> &BlockFor {
        &self.block_for
    }

    /// Replicas that replied so far.
    pub const fn received(&self) -> u32 {
        self.received
    }

    /// Whether the replies agreed.
    pub const fn verdict(&self) -> DigestVerdict {
        self.verdict
    }

    /// Returns whether a spare replica has not been contacted yet.
    pub fn has_spare(&self) -> bool {
        !self.spare.is_empty()
    }

    /// Returns the command that is currently sent to replicas.
    pub const fn command(&self) -> &ReadCommand {
        &self.command
    }

    /// Returns the original command, for planning the read again.
    pub fn first_command(&self) -> &ReadCommand {
        self.fallback.as_ref().map_or(&self.command, |it| &it.first)
    }
}

impl Contact {
    const fn new(replica: Arc<Replica>) -> Self {
        Self {
            replica,
            reply: Reply::Pending,
            data_digest: None,
            is_asked_for_digest: false,
            took: Duration::ZERO,
            trailer: ReplyTrailer::NONE,
            repaired: false,
            contribution: Contribution::Unused,
            repairs_pending: 0,
        }
    }

    const fn has_replied(&self) -> bool {
        matches!(self.reply, Reply::Data(_) | Reply::Digest(_))
    }
}

#[cfg(test)]
mod tests;
