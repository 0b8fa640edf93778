//! Runs the prepare phase (step C4): collects promises with rows and Paxos state, and sends replicas the data that
//! they lack.

use super::{RoundContext, Rounds};
use crate::World;
use crate::context::peer_calls::PeerFailure;
use crate::replica::acceptor::{Prepare, Refusal};
use crate::services::lwt::request::QueuedRequest;
use futures_util::future::{Either, join_all, select};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorate_cluster::Level;
use quorate_data::Mutation;
use quorate_data::paxos_state::{Message, Reply, RequestId};
use quorate_data::read::RoundRead;
use quorate_internode::{PeerReply, PeerRequest};
use quorate_lwt::leader::RoundBallot;
use quorate_lwt::prepare::{PrepareEvent, PreparePhase, RECALL_TIMEOUT, speculation_delay};
use quorate_lwt::{ReplicaPromise, RoundError};
use quorate_types::{Ballot, Deadline, Epoch, HostId};
use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

impl<W: World> Rounds<W> {
    /// Collects promises from a majority, starting with this node.
    pub(super) async fn prepare(
        &self,
        round_context: &RoundContext,
        RoundBallot { ballot, before }: RoundBallot,
        ids: &[RequestId],
        reads: &[RoundRead],
        requests: &[Arc<QueuedRequest>],
    ) -> Result<Vec<ReplicaPromise>, RoundError> {
        let (lwt, epoch) = (&self.lwt, round_context.metadata.epoch);
        let own = {
            let promise = pin!(self.prepare_locally(epoch, ballot, ids, reads));
            self.await_own_promise(promise, requests).await?
        };
        let message = Message::Prepare(quorate_data::paxos_state::Prepare {
            instance: self.instance.clone(),
            epoch,
            ballot,
            knows: if round_context.metadata.level >= Level::DECIDED_PARTS {
                highest_ballot(own.host)
            } else {
                own.decided_ballot()
            },
            requests: ids.to_vec(),
            reads: reads.iter().map(RoundRead::encode).collect(),
        });
        let (electorate, others) = (&round_context.voters.electorate, &round_context.others);
        let (mut phase, first) =
            PreparePhase::start(&self.instance, electorate, others, own, before)?;
        let message = message.encode();
        let until = Deadline(
            lwt.context
                .now()
                .after(lwt.context.live.longer_write_timeout()),
        );
        let call = |host: HostId| {
            let asked = lwt
                .context
                .calls
                .ask_peer(host, PeerRequest::Lwt(message.clone()), until);
            async move { (host, event_of(host, asked.await)) }
        };
        let mut calls: FuturesUnordered<_> = first.iter().copied().map(call).collect();
        let timeouts = requests
            .iter()
            .map(|one| Duration::from_micros(one.request.timeout_micros));
        let delay = speculation_delay(lwt.context.config.request_timeout(), timeouts);
        let mut speculation = pin!(lwt.context.world.sleep(delay).fuse());
        let mut awaited = others.clone();
        while !phase.has_quorum() {
            let ended = if phase.can_ask_more() {
                match select(calls.next(), &mut speculation).await {
                    Either::Left((ended, _)) => ended,
                    Either::Right(((), _)) => {
                        let more = phase.on_event(PrepareEvent::SpeculationDue)?;
                        calls.extend(more.iter().copied().map(call));
                        continue;
                    }
                }
            } else if phase.has_setback() {
                Box::pin(self.after_setback(awaited.clone(), calls.next())).await
            } else {
                calls.next().await
            };
            let event = ended.map_or(PrepareEvent::Idle, |(host, event)| {
                awaited.retain(|other| *other != host);
                event
            });
            let more = phase.on_event(event)?;
            calls.extend(more.iter().copied().map(call));
        }
        if let Some(more) = phase.start_recall(ids) {
            calls.extend(more.iter().copied().map(call));
            let mut timeout = pin!(lwt.context.world.sleep(RECALL_TIMEOUT));
            while !phase.remembers(ids) {
                let Either::Left((Some((_, event)), _)) = select(calls.next(), &mut timeout).await
                else {
                    break;
                };
                phase.on_recall_event(event)?;
            }
        }
        Ok(lwt
            .replica
            .watermarks
            .trim_promises(&self.instance, phase.finish()?))
    }

