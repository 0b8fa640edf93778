//! Turns an operator's [`LayoutChange`] into the log entry that starts a range movement.
//!
//! [`Metadata::apply`] cannot check liveness, because it must give the same result on every node. The [`Planner`]
//! makes those checks on the node that proposes the entry.

use super::{LivenessView, PlanError, SILENCE};
use crate::{
    LayoutEpochs, Metadata, Movement, MovementChange, Node, NodeChange, NodePosition, NodeState,
    PendingJoin, Refused, SchemaChange, Transformation, rebalanced,
};
use quorate_types::{Endpoint, Epoch, HostId};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// The host ID of the hypothetical node in a planned join.
pub(super) const PLANNED_NODE: HostId = HostId(Uuid::max());

/// A change of replica placement. Nodes that wait to join are added in the same movement as nodes that leave.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LayoutChange {
    /// Adds a node. This can only be planned, because a node joins when it is started.
    Join {
        /// A rack in the datacenter of the node that makes the plan.
        rack: String,
    },
    /// Removes nodes. Dead nodes hand over no data, so data that only they have is lost.
    TakeOut {
        /// The nodes to remove.
        hosts: BTreeSet<HostId>,
        /// Whether the nodes are permanently lost.
        are_dead: bool,
    },
    /// Moves a node to another rack of its datacenter.
    Rack {
        /// The node to move.
        host: HostId,
        /// The new rack.
        rack: String,
    },
    /// Moves tokens until each node's share of the ring is about proportional to its number of tokens.
    Rebalance,
    /// Changes the replication factors of a keyspace.
    Replicate {
        /// The name of the keyspace.
        keyspace: String,
        /// The replication factor of each datacenter.
        factors: BTreeMap<String, u32>,
    },
}

/// The log entry for a [`LayoutChange`], and its effect.
#[derive(Debug, Clone, PartialEq)]
pub struct PlannedChange {
    /// The entry that starts the movement.
    pub entry: Transformation,
    /// The result of applying the entry. Even if the planner's metadata refuses it, newer metadata may allow it.
    pub next: Result<Metadata, Refused>,
}

/// Plans changes of replica placement from one node's view of the cluster.
pub struct Planner<'a, L> {
    /// The current metadata.
    pub metadata: &'a Metadata,
    /// The liveness of the nodes.
    pub liveness: L,
    /// The node that makes the plan. A planned join adds a node like it.
    pub local_node: Node,
    /// The number of tokens of that additional node.
    pub num_tokens: u32,
}

