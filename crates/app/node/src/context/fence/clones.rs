//! Detects a clone of this node by the addresses that it registers in the metadata.

use super::Fencing;
use crate::World;
use quorate_types::ProtocolBug;
use std::sync::atomic::Ordering;

impl<W: World> Fencing<W> {
    /// Returns whether the metadata has the addresses of this process.
    pub(crate) fn is_registered(&self) -> bool {
        let me = self.cluster.identity();
        self.cluster
            .current_metadata()
            .nodes
            .get(&me.host_id)
            .is_some_and(|node| {
                (&node.internode, &node.client, &node.native)
                    == (&me.internode, &me.client, &me.native)
            })
    }

    /// Returns whether a clone has replaced this process's addresses, and this process has not fenced itself yet.
    pub(crate) fn is_displaced(&self) -> bool {
        self.fence.was_registered.load(Ordering::Acquire)
            && !self.is_registered()
            && !self.cluster.has_left(self.cluster.me())
            && !ProtocolBug::IgnoreClone.is_injected()
    }

    /// Returns whether this process may vote in the metadata log. Two with one host ID could form separate majorities.
    pub(crate) fn may_vote(&self) -> bool {
        !self.is_displaced() && !self.fence.withholds_votes()
    }
}
