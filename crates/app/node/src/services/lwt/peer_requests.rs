//! Dispatches the LWT messages of peers to the leader or to the local acceptor.

use super::LwtService;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use crate::membership::metadata_log::drain::{flush, is_drained};
use crate::replica::acceptor::{Prepare, Refusal, decided_part, newest_in};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Either, join_all, select};
use quorate_data::paxos_state::{
    self, Answer, LeaderRequest, Message, PaxosInstance, Promise, Propose, Reply,
};
use quorate_data::read::{ExtractSummary, RoundRead};
use quorate_data::{DataReply, EncodedMutation, ReadCommand};
use quorate_lwt::Voters;
use quorate_types::{FailureReason, HostId};
use std::future::ready;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The wait for a request's metadata after which a leader passes the request on.
const CATCH_UP_DELAY: Duration = Duration::from_millis(100);

impl<W: World> LwtService<W> {
    /// Handles an LWT message from a peer. Each kind has its own future, because their sizes differ widely.
    pub(crate) fn handle_lwt_message<'s>(
        self: &'s Arc<Self>,
        from: HostId,
        message: &Bytes,
    ) -> BoxFuture<'s, Result<Reply, PeerFailure>> {
        let metadata_service = &self.metadata_service;
        match Message::decode(message) {
            Ok(Message::Request(request)) => in_box(move || async move {
                if request.epoch > self.context.epoch()
                    && let Some(refusal) = Box::pin(catch_up(self, from, &request)).await
                {
                    return Ok(Reply::Answer(refusal));
                }
                Ok(Reply::Answer(self.serve_as_leader(request).await))
            }),
            Ok(Message::Prepare(prepare)) => in_box(|| promise(self, from, prepare)),
            Ok(Message::Propose(propose)) => in_box(|| accept(self, from, propose)),
            Ok(Message::ProposeAll(proposals)) => accept_all(self, from, proposals).boxed(),
            Ok(Message::IsRunning(attempt)) => {
                ready(Ok(Reply::Verdict(self.attempts.is_running(attempt)))).boxed()
            }
            Ok(Message::IsDrained {
                tables,
                epoch,
                layout,
            }) => async move {
                metadata_service
                    .wait_for_plan_epoch(from, epoch, None)
                    .await?;
                Ok(Reply::Verdict(is_drained(&self.context, &tables, layout)))
            }
            .boxed(),
            Ok(Message::Flush(tables)) => flush(&self.context, tables)
                .map(|()| Ok(Reply::Verdict(true)))
                .boxed(),
            Ok(Message::HasReplayed { table, epoch }) => async move {
                metadata_service
                    .wait_for_plan_epoch(from, epoch, None)
                    .await?;
                match self.batch_replayer.has_replayed(table, epoch).await {
                    Ok(has_replayed) => Ok(Reply::Verdict(has_replayed)),
                    Err(error) => reply_to(Refusal::Failed(error.to_string())),
                }
            }
            .boxed(),
            Ok(Message::Newest {
                instance,
                epoch,
                ranges,
            }) => async move {
                metadata_service
                    .wait_for_plan_epoch(from, epoch, None)
                    .await?;
                newest_in(&self.replica, &instance, epoch, &ranges)
                    .await
                    .map_or_else(reply_to, |newest| Ok(Reply::Newest(newest)))
            }
            .boxed(),
            Ok(Message::KeptResult(primary, request)) => async move {
                let result = self
                    .replica
                    .acceptor()
                    .kept_result(&self.replica, &primary, request);
                Ok(Reply::KeptResult(result.await))
            }
            .boxed(),
            Ok(Message::Page {
                instance,
                ballot,
                command,
            }) => async move {
                let command = ReadCommand::decode(command).map_err(PeerFailure::corrupt)?;
                let acceptor = self.replica.acceptor();
                let page = acceptor.read_page(&self.replica, &instance, ballot, command);
                page.await
                    .map_or_else(reply_to, |page| Ok(Reply::Page(page.encode())))
            }
            .boxed(),
            Ok(Message::Decided {
                instance,
                epoch,
                suffixes,
                oldest,
            }) => async move {
                let part = decided_part(&self.replica, &instance, epoch, &suffixes, oldest).await;
                part.map_or_else(reply_to, |part| {
                    Ok(Reply::Decided(part.entries, part.count as u32))
                })
            }
            .boxed(),
            Err(corruption) => ready(Err(PeerFailure::corrupt(corruption))).boxed(),
        }
    }
}

