//! Gets a round's proposal accepted (steps C6 and C7), commits it, and replies to its requests (step C8).

use super::catch_up::encode_decided;
use super::{Item, RoundContext, Rounds, update_all};
use crate::World;
use crate::context::lag::pending::PendingChange;
use crate::context::peer_calls::FinishedCall;
use crate::coordinator::write_path::{InFlightWrite, ProposalVotes, WriteRequest};
use crate::replica::acceptor::Refusal;
use crate::services::lwt::LwtService;
use crate::services::lwt::request::QueuedRequest;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{Either, select};
use quorate_cluster::Metadata;
use quorate_data::paxos_state::{
    Answer, LeaderRequest, Message, Proposal, Propose, Reply, RequestId, RequestKind,
};
use quorate_data::{EncodedMutation, Mutation};
use quorate_internode::{PeerReply, PeerRequest};
use quorate_lwt::accept::{
    AcceptPhase, AcceptPlan, STALE_VOTE, commit_level, omits_write_of, proposed_requests,
    view_entry_level, vote_in,
};
use quorate_lwt::continuation::OpenRound;
use quorate_lwt::evaluate::RoundReply;
use quorate_lwt::{ReplicaPromise, RequestState, RoundError};
use quorate_types::{Ballot, Deadline, Epoch, ProtocolBug, Token, WriteTimestamp, WriteType};
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

/// The delivery of a chosen proposal to all replicas.
pub(super) struct Commit<W: World> {
    running: Arc<InFlightWrite<W>>,
    /// Whether enough replicas are up for the commit's consistency level, and the proposal's view entries were written
    /// at their consistency level.
    can_meet_level: bool,
    /// The repeated steps whose consistency level this commit cannot confirm.
    unconfirmed: Vec<RequestId>,
    /// The requests whose changes the proposal contains.
    requests: BTreeSet<RequestId>,
    /// Whether an acceptor has already applied the proposal.
    is_readable: bool,
    /// The epoch of the plan of `running`.
    planned: Epoch,
    /// The encoded mutation, and the time at which its round began, for [`Self::restart`].
    decided: Bytes,
    since_millis: u64,
}

impl<W: World> Commit<W> {
    /// Returns whether a movement of a table with a quorum policy has started since the commit was planned. The
    /// leader applies a decided change even under a stale plan, so the movement's repair may have missed it (**QP2**).
    fn is_outdated(&self, metadata: &Metadata, write: &LeaderRequest) -> bool {
        self.planned < metadata.layout.writes
            && metadata
                .replicas_in(write.instance.table, Token::of_key(&write.instance.key))
                .is_some_and(|set| set.has_write_policy())
    }

    /// Delivers the change again under the current metadata. Returns `None` if the write cannot be planned.
    fn restart(&mut self, lwt: &LwtService<W>, write: &LeaderRequest) -> Option<()> {
        let (writer, metadata) = (&lwt.writer, lwt.context.current_metadata());
        let request = WriteRequest {
            write_type: WriteType::Cas,
            ..writer.internal_write_request(&metadata, write.level)
        };
        let table = metadata.table_by_id(write.instance.table)?;
        let decided = EncodedMutation::from(Mutation::decode(self.decided.clone()).ok()?);
        let datacenter: Arc<str> = Arc::from(&*String::from_utf8_lossy(&write.datacenter));
        let (running, can_meet_level) = writer
            .write_decided(
                &request,
                table,
                decided,
                self.since_millis,
                &datacenter,
                None,
            )
            .ok()?;
        (self.running, self.planned) = (running, metadata.epoch);
        self.can_meet_level &= can_meet_level;
        Some(())
    }
}

