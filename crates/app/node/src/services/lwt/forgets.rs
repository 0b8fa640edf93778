//! Lets the Forgets of the partitions that this node leads share their messages and their syncs.
//!
//! No client waits for a Forget, so it stays in its partition's queue until a batch is due, or until another request
//! starts a round that it can share. The partitions of a batch then continue their rounds at the same time, and their
//! proposals travel together. Each is still a round of its own, and an ordinary round repeats one that is refused.

use crate::World;
use crate::context::NodeContext;
use crate::context::peer_calls::FinishedCall;
use crate::coordinator::write_path::ProposalVotes;
use quorate_data::paxos_state::{Message, Propose, Reply};
use quorate_internode::{PeerReply, PeerRequest};
use quorate_lwt::accept::STALE_VOTE;
use quorate_lwt::queue::FORGET_DELAY;
use quorate_paxos::ProposeReply;
use quorate_types::sync::lock;
use quorate_types::{Deadline, HostId};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;

/// The number of waiting partitions at which a batch is due early, and the limit on the proposals in one message.
const BATCH_MAX: usize = 64;
/// The time in which the partitions of a batch build their proposals.
const GATHER_DELAY: Duration = Duration::from_millis(1);
/// The size above which a proposal travels alone.
pub(super) const PROPOSAL_BYTES_MAX: usize = 16 << 10;

/// A proposal that has yet to be sent to one replica.
type Unsent = (Propose, Arc<ProposalVotes>);

/// The partitions that wait for the next batch.
#[derive(Default)]
struct Waiting {
    due_txs: Vec<oneshot::Sender<()>>,
    has_timer: bool,
}

impl Waiting {
    fn release(&mut self) {
        for due_tx in self.due_txs.drain(..) {
            // Another request may have ended the wait.
            let _ = due_tx.send(());
        }
    }
}

/// The batches of Forgets of this node.
pub(super) struct ForgetBatches<W: World> {
    context: Arc<NodeContext<W>>,
    waiting: Mutex<Waiting>,
    /// A task that will send them exists whenever there are any.
    unsent: Mutex<BTreeMap<HostId, Vec<Unsent>>>,
}

impl<W: World> ForgetBatches<W> {
    pub(super) fn new(context: &Arc<NodeContext<W>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            waiting: Mutex::default(),
            unsent: Mutex::default(),
        })
    }

    /// Returns a receiver that completes when the next batch is due.
    pub(super) fn next_batch(self: &Arc<Self>) -> oneshot::Receiver<()> {
        let (due_tx, due_rx) = oneshot::channel();
        let had_timer = {
            let mut waiting = lock(&self.waiting);
            waiting.due_txs.push(due_tx);
            if waiting.due_txs.len() >= BATCH_MAX {
                waiting.release();
            }
            std::mem::replace(&mut waiting.has_timer, true)
        };
        if !had_timer {
            let batches = Arc::clone(self);
            self.context.world.spawn(async move {
                batches.context.world.sleep(FORGET_DELAY).await;
                let mut waiting = lock(&batches.waiting);
                waiting.has_timer = false;
                waiting.release();
            });
        }
        due_rx
    }

    /// Sends a proposal to some replicas together with the others of its batch, and returns their votes.
    pub(super) fn propose(
        self: &Arc<Self>,
        hosts: &[HostId],
        proposal: &Propose,
    ) -> Arc<ProposalVotes> {
        let votes = Arc::new(ProposalVotes::default());
        let is_first = {
            let mut unsent = lock(&self.unsent);
            let is_first = unsent.is_empty();
            for &host in hosts {
                votes.add(host);
                let own = (proposal.clone(), Arc::clone(&votes));
                unsent.entry(host).or_default().push(own);
            }
            is_first
        };
        if is_first {
            let batches = Arc::clone(self);
            self.context.world.spawn(async move {
                batches.context.world.sleep(GATHER_DELAY).await;
                let unsent = std::mem::take(&mut *lock(&batches.unsent));
                for (host, mut all) in unsent {
                    while !all.is_empty() {
                        batches.send(host, all.split_off(all.len().saturating_sub(BATCH_MAX)));
                    }
                }
            });
        }
        votes
    }

    fn send(&self, host: HostId, batch: Vec<Unsent>) {
        let (proposals, votes): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
        let context = Arc::clone(&self.context);
        let until = Deadline(context.now().after(context.live.longer_write_timeout()));
        let on_reply = move |call: FinishedCall| {
            let verdicts = match call.check(&context.calls).0 {
                Ok(PeerReply::Lwt(reply)) => match Reply::decode(&reply) {
                    Ok(Reply::Votes(verdicts)) => verdicts,
                    _ => Vec::new(),
                },
                Err(failure) if failure.is_stale => vec![Some(false); votes.len()],
                _ => Vec::new(),
            };
            let mut verdicts = verdicts.into_iter();
            for own in votes {
                own.record(host, verdicts.next().flatten().map(vote_of));
            }
        };
        let request = PeerRequest::Lwt(Message::ProposeAll(proposals).encode());
        self.context
            .calls
            .ask_peer_then(host, request, until, None, None, on_reply);
    }
}

/// Returns the vote for a verdict. A continuation ends at any refusal, so that needs no ballot.
const fn vote_of(is_accepted: bool) -> ProposeReply {
    if is_accepted {
        ProposeReply::Accept
    } else {
        STALE_VOTE
    }
}