    /// Waits for this node's promise. If that is late, a stand-in returns its requests to the usual leader. The promise
    /// does not use the commit log, so a disk that stalls it does not make this node silent.
    async fn await_own_promise(
        &self,
        mut promise: Pin<&mut impl Future<Output = Result<ReplicaPromise, RoundError>>>,
        requests: &[Arc<QueuedRequest>],
    ) -> Result<ReplicaPromise, RoundError> {
        let shortest = requests
            .iter()
            .filter_map(|one| one.stand_in_patience())
            .min();
        let Some(patience) = shortest else {
            return promise.await;
        };
        let (context, queues) = (&self.lwt.context, &self.lwt.leader_queues);
        let late = pin!(context.world.sleep(patience));
        if let Either::Left((own, _)) = select(promise.as_mut(), late).await {
            return own;
        }
        for one in requests {
            one.return_to_usual_leader();
        }
        queues.return_to_usual_leader(&self.instance, context.now());
        // Dropping the future would let a later write of the promise bound overtake this one.
        let own = promise.await;
        if requests.iter().all(|one| one.is_open(context.now())) {
            own
        } else {
            Err(RoundError::Changed)
        }
    }

    /// Gets the promise of this node's acceptor.
    async fn prepare_locally(
        &self,
        epoch: Epoch,
        ballot: Ballot,
        ids: &[RequestId],
        reads: &[RoundRead],
    ) -> Result<ReplicaPromise, RoundError> {
        let replica = &self.lwt.replica;
        let prepare = Prepare {
            instance: self.instance.clone(),
            epoch,
            ballot,
            knows: highest_ballot(self.lwt.context.me()),
            requests: ids.to_vec(),
            reads: reads.to_vec(),
        };
        match replica.acceptor().prepare(replica, prepare).await {
            Ok(promise) => Ok(ReplicaPromise {
                host: self.lwt.context.me(),
                paxos_state: ReplicaPromise::read_state(
                    promise.paxos_state.as_ref(),
                    &self.instance,
                )?,
                last: promise.last,
                rows: promise.rows,
                outcomes: promise.outcomes,
                remembers_since: promise.remembers_since,
            }),
            Err(Refusal::Failed(why)) => Err(RoundError::Unreadable(why)),
            Err(other) => Err(other.into()),
        }
    }

    /// Sends replicas the data that they lack, sequentially in pieces that fit into the commit log.
    pub(super) async fn repair(
        &self,
        lacking: BTreeMap<HostId, Mutation>,
    ) -> Result<(), RoundError> {
        let lwt = &self.lwt;
        let until = Deadline(
            lwt.context
                .now()
                .after(lwt.context.live.longer_write_timeout()),
        );
        let sent = lacking.into_iter().map(async |(host, mutation)| {
            for piece in lwt.context.split_mutation(mutation) {
                let failed = if host == lwt.context.me() {
                    if lwt.context.cluster.has_moved_away(&piece) {
                        return Some(host);
                    }
                    let applied = lwt.replica.apply_here(piece.into()).await;
                    applied.err().map(|error| error.to_string())
                } else {
                    let request = PeerRequest::Mutate(piece.encode());
                    let call = pin!(lwt.context.calls.ask_peer(host, request, until));
                    // The partition's later requests are queued behind this round.
                    match lwt
                        .context
                        .silence
                        .unless(call, || lwt.can_bypass(&self.instance, host, &[]))
                        .await
                    {
                        Some(sent) => sent.err().map(|failure| failure.message),
                        None => Some("the node is silent".to_owned()),
                    }
                };
                if let Some(why) = failed {
                    tracing::debug!(%host, why, "failed to repair a replica during a Paxos round");
                    return Some(host);
                }
            }
            None
        });
        let failed: Vec<HostId> = join_all(sent).await.into_iter().flatten().collect();
        if failed.is_empty() {
            Ok(())
        } else {
            Err(RoundError::Behind(failed))
        }
    }
}

/// Returns the ballot that a leader claims to know, so that an acceptor omits the rows of its last change.
const fn highest_ballot(proposer: HostId) -> Ballot {
    Ballot {
        micros: u64::MAX,
        proposer,
    }
}

/// Converts the result of a call to a replica into an event of the prepare phase.
fn event_of(host: HostId, result: Result<PeerReply, PeerFailure>) -> PrepareEvent {
    match result {
        Ok(PeerReply::Lwt(reply)) => Reply::decode(&reply)
            .map_or(PrepareEvent::InvalidReply, |reply| {
                PrepareEvent::Reply(host, reply)
            }),
        Ok(_) => PrepareEvent::InvalidReply,
        Err(failure) if failure.is_stale => PrepareEvent::Stale(host),
        Err(failure) => PrepareEvent::Failure(failure.reason, failure.message),
    }
}
