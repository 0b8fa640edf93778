//! Decides which node takes over for a node that is down: its post-streaming repair, or its role as a metadata
//! replica.

use super::LivenessView;
use crate::{Metadata, MetadataReplicas, Movement, MovementStep, NodeChange, NodeState, Nodes};
use quorate_types::HostId;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a metadata replica may be down before it is replaced.
const DOWNTIME_MAX: Duration = Duration::from_mins(1);
/// How long a node must be up before it becomes a metadata replica for a better spread.
const UPTIME_MIN: Duration = Duration::from_secs(10);

/// A part of the current movement step that a node must perform.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Assignment {
    /// The node that the part belongs to: the performing node itself, or one that is down.
    pub host: HostId,
    /// Whether to stop when `host` comes up.
    pub yields: bool,
}

/// The nodes that one node has taken over for in the current movement. A new value is used for each movement.
#[derive(Debug, Default)]
pub struct Takeovers(BTreeSet<HostId>);

impl Takeovers {
    /// Returns the part that the node `me` must perform now. Its own part comes first. Any node can repair the
    /// replicas of another, so the first live member then takes over the repairs of nodes that are down. A node with a
    /// broken link may be unable to finish, so a member without one helps it.
    pub fn next_assignment(
        &mut self,
        metadata: &Metadata,
        me: HostId,
        liveness: &impl LivenessView,
    ) -> Option<Assignment> {
        let movement = metadata.movement.as_ref()?;
        if movement.waits_for.contains(&me) {
            return Some(Assignment {
                host: me,
                yields: false,
            });
        }
        let first = metadata
            .nodes
            .values()
            .filter(|node| node.state == NodeState::Normal && liveness.is_up(node.host_id))
            .min_by_key(|node| liveness.has_broken_link(node.host_id))?;
        if movement.step != MovementStep::Settling || first.host_id != me {
            return None;
        }
        let waiting = || movement.waits_for.iter().copied();
        let Some(host) = waiting().find(|host| !liveness.is_up(*host)) else {
            let host = waiting().find(|host| liveness.has_broken_link(*host))?;
            let yields = false;
            return Some(Assignment { host, yields });
        };
        // A node that has just started considers all others down, so it yields when the peer comes up. It yields
        // only once, because a flapping peer might never finish.
        let yields = self.0.insert(host);
        Some(Assignment { host, yields })
    }
}

impl MetadataReplicas {
    /// Returns the next exchange of a metadata replica, if the node `me` is the first live one. A replica that has
    /// been down for long is replaced, and the replicas spread over datacenters and racks again when nodes return.
    pub fn next_exchange(
        &self,
        nodes: &Nodes,
        movement: Option<&Movement>,
        me: HostId,
        liveness: &impl LivenessView,
    ) -> Option<NodeChange> {
        let is_up = |host| liveness.is_up(host);
        let replicas = &self.0;
        let first = replicas.iter().find(|host| is_up(**host));
        first.filter(|host| **host == me)?;
        let absent = replicas
            .iter()
            .find(|host| liveness.down_for(**host) > DOWNTIME_MAX && !is_up(**host));
        let (absent, by) = if let Some(absent) = absent {
            (*absent, self.substitute(nodes, movement, *absent, is_up)?)
        } else if movement.is_none()
            // During a partial partition, a new set could take the majority away from some node.
            && replicas
                .iter()
                .all(|host| is_up(*host) && !liveness.has_broken_link(*host))
        {
            self.better_spread(nodes, |host| liveness.up_for(host) > UPTIME_MIN)?
        } else {
            return None;
        };
        Some(NodeChange::Relieve { absent, by })
    }
}