impl<W: World> Rounds<W> {
    /// Gets a proposal accepted by a majority, and starts its commit on all replicas.
    pub(super) async fn decide(
        &mut self,
        round_context: &RoundContext,
        proposal: Proposal,
        plan: AcceptPlan,
        reproposes: bool,
        items: &[Item<'_>],
        replies: &[RoundReply],
    ) -> Result<Commit<W>, RoundError> {
        let ballot = proposal.ballot;
        let open = OpenRound::of(&proposal, || self.lwt.context.now());
        let decided = encode_decided(&round_context.metadata, &proposal);
        let undecided = (!plan.leader_applies || !plan.others_apply)
            .then(|| EncodedMutation::from(proposal.undecided()));
        let change = |applies: bool| match &undecided {
            Some(undecided) if !applies => undecided,
            _ => &decided,
        };
        let bytes = change(false).encoded_len().max(decided.encoded_len());
        self.check_size(items, bytes, reproposes)?;
        let write = items
            .iter()
            .map(|item| &item.queued.request)
            .find(|request| request.kind.has_commit_level());
        let are_views_written = self
            .write_view_entries(round_context, &proposal, write)
            .await?;
        let requests = proposed_requests(&proposal);
        mark_proposed(&requests, items)?; // CD2

        // If the round fails from here on, some replicas may have applied rows that no write delivers to the others.
        let has_rows = !proposal.rows.entries.is_empty();
        let pending = self
            .lwt
            .context
            .lag
            .pending_change(decided.table, decided.token());

        // C6 Accept on this node first.
        let (replica, own) = (&self.lwt.replica, change(plan.leader_applies).clone());
        if let Err(refusal) = replica
            .acceptor()
            .propose(replica, self.instance.clone(), ballot, own)
            .await
        {
            if !plan.leader_applies || !has_rows {
                pending.finish();
            }
            if let Refusal::Failed(why) = refusal {
                tracing::debug!(why, "the leader failed to accept its own proposal");
                return Err(RoundError::Behind(vec![self.lwt.context.me()]));
            }
            return Err(refusal.into());
        }
        self.step_done(items);

        // C7 Propose. A replica that forms a majority with this node applies the change at once.
        let until = Deadline(
            self.lwt
                .context
                .now()
                .after(self.lwt.context.live.longer_write_timeout()),
        );
        let votes = self.send_proposal(round_context, ballot, change(plan.others_apply), until);
        if plan.leader_applies {
            votes.add_own_acceptance(self.lwt.context.me());
        }
        let voted = self.vote(round_context, ballot, &votes, items).await;
        self.has_failed_vote = matches!(voted, Err(RoundError::Failed(_)));
        if let Err(error) = voted {
            if plan.others_apply && has_rows {
                self.abandon(pending, votes);
            } else {
                // Any rows become readable only through a later round, which tracks them itself.
                pending.finish();
            }
            return Err(error);
        }
        for (item, reply) in items.iter().zip(replies) {
            item.queued.with_state(|state| state.on_chosen(reply));
        }
        self.step_done(items);
        // A replica that has accepted only the undecided form must be sent the change.
        let applying = plan.others_apply.then_some(&votes);
        let mut commit =
            self.start_commit(round_context, ballot, decided, write, applying, until)?;
        pending.finish();
        commit.can_meet_level &= are_views_written;
        for request in items.iter().map(|item| &item.queued.request) {
            if omits_write_of(&proposal, request, &round_context.metadata) {
                commit.unconfirmed.push(request.id);
            }
        }
        (commit.requests, commit.is_readable) = (requests, plan.others_apply);
        self.last = open.map(|open| (open, Arc::clone(&commit.running)));
        Ok(commit)
    }

    /// Gives up a proposal that acceptors apply at once. It stays pending until the last call has ended, because a repair
    /// that begins earlier could miss its rows.
    #[cold]
    pub(super) fn abandon(&self, pending: PendingChange, votes: Arc<ProposalVotes>) {
        self.lwt.context.world.spawn(async move {
            while votes.next().await.is_some() {}
            drop(pending);
        });
    }

    /// Ends the round if its proposal is too large.
    fn check_size(
        &mut self,
        items: &[Item<'_>],
        bytes: usize,
        reproposes: bool,
    ) -> Result<(), RoundError> {
        let bytes_max = self.lwt.context.config.mutation_bytes_max;
        let Err(oversized) = self
            .state
            .check_size(bytes, bytes_max, items.len(), reproposes)
        else {
            return Ok(());
        };
        if let ([only], Some(reason)) = (items, oversized.rejection) {
            if only.has_statements() {
                only.queued.with_state(|state| state.forbid(reason));
            } else {
                // A Commit has checked the sizes, unless the nodes have different limits. Fail instead of looping.
                only.queued.refuse(Answer::Failed(reason));
            }
        }
        Err(RoundError::Changed)
    }

    /// Writes the view entries for a proposal's rows. Returns whether they have reached their consistency level.
    async fn write_view_entries(
        &self,
        round_context: &RoundContext,
        proposal: &Proposal,
        write: Option<&LeaderRequest>,
    ) -> Result<bool, RoundError> {
        let metadata = &round_context.metadata;
        if metadata
            .keyspaces
            .directory()
            .views_of(round_context.table.id)
            .is_empty()
        {
            return Ok(true);
        }
        let level = view_entry_level(write, &self.lwt.context.identity().datacenter);
        let written = self.lwt.writer.write_entries_for_proposal(
            metadata,
            &self.instance,
            &proposal.rows,
            level,
        );
        let written = Box::pin(written).await;
        written.map_err(|error| RoundError::Failed(error.to_string()))
    }

    /// Sends a proposal to the other live replicas, and returns their votes.
    pub(super) fn send_proposal(
        &self,
        round_context: &RoundContext,
        ballot: Ballot,
        change: &EncodedMutation,
        until: Deadline,
    ) -> Arc<ProposalVotes> {
        let message = Message::Propose(Propose {
            instance: self.instance.clone(),
            ballot,
            mutation: change.bytes().clone(),
        });
        let message = message.encode();
        let votes = Arc::new(ProposalVotes::default());
        for &host in &round_context.others {
            votes.add(host);
            let votes = Arc::clone(&votes);
            let context = Arc::clone(&self.lwt.context);
            let on_reply = move |call: FinishedCall| {
                let vote = match call.check(&context.calls).0 {
                    Ok(PeerReply::Lwt(reply)) => {
                        Reply::decode(&reply).ok().as_ref().and_then(vote_in)
                    }
                    Err(failure) if failure.is_stale => Some(STALE_VOTE),
                    _ => None,
                };
                votes.record(host, vote);
            };
            let request = PeerRequest::Lwt(message.clone());
            self.lwt
                .context
                .calls
                .ask_peer_then(host, request, until, None, None, on_reply);
        }
        votes
    }

    /// Waits for votes until a majority has accepted.
    async fn vote(
        &self,
        round_context: &RoundContext,
        ballot: Ballot,
        votes: &ProposalVotes,
        items: &[Item<'_>],
    ) -> Result<(), RoundError> {
        let mut phase = AcceptPhase::new(&round_context.voters.electorate, ballot);
        let me = self.lwt.context.me();
        update_all(items, |state| {
            state.on_vote_started(me, round_context.others.len());
        });
        while !phase.is_chosen()? {
            let next = if phase.has_setback(self.has_failed_vote) {
                Box::pin(self.after_setback(votes.awaited(), votes.next())).await
            } else {
                votes.next().await
            };
            let Some((host, vote)) = next else {
                return Err(phase.failure());
            };
            if phase.on_vote(host, vote) {
                update_all(items, |state| state.on_accepted(host));
            }
        }
        Ok(())
    }

    /// Starts to deliver a chosen proposal as an ordinary write. The replicas in `applying` apply it by accepting.
    pub(super) fn start_commit(
        &self,
        round_context: &RoundContext,
        ballot: Ballot,
        decided: EncodedMutation,
        write: Option<&LeaderRequest>,
        applying: Option<&Arc<ProposalVotes>>,
        deadline: Deadline,
    ) -> Result<Commit<W>, RoundError> {
        let lwt = &self.lwt;
        let request = WriteRequest {
            write_type: WriteType::Cas,
            timestamp: WriteTimestamp::saturating(i64::try_from(ballot.micros).unwrap_or(i64::MAX)),
            deadline,
            ..lwt
                .writer
                .internal_write_request(&round_context.metadata, commit_level(write))
        };
        let datacenter = write.map(|write| String::from_utf8_lossy(&write.datacenter));
        let datacenter = Arc::from(
            datacenter
                .as_deref()
                .unwrap_or(&lwt.context.identity().datacenter),
        );
        let (table, since) = (&round_context.table, round_context.since_millis);
        let encoded = decided.bytes().clone();
        let started =
            lwt.writer
                .write_decided(&request, table, decided, since, &datacenter, applying);
        let (running, can_meet_level) =
            started.map_err(|error| RoundError::Failed(error.to_string()))?;
        Ok(Commit {
            running,
            can_meet_level,
            unconfirmed: Vec::new(),
            requests: BTreeSet::new(),
            is_readable: true,
            planned: round_context.metadata.epoch,
            decided: encoded,
            since_millis: since,
        })
    }

    /// Replies to the requests of a chosen proposal. Completes when this node has applied it.
    pub(super) async fn reply(
        &self,
        metadata: &Metadata,
        promises: &[ReplicaPromise],
        commit: Commit<W>,
        items: &[Item<'_>],
        replies: Vec<RoundReply>,
    ) {
        if !commit.is_readable
            && replies
                .iter()
                .any(|reply| matches!(reply, RoundReply::Rows(_) | RoundReply::Step(_)))
        {
            // The rows may include the proposal, which a later read in the client's session must find on a replica.
            commit.running.done_locally().await;
        }
        let mut applied = Vec::new();
        for (item, reply) in items.iter().zip(replies) {
            match reply {
                RoundReply::Applied if commit.requests.contains(&item.queued.request.id) => {
                    applied.push(Arc::clone(item.queued));
                }
                RoundReply::Step(result) if result.is_proposed() => {
                    applied.push(Arc::clone(item.queued));
                }
                other => item.reply(metadata, promises, other),
            }
        }
        let running = Arc::clone(&commit.running);
        let answered = reply_applied(self.lwt.clone(), commit, applied);
        // The next round must find the change applied locally, even if the clients still wait for other replicas.
        let here = pin!(running.done_locally());
        match select(answered.boxed(), here).await {
            Either::Left(((), here)) => here.await,
            Either::Right(((), answered)) => self.lwt.context.world.spawn(answered),
        }
    }
}

/// Marks the requests of a proposal as proposed. Fails if one of them has already been answered.
fn mark_proposed(ids: &BTreeSet<RequestId>, items: &[Item<'_>]) -> Result<(), RoundError> {
    let mut proposed = items
        .iter()
        .filter(|item| ids.contains(&item.queued.request.id));
    if proposed.all(|item| item.queued.with_state(RequestState::propose)) {
        Ok(())
    } else {
        Err(RoundError::Changed)
    }
}

/// C8 Reply to the applied requests once their consistency level is reached. The state machine of ordinary
/// writes counts the acknowledgements.
async fn reply_applied<W: World>(
    lwt: Arc<LwtService<W>>,
    mut commit: Commit<W>,
    applied: Vec<Arc<QueuedRequest>>,
) {
    // All writes of a round have the same level, but SETTLE has its own.
    let writes = applied.iter().map(|one| &one.request);
    let write = writes.min_by_key(|request| matches!(request.kind, RequestKind::Settle));
    let proposed = commit.planned;
    let (is_level_met, layout) = loop {
        let is_acknowledged = commit.running.answered().await.is_ok();
        let metadata = lwt.context.peek();
        let Some(write) = write.filter(|write| commit.is_outdated(&metadata, write)) else {
            // The leader applies a decided change even after it has confirmed an empty outbox.
            let may_be_discarded = write
                .is_some_and(|write| metadata.may_discard_changes(write.instance.table, proposed))
                && !ProtocolBug::AcknowledgeAfterDrain.is_injected();
            break (
                is_acknowledged && commit.can_meet_level && !may_be_discarded,
                metadata.layout.changed,
            );
        };
        if commit.restart(&lwt, write).is_none() {
            break (false, metadata.layout.changed);
        }
    };
    let (holders, block_for) = (commit.running.holders(), commit.running.block_for());
    for one in applied {
        let is_confirmed = !commit.unconfirmed.contains(&one.request.id);
        let now = (is_confirmed && one.request.epoch >= layout).then(|| lwt.context.now());
        let is_level_met = is_level_met && is_confirmed;
        one.answer(|state| state.on_committed(now, &holders, block_for, is_level_met));
    }
}
