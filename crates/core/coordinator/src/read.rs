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
//! # Invariants
//!
//! * **CR1** A read is answered, or planned again, exactly once.
//! * **CR2** Rows are answered only when distinct replicas satisfying the level replied, at least
//!   one of them with data.
//! * **CR3** Every effect names a replica of the plan.
//! * **CR4** With blocking read repair, rows are answered only when replicas satisfying the level
//!   are known to hold them: a later read at the level never sees less.

use crate::{Answer, BlockFor, Coverage, DigestVerdict, ReplicaReceipt, Replicas, Tally};
use quorate_cluster::{Access, Replica, ReplicaSet, ReplicationStrategy};
use quorate_data::read::merge_replies;
use quorate_data::{DataReply, Mutation, Position, ReadCommand, RowDigest};
use quorate_types::{ConsistencyLevel, FailureReason, HostId, RequestError};
use smallvec::SmallVec;
use std::sync::Arc;
use std::time::Duration;

/// The replicas to contact for a read.
#[derive(Debug, Clone)]
pub struct ReadPlan {
    /// The responses required.
    pub block_for: BlockFor,
    /// The replicas contacted at the start, nearest first.
    pub contacts: Replicas,
    /// Other live replicas, contacted when a contact fails or is slow.
    pub spare: Replicas,
    /// Replicas that are down. They are not contacted, but the receipt lists them.
    pub down: Replicas,
}

impl ReadPlan {
    /// Plans a read (step R3). `distance` orders the replicas: smaller is asked first.
    ///
    /// # Errors
    /// [`RequestError::Unavailable`] when too few are alive.
    pub fn new(
        level: ConsistencyLevel,
        strategy: &ReplicationStrategy,
        replicas: &ReplicaSet,
        local_datacenter: &Arc<str>,
        is_up: impl Fn(HostId) -> bool,
        distance: impl Fn(&Replica) -> u64,
    ) -> Result<Self, RequestError> {
        let block_for = BlockFor::read(level, strategy, replicas, local_datacenter)?;
        let readable = |replica: &&Arc<Replica>| replicas.asks(replica.host_id, Access::Read);
        // A sort would compute each distance several times, and it may change between two calls.
        let mut by_distance = SmallVec::<[(u64, &Arc<Replica>); 6]>::new();
        let mut down = Replicas::new();
        for replica in replicas.all().filter(readable) {
            if is_up(replica.host_id) {
                by_distance.push((distance(replica), replica));
            } else {
                down.push(Arc::clone(replica));
            }
        }
        by_distance.sort_by_key(|(distance, _)| *distance);
        let alive: Replicas = by_distance
            .iter()
            .map(|(_, replica)| Arc::clone(replica))
            .collect();
        block_for.check_available(alive.iter().map(AsRef::as_ref))?;
        let (contacts, spare) = block_for.choose(alive);
        assert!(
            contacts.len() as u32 >= block_for.total(),
            "CR2: an available level has its contacts"
        );
        Ok(Self {
            block_for,
            contacts,
            spare,
            down,
        })
    }
}

/// An event for the read state machine.
#[derive(Debug, Clone)]
pub enum Input {
    /// A replica sent rows.
    Data(HostId, DataReply),
    /// A replica sent a digest.
    Digest(HostId, RowDigest),
    /// A replica refused, or could not be reached.
    Failed(HostId, FailureReason),
    /// A replica rejected the read because its metadata is newer than the plan's.
    Stale(HostId),
    /// The speculative retry delay has passed: contact one more replica.
    SpeculationDue,
    /// A replica has durably applied its read repair.
    Repaired(HostId),
    /// The request's deadline has passed.
    DeadlinePassed,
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
    took: Duration,
    repaired: bool,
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
    /// The number of times that the command has changed.
    round: u8,
    /// The position at which key collection stopped, if it did not reach the end.
    collected_to: Option<Position>,
}

