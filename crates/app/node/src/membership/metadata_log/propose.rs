//! The proposer of the metadata log. A node proposes one entry at a time: it catches up, runs Paxos until the entry is
//! decided, and broadcasts the decision.
//!
//! ```text
//!   catch up ──▶ apply here: refused? ──▶ propose for the next slot ──▶ decided: mine? done
//!      ▲                                            │                     other's: again
//!      └──────────── pre-empted, too few, unknown ◀─┘
//! ```

use super::drain::{commit_after_drain, has_confirmed_drain};
use super::majority::{check_can_decide, check_may_decide, too_few_votes};
use super::{CommitError, LogWriteError, MetadataService, ROUND_TIMEOUT};
use crate::World;
use crate::context::cluster::ClusterView;
use crate::context::peer_calls::PeerCalls;
use crate::membership::metadata_log::records::Entry;
use bytes::Bytes;
use futures_util::future::{Either, join_all, select};
use quorate_cluster::{Change, Metadata, NodeChange, Refused, Secret, Transformation, Undated};
use quorate_internode::{PeerReply, PeerRequest};
use quorate_paxos::{Action, Proposer, Reply, Request};
use quorate_types::{Ballot, Deadline, Epoch, HostId};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{MutexGuard, mpsc};

/// How long a change waits to be known on a silent node, which may have just recovered.
const SILENT_NODE_TIMEOUT: Duration = Duration::from_millis(100);
/// The maximum backoff after the first failed round.
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// The interval at which a change is retried while this node waits for other members after a restart.
const CONFIRMATION_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The pause before a change fails because too many replicas are down. It lets a replica that has just started be
/// marked up, and it paces callers that retry.
const MAJORITY_PAUSE: Duration = Duration::from_millis(500);

fn broadcast_decision<W: World>(
    calls: &PeerCalls<W>,
    cluster: &ClusterView,
    slot: Epoch,
    value: &Bytes,
) {
    let metadata = cluster.current_metadata();
    for node in metadata
        .present_nodes()
        .filter(|node| node.host_id != cluster.me())
    {
        let request = Request::Learn {
            slot,
            value: value.clone(),
        };
        calls.send(node.host_id, PeerRequest::Metadata(request));
    }
}

impl<W: World> MetadataService<W> {
    /// Fetches missing entries from every live metadata replica, so that a change is validated against the
    /// latest state.
    pub(crate) async fn catch_up(self: &Arc<Self>) {
        let replicas = self.context.current_metadata().metadata_replicas.0.clone();
        let others = replicas
            .into_iter()
            .filter(|host| *host != self.context.me() && self.context.is_peer_up(*host));
        join_all(others.map(|host| self.catch_up_with(host))).await;
    }

    /// Like [`Self::catch_up`], but leaves out silent replicas if the others are a majority.
    async fn catch_up_with_responsive(self: &Arc<Self>) {
        let mut replicas = self.context.current_metadata().metadata_replicas.0.clone();
        let majority = replicas.len() / 2 + 1;
        replicas
            .retain(|host| self.context.is_peer_up(*host) && !self.context.silence.contains(*host));
        if replicas.len() < majority {
            return self.catch_up().await;
        }
        replicas.remove(&self.context.me());
        join_all(replicas.into_iter().map(|host| self.catch_up_with(host))).await;
    }

    /// Commits a transformation as the next entry of the log, and waits until the live nodes have it. A
    /// transformation that changes nothing is not written. One that could split transactions drains them first.
    ///
    /// # Errors
    /// [`CommitError`].
    pub(crate) async fn commit(
        self: &Arc<Self>,
        transformation: Transformation,
    ) -> Result<(Change, Arc<Metadata>), CommitError> {
        let service = self.clone();
        let work = async move {
            match service.propose_once_confirmed(transformation.clone()).await {
                Err(CommitError::Refused(Refused::NeedsDrain(tables))) => {
                    Box::pin(commit_after_drain(&service, tables, transformation)).await
                }
                outcome => outcome,
            }
        };
        let outcome = self.context.on_own_task(work).await;
        outcome.unwrap_or_else(|| Err(CommitError::Disk(LogWriteError::ShuttingDown)))
    }

