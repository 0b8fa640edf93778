//! Presents this node's failure detector to movement planning as a [`LivenessView`].

use crate::World;
use crate::context::NodeContext;
use quorate_cluster::LivenessView;
use quorate_types::HostId;
use std::time::Duration;

struct LocalView<'a, W: World, F> {
    context: &'a NodeContext<W>,
    is_up: F,
}

/// Returns this node's current view of the liveness of all nodes.
pub(super) fn view<W: World>(context: &NodeContext<W>) -> impl LivenessView {
    let is_up = context.liveness_check();
    LocalView { context, is_up }
}

impl<W: World, F: Fn(HostId) -> bool> LivenessView for LocalView<'_, W, F> {
    fn is_up(&self, host: HostId) -> bool {
        (self.is_up)(host)
    }

    fn has_heartbeats(&self, host: HostId) -> bool {
        let gossip = self.context.gossip();
        let mut peers = gossip.peers();
        let known = peers.find(|(peer, ..)| *peer == host);
        known.is_some_and(|(.., verdict)| verdict.phi < self.context.config().phi_threshold)
    }

    fn down_for(&self, host: HostId) -> Duration {
        self.context.liveness().down_for(host, self.context.now())
    }

    fn up_for(&self, host: HostId) -> Duration {
        self.context.liveness().up_for(host, self.context.now())
    }
}
