//! Readiness: whether this node has recovered far enough that another one may be stopped. Rolling restarts wait for it.
//!
//! Each node gossips the peers that it considers down or holds hints for. A started node is ready when no live peer
//! lists it.

use crate::context::NodeContext;
use crate::context::fence::Cause;
use crate::context::status::STARTING;
use crate::membership::gossip::Gossiper;
use crate::{Condition, World};
use quorate_gossip::ApplicationState;
use quorate_types::{HostId, Monotonic};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// After this time a serving node is ready regardless of its peers, one of which could be wrong forever.
const READINESS_TIMEOUT: Duration = Duration::from_mins(1);
/// The longer wait of a node that reaches no peer. Its problem, such as a bad certificate, would also affect
/// the next node to be restarted.
const ISOLATION_TIMEOUT: Duration = Duration::from_mins(10);
/// The number of gossip rounds within which every peer has learned of a start and has published its view.
const PROPAGATION_ROUNDS: u32 = 4;

/// The reason why a node is not ready.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotReady {
    /// Startup is waiting at the described step.
    #[error("{0}")]
    Waiting(Arc<String>),
    /// The node may have lost data.
    #[error("the node is fenced until it has repaired itself: {cause}")]
    Fenced {
        /// The description of the fence's cause.
        cause: String,
    },
    /// The described fork of the metadata keeps this node from forming quorums.
    #[error("{0}")]
    Forked(String),
    /// A clone has taken this node's place.
    #[error(
        "the node is fenced because another process is running with its host id; stop one of them"
    )]
    Superseded,
    /// The node has stopped serving clients.
    #[error("the node no longer accepts requests")]
    NotServing,
    /// The node has announced that it is about to stop.
    #[error("the node is shutting down")]
    ShuttingDown,
    /// The disk has the described problem, and that of a live peer has none.
    #[error("{0}")]
    Disk(&'static str),
    /// All peers are down.
    #[error("the node cannot reach any other node")]
    Isolated,
    /// The peers may not have learned of this start yet.
    #[error("waiting for the other nodes to mark this node up")]
    JustStarted,
    /// A live peer considers this node down or holds hints for it.
    #[error("waiting for {peer} to mark this node up and deliver its hints")]
    MissedByPeer {
        /// The name of the peer.
        peer: String,
    },
}

/// The state of the readiness check.
#[derive(Debug, Default)]
pub(crate) struct Readiness {
    serves_since: OnceLock<Monotonic>,
    /// Stays set: later problems of peers are no reason to route clients away from this node.
    was_ready: AtomicBool,
    ends: AtomicBool,
}

impl Readiness {
    pub(crate) fn record_serving(&self, now: Monotonic) {
        let _ = self.serves_since.set(now);
    }
}

/// Decides whether clients should be routed to this node.
pub(crate) struct ReadinessProbe<W: World> {
    context: Arc<NodeContext<W>>,
    gossiper: Arc<Gossiper<W>>,
    readiness: Readiness,
}