    pub(super) async fn propose_once_confirmed(
        self: &Arc<Self>,
        transformation: Transformation,
    ) -> Result<(Change, Arc<Metadata>), CommitError> {
        let context = &self.context;
        let deadline = Deadline(context.now().after(context.config.metadata_timeout));
        let (mut attempts, mut has_paused) = (
            Attempts {
                seen: Ballot::NONE,
                is_proposed: false,
            },
            false,
        );
        loop {
            let outcome = self
                .propose_until_decided(transformation.clone(), &mut attempts, deadline)
                .await;
            let has_time = deadline.remaining(context.now()) >= ROUND_TIMEOUT;
            let pause = match &outcome {
                Err(CommitError::Unconfirmed(_)) if has_time => CONFIRMATION_POLL_INTERVAL,
                Err(CommitError::Unconfirmed(_)) => {
                    // Without a majority the wait never ends, so the operator needs the advice of that error.
                    let replicas = &context.current_metadata().metadata_replicas;
                    check_can_decide(&context.peers, replicas, attempts.is_proposed)?;
                    return outcome;
                }
                Err(CommitError::NoMajority {
                    is_proposed: false, ..
                }) if has_time && !has_paused => {
                    has_paused = true;
                    // The others may have moved on without this node, which no round will now reveal.
                    let mut others = context.current_metadata().metadata_replicas.0.clone();
                    others.remove(&context.me());
                    for host in others {
                        let service = self.clone();
                        let fetch = async move { service.catch_up_with(host).await };
                        context.world.spawn(fetch);
                    }
                    MAJORITY_PAUSE
                }
                _ => return outcome,
            };
            context.world.sleep(pause).await;
        }
    }

    async fn propose_until_decided(
        self: &Arc<Self>,
        transformation: Transformation,
        attempts: &mut Attempts,
        deadline: Deadline,
    ) -> Result<(Change, Arc<Metadata>), CommitError> {
        let id = self.context.world.random();
        let cluster = match &transformation {
            Transformation::Nodes(NodeChange::Initialize { cluster_id, .. }) => *cluster_id,
            _ => self.context.current_metadata().cluster_id,
        };
        let mut proposal = Entry {
            cluster,
            id,
            parent: 0,
            transformation: transformation.clone(),
        };
        let mut pause_max = PAUSE_MIN;
        let mut round_timeout = ROUND_TIMEOUT;
        let guard = self.lock_proposer(deadline).await?;
        // Writes are paused between these two entries, so a node that hangs must not delay the way from one to the other.
        let pauses_writes = transformation.pauses_writes();
        if !has_confirmed_drain(&self.context) && !transformation.is_urgent() {
            self.catch_up_with_responsive().await;
        }
        loop {
            if let Some((epoch, change)) = self.applied_entry(id).await {
                drop(guard);
                if !pauses_writes {
                    self.wait_until_known(epoch, deadline).await;
                }
                return Ok((change, self.context.current_metadata()));
            }
            let metadata = self.context.current_metadata();
            proposal.parent = metadata.history.head();
            let entry = proposal.encode();
            let (next, change) = match self.log().cache.apply(&metadata, &entry) {
                Ok((next, change, _)) => (next, change),
                // A transformation that is refused or changes nothing is not a valid entry.
                Err(_) => metadata.apply(&proposal.transformation)?,
            };
            if change == Change::None {
                return Ok((change, metadata));
            }
            let lacks_key = next.protection.lacks_key(next.level, &next.keyspaces);
            let is_dated = matches!(proposal.transformation, Transformation::Dated { .. });
            if lacks_key || (!is_dated && next.needs_date(&metadata)) {
                let random_byte = |_| self.context.world.random() as u8;
                proposal.transformation = Transformation::Dated {
                    micros: self.context.clock.unix_micros().unsigned_abs(),
                    secret: lacks_key.then(|| Secret(std::array::from_fn(random_byte))),
                    undated: Undated(Box::new(transformation.clone())),
                };
                continue;
            }
            self.check_may_propose(&metadata, &next, attempts.is_proposed)?;
            let round_ends = Deadline(self.context.now().after(round_timeout).min(deadline.0));
            let outcome = self.propose(&metadata, entry, attempts, round_ends).await?;
            if round_ends.has_passed(self.context.now()) {
                round_timeout = self.longer_round_timeout(round_timeout);
            }
            if deadline.has_passed(self.context.now()) && self.applied_entry(id).await.is_none() {
                return Err(match outcome {
                    Proposed::Decided | Proposed::Preempted => CommitError::Overtaken,
                    Proposed::TooFew { answered } => too_few_votes(
                        &self.context.peers,
                        &metadata.metadata_replicas,
                        &answered,
                        attempts.is_proposed,
                    ),
                });
            }
            if !matches!(outcome, Proposed::Decided) {
                // Back off exponentially, so that the leading proposer finishes however slow the disks are.
                let pause = self.context.world.random() % pause_max.as_micros() as u64;
                self.context.world.sleep(Duration::from_micros(pause)).await;
                pause_max = (pause_max * 2).min(ROUND_TIMEOUT);
            }
        }
    }

