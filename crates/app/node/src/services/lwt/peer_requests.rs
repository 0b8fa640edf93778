//! Dispatches the LWT messages of peers to the leader or to the local acceptor.

use super::LwtService;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use crate::membership::metadata_log::drain::{flush, is_drained};
use crate::replica::acceptor::{Prepare, Refusal};
use bytes::Bytes;
use futures_util::future::{Either, select};
use quorate_data::paxos_state::{Answer, LeaderRequest, Message, PaxosInstance, Promise, Reply};
use quorate_data::{DataReply, EncodedMutation, ReadCommand};
use quorate_lwt::Voters;
use quorate_types::{FailureReason, HostId};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The wait for a request's metadata after which a leader passes the request on.
const CATCH_UP_DELAY: Duration = Duration::from_millis(100);

impl<W: World> LwtService<W> {
    /// Handles an LWT message from a peer.
    pub(crate) async fn handle_lwt_message(
        self: &Arc<Self>,
        from: HostId,
        message: Bytes,
    ) -> Result<Reply, PeerFailure> {
        let acceptor = self.replica.acceptor();
        let message = Message::decode(&message).map_err(PeerFailure::corrupt)?;
        let done = match message {
            Message::Request(request) => {
                if request.epoch > self.context.epoch()
                    && let Some(refusal) = Box::pin(catch_up(self, from, &request)).await
                {
                    return Ok(Reply::Answer(refusal));
                }
                return Ok(Reply::Answer(self.serve_as_leader(request).await));
            }
            Message::IsRunning(attempt) => Ok(Reply::Verdict(self.attempts.is_running(attempt))),
            Message::IsDrained {
                tables,
                epoch,
                layout,
            } => {
                self.metadata_service
                    .wait_for_plan_epoch(from, epoch, None)
                    .await?;
                Ok(Reply::Verdict(is_drained(&self.context, &tables, layout)))
            }
            Message::Flush(tables) => {
                Box::pin(flush(&self.context, tables)).await;
                Ok(Reply::Verdict(true))
            }
            Message::HasReplayed { table, epoch } => {
                self.metadata_service
                    .wait_for_plan_epoch(from, epoch, None)
                    .await?;
                Box::pin(self.batch_replayer.has_replayed(table, epoch))
                    .await
                    .map(Reply::Verdict)
                    .map_err(|error| Refusal::Failed(error.to_string()))
            }
            Message::Prepare(asked) => {
                self.metadata_service
                    .wait_for_plan_epoch(from, asked.epoch, None)
                    .await?;
                let reads = asked.reads.into_iter().map(ReadCommand::decode);
                let prepare = Prepare {
                    instance: asked.instance,
                    epoch: asked.epoch,
                    ballot: asked.ballot,
                    knows: asked.knows,
                    requests: asked.requests,
                    reads: reads
                        .collect::<Result<_, _>>()
                        .map_err(PeerFailure::corrupt)?,
                };
                let promise = acceptor.prepare(&self.replica, prepare).await;
                promise.map(|promise| {
                    Reply::Promise(Promise {
                        paxos_state: promise.paxos_state,
                        last: promise.last,
                        rows: promise.rows.iter().map(DataReply::encode).collect(),
                        outcomes: promise.outcomes,
                        remembers_since: promise.remembers_since,
                    })
                })
            }
            Message::Propose(asked) => {
                let mutation = EncodedMutation::decode(asked.mutation)?;
                self.metadata_service
                    .wait_for_plan_epoch(from, mutation.epoch, None)
                    .await?;
                let accepted =
                    acceptor.propose(&self.replica, asked.instance, asked.ballot, mutation);
                accepted.await.map(|()| Reply::Accepted)
            }
        };
        match done {
            Ok(reply) => Ok(reply),
            Err(Refusal::Preempted(ballot)) => Ok(Reply::Preempted(ballot)),
            Err(Refusal::Stale(_)) => Err(PeerFailure::stale()),
            Err(Refusal::Failed(why)) => Err(PeerFailure::new(FailureReason::Unknown, &why)),
        }
    }
}

/// Waits for the epoch of a forwarded request. Returns the answer if this node cannot lead the request soon. That
/// happens while it exports a snapshot, which would otherwise delay every step of a transaction.
async fn catch_up<W: World>(
    lwt: &LwtService<W>,
    from: HostId,
    request: &LeaderRequest,
) -> Option<Answer> {
    let context = &lwt.context;
    let mut waiting = pin!(
        lwt.metadata_service
            .wait_for_plan_epoch(from, request.epoch, None)
    );
    let caught_up = match select(&mut waiting, pin!(context.world.sleep(CATCH_UP_DELAY))).await {
        Either::Left((caught_up, _)) => caught_up,
        Either::Right(_) => match next_healthy_replica(lwt, &request.instance) {
            Some(other) if request.may_redirect => return Some(Answer::NotLeader(other)),
            _ => waiting.await,
        },
    };
    caught_up.err().map(|behind| Answer::Failed(behind.message))
}

/// Returns the first healthy replica of a partition after this node, in ring order.
fn next_healthy_replica<W: World>(lwt: &LwtService<W>, instance: &PaxosInstance) -> Option<HostId> {
    let voters = Voters::of(&lwt.context.current_metadata(), instance).ok()?;
    voters
        .replicas
        .iter()
        .map(|replica| replica.host_id)
        .skip_while(|host| *host != lwt.context.me())
        .skip(1)
        .find(|host| lwt.is_healthy(*host, instance))
}
