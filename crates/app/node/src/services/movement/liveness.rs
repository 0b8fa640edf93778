//! Presents this node's failure detector to movement planning as a [`LivenessView`].

use crate::context::NodeContext;
use crate::{Condition, World};
use quorate_cluster::{Level, LivenessView};
use quorate_gossip::EndpointState;
use quorate_types::sync::lock;
use quorate_types::{HostId, Monotonic};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

/// How long a movement waits for a stalled node that was stopped, in case it is being restarted.
const RESTART_TIMEOUT: Duration = Duration::from_secs(30);

/// The time at which the current movement first found each stalled node stopped.
#[derive(Default)]
pub(super) struct Stalls(Mutex<BTreeMap<HostId, Monotonic>>);

impl Stalls {
    pub(super) fn clear(&self) {
        lock(&self.0).clear();
    }

    /// Like [`view`], but a stalled node is down, because it can neither repair nor be repaired. Once it has been
    /// stopped for [`RESTART_TIMEOUT`], it counts as having been down for longer than any timeout.
    pub(super) fn view<'a, W: World>(
        &self,
        context: &'a NodeContext<W>,
    ) -> impl LivenessView + use<'a, W> {
        let mut stopped = lock(&self.0);
        let mut stalled = Vec::new();
        let metadata = context.current_metadata();
        for host in metadata.nodes.keys().copied() {
            // The heartbeats of a node that does not answer this one may still arrive through others.
            let is_hung = metadata.level >= Level::ABSENCES
                && (context.silence.is_hung(host)
                    || host != context.me() && context.links.is_cut_off(&metadata, host));
            let is_reported = context.health.has_condition(host, Condition::DiskStalled);
            let is_running = context.gossip().is_up(host);
            // The process cannot exit before its disk has taken the last flush.
            let has_shut_down = context
                .gossip()
                .endpoint(host)
                .is_some_and(EndpointState::is_shut_down);
            let detector = context.silence.detector();
            // A stall that blocks the thread that gossips is never reported. It shows only as a hang.
            let is_stalled = is_reported || !is_running && detector.was_stopped_while_hung(host);
            if is_stalled || is_hung {
                stalled.push(host);
            }
            // The node may have the only copy of a write, so only the operator can give it up, by stopping it. From
            // `Level::ABSENCES`, it is excused instead.
            if is_stalled && !is_running && (has_shut_down || detector.has_exited(host)) {
                stopped.entry(host).or_insert_with(|| context.now());
            } else {
                stopped.remove(&host);
            }
        }
        LocalView {
            context,
            is_up: context.liveness_check(),
            stalled,
            stopped: stopped.clone(),
        }
    }
}

struct LocalView<'a, W: World, F> {
    context: &'a NodeContext<W>,
    is_up: F,
    stalled: Vec<HostId>,
    stopped: BTreeMap<HostId, Monotonic>,
}

/// Returns this node's current view of the liveness of all nodes.
pub(super) fn view<W: World>(context: &NodeContext<W>) -> impl LivenessView {
    let is_up = context.liveness_check();
    LocalView {
        context,
        is_up,
        stalled: Vec::new(),
        stopped: BTreeMap::new(),
    }
}

impl<W: World, F: Fn(HostId) -> bool> LivenessView for LocalView<'_, W, F> {
    fn is_up(&self, host: HostId) -> bool {
        (self.is_up)(host) && !self.stalled.contains(&host)
    }

    fn has_heartbeats(&self, host: HostId) -> bool {
        let gossip = self.context.gossip();
        let mut peers = gossip.peers();
        let known = peers.find(|(peer, ..)| *peer == host);
        known.is_some_and(|(.., verdict)| verdict.phi < self.context.config.phi_threshold)
    }

    fn has_broken_link(&self, host: HostId) -> bool {
        let (links, metadata) = (&self.context.links, self.context.current_metadata());
        let mut peers = metadata.present_nodes().map(|node| node.host_id);
        links.has_faults()
            && peers.any(|peer| {
                self.is_up(peer) && !links.reaches(host, peer) && !links.reaches(peer, host)
            })
    }

    fn reaches(&self, from: HostId, to: HostId) -> bool {
        self.context.links.reaches(from, to)
    }

    fn down_for(&self, host: HostId) -> Duration {
        let now = self.context.now();
        match self.stopped.get(&host) {
            Some(since) if now.since(*since) > RESTART_TIMEOUT => Duration::MAX,
            _ => self.context.liveness.down_for(host, now),
        }
    }

    fn up_for(&self, host: HostId) -> Duration {
        self.context.liveness.up_for(host, self.context.now())
    }
}