    /// Fails if the entry that leads from `metadata` to `next` must not be proposed now.
    fn check_may_propose(
        &self,
        metadata: &Metadata,
        next: &Metadata,
        is_proposed: bool,
    ) -> Result<(), CommitError> {
        let confirmed = self.check_confirmed();
        if !matches!(confirmed, Err(CommitError::Forked(_))) {
            check_may_decide(&self.context, &metadata.metadata_replicas, is_proposed)?;
        }
        confirmed?;
        if next.metadata_replicas != metadata.metadata_replicas {
            check_can_decide(&self.context.peers, &next.metadata_replicas, is_proposed)?;
        }
        Ok(())
    }

    /// Waits until no other change of this node is being proposed.
    async fn lock_proposer(&self, deadline: Deadline) -> Result<MutexGuard<'_, ()>, CommitError> {
        let context = &self.context;
        let guard = Box::pin(self.log.proposer_lock.lock());
        let timer = Box::pin(context.world.sleep(deadline.remaining(context.now())));
        match select(guard, timer).await {
            Either::Left((guard, _)) => Ok(guard),
            Either::Right(_) => Err(CommitError::Overtaken),
        }
    }

    async fn applied_entry(&self, id: u64) -> Option<(Epoch, Change)> {
        self.log.state.lock().await.applied.get(&id).cloned()
    }

    /// Runs one Paxos round for the slot after `metadata`.
    async fn propose(
        self: &Arc<Self>,
        metadata: &Metadata,
        entry: Bytes,
        attempts: &mut Attempts,
        deadline: Deadline,
    ) -> Result<Proposed, CommitError> {
        let slot = metadata.epoch.next();
        let acceptors = if metadata.epoch == Epoch::NONE {
            BTreeSet::from([self.context.me()])
        } else {
            metadata.metadata_replicas.0.clone()
        };
        let micros = u64::try_from(self.context.clock.unix_micros()).unwrap_or(0);
        let ballot = Ballot::after(attempts.seen, micros, self.context.me());
        let mut proposer = Proposer::new(slot, ballot, acceptors, entry);
        let (sender, replies) = mpsc::unbounded_channel();
        let mut round = Round {
            service: self.clone(),
            slot,
            sender,
            replies,
            outstanding: 0,
            deadline,
        };
        let mut answered = BTreeSet::new();
        let mut action = proposer.start();
        loop {
            match action {
                Action::Wait => {}
                Action::SendPrepare { to, ballot } => {
                    round.send(to, &Request::Prepare { slot, ballot });
                }
                Action::SendPropose { to, ballot, value } => {
                    attempts.is_proposed = true;
                    answered.clear();
                    round.send(
                        to,
                        &Request::Propose {
                            slot,
                            ballot,
                            value,
                        },
                    );
                }
                Action::Chosen { value, .. } => {
                    attempts.seen = proposer.ballot_max();
                    // Applying an entry can take seconds, so let all nodes do it at the same time.
                    broadcast_decision(&self.context.calls, &self.context.cluster, slot, &value);
                    self.learn(slot, value).await?;
                    return Ok(Proposed::Decided);
                }
                Action::Preempted { .. } => {
                    attempts.seen = proposer.ballot_max();
                    return Ok(Proposed::Preempted);
                }
                Action::Unanswered { .. } | Action::Uncertain => {
                    attempts.seen = proposer.ballot_max();
                    return Ok(Proposed::TooFew { answered });
                }
            }
            action = match round.next_reply().await {
                Some((from, Some(reply))) => {
                    answered.insert(from);
                    if let Reply::Decided { value, .. } = &reply {
                        self.learn(slot, value.clone()).await?;
                    }
                    proposer.on_reply(from, reply)
                }
                Some((_, None)) => Action::Wait,
                None => proposer.on_timeout(),
            };
        }
    }

    /// Waits until the live nodes have this node's metadata. A reply that reports the end of background work must call
    /// this, because the node that committed the entry may still be waiting for the others.
    pub async fn wait_until_shared(&self) {
        let deadline = Deadline(self.context.now().after(ROUND_TIMEOUT));
        self.wait_until_known(self.context.epoch(), deadline).await;
    }

    /// Waits until every live node has the epoch, so that a client sees the change on any node. A slow node
    /// delays this by at most one round timeout.
    async fn wait_until_known(&self, epoch: Epoch, deadline: Deadline) {
        let metadata = self.context.current_metadata();
        let waits = metadata.present_nodes().map(|node| {
            let timeout = if self.context.silence.contains(node.host_id) {
                SILENT_NODE_TIMEOUT
            } else {
                ROUND_TIMEOUT
            };
            let ends = Deadline(self.context.now().after(timeout).min(deadline.0));
            self.peers_at_epoch(epoch, std::iter::once(node.host_id), ends)
        });
        join_all(waits).await;
    }

    /// Brings the live nodes among `hosts` up to `epoch`, and returns those that have reached it.
    pub(crate) async fn peers_at_epoch(
        &self,
        epoch: Epoch,
        hosts: impl Iterator<Item = HostId>,
        deadline: Deadline,
    ) -> Vec<HostId> {
        let up = hosts.filter(|host| self.context.is_peer_up(*host));
        let notified = up.map(async |host| {
            let is_known =
                host == self.context.me() || self.wait_for_peer_epoch(host, epoch, deadline).await;
            is_known.then_some(host)
        });
        join_all(notified).await.into_iter().flatten().collect()
    }

    async fn wait_for_peer_epoch(&self, host: HostId, epoch: Epoch, deadline: Deadline) -> bool {
        while !deadline.has_passed(self.context.now()) {
            let state = self.log.state.lock().await.log.entry(epoch).cloned();
            let Some(value) = state else { return false };
            let request = PeerRequest::Metadata(Request::Learn { slot: epoch, value });
            match self.context.calls.ask_peer(host, request, deadline).await {
                Ok(PeerReply::Metadata(Reply::Behind { next })) => {
                    self.send_missing(host, next, deadline).await;
                }
                Ok(PeerReply::Metadata(Reply::Learned { .. })) => return true,
                // The peer gives no usable reply.
                Ok(_) | Err(_) => return false,
            }
        }
        false
    }

    /// Sends a peer the entries from `next` on.
    async fn send_missing(&self, host: HostId, next: Epoch, deadline: Deadline) {
        let mut slot = next;
        loop {
            let value = self.log.state.lock().await.log.entry(slot).cloned();
            let Some(value) = value else { return };
            let request = PeerRequest::Metadata(Request::Learn { slot, value });
            if self
                .context
                .calls
                .ask_peer(host, request, deadline)
                .await
                .is_err()
            {
                return;
            }
            slot = slot.next();
        }
    }
}

