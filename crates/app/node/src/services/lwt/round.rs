//! Runs the Paxos rounds of a partition's leader (steps C4 to C8). Each round uses one ballot for a batch of requests.
//!
//! The decisions are made by the state machines of [`quorate_lwt`]. This module and its children send the messages,
//! wait, and execute the decisions: `bind` binds the statements, `prepare` and `reconcile` are step C4, `evaluate` is
//! C5, and `propose` is C6 to C8. If a round is preempted or gets too few replies, the next round retries its requests with
//! the same ids. `transactions` binds and evaluates a Commit, `continuation` runs the steps of transactions that need no
//! prepare phase, and `catch_up` passes the last decided change to the replicas that lack it.

mod bind;
mod catch_up;
mod continuation;
mod deletions;
mod evaluate;
mod images;
mod memory;
mod prepare;
mod propose;
mod reconcile;
mod transactions;

use super::request::QueuedRequest;
use super::{LwtService, shortfall};
use crate::World;
use crate::replica::acceptor::Refusal;
use bytes::Bytes;
use futures_util::future::poll_immediate;
use quorate_cluster::{Metadata, Replica, TableSchema};
use quorate_data::paxos_state::{
    Answer, Lock, Message, PaxosInstance, Reply, RequestId, RequestKind, RoundReport,
};
use quorate_data::read::Charge;
use quorate_internode::{PeerReply, PeerRequest};
use quorate_lwt::accept::{AcceptPlan, only_locks};
use quorate_lwt::evaluate::{RoundReply, Snapshot};
use quorate_lwt::extracts::disputed_reads;
use quorate_lwt::leader::{Backoff, LeaderState, Proximity, Reaction};
use quorate_lwt::prepare::merge_reads;
use quorate_lwt::steps::ends_transactions;
use quorate_lwt::{Promises, ReplicaPromise, RequestState, RoundError, Voters};
use quorate_query::{Conditional, Transaction};
use quorate_types::{Deadline, Epoch, HostId, ProtocolBug, RequestError, Token};
use std::pin::pin;
use std::sync::Arc;

impl From<Refusal> for RoundError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Preempted(ballot) => Self::Preempted(ballot),
            Refusal::Stale(host) => Self::Outdated(host),
            Refusal::OverLimit(why) => Self::OverLimit(why),
            Refusal::Failed(why) => Self::Failed(why),
        }
    }
}

/// Runs the rounds of one partition.
pub(super) struct Rounds<W: World> {
    lwt: Arc<LwtService<W>>,
    instance: PaxosInstance,
    state: LeaderState,
    /// The partition's lock according to the last evaluation.
    held: Option<Lock>,
    last: Option<continuation::LastRound<W>>,
    /// Whether the last vote ended without a majority, although no higher ballot was promised.
    has_failed_vote: bool,
    /// Whether the requests being served have waited for a batch of Forgets.
    pub(super) is_in_batch: bool,
}

/// A request in a round.
struct Item<'r> {
    queued: &'r Arc<QueuedRequest>,
    statements: BoundStatements<'r>,
    /// The indexes of its reads among those of the round.
    reads: Vec<usize>,
    /// Encoded read commands for the ranges that it deletes.
    deletions: Vec<Bytes>,
}

