//! Presents this node's failure detector to movement planning as a [`LivenessView`].

use crate::context::NodeContext;
use crate::{Condition, World};
use quorate_cluster::LivenessView;
use quorate_types::sync::lock;
use quorate_types::{HostId, Monotonic};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

/// How long a movement waits for a stalled node that it can do without.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The time at which the current movement first found each node stalled.
#[derive(Default)]
pub(super) struct Stalls(Mutex<BTreeMap<HostId, Monotonic>>);

impl Stalls {
    pub(super) fn clear(&self) {
        lock(&self.0).clear();
    }

    /// Like [`view`], but a stalled node is down, because it can neither repair nor be repaired. After
    /// [`STALL_TIMEOUT`], it counts as having been down for longer than any timeout.
    pub(super) fn view<'a, W: World>(
        &self,
        context: &'a NodeContext<W>,
    ) -> impl LivenessView + use<'a, W> {
        let mut stalls = lock(&self.0);
        for host in context.current_metadata().nodes.keys().copied() {
            // A stall that blocks the thread that gossips is never reported. It shows only as a hang.
            if context.has_condition(host, Condition::DiskStalled)
                || context.silence().detector().was_stopped_while_hung(host)
            {
                stalls.entry(host).or_insert_with(|| context.now());
            } else {
                stalls.remove(&host);
            }
        }
        LocalView {
            context,
            is_up: context.liveness_check(),
            stalls: stalls.clone(),
        }
    }
}

struct LocalView<'a, W: World, F> {
    context: &'a NodeContext<W>,
    is_up: F,
    stalls: BTreeMap<HostId, Monotonic>,
}

/// Returns this node's current view of the liveness of all nodes.
pub(super) fn view<W: World>(context: &NodeContext<W>) -> impl LivenessView {
    let is_up = context.liveness_check();
    LocalView {
        context,
        is_up,
        stalls: BTreeMap::new(),
    }
}

impl<W: World, F: Fn(HostId) -> bool> LivenessView for LocalView<'_, W, F> {
    fn is_up(&self, host: HostId) -> bool {
        (self.is_up)(host) && !self.stalls.contains_key(&host)
    }

    fn has_heartbeats(&self, host: HostId) -> bool {
        let gossip = self.context.gossip();
        let mut peers = gossip.peers();
        let known = peers.find(|(peer, ..)| *peer == host);
        known.is_some_and(|(.., verdict)| verdict.phi < self.context.config().phi_threshold)
    }

    fn down_for(&self, host: HostId) -> Duration {
        let now = self.context.now();
        match self.stalls.get(&host) {
            Some(since) if now.since(*since) > STALL_TIMEOUT => Duration::MAX,
            _ => self.context.liveness().down_for(host, now),
        }
    }

    fn up_for(&self, host: HostId) -> Duration {
        self.context.liveness().up_for(host, self.context.now())
    }
}
