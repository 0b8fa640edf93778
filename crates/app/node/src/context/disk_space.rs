//! Whose disk is full. Such a node is up: it gets every write, and takes those that only delete. But nothing is to depend on it that
//! another node could do: it keeps no batches, leads no increments, is no partition's home, and is read last.

use super::NodeContext;
use crate::World;
use quorate_engine::Engine;
use quorate_engine::Room;
use quorate_gossip::ApplicationState;
use quorate_types::HostId;
use std::sync::Arc;

/// What a full node says of its free bytes.
const DISK_FULL: &str = "0";

impl<W: World> NodeContext<W> {
    /// Whether a node takes no new rows; of others that is known a few rounds of the gossip later.
    pub(crate) fn is_full(&self, host: HostId) -> bool {
        if host == self.me() {
            return self.engine().room() < Room::Everything;
        }
        self.inner().full_peers.load().contains(&host)
    }

    /// Tells the peers how many more bytes of rows this node takes.
    pub(crate) fn publish_free_space(&self) {
        let free = if self.is_full(self.me()) {
            Some(DISK_FULL.to_owned())
        } else {
            self.world()
                .free_bytes()
                .map(|free| free.max(1).to_string())
        };
        if let Some(free) = free {
            self.gossip().set(ApplicationState::Free, free);
        }
    }

    /// Takes over who says that it is full, and says at once when that has changed here.
    pub(crate) fn refresh_full_peers(&self) {
        let has_said = self.gossiped_number(self.me(), ApplicationState::Free) == Some(0);
        if has_said != self.is_full(self.me()) {
            self.publish_free_space();
        }
        let gossip = self.gossip();
        let full = gossip
            .peers()
            .filter(|(_, state, _)| state.value(ApplicationState::Free) == Some(DISK_FULL));
        self.inner()
            .full_peers
            .store(Arc::new(full.map(|(host, ..)| host).collect()));
    }
}
