//! Reports the peers whose metadata history differs from this node's. [`PeerHistories`] has the rules.
//!
//! This state comes from gossip, and serves routing and operators. The check that keeps rows from crossing a fork
//! uses the header of each message: see `membership/metadata_log/ancestry.rs`.

use super::cluster::ClusterView;
use crate::{NodeConfig, World};
use quorate_cluster::{HistoryMark, PeerHistories};
use quorate_internode::MessageHeader;
use quorate_types::HostId;
use quorate_types::sync::lock;
use std::sync::{Arc, Mutex, MutexGuard};

/// Returns the position of a message's sender in its metadata history.
pub(crate) const fn mark_of(header: MessageHeader) -> HistoryMark {
    HistoryMark {
        epoch: header.epoch,
        hash: header.history,
    }
}

/// The metadata histories of the peers.
pub(crate) struct Forks<W: World> {
    world: W,
    config: Arc<NodeConfig>,
    cluster: Arc<ClusterView>,
    peer_histories: Mutex<PeerHistories>,
}

impl<W: World> Forks<W> {
    pub(super) fn new(world: &W, config: &Arc<NodeConfig>, cluster: &Arc<ClusterView>) -> Self {
        Self {
            world: world.clone(),
            config: config.clone(),
            cluster: cluster.clone(),
            peer_histories: Mutex::new(PeerHistories::new(cluster.me(), &cluster.peek())),
        }
    }

    /// Locks the state. No other lock may be taken while the guard is held.
    pub(crate) fn peer_histories(&self) -> MutexGuard<'_, PeerHistories> {
        lock(&self.peer_histories)
    }

    pub(crate) fn is_forked_from(&self, peer: HostId) -> bool {
        self.peer_histories().forks().contains_key(&peer)
    }

    /// Returns the nodes with another history that are members or are running.
    pub(crate) fn forked_peers(&self) -> Vec<HostId> {
        let mut peers: Vec<HostId> = self.peer_histories().forks().keys().copied().collect();
        peers.retain(|peer| !self.cluster.has_left(*peer) || self.cluster.gossip().is_up(*peer));
        peers
    }

    /// Describes the fork and its remedy, if there is one.
    pub(crate) fn describe(&self) -> Option<String> {
        let peers = self.forked_peers();
        (!peers.is_empty()).then(|| format!(
            "the cluster metadata has forked: this node exchanges no rows with {}; choose the side to keep, and restart \
             each node of the other side with --adopt-metadata and the address of a node that you keep",
            self.cluster.list_nodes(&peers)
        ))
    }

    /// Returns whether a fork leaves this node's side without a majority of the metadata replicas.
    pub(crate) fn is_in_forked_minority(&self) -> bool {
        let metadata = self.cluster.current_metadata();
        let replicas = &metadata.metadata_replicas;
        let forked = replicas.iter().filter(|host| self.is_forked_from(**host));
        2 * forked.count() >= replicas.len().max(1)
    }

    /// Returns the members that may have newer metadata, and that changes must wait for after a restart.
    pub(crate) fn awaited_members(&self) -> Vec<HostId> {
        let metadata = self.cluster.current_metadata();
        let now = self.world.monotonic();
        self.peer_histories()
            .awaited(&metadata, &self.config.lost_for_good, now)
    }
}