impl<L: LivenessView> Planner<'_, L> {
    /// Returns the entry that starts a movement, and the result of applying it. Fails if the planning node knows a
    /// reason against it.
    pub fn plan(&self, change: &LayoutChange) -> Result<PlannedChange, PlanError> {
        let entry = match change {
            LayoutChange::Join { rack } => return self.plan_join(rack),
            LayoutChange::TakeOut { hosts, are_dead } => self.removal(hosts, *are_dead)?,
            LayoutChange::Rack { host, rack } => self.rack_change(*host, rack)?,
            LayoutChange::Rebalance => self.rebalance()?,
            LayoutChange::Replicate { keyspace, factors } => {
                self.replication_change(keyspace, factors)?
            }
        };
        self.apply(self.metadata, entry)
    }

    fn apply(
        &self,
        metadata: &Metadata,
        entry: Transformation,
    ) -> Result<PlannedChange, PlanError> {
        let next = metadata.preview(&entry).map(|(next, _)| next);
        if let Ok(next) = &next {
            next.participants()
                .check_participants_are_up(|host| self.is_up(host))?;
        }
        Ok(PlannedChange { entry, next })
    }

    fn plan_join(&self, rack: &str) -> Result<PlannedChange, PlanError> {
        let node = Node {
            host_id: PLANNED_NODE,
            internode: Endpoint {
                host: "a new node".to_owned(),
                port: 0,
            },
            rack: rack.to_owned(),
            ..self.local_node.clone()
        };
        let num_tokens = self.num_tokens;
        let entry = Transformation::Nodes(NodeChange::Join { node, num_tokens });
        match self.metadata.preview(&entry) {
            Ok((joined, _)) => self.apply(
                &joined,
                self.start(&joined, BTreeSet::new(), BTreeSet::new()),
            ),
            Err(refused) => Ok(PlannedChange {
                entry,
                next: Err(refused),
            }),
        }
    }

    fn removal(
        &self,
        hosts: &BTreeSet<HostId>,
        are_dead: bool,
    ) -> Result<Transformation, PlanError> {
        let is_alive =
            |host: &&HostId| self.liveness.is_up(**host) || self.liveness.has_heartbeats(**host);
        if let Some(host) = hosts.iter().find(is_alive).filter(|_| are_dead) {
            return Err(PlanError::NodeAlive(*host));
        }
        let dead = if are_dead || hosts.is_empty() {
            hosts.clone()
        } else {
            let Metadata {
                metadata_replicas,
                nodes,
                movement,
                ..
            } = self.metadata;
            metadata_replicas
                .check_majority_without(nodes, movement.as_ref(), hosts, |host| self.is_up(host))?;
            BTreeSet::new()
        };
        Ok(self.start(self.metadata, hosts.clone(), dead))
    }

    fn rack_change(&self, host: HostId, rack: &str) -> Result<Transformation, PlanError> {
        let (node, rack) = (self.metadata.nodes.get(&host), rack.to_owned());
        let Some(node) = node.filter(|node| node.rack != rack) else {
            return Err(PlanError::RackUnchanged { host, rack });
        };
        let tokens = node.tokens.clone();
        Ok(self.reposition(BTreeMap::from([(host, NodePosition { rack, tokens })])))
    }

    fn rebalance(&self) -> Result<Transformation, PlanError> {
        let positions = rebalanced(&self.metadata.nodes, &self.metadata.cluster_name);
        if positions.is_empty() {
            return Err(PlanError::AlreadyBalanced);
        }
        Ok(self.reposition(positions))
    }

    fn reposition(&self, positions: BTreeMap<HostId, NodePosition>) -> Transformation {
        let planned = self.metadata.epoch;
        Transformation::Movement(MovementChange::Reposition { positions, planned })
    }

    fn replication_change(
        &self,
        keyspace: &str,
        factors: &BTreeMap<String, u32>,
    ) -> Result<Transformation, PlanError> {
        // The log would queue the change, but a plan describes a movement that starts now.
        Movement::check_none(self.metadata.movement.as_ref())?;
        for (datacenter, factor) in factors {
            let nodes = self.metadata.present_nodes();
            let nodes = nodes.filter(|node| node.datacenter == *datacenter).count();
            if nodes < *factor as usize {
                return Err(PlanError::TooFewNodes {
                    datacenter: datacenter.clone(),
                    nodes,
                    factor: *factor,
                });
            }
        }
        let factors = factors.iter();
        let factors = factors.map(|(name, factor)| (name.clone(), factor.to_string()));
        let class = ("class".to_owned(), "NetworkTopologyStrategy".to_owned());
        Ok(Transformation::Schema(SchemaChange::AlterKeyspace {
            name: keyspace.to_owned(),
            replication: Some(factors.chain([class]).collect()),
            durable_writes: None,
            if_exists: false,
        }))
    }

    /// Returns the entry that adds all waiting nodes that are up, and removes `leaving`.
    fn start(
        &self,
        metadata: &Metadata,
        leaving: BTreeSet<HostId>,
        dead: BTreeSet<HostId>,
    ) -> Transformation {
        // Do not replace a node that is up again or is only restarting.
        let is_late = |(host, join): &(&HostId, &PendingJoin)| {
            !self.is_up(**host)
                || join
                    .replaces
                    .is_some_and(|replaced| !self.is_gone(replaced))
        };
        let late = metadata.nodes.waiting.iter().filter(is_late);
        let late = late.map(|(host, _)| *host).collect();
        Transformation::Movement(MovementChange::Start {
            leaving,
            dead,
            late,
        })
    }

    fn is_up(&self, host: HostId) -> bool {
        host == PLANNED_NODE || self.liveness.is_up(host)
    }

    /// Returns whether a node has left, or has been silent for long enough to be replaced.
    fn is_gone(&self, host: HostId) -> bool {
        let is_silent = self.liveness.down_for(host) >= SILENCE;
        let node = self.metadata.nodes.get(&host);
        node.is_none_or(|node| node.state == NodeState::Left)
            || is_silent && !self.liveness.has_heartbeats(host)
    }
}

impl LayoutEpochs {
    /// Checks that a plan made at the epoch `planned` can still be applied.
    pub fn check_plan_epoch(&self, current: Epoch, planned: Epoch) -> Result<(), PlanError> {
        if planned > current {
            return Err(PlanError::FutureEpoch { planned, current });
        }
        Ok(self.check_planned(planned)?)
    }
}
