//! Gets a round's proposal accepted (steps C6 and C7), commits it, and replies to its requests (step C8).

use super::{Item, RoundContext, Rounds, update_all};
use crate::World;
use crate::coordinator::write_path::{InFlightWrite, PendingVotes, WriteRequest};
use crate::services::lwt::LwtService;
use crate::services::lwt::request::QueuedRequest;
use futures_util::future::{Either, select};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorate_data::EncodedMutation;
use quorate_data::paxos_state::{LeaderRequest, Message, Proposal, Propose, Reply};
use quorate_internode::{PeerReply, PeerRequest};
use quorate_lwt::accept::{
    AcceptPhase, AcceptPlan, commit_level, proposed_requests, view_entry_level, vote_in,
};
use quorate_lwt::evaluate::RoundReply;
use quorate_lwt::{RequestState, RoundError};
use quorate_paxos::ProposeReply;
use quorate_types::{Ballot, Deadline, WriteTimestamp, WriteType};
use std::future::ready;
use std::pin::pin;
use std::sync::Arc;

/// The delivery of a chosen proposal to all replicas.
pub(super) struct Commit<W: World> {
    running: Arc<InFlightWrite<W>>,
    /// Whether enough replicas are up for the commit's consistency level, and the proposal's view entries were written
    /// at their consistency level.
    can_meet_level: bool,
}