/// The outcome of one round.
enum Proposed {
    /// The slot is decided and learned, possibly with another node's value.
    Decided,
    /// Another proposer has a higher ballot.
    Preempted,
    /// Too few acceptors replied.
    TooFew { answered: BTreeSet<HostId> },
}

/// What the earlier rounds for one transformation have left.
struct Attempts {
    /// The highest ballot seen.
    seen: Ballot,
    /// Whether a round has got past its promises. Until then, no acceptor has the transformation.
    is_proposed: bool,
}

/// The messages of one round.
struct Round<W: World> {
    service: Arc<MetadataService<W>>,
    slot: Epoch,
    sender: mpsc::UnboundedSender<(HostId, Option<Reply>)>,
    replies: mpsc::UnboundedReceiver<(HostId, Option<Reply>)>,
    /// The number of acceptors that have not replied yet.
    outstanding: usize,
    deadline: Deadline,
}

impl<W: World> Round<W> {
    fn send(&mut self, to: BTreeSet<HostId>, request: &Request) {
        for host in to {
            let (service, request, deadline) =
                (self.service.clone(), request.clone(), self.deadline);
            let slot = self.slot;
            let sender = self.sender.clone();
            self.outstanding += 1;
            self.service.context.world.spawn(async move {
                let reply = service.ask_acceptor(host, slot, request, deadline).await;
                // The round may be over.
                let _ = sender.send((host, reply));
            });
        }
    }

    /// Returns the next reply, or `None` if the round has timed out or no reply is outstanding.
    async fn next_reply(&mut self) -> Option<(HostId, Option<Reply>)> {
        if self.outstanding == 0 {
            return None;
        }
        let remaining = self.deadline.remaining(self.service.context.now());
        let timer = Box::pin(self.service.context.world.sleep(remaining));
        let next = Box::pin(self.replies.recv());
        match select(next, timer).await {
            Either::Left((reply, _)) => {
                self.outstanding -= 1;
                reply
            }
            Either::Right(_) => None,
        }
    }
}

impl<W: World> MetadataService<W> {
    /// Sends a request to an acceptor. If it lacks earlier entries, sends those and repeats the request.
    pub(super) async fn ask_acceptor(
        self: &Arc<Self>,
        host: HostId,
        slot: Epoch,
        request: Request,
        deadline: Deadline,
    ) -> Option<Reply> {
        if host == self.context.me() {
            if !self.context.fencing.may_vote() {
                return None;
            }
            return self.answer_log(request).await.ok();
        }
        // FN2: this node's own vote must not form a majority with a peer that could contradict it.
        if !self.context.fence.has_checked(host) {
            return None;
        }
        for _ in 0..2 {
            let asked = PeerRequest::Metadata(request.clone());
            let Ok(PeerReply::Metadata(reply)) =
                self.context.calls.ask_peer(host, asked, deadline).await
            else {
                return None;
            };
            match reply {
                Reply::Behind { next } if next < slot => {
                    self.send_missing(host, next, deadline).await;
                }
                reply => return Some(reply),
            }
        }
        None
    }
}
