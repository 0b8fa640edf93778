//! Dispatches the LWT messages of peers to the leader or to the local acceptor.

use super::LwtService;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use crate::membership::metadata_log::drain::is_drained;
use crate::replica::acceptor::{Prepare, Refusal};
use bytes::Bytes;
use quorate_data::paxos_state::{Answer, Message, Promise, Reply};
use quorate_data::{DataReply, EncodedMutation, ReadCommand};
use quorate_types::{FailureReason, HostId};
use std::sync::Arc;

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
                if let Err(behind) = self
                    .metadata_service
                    .wait_for_plan_epoch(from, request.epoch, None)
                    .await
                {
                    return Ok(Reply::Answer(Answer::Failed(behind.message)));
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