/// The state machine of one read (step R4).
#[derive(Debug)]
pub struct Read {
    command: ReadCommand,
    /// Set once the command differs from the original.
    fallback: Option<Box<Fallback>>,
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
        let read = Self::new(plan, command, read_repair, Phase::Comparing);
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
                self.replied(elapsed, host, Reply::Data(reply), &mut effects);
            }
            Input::Digest(host, digest) => {
                self.replied(elapsed, host, Reply::Digest(digest), &mut effects);
            }
            Input::Failed(host, reason) => self.failed(elapsed, host, reason, &mut effects),
            Input::Stale(host) => {
                self.phase = Phase::Done;
                effects.push(Effect::PlanAgain(host));
            }
            Input::SpeculationDue => self.speculate(&mut effects),
            Input::Repaired(host) => self.repaired(host, &mut effects),
            Input::DeadlinePassed => {
                let error = self.timeout();
                self.finish(Err(error), &mut effects);
            }
        }
        effects
    }

    fn replied(
        &mut self,
        elapsed: Duration,
        host: HostId,
        reply: Reply,
        effects: &mut Vec<Effect>,
    ) {
        let reconciling = self.needs_data();
        // Ignore a reply to an earlier command: a filtered result lacks rows that the current command needs.
        let is_out_of_date = match &reply {
            Reply::Data(reply) => {
                let wants_keys = |_| matches!(self.phase, Phase::CollectingKeys);
                let has_keys = reply.chosen.as_ref().map(|chosen| chosen.is_keys);
                has_keys != self.command.choice.as_ref().map(wants_keys)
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
        contact.reply = reply;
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

    fn compare(&mut self, effects: &mut Vec<Effect>) {
        let tally = self.tally(false);
        self.received = tally.received();
        let Some(data) = self.first_data() else {
            return;
        };
        if !tally.is_satisfied() {
            return;
        }
        if self.digests_agree(data) {
            let rows = data.clone();
            self.finish(Ok(rows), effects);
        } else {
            self.start_reconciling(effects);
        }
    }

    /// Returns whether every reply so far matches `data`. A single reply agrees with itself.
    fn digests_agree(&self, data: &DataReply) -> bool {
        let mut others = self
            .contacts
            .iter()
            .filter_map(|contact| match &contact.reply {
                Reply::Digest(digest) => Some(*digest),
                Reply::Data(reply) if !std::ptr::eq(reply, data) => {
                    Some(reply.digest(&self.command))
                }
                Reply::Data(_) | Reply::Pending | Reply::Failed(_) => None,
            })
            .peekable();
        if others.peek().is_none() {
            return true;
        }
        let expected = data.digest(&self.command);
        others.all(|digest| digest == expected)
    }

    /// Requests data from every replica that sent a digest. Data already received is kept, unless it was filtered.
    fn start_reconciling(&mut self, effects: &mut Vec<Effect>) {
        self.phase = Phase::Reconciling;
        self.verdict = DigestVerdict::Differed;
        let choice = self.command.choice.as_ref();
        let uses_index = choice.map(|choice| choice.lead().is_some());
        if let Some(uses_index) = uses_index {
            self.fallback = Some(Box::new(Fallback {
                first: self.command.clone(),
                round: 1,
                collected_to: None,
            }));
            if uses_index {
                self.phase = Phase::CollectingKeys;
                self.command.request_candidate_keys();
            } else {
                self.command.remove_filter();
            }
        }
        self.ask_again(uses_index.is_some(), effects);
    }

    /// Takes the union of the candidate keys of replicas that satisfy the level. A matching row that was
    /// acknowledged is a candidate on at least one of them.
    fn collect_keys(&mut self, effects: &mut Vec<Effect>) {
        let tally = self.tally(true);
        self.received = tally.received();
        if !tally.is_satisfied() {
            return;
        }
        let (_, keys) = self.take_data();
        let (command, collected_to) = self.command.of_candidates(&keys);
        (self.command, self.phase) = (command, Phase::Reconciling);
        if let Some(fallback) = &mut self.fallback {
            (fallback.round, fallback.collected_to) = (2, collected_to);
        }
        self.ask_again(true, effects);
    }

    /// Requests data: from every contact that has not failed if the command `is_new`, otherwise from those that
    /// sent a digest.
    fn ask_again(&mut self, is_new: bool, effects: &mut Vec<Effect>) {
        for contact in &mut self.contacts {
            let is_asked = match contact.reply {
                Reply::Digest(_) => true,
                Reply::Data(_) | Reply::Pending => is_new,
                Reply::Failed(_) => false,
            };
            if is_asked {
                contact.reply = Reply::Pending;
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

    fn reconcile(&mut self, effects: &mut Vec<Effect>) {
        let tally = self.tally(true);
        self.received = tally.received();
        if !tally.is_satisfied() {
            return;
        }
        let (hosts, replies) = self.take_data();
        if let [_] = replies.as_slice() {
            let only = replies.into_iter().next().unwrap_or_default();
            return self.finish(Ok(only), effects);
        }
        // R7 resolve: digests agree, or reconcile.
        match merge_replies(&self.command, &replies) {
            Ok(merged) => self.repair(&hosts, merged.reply, merged.repairs, effects),
            Err(corruption) => {
                let error =
                    RequestError::Server(format!("a replica sent a corrupt row: {corruption}"));
                self.finish(Err(error), effects);
            }
        }
    }

    fn repair(
        &mut self,
        hosts: &[HostId],
        merged: DataReply,
        repairs: Vec<Vec<(bytes::Bytes, Vec<quorate_data::Entry>)>>,
        effects: &mut Vec<Effect>,
    ) {
        let lacking: Vec<_> = hosts
            .iter()
            .zip(repairs)
            .filter(|(_, repair)| !repair.is_empty())
            .collect();
        if lacking.is_empty() {
            self.verdict = DigestVerdict::Agreed;
            return self.finish(Ok(merged), effects);
        }
        self.verdict = DigestVerdict::Differed;
        if !self.read_repair || cfg!(feature = "injected-skip-read-repair") {
            return self.finish(Ok(merged), effects);
        }
        let mut holders = Box::new(Tally::new(&self.block_for));
        for contact in &self.contacts {
            let host = contact.replica.host_id;
            let lacks = lacking.iter().any(|(lacking, _)| **lacking == host);
            if hosts.contains(&host) && !lacks {
                holders.count(&contact.replica);
            }
        }
        let mut entries = 0;
        for (host, repair) in lacking {
            entries += repair
                .iter()
                .map(|(_, entries)| entries.len() as u32)
                .sum::<u32>();
            effects.push(Effect::Repair(*host, self.repair_mutations(repair)));
        }
        self.verdict = DigestVerdict::Repaired { entries };
        self.phase = Phase::Repairing { merged, holders };
        self.answer_when_held(effects);
    }

    fn repair_mutations(
        &self,
        repair: Vec<(bytes::Bytes, Vec<quorate_data::Entry>)>,
    ) -> Vec<Mutation> {
        repair
            .into_iter()
            .map(|(key, entries)| Mutation {
                table: self.command.table,
                epoch: self.command.epoch,
                key,
                entries,
            })
            .collect()
    }

    fn repaired(&mut self, host: HostId, effects: &mut Vec<Effect>) {
        let Some(contact) = self.contact(host) else {
            return;
        };
        contact.repaired = true;
        let replica = Arc::clone(&contact.replica);
        if let Phase::Repairing { holders, .. } = &mut self.phase {
            holders.count(&replica);
            self.answer_when_held(effects);
        }
    }

    /// Answers the client once enough replicas hold the merged rows (**CR4**).
    fn answer_when_held(&mut self, effects: &mut Vec<Effect>) {
        if let Phase::Repairing { merged, holders } = &mut self.phase
            && holders.is_satisfied()
        {
            let rows = std::mem::take(merged);
            self.finish(Ok(rows), effects);
        }
    }

    fn failed(
        &mut self,
        elapsed: Duration,
        host: HostId,
        reason: FailureReason,
        effects: &mut Vec<Effect>,
    ) {
        if matches!(self.phase, Phase::Repairing { .. }) {
            return self.repair_failed(elapsed, host, reason, effects);
        }
        let Some(contact) = self.contact(host) else {
            return;
        };
        if !matches!(contact.reply, Reply::Pending) {
            return;
        }
        contact.reply = Reply::Failed(reason);
        contact.took = elapsed;
        self.replace_lost(effects);
        if self.cannot_succeed() {
            let error = self.failure();
            self.finish(Err(error), effects);
        }
    }

    /// Handles the failure of a replica during read repair: reads again from the other contacts and a spare
    /// replica, instead of waiting for the deadline.
    fn repair_failed(
        &mut self,
        elapsed: Duration,
        host: HostId,
        reason: FailureReason,
        effects: &mut Vec<Effect>,
    ) {
        self.phase = Phase::Reconciling;
        for contact in &mut self.contacts {
            if contact.replica.host_id == host {
                contact.reply = Reply::Failed(reason);
                contact.took = elapsed;
            } else if !matches!(contact.reply, Reply::Failed(_)) {
                contact.reply = Reply::Pending;
                effects.push(Effect::AskData(contact.replica.host_id));
            }
        }
        self.replace_lost(effects);
        if self.cannot_succeed() {
            let error = self.failure();
            self.finish(Err(error), effects);
        }
    }

    /// Contacts one spare replica, and more until the level can be satisfied or none is left.
    fn replace_lost(&mut self, effects: &mut Vec<Effect>) {
        self.speculate(effects);
        for _ in 0..self.spare.len() {
            if self.cannot_succeed() {
                self.speculate(effects);
            }
        }
    }

    /// Asks the next spare replica: for a digest when data is there or on its way, else for data.
    fn speculate(&mut self, effects: &mut Vec<Effect>) {
        if self.spare.is_empty() || matches!(self.phase, Phase::Repairing { .. } | Phase::Done) {
            return;
        }
        let replica = self.spare.remove(0);
        let host = replica.host_id;
        let comparing = matches!(self.phase, Phase::Comparing);
        let digest_is_enough = comparing && self.first_data().is_some();
        self.contacts.push(Contact::new(replica));
        effects.push(if digest_is_enough {
            Effect::AskDigest(host)
        } else {
            Effect::AskData(host)
        });
    }

    /// Returns whether the level is out of reach even if all outstanding replies arrive.
    fn cannot_succeed(&self) -> bool {
        let mut best = self.tally(self.needs_data());
        for contact in &self.contacts {
            if matches!(contact.reply, Reply::Pending) {
                best.count(&contact.replica);
            }
        }
        !best.is_satisfied()
    }

    fn data_present(&self) -> bool {
        matches!(self.phase, Phase::Repairing { .. }) || self.first_data().is_some()
    }

    fn failure(&self) -> RequestError {
        let failures: Vec<(String, FailureReason)> = self
            .contacts
            .iter()
            .filter_map(|contact| match contact.reply {
                Reply::Failed(reason) => Some((contact.replica.address.to_string(), reason)),
                Reply::Data(_) | Reply::Digest(_) | Reply::Pending => None,
            })
            .collect();
        if failures
            .iter()
            .all(|(_, reason)| *reason == FailureReason::Timeout)
        {
            return self.timeout();
        }
        let (received, block_for) = self.numbers();
        RequestError::ReadFailure {
            level: self.block_for.level(),
            received,
            block_for,
            data_present: self.data_present(),
            failures,
        }
    }

    /// Returns the timeout error for the current state.
    pub fn timeout(&self) -> RequestError {
        let (received, block_for) = self.numbers();
        let data_present = self.data_present();
        // With data present, enough replies would have completed the read, so always report fewer than were
        // required.
        let received = if data_present {
            received.min(block_for - 1)
        } else {
            received
        };
        RequestError::ReadTimeout {
            level: self.block_for.level(),
            received,
            block_for,
            data_present,
        }
    }

    /// Returns the replies received and required, for the replica set that falls short.
    fn numbers(&self) -> (u32, u32) {
        match self.phase {
            Phase::Comparing => self.tally(false).numbers(),
            Phase::CollectingKeys | Phase::Reconciling => self.tally(true).numbers(),
            Phase::Repairing { .. } | Phase::Done => (self.received, self.block_for.total()),
        }
    }

    fn finish(&mut self, mut outcome: Result<DataReply, RequestError>, effects: &mut Vec<Effect>) {
        assert!(!matches!(self.phase, Phase::Done), "CR1");
        if let Ok(reply) = &mut outcome {
            assert!(self.received >= self.block_for.total(), "CR2");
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

    /// Returns the number of times that the command has changed.
    pub fn round(&self) -> u8 {
        self.fallback.as_ref().map_or(0, |fallback| fallback.round)
    }

    /// Returns the original command, for planning the read again.
    pub fn first_command(&self) -> &ReadCommand {
        self.fallback.as_ref().map_or(&self.command, |it| &it.first)
    }

    /// Returns the share of the replicas that have responded.
    pub fn coverage(&self) -> Coverage {
        let replicas = self.contacts.len() + self.spare.len() + self.down.len();
        Coverage::of(self.received as usize, replicas)
    }

    /// Returns each replica's part in the read, for the receipt.
    pub fn replica_receipts(&self) -> Vec<ReplicaReceipt> {
        let asked = self.contacts.iter().map(|contact| ReplicaReceipt {
            replica: Replica::clone(&contact.replica),
            alive: true,
            asked: true,
            answer: match contact.reply {
                Reply::Pending => None,
                _ if contact.repaired => Some(Answer::Repaired),
                Reply::Data(_) => Some(Answer::Data),
                Reply::Digest(_) => Some(Answer::Digest),
                Reply::Failed(reason) => Some(Answer::Failed(reason)),
            },
            took: contact.took,
        });
        let not_asked = |alive: bool| {
            move |replica: &Arc<Replica>| ReplicaReceipt {
                replica: Replica::clone(replica),
                alive,
                asked: false,
                answer: None,
                took: Duration::ZERO,
            }
        };
        let spare = self.spare.iter().map(not_asked(true));
        let down = self.down.iter().map(not_asked(false));
        asked.chain(spare).chain(down).collect()
    }
}

impl Contact {
    const fn new(replica: Arc<Replica>) -> Self {
        Self {
            replica,
            reply: Reply::Pending,
            took: Duration::ZERO,
            repaired: false,
        }
    }
}

#[cfg(test)]
mod tests;