/// The statements of a request, bound to their values.
enum BoundStatements<'r> {
    /// A read, a swap, or a step that runs no statements.
    None,
    Conditional(Conditional<'r>),
    Commit(Box<Transaction<'r>>),
}

/// The metadata and replicas of one round.
struct RoundContext {
    metadata: Arc<Metadata>,
    table: Arc<TableSchema>,
    voters: Voters,
    /// The live voters other than this node, nearest first.
    others: Vec<HostId>,
    /// The start of the round in milliseconds since 1970.
    since_millis: u64,
}

impl<W: World> Rounds<W> {
    pub(super) fn new(lwt: Arc<LwtService<W>>, instance: PaxosInstance) -> Self {
        Self {
            lwt,
            instance,
            state: LeaderState::default(),
            held: None,
            last: None,
            has_failed_vote: false,
            is_in_batch: false,
        }
    }

    /// Runs rounds until every request is answered or must wait for a lock. Returns the latter, and the lock.
    pub(super) async fn serve(
        &mut self,
        mut requests: Vec<Arc<QueuedRequest>>,
    ) -> (Vec<Arc<QueuedRequest>>, Option<Lock>) {
        let (mut backoff, mut blocked) = (Backoff::default(), Vec::new());
        loop {
            let begun = self.lwt.context.now();
            requests.retain(|one| one.is_open(begun));
            for one in &requests {
                one.hold_rows(Charge::default());
            }
            blocked
                .extend(requests.extract_if(.., |one| one.with_state(RequestState::take_blocked)));
            if requests.is_empty() {
                return (blocked, self.held.take());
            }
            let epoch = self.lwt.context.epoch();
            let Err(error) = self.round(&requests).await else {
                continue;
            };
            if matches!(&error, RoundError::Behind(hosts) if hosts.contains(&self.lwt.context.me()))
            {
                self.resign(&requests);
            }
            let reaction = self.state.on_error(error, requests.len());
            let backs_off = reaction.backs_off();
            self.react(reaction, &requests, epoch).await;
            if backs_off {
                let took = self.lwt.context.now().since(begun);
                let pause = backoff.pause(took, self.lwt.context.world.random());
                self.lwt.context.world.sleep(pause).await;
            }
        }
    }

    /// Executes the reaction to a failed round that began at `epoch`.
    async fn react(&self, reaction: Reaction, requests: &[Arc<QueuedRequest>], epoch: Epoch) {
        match reaction {
            Reaction::Retry | Reaction::BackOff(None) => {}
            Reaction::BackOff(Some(why)) => tracing::debug!(why, "a Paxos round failed"),
            Reaction::FetchMetadata(host) => {
                self.lwt
                    .metadata_service
                    .catch_up_to(host, epoch.next())
                    .await;
            }
            Reaction::RefuseFirst(answer) => {
                if let Some(first) = requests.first() {
                    first.refuse(answer);
                }
            }
            Reaction::RefuseAll(answer) => refuse_all(requests, &answer),
            Reaction::Contend(competitor) => {
                for one in requests {
                    one.with_state(RequestState::on_contention);
                    one.return_to_usual_leader();
                }
                self.hand_over(requests, competitor);
            }
        }
    }

    /// Gives up requests after a local write has failed, if the other replicas are a majority.
    #[cold]
    fn resign(&self, requests: &[Arc<QueuedRequest>]) {
        let context = self.round_context();
        if context.is_ok_and(|context| context.others.len() >= context.voters.needed() as usize) {
            for one in requests {
                one.answer(RequestState::on_leader_unwritable);
            }
        }
    }

    /// Redirects requests to a competing leader, if it takes precedence over this node.
    fn hand_over(&self, requests: &[Arc<QueuedRequest>], competitor: HostId) {
        let lwt = &self.lwt;
        let Ok(voters) = Voters::of(&lwt.context.current_metadata(), &self.instance) else {
            return;
        };
        let competitor = voters.leader_behind(competitor);
        let is_healthy = |host| lwt.is_healthy(host, &self.instance);
        if voters.should_hand_over(lwt.context.me(), competitor, is_healthy) {
            for one in requests {
                one.answer(|state| state.hand_over(competitor));
            }
        }
    }

    fn round_context(&self) -> Result<RoundContext, RequestError> {
        let lwt = &self.lwt;
        let metadata = lwt.context.current_metadata();
        let voters = Voters::of(&metadata, &self.instance)?;
        let table = metadata.table_by_id(self.instance.table);
        let table =
            table.ok_or_else(|| RequestError::Invalid("the table has been dropped".to_owned()))?;
        let me = lwt.context.me();
        let is_up = lwt.context.liveness_for(table.id);
        let thread = quorate_internode::thread_number();
        let proximity = |one: &Replica| Proximity {
            is_impaired: lwt.context.health.is_impaired(one.host_id)
                || lwt.context.silence.contains(one.host_id),
            is_remote: one.datacenter != lwt.context.identity().datacenter,
            latency_micros: lwt.context.latencies.mean_micros(thread, one.host_id) as u64,
        };
        let others = self
            .state
            .contact_order(&voters, |host| host != me && is_up(host), proximity);
        Ok(RoundContext {
            table: Arc::clone(table),
            metadata,
            others,
            voters,
            since_millis: lwt.context.clock.write_millis(),
        })
    }

    /// Rejects the requests that this node cannot lead, or for which too few replicas are up.
    fn check_available(
        &self,
        round_context: &RoundContext,
        requests: &[Arc<QueuedRequest>],
    ) -> Result<(), RoundError> {
        let RoundContext {
            metadata,
            table,
            voters,
            others,
            ..
        } = round_context;
        let me = self.lwt.context.me();
        if !voters.electorate.contains(me) {
            let why = "this node is not a replica of the partition".to_owned();
            refuse_all(requests, &Answer::Failed(why.clone()));
            return Err(RoundError::Failed(why));
        }
        if let Some(unavailable) = voters.unavailable(&self.instance, me, others) {
            for one in requests {
                one.answer(|state| state.refuse_unless_proposed(unavailable.clone()));
            }
            return Err(RoundError::Failed("too few replicas are up".to_owned()));
        }
        let (writer, key) = (&self.lwt.writer, &self.instance.key);
        for one in requests {
            let kind = &one.request.kind;
            if ends_transactions(kind) {
                continue;
            }
            if table.is_transactional() && self.instance.datacenter.is_some() {
                // The mode was enabled after the request was planned.
                one.refuse(Answer::NotApplied(RoundReport::default()));
            }
            if !kind.has_commit_level() {
                continue;
            }
            let datacenter = Arc::from(String::from_utf8_lossy(&one.request.datacenter).as_ref());
            if let Err(error) =
                writer.plan_commit(metadata, table, key, one.request.level, &datacenter)
            {
                one.answer(|state| state.on_commit_impossible(&error));
            }
        }
        Ok(())
    }

    /// Runs one round. Requests that it does not answer stay open for the next.
    async fn round(&mut self, requests: &[Arc<QueuedRequest>]) -> Result<(), RoundError> {
        let round_context = match self.round_context() {
            Ok(round_context) => round_context,
            Err(error) => {
                refuse_all(requests, &Answer::Invalid(error.to_string()));
                return Ok(());
            }
        };
        self.check_available(&round_context, requests)?;
        if let Some(proposal) = self.take_continuation(&round_context, requests)
            && let [only] = requests
        {
            return Box::pin(self.continue_round(&round_context, proposal, only)).await;
        }
        let epoch = round_context.metadata.epoch;
        let (items, reads) = self.bind(requests, &round_context.metadata);
        if !self.state.needs_round(items.len()) {
            return Ok(());
        }
        let deletions: Vec<Bytes> = items
            .iter()
            .flat_map(|item| &item.deletions)
            .cloned()
            .collect();
        let deleted = if deletions.is_empty() {
            0
        } else {
            Box::pin(self.newest_deleted(&round_context, deletions)).await?
        };
        let clock = u64::try_from(self.lwt.context.clock.next_timestamp().micros()).unwrap_or(0);
        // TC4
        let clock = items.iter().fold(clock.max(deleted), |clock, item| {
            match &item.queued.request.kind {
                RequestKind::Step(request) => clock.max(request.after),
                _ => clock,
            }
        });
        let ids: Vec<RequestId> = items.iter().map(|item| item.queued.request.id).collect();
        let round_ballot = self.state.ballot(self.lwt.context.me(), clock, &ids)?;
        let ballot = round_ballot.ballot;

        // C4 Prepare.
        let mut promises = self
            .prepare(&round_context, round_ballot, &ids, &reads, requests)
            .await?;
        let disputed = disputed_reads(&reads, &mut promises);
        if !disputed.is_empty() {
            let disputed = (reads.as_slice(), disputed.as_slice());
            Box::pin(self.reconcile(&round_context, round_ballot, disputed, &mut promises)).await?;
        }
        let commands: Vec<_> = reads.into_iter().map(|read| read.command).collect();
        let needed = round_context.voters.needed();
        update_all(&items, |state| state.on_prepared(ballot, &promises, needed));
        self.step_done(&items);
        let (merged, repairs) = merge_reads(round_context.table.id, epoch, &commands, &promises)?;
        memory::charge_rows(&self.lwt.row_memory, &items, &commands, &promises, &merged)?;
        self.repair(repairs).await?;

        // C5 Evaluate the conditions.
        let snapshot = Snapshot {
            electorate: &round_context.voters.electorate,
            promises: Promises(&promises),
            commands: &commands,
            merged: &merged,
            gate: self.gate(&round_context),
        };
        let (replies, change) =
            self.evaluate(&round_context, snapshot, &items, round_ballot.before)?;
        self.step_done(&items);
        let Some(mut change) = change else {
            for (item, reply) in items.iter().zip(replies) {
                item.reply(&round_context.metadata, &promises, reply);
            }
            self.state.on_read_only_round();
            return Ok(());
        };
        if round_context.table.options.cdc_images.is_enabled() && change.rows.has_changes() {
            Box::pin(self.add_images(&round_context, ballot, &promises, &mut change)).await?;
        }
        let (undecided, lacking) = Promises(&promises).open_changes();
        let kinds = items.iter().map(|item| &item.queued.request.kind);
        let plan = if only_locks(kinds, undecided, lacking) {
            debug_assert!(
                change.rows.entries.is_empty() && change.evaluated.is_empty(),
                "TX4: a proposal with rows or outcomes is decided before it is chosen"
            );
            AcceptPlan::DECIDED_AT_ONCE
        } else {
            AcceptPlan::new(&round_context.voters, self.lwt.context.me())
        };
        let reproposal = self
            .reproposal(&round_context.metadata, undecided, lacking, &promises)
            .await?;
        let reproposes = !reproposal.is_empty();
        let proposal = reproposal.into_proposal(ballot, change);

        let commit = self
            .decide(&round_context, proposal, plan, reproposes, &items, &replies)
            .await?;
        self.reply(&round_context.metadata, &promises, commit, &items, replies)
            .await;
        self.state.on_committed();
        Ok(())
    }

    /// Asks one replica. Returns `None` if it gives no valid reply, or is silent while the round can do without it.
    async fn ask_replica(
        &self,
        host: HostId,
        message: &Message,
        until: Deadline,
    ) -> Result<Option<Reply>, RoundError> {
        let context = &self.lwt.context;
        let request = PeerRequest::Lwt(message.encode());
        let call = pin!(context.calls.ask_peer(host, request, until));
        let can_bypass = || self.lwt.can_bypass(&self.instance, host, &[]);
        match context.silence.unless(call, can_bypass).await {
            Some(Ok(PeerReply::Lwt(reply))) => Ok(Reply::decode(&reply).ok()),
            Some(Err(failure)) if failure.is_stale => Err(RoundError::Outdated(host)),
            _ => Ok(None),
        }
    }

    /// Waits for the `next` reply in a phase that a replica has refused, or in which a call has failed. Returns `None`
    /// once all `awaited` replicas are silent, because the next round can try the other replica again.
    async fn after_setback<T>(
        &self,
        awaited: Vec<HostId>,
        next: impl Future<Output = Option<T>>,
    ) -> Option<T> {
        let mut next = pin!(next);
        if let Some(arrived) = poll_immediate(next.as_mut()).await {
            return arrived;
        }
        let is_silent = |host: &HostId| self.lwt.can_bypass(&self.instance, *host, &[]);
        let silence = &self.lwt.context.silence;
        silence
            .unless(next, || awaited.iter().all(is_silent))
            .await?
    }

    /// Records the time at which a step finished.
    fn step_done(&self, items: &[Item<'_>]) {
        let now = self.lwt.context.now();
        update_all(items, |state| state.on_step_done(now));
    }
}

impl<'r> Item<'r> {
    /// Returns whether the request runs statements, which is true of an LWT and of a Commit.
    const fn has_statements(&self) -> bool {
        !matches!(self.statements, BoundStatements::None)
    }

    /// Returns the bound statements, if the request is an LWT.
    const fn conditional(&self) -> Option<&Conditional<'r>> {
        match &self.statements {
            BoundStatements::Conditional(conditional) => Some(conditional),
            _ => None,
        }
    }

    /// Sends the request its reply from a successful round that commits nothing for it.
    fn reply(&self, metadata: &Metadata, promises: &[ReplicaPromise], reply: RoundReply) {
        if reply == RoundReply::Applied && self.queued.request.kind.has_commit_level() {
            self.reply_applied_earlier(metadata, promises);
        } else {
            self.queued.answer(|state| state.on_round_done(reply));
        }
    }

    /// Answers a write that an earlier round has applied. It is known only to be on the replicas that have promised,
    /// and is not acknowledged if its table requires more than a majority (**QP2**), or if its change may have been discarded.
    #[cold]
    fn reply_applied_earlier(&self, metadata: &Metadata, promises: &[ReplicaPromise]) {
        let request = &self.queued.request;
        let instance = &request.instance;
        let serial_scope = instance.datacenter.as_deref().map(String::from_utf8_lossy);
        let set = metadata.replicas_in(instance.table, Token::of_key(&instance.key));
        let is_policy_met =
            set.is_none_or(|set| set.majority_satisfies_policy(serial_scope.as_deref()));
        let may_be_discarded = metadata.may_discard_changes(instance.table, request.epoch)
            && !ProtocolBug::FindAppliedAfterDrain.is_injected();
        let can_acknowledge = is_policy_met && !may_be_discarded;
        let holders: Vec<HostId> = promises.iter().map(|one| one.host).collect();
        let datacenter = Arc::from(&*String::from_utf8_lossy(&request.datacenter));
        let shortfall = shortfall(metadata, instance, request.level, &datacenter, &holders);
        self.queued
            .answer(|state| state.on_applied_earlier(holders, shortfall, can_acknowledge));
    }
}

/// Passes an event to the state machine of each request in a round.
fn update_all(items: &[Item<'_>], event: impl Fn(&mut RequestState)) {
    for item in items {
        item.queued.with_state(&event);
    }
}

fn refuse_all(requests: &[Arc<QueuedRequest>], answer: &Answer) {
    for one in requests {
        one.refuse(answer.clone());
    }
}

#[cfg(test)]
mod tests;
