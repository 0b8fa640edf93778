//! Compares metadata histories with each gossip message, and announces forks.

use super::Gossiper;
use crate::World;
use crate::context::forks::mark_of;
use quorate_cluster::{HistoryMark, PeerClaim};
use quorate_gossip::ProgressExchange;
use quorate_internode::MessageHeader;
use quorate_types::{Epoch, HostId};
use std::sync::Arc;

impl<W: World> Gossiper<W> {
    /// Records a peer's history. This must precede its gossip message, which can mark the peer as up.
    pub(crate) fn compare_history(
        self: &Arc<Self>,
        peer: HostId,
        header: MessageHeader,
        exchange: Option<&ProgressExchange>,
    ) {
        let claim = PeerClaim {
            head: mark_of(header),
            conflict: exchange
                .and_then(|exchange| exchange.conflict)
                .map(|(epoch, hash)| HistoryMark { epoch, hash }),
            is_confirmed: exchange.is_some_and(|exchange| exchange.is_confirmed),
        };
        let metadata = self.context.current_metadata();
        if peer == self.context.me()
            || !self
                .context
                .forks
                .peer_histories()
                .observe(&metadata, peer, claim)
        {
            return;
        }
        if !self.context.forks.is_forked_from(peer) {
            tracing::info!(
                peer = self.context.cluster.named(peer),
                "the peer has this node's metadata history again"
            );
        } else if let Some(fork) = self.context.forks.describe() {
            tracing::error!(
                epoch = metadata.epoch.0,
                peer_epoch = header.epoch.0,
                "{fork}"
            );
        }
        self.update_peer_liveness(peer);
        self.publish_conditions();
    }

    /// Returns an epoch at which the history of one of these nodes differs, and this node's hash at that epoch.
    pub(super) fn conflict_with(&self, hosts: &[HostId]) -> Option<(Epoch, u64)> {
        let context = &self.context;
        let epoch = hosts
            .iter()
            .find_map(|host| context.forks.peer_histories().forks().get(host).copied())?;
        Some((epoch, context.peek().history.hash_at(epoch).unwrap_or(0)))
    }
}
