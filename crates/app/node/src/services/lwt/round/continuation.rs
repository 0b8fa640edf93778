//! Runs a Finish or Forget as a continuation of the partition's last round. [`quorate_lwt::continuation`] has the rules.

use super::catch_up::encode_decided;
use super::{BoundStatements, Item, RoundContext, Rounds};
use crate::World;
use crate::coordinator::write_path::{InFlightWrite, ProposalVotes};
use crate::services::lwt::forgets::PROPOSAL_BYTES_MAX;
use crate::services::lwt::request::QueuedRequest;
use quorate_data::EncodedMutation;
use quorate_data::paxos_state::{Proposal, Propose, StepResult};
use quorate_lwt::RoundError;
use quorate_lwt::continuation::OpenRound;
use quorate_lwt::evaluate::RoundReply;
use quorate_paxos::ProposeReply;
use quorate_types::{Ballot, Deadline};
use std::sync::Arc;

/// A round that can be continued, and the delivery of its proposal.
pub(super) type LastRound<W> = (Box<OpenRound>, Arc<InFlightWrite<W>>);

impl<W: World> Rounds<W> {
    /// Returns whether the last round has left a lock or a commit record, so that its leader should wait for the next step.
    pub(in crate::services::lwt) const fn expects_step(&self) -> bool {
        self.last.is_some()
    }

    /// Takes the last round, and returns its continuation if the requests allow one.
    pub(super) fn take_continuation(
        &mut self,
        round_context: &RoundContext,
        requests: &[Arc<QueuedRequest>],
    ) -> Option<Box<Proposal>> {
        let ((open, delivery), [only]) = (self.last.take()?, requests) else {
            return None;
        };
        let (request, now) = (&only.request, self.lwt.context.now());
        let replicas = (&round_context.voters, &delivery.holders()[..]);
        let is_possible = only.is_open(now)
            && !round_context.others.is_empty()
            && open.can_continue(request, &round_context.metadata, replicas, now);
        is_possible
            .then(|| open.into_proposal(request))?
            .map(Box::new)
    }

    /// Gets a continuation chosen, and answers its request. After an error, an ordinary round repeats the step.
    pub(super) async fn continue_round(
        &mut self,
        round_context: &RoundContext,
        proposal: Box<Proposal>,
        queued: &Arc<QueuedRequest>,
    ) -> Result<(), RoundError> {
        let (context, ballot) = (&self.lwt.context, proposal.ballot);
        let decided = encode_decided(&round_context.metadata, &proposal);
        if decided.encoded_len() > context.config.mutation_bytes_max {
            return Err(RoundError::Changed);
        }
        // Receipts name the leader, and a time that no timestamp of the step exceeds.
        let reported = Ballot {
            micros: proposal.micros(),
            proposer: context.me(),
        };
        let now = context.now();
        queued.with_state(|state| state.on_continued(reported, now));

        // If the vote fails, some replicas may have applied rows that no write delivers to the others.
        let has_rows = !proposal.rows.entries.is_empty();
        let pending = has_rows.then(|| context.lag.pending_change(decided.table, decided.token()));
        let until = Deadline(now.after(context.live.longer_write_timeout()));
        let is_small = !has_rows && decided.bytes().len() <= PROPOSAL_BYTES_MAX;
        let votes = if self.is_in_batch && is_small {
            let propose = Propose {
                instance: self.instance.clone(),
                ballot,
                mutation: decided.bytes().clone(),
            };
            self.lwt.forgets.propose(&round_context.others, &propose)
        } else {
            self.send_proposal(round_context, ballot, &decided, until)
        };
        if let Err(error) = self
            .vote_on_continuation(round_context, ballot, &decided, &votes)
            .await
        {
            if let Some(pending) = pending {
                self.abandon(pending, votes);
            }
            return Err(error);
        }

        let reply = RoundReply::Step(Box::new(StepResult::Done {
            lock: None,
            records: Vec::new(),
        }));
        queued.with_state(|state| state.on_chosen(&reply));
        let items = [Item {
            queued,
            statements: BoundStatements::None,
            reads: Vec::new(),
            deletions: Vec::new(),
        }];
        self.step_done(&items);
        let commit = self.start_commit(
            round_context,
            reported,
            decided,
            Some(&queued.request),
            Some(&votes),
            until,
        )?;
        if let Some(pending) = pending {
            pending.finish();
        }
        self.held = proposal.lock().cloned();
        self.reply(&round_context.metadata, &[], commit, &items, vec![reply])
            .await;
        Ok(())
    }

    /// Waits until a majority has accepted, or a replica has refused the proposal. This node votes after
    /// the first of the others, so that a leader that was replaced or cut off stores nothing.
    async fn vote_on_continuation(
        &self,
        round_context: &RoundContext,
        ballot: Ballot,
        decided: &EncodedMutation,
        votes: &Arc<ProposalVotes>,
    ) -> Result<(), RoundError> {
        let me = self.lwt.context.me();
        let mut accepted = Vec::with_capacity(round_context.others.len() + 1);
        let mut has_setback = false;
        while !round_context
            .voters
            .electorate
            .is_enough(|host| accepted.contains(&host))
        {
            let next = if has_setback {
                Box::pin(self.after_setback(votes.awaited(), votes.next())).await
            } else {
                votes.next().await
            };
            match next.ok_or(RoundError::Changed)? {
                (host, Some(ProposeReply::Accept)) => accepted.push(host),
                (host, vote) if host == me || vote.is_some() => {
                    return Err(RoundError::Changed);
                }
                _ => {
                    has_setback = true;
                    continue;
                }
            }
            if accepted.len() == 1 {
                votes.add(me);
                let (replica, votes) = (self.lwt.replica.clone(), Arc::clone(votes));
                let (instance, own) = (self.instance.clone(), decided.clone());
                self.lwt.context.world.spawn(async move {
                    let result = replica
                        .acceptor()
                        .propose(&replica, instance, ballot, own)
                        .await;
                    votes.record(me, result.ok().map(|()| ProposeReply::Accept));
                });
            }
        }
        Ok(())
    }
}