impl<W: World> Rounds<W> {
    /// Gets a proposal accepted by a majority, and starts its commit on all replicas.
    pub(super) async fn decide(
        &mut self,
        round_context: &RoundContext,
        proposal: Proposal,
        items: &[Item<'_>],
        replies: &[RoundReply],
    ) -> Result<Commit<W>, RoundError> {
        let ballot = proposal.ballot;
        let undecided = EncodedMutation::from(proposal.undecided());
        let decided = EncodedMutation::from(proposal.decided());
        let bytes = undecided.bytes().len().max(decided.bytes().len());
        self.check_size(items, bytes, !proposal.reproposed.is_empty())?;
        let write = items.iter().find(|item| item.conditional.is_some());
        let write = write.map(|item| &item.queued.request);
        let are_views_written = self
            .write_view_entries(round_context, &proposal, write)
            .await?;
        mark_proposed(&proposal, items)?; // CD2
        let plan = AcceptPlan::new(&round_context.voters, self.lwt.me());
        let change = |applies| if applies { &decided } else { &undecided };

        // C6 Accept on this node first.
        let (replica, own) = (self.lwt.replica(), change(plan.leader_applies).clone());
        replica
            .acceptor()
            .propose(replica, self.instance.clone(), ballot, own)
            .await?;
        self.step_done(items);

        // C7 Propose. A replica that forms a majority with this node applies the change at once.
        let until = Deadline(self.lwt.now().after(self.lwt.config().write_timeout));
        let mut accepting =
            self.send_proposal(round_context, ballot, change(plan.others_apply), until);
        if plan.leader_applies {
            accepting.insert(
                self.lwt.me(),
                ready(Some(ProposeReply::Accept)).boxed().shared(),
            );
        }
        self.vote(round_context, ballot, &accepting, items).await?;
        for (item, reply) in items.iter().zip(replies) {
            item.queued.with_state(|state| state.on_chosen(reply));
        }
        self.step_done(items);
        if !plan.others_apply {
            // The replicas have accepted the change but have not applied it.
            accepting.clear();
        }
        let mut commit =
            self.start_commit(round_context, ballot, decided, write, accepting, until)?;
        commit.can_meet_level &= are_views_written;
        Ok(commit)
    }

    /// Ends the round if its proposal is too large.
    fn check_size(
        &mut self,
        items: &[Item<'_>],
        bytes: usize,
        reproposes: bool,
    ) -> Result<(), RoundError> {
        let bytes_max = self.lwt.config().mutation_bytes_max;
        let Err(oversized) = self
            .state
            .check_size(bytes, bytes_max, items.len(), reproposes)
        else {
            return Ok(());
        };
        if let ([only], Some(reason)) = (items, oversized.rejection) {
            only.queued.with_state(|state| state.forbid(reason));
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
        if metadata.views_of(round_context.table.id).is_empty() {
            return Ok(true);
        }
        let level = view_entry_level(write, &self.lwt.identity().datacenter);
        let written = self.lwt.writer().write_entries_for_proposal(
            metadata,
            &self.instance,
            &proposal.rows,
            level,
        );
        let written = Box::pin(written).await;
        written.map_err(|error| RoundError::Failed(error.to_string()))
    }

    /// Sends a proposal to the other live replicas, and returns a future for the vote of each.
    fn send_proposal(
        &self,
        round_context: &RoundContext,
        ballot: Ballot,
        change: &EncodedMutation,
        until: Deadline,
    ) -> PendingVotes {
        let message = Message::Propose(Propose {
            instance: self.instance.clone(),
            ballot,
            mutation: change.bytes().clone(),
        });
        let message = message.encode();
        let mut accepting = PendingVotes::new();
        for host in &round_context.others {
            let asked = self
                .lwt
                .ask_peer(*host, PeerRequest::Lwt(message.clone()), until);
            let vote = async move {
                let Ok(PeerReply::Lwt(reply)) = asked.await else {
                    return None;
                };
                vote_in(&Reply::decode(&reply).ok()?)
            };
            accepting.insert(*host, vote.boxed().shared());
        }
        accepting
    }

    /// Waits for votes until a majority has accepted.
    async fn vote(
        &self,
        round_context: &RoundContext,
        ballot: Ballot,
        accepting: &PendingVotes,
        items: &[Item<'_>],
    ) -> Result<(), RoundError> {
        let mut phase = AcceptPhase::new(&round_context.voters.electorate, ballot);
        let votes = accepting.iter().map(|(host, vote)| {
            let (host, vote) = (*host, vote.clone());
            async move { (host, vote.await) }
        });
        let mut votes: FuturesUnordered<_> = votes.collect();
        let me = self.lwt.me();
        update_all(items, |state| state.on_vote_started(me, accepting.len()));
        while !phase.is_chosen()? {
            let Some((host, vote)) = votes.next().await else {
                return Err(phase.failure());
            };
            if phase.on_vote(host, vote) {
                update_all(items, |state| state.on_accepted(host));
            }
        }
        Ok(())
    }

    /// Starts to deliver a chosen proposal as an ordinary write. The replicas in `accepting` apply it by accepting.
    fn start_commit(
        &self,
        round_context: &RoundContext,
        ballot: Ballot,
        decided: EncodedMutation,
        write: Option<&LeaderRequest>,
        accepting: PendingVotes,
        deadline: Deadline,
    ) -> Result<Commit<W>, RoundError> {
        let lwt = &self.lwt;
        let request = WriteRequest {
            metadata: round_context.metadata.clone(),
            level: commit_level(write),
            write_type: WriteType::Cas,
            timestamp: WriteTimestamp::saturating(i64::try_from(ballot.micros).unwrap_or(i64::MAX)),
            started: lwt.now(),
            deadline,
            wants_receipt: false,
        };
        let datacenter = write.map(|write| String::from_utf8_lossy(&write.datacenter));
        let datacenter = Arc::from(datacenter.as_deref().unwrap_or(&lwt.identity().datacenter));
        let (table, since) = (&round_context.table, round_context.since_millis);
        let started =
            lwt.writer()
                .write_decided(&request, table, decided, since, &datacenter, accepting);
        let (running, can_meet_level) =
            started.map_err(|error| RoundError::Failed(error.to_string()))?;
        Ok(Commit {
            running,
            can_meet_level,
        })
    }

    /// Replies to the requests of a chosen proposal. Completes when this node has applied it.
    pub(super) async fn reply(
        &self,
        commit: Commit<W>,
        items: &[Item<'_>],
        replies: Vec<RoundReply>,
    ) {
        let mut applied = Vec::new();
        for (item, reply) in items.iter().zip(replies) {
            match reply {
                RoundReply::Applied => applied.push(Arc::clone(item.queued)),
                other => item.reply(other),
            }
        }
        let running = Arc::clone(&commit.running);
        let answered = reply_applied(self.lwt.clone(), commit, applied);
        // The next round must find the change applied locally, even if the clients still wait for other replicas.
        let here = pin!(running.done_locally());
        match select(answered.boxed(), here).await {
            Either::Left(((), here)) => here.await,
            Either::Right(((), answered)) => self.lwt.world().spawn(answered),
        }
    }
}

/// Marks the requests of a proposal as proposed. Fails if one of them has already been answered.
fn mark_proposed(proposal: &Proposal, items: &[Item<'_>]) -> Result<(), RoundError> {
    let ids = proposed_requests(proposal);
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
    lwt: LwtService<W>,
    commit: Commit<W>,
    applied: Vec<Arc<QueuedRequest>>,
) {
    let running = commit.running;
    let is_level_met = running.answered().await.is_ok() && commit.can_meet_level;
    let holders = running.holders();
    for one in applied {
        let (now, block_for) = (lwt.now(), running.block_for());
        one.answer(|state| state.on_committed(now, &holders, block_for, is_level_met));
    }
}