/// Builds a large future on the heap. `boxed` would build it on the stack and copy it.
#[inline]
fn in_box<'s, F: Future + Send + 's>(build: impl FnOnce() -> F) -> BoxFuture<'s, F::Output> {
    let space = Box::<F>::new_uninit();
    let future: Box<F> = Box::write(space, build());
    Box::<F>::into_pin(future)
}

async fn promise<W: World>(
    lwt: &LwtService<W>,
    from: HostId,
    message: paxos_state::Prepare,
) -> Result<Reply, PeerFailure> {
    lwt.metadata_service
        .wait_for_plan_epoch(from, message.epoch, None)
        .await?;
    let reads = message.reads.into_iter().map(RoundRead::decode);
    let prepare = Prepare {
        instance: message.instance,
        epoch: message.epoch,
        ballot: message.ballot,
        knows: message.knows,
        requests: message.requests,
        reads: reads
            .collect::<Result<_, _>>()
            .map_err(PeerFailure::corrupt)?,
    };
    match lwt.replica.acceptor().prepare(&lwt.replica, prepare).await {
        Ok(promise) => Ok(Reply::Promise(Promise {
            paxos_state: promise.paxos_state,
            last: promise.last,
            rows: promise.rows.into_iter().map(encode_for_leader).collect(),
            outcomes: promise.outcomes,
            remembers_since: promise.remembers_since,
        })),
        Err(refusal) => reply_to(refusal),
    }
}

/// Encodes a reply in a promise. The leader has an extract of its own, and compares only the summaries.
fn encode_for_leader(mut reply: DataReply) -> Bytes {
    if ExtractSummary::of(&reply).is_some() {
        reply.partitions.clear();
        reply.stopped_at = None;
    }
    reply.encode()
}

async fn accept<W: World>(
    lwt: &LwtService<W>,
    from: HostId,
    message: Propose,
) -> Result<Reply, PeerFailure> {
    let mutation = EncodedMutation::decode(message.mutation)?;
    lwt.metadata_service
        .wait_for_plan_epoch(from, mutation.epoch, None)
        .await?;
    let (instance, proposal) = (message.instance.clone(), mutation.clone());
    lwt.replica
        .acceptor()
        .propose(&lwt.replica, message.instance, message.ballot, mutation)
        .await
        .map_or_else(reply_to, |()| {
            lwt.leader_queues.on_accepted(&instance, &proposal);
            Ok(Reply::Accepted)
        })
}

/// Accepts the proposals at the same time, so that they share a sync.
async fn accept_all<W: World>(
    lwt: &LwtService<W>,
    from: HostId,
    proposals: Vec<Propose>,
) -> Result<Reply, PeerFailure> {
    let mut accepting = Vec::with_capacity(proposals.len());
    for proposal in proposals {
        accepting.push(accept(lwt, from, proposal));
    }
    let replies = join_all(accepting).await;
    let votes = replies.into_iter().map(|reply| match reply {
        Ok(reply) => Some(reply == Reply::Accepted),
        Err(failure) => failure.is_stale.then_some(false),
    });
    Ok(Reply::Votes(votes.collect()))
}

fn reply_to(refusal: Refusal) -> Result<Reply, PeerFailure> {
    match refusal {
        Refusal::Preempted(ballot) => Ok(Reply::Preempted(ballot)),
        Refusal::Stale(_) => Err(PeerFailure::stale()),
        Refusal::OverLimit(why) => {
            Err(PeerFailure::new(FailureReason::ReadTooManyTombstones, &why))
        }
        Refusal::Failed(why) => Err(PeerFailure::new(FailureReason::Unknown, &why)),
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