impl<W: World> ReadinessProbe<W> {
    pub(crate) fn new(context: &Arc<NodeContext<W>>, gossiper: &Arc<Gossiper<W>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            gossiper: gossiper.clone(),
            readiness: Readiness::default(),
        })
    }

    /// Records that the node has started to accept client requests.
    pub(crate) fn record_serving(&self) {
        self.readiness.record_serving(self.context.now());
    }

    /// Checks whether this node is ready, so that another node may be stopped.
    ///
    /// # Errors
    /// The reason why it is not ready.
    pub(crate) fn readiness(&self) -> Result<(), NotReady> {
        let context = &self.context;
        if let Some(fork) = context.forks.describe()
            && (context.forks.is_in_forked_minority() || context.health.is_fenced(context.me()))
        {
            return Err(NotReady::Forked(fork));
        }
        let readiness = &self.readiness;
        let fence = context
            .fence
            .cause()
            .filter(|(cause, _)| !matches!(cause, Cause::Table(..)));
        let waits_for = context.status.waits_for.load_full();
        if let Some(reason) = waits_for.filter(|reason| **reason != STARTING || fence.is_none()) {
            return Err(NotReady::Waiting(reason));
        }
        if let Some((cause, _)) = fence {
            if context.gossip().is_superseded() {
                return Err(NotReady::Superseded);
            }
            let mut cause = cause.description().to_owned();
            if let Some(reason) = context.fence.blocked_by() {
                cause.extend(["; ", &reason]);
            }
            return Err(NotReady::Fenced { cause });
        }
        let Some(since) = readiness
            .serves_since
            .get()
            .filter(|_| context.status.is_serving())
        else {
            return Err(NotReady::NotServing);
        };
        if self.is_draining() {
            return Err(NotReady::ShuttingDown);
        }
        // If every node has a problem, sending clients away from all of them would only make it worse.
        if let Some(problem) = self.disk_problem(context.me()) {
            let metadata = context.current_metadata();
            let mut hosts = metadata.present_nodes().map(|node| node.host_id);
            if hosts.any(|host| context.is_peer_up(host) && self.disk_problem(host).is_none()) {
                return Err(NotReady::Disk(problem));
            }
        }
        if readiness.was_ready.load(Ordering::Relaxed) {
            return Ok(());
        }
        if let Some(reason) = self.reason_to_wait(context.now().since(*since)) {
            return Err(reason);
        }
        readiness.was_ready.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Describes a problem of a node's disk that makes it count as one failed replica.
    pub(crate) fn disk_problem(&self, host: HostId) -> Option<&'static str> {
        let context = &self.context;
        if context.health.is_full(host) {
            Some("the disk is full, so writes are rejected")
        } else if context.health.has_condition(host, Condition::DiskStalled) {
            Some("the disk is stalled")
        } else if context.health.has_condition(host, Condition::CorruptFile) {
            Some("a table has a corrupt file")
        } else {
            None
        }
    }

    /// Announces that this node is about to stop. Peers notify their drivers, and the readiness check fails.
    /// Requests that still arrive are served.
    pub(crate) fn announce_shutdown(&self) {
        self.readiness.ends.store(true, Ordering::Relaxed);
        self.context
            .gossip()
            .set(ApplicationState::Draining, "true".to_owned());
        self.gossiper.gossip_round();
        self.context.changes.notify();
    }

    /// Returns whether this node has announced that it is about to stop.
    pub(crate) fn is_draining(&self) -> bool {
        self.readiness.ends.load(Ordering::Relaxed)
    }

    /// Returns the reason why a node that has served for `served` is not ready yet. Peers that are down are
    /// no such reason, because load balancers then need this node all the more.
    fn reason_to_wait(&self, served: Duration) -> Option<NotReady> {
        let context = &self.context;
        let (metadata, is_up) = (context.current_metadata(), context.liveness_check());
        let others = metadata.present_nodes();
        let mut others = others
            .filter(|node| node.host_id != context.me())
            .peekable();
        others.peek()?;
        if !others.any(|node| is_up(node.host_id)) && served < ISOLATION_TIMEOUT {
            return Some(NotReady::Isolated);
        }
        if served >= READINESS_TIMEOUT {
            return None;
        }
        if served < context.config.gossip_interval * PROPAGATION_ROUNDS {
            return Some(NotReady::JustStarted);
        }
        let peer = self.missed_by()?;
        let peer = context.cluster.named(peer);
        Some(NotReady::MissedByPeer { peer })
    }

    /// Returns a live peer that considers this node down or holds hints for it.
    fn missed_by(&self) -> Option<HostId> {
        let me = self.context.me().to_string();
        let gossip = self.context.gossip();
        // A forked peer treats this node as down until the fork is resolved.
        let mut live = gossip
            .peers()
            .filter(|(host, _, verdict)| verdict.up && !self.context.forks.is_forked_from(*host));
        let names_me = |hosts_text: &str| hosts_text.split(' ').any(|host| host == me);
        live.find(|(_, state, _)| state.value(ApplicationState::Missed).is_some_and(names_me))
            .map(|(host, ..)| host)
    }
}
