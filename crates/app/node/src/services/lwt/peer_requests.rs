//! Dispatches the LWT messages of peers to the leader or to the local acceptor.

use super::LwtService;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use crate::replica::acceptor::{Prepare, Refusal};
use bytes::Bytes;
use quorate_data::register::{Answer, Message, Promise, Reply};
use quorate_data::{DataReply, EncodedMutation, ReadCommand};
use quorate_types::{FailureReason, HostId};

impl<W: World> LwtService<W> {
    /// Handles an LWT message from a peer.
    pub(crate) async fn handle_lwt_message(
        &self,
        from: HostId,
        message: Bytes,
    ) -> Result<Reply, PeerFailure> {
        let registers = self.replica().registers();
        let message = Message::decode(&message).map_err(PeerFailure::damaged)?;
        let done = match message {
            Message::Ask(ask) => {
                if let Err(behind) = self
                    .metadata_service()
                    .wait_for_plan_epoch(from, ask.epoch)
                    .await
                {
                    return Ok(Reply::Answer(Answer::Failed(behind.message)));
                }
                return Ok(Reply::Answer(self.serve_as_leader(ask).await));
            }
            Message::Prepare(asked) => {
                self.metadata_service()
                    .wait_for_plan_epoch(from, asked.epoch)
                    .await?;
                let reads = asked.reads.into_iter().map(ReadCommand::decode);
                let prepare = Prepare {
                    place: asked.place,
                    epoch: asked.epoch,
                    ballot: asked.ballot,
                    knows: asked.knows,
                    requests: asked.requests,
                    reads: reads
                        .collect::<Result<_, _>>()
                        .map_err(PeerFailure::damaged)?,
                };
                let given = registers.prepare(self.replica(), prepare).await;
                given.map(|given| {
                    Reply::Promise(Promise {
                        register: given.register,
                        last: given.last,
                        rows: given.rows.iter().map(DataReply::encode).collect(),
                        fates: given.fates,
                        remembers_since: given.remembers_since,
                    })
                })
            }
            Message::Propose(asked) => {
                let mutation = EncodedMutation::decode(asked.mutation)?;
                self.metadata_service()
                    .wait_for_plan_epoch(from, mutation.epoch)
                    .await?;
                let accepted =
                    registers.propose(self.replica(), asked.place, asked.ballot, mutation);
                accepted.await.map(|()| Reply::Accepted)
            }
        };
        match done {
            Ok(reply) => Ok(reply),
            Err(Refusal::Outbid(ballot)) => Ok(Reply::Outbid(ballot)),
            Err(Refusal::Stale(_)) => Err(PeerFailure::stale()),
            Err(Refusal::Failed(why)) => Err(PeerFailure::new(FailureReason::Unknown, &why)),
        }
    }
}
