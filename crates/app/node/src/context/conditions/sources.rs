//! Classifies peers as sources from which a fenced node can recover data or metadata votes.

use super::Health;
use crate::context::cluster::ClusterView;
use crate::{Condition, World};
use quorate_coordinator::Source;
use quorate_types::HostId;

impl<W: World> Health<W> {
    /// Classifies a peer as a source for repair.
    pub(crate) fn source_of(&self, host: HostId) -> Source {
        let is_dead = self
            .cluster
            .peek()
            .movement
            .as_ref()
            .is_some_and(|movement| movement.dead.contains(&host));
        if !self.is_reachable(host) {
            // The operator has given the node up, so there is no point in waiting for it.
            if is_dead
                || self.config.lost_for_good.contains(&host)
                || self.fence.accepts_loss_of(host)
            {
                Source::Incomplete
            } else {
                Source::Unreachable
            }
        } else if self.is_fenced(host) {
            Source::Incomplete
        } else {
            Source::Healthy
        }
    }

    pub(crate) fn is_reachable(&self, host: HostId) -> bool {
        let is_up = !self.forks.is_forked_from(host) && self.cluster.gossip().is_up(host);
        is_up && !self.has_condition(host, Condition::DiskStalled)
    }
}

/// The nodes that recovery is waiting for.
#[derive(Debug, thiserror::Error)]
#[error(
    "waiting for {}; if a node is permanently lost, run `quorate admin accept-data-loss HOST_ID`, which gives up the writes that only it has",
    .names.join(" and ")
)]
pub(crate) struct MissingSources {
    names: Vec<String>,
}

impl MissingSources {
    pub(crate) fn new(cluster: &ClusterView, hosts: impl Iterator<Item = HostId>) -> Self {
        Self {
            names: hosts.map(|host| cluster.named(host)).collect(),
        }
    }
}
