//! Classifies peers as sources from which a fenced node can recover data or metadata votes.

use super::NodeContext;
use crate::{Condition, World};
use quorate_coordinator::Source;
use quorate_types::HostId;

/// Classifies a peer as a source for repair.
pub(crate) fn source_of<W: World>(context: &NodeContext<W>, host: HostId) -> Source {
    let is_dead = context
        .peek()
        .movement
        .as_ref()
        .is_some_and(|movement| movement.dead.contains(&host));
    if !is_reachable(context, host) {
        // The operator has given the node up, so there is no point in waiting for it.
        if is_dead
            || context.config.lost_for_good.contains(&host)
            || context.fence.accepts_loss_of(host)
        {
            Source::Incomplete
        } else {
            Source::Unreachable
        }
    } else if context.health.is_fenced(host) {
        Source::Incomplete
    } else {
        Source::Healthy
    }
}

pub(crate) fn is_reachable<W: World>(context: &NodeContext<W>, host: HostId) -> bool {
    let is_up = !context.forks.is_forked_from(host) && context.gossip().is_up(host);
    is_up && !context.health.has_condition(host, Condition::DiskStalled)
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

impl<W: World> NodeContext<W> {
    /// Returns the error that tells operators which nodes recovery is waiting for.
    pub(crate) fn waiting_for_sources(
        &self,
        hosts: impl Iterator<Item = HostId>,
    ) -> MissingSources {
        MissingSources {
            names: hosts.map(|host| self.cluster.named(host)).collect(),
        }
    }
}
