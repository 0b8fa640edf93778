//! Tracks which nodes have a full disk.
//!
//! A full node is up: it is sent every write, and accepts those that only delete. It is avoided for work that another
//! node can do. It stores no batch log, leads no increments or LWTs, and is the last choice for reads.

use super::Health;
use crate::World;
use quorate_engine::DiskAdmission;
use quorate_engine::prelude::*;
use quorate_gossip::ApplicationState;
use quorate_types::HostId;
use std::sync::Arc;

/// The free space that a full node gossips.
const DISK_FULL: &str = "0";

impl<W: World> Health<W> {
    /// Returns whether a node rejects new data. For a peer, the result lags by a few gossip rounds.
    pub(crate) fn is_full(&self, host: HostId) -> bool {
        if host == self.cluster.me() {
            return self.world.engine().disk_admission() < DiskAdmission::Everything;
        }
        self.full_peers.load().contains(&host)
    }

    /// Gossips how many more bytes of data this node can store.
    pub(crate) fn publish_free_space(&self) {
        let free = if self.is_full(self.cluster.me()) {
            Some(DISK_FULL.to_owned())
        } else if let Some(free) = self.world.free_bytes() {
            Some(free.max(1).to_string())
        } else {
            // The file system does not report its size. Withdraw any earlier report that the disk is full.
            self.cluster
                .gossiped_number(self.cluster.me(), ApplicationState::Free)
                .map(|_| String::new())
        };
        if let Some(free) = free {
            self.cluster.gossip().set(ApplicationState::Free, free);
        }
    }

    /// Updates the list of full peers from gossip, and publishes any change of this node's own state at once.
    pub(crate) fn refresh_full_peers(&self) {
        let gossiped_full = self
            .cluster
            .gossiped_number(self.cluster.me(), ApplicationState::Free)
            == Some(0);
        if gossiped_full != self.is_full(self.cluster.me()) {
            self.publish_free_space();
        }
        let gossip = self.cluster.gossip();
        let full = gossip
            .peers()
            .filter(|(_, state, _)| state.value(ApplicationState::Free) == Some(DISK_FULL));
        self.full_peers
            .store(Arc::new(full.map(|(host, ..)| host).collect()));
    }
}
