//! Plans and starts the changes of replica placement that operators request.

use super::{MovementService, is_dead, lacks_majority};
use crate::World;
use quorate_cluster::{
    Metadata, MovementChange, NodeChange, NodePosition, PendingJoin, Refused, SchemaChange,
    Transformation, rebalanced,
};
use quorate_gossip::ApplicationState;
use quorate_types::{Epoch, HostId, RequestError};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use uuid::Uuid;

/// A node that has been down for this long is not merely restarting.
pub(crate) const SILENCE: Duration = Duration::from_secs(10);
/// The host id of the hypothetical node in a planned join.
const NEWCOMER: HostId = HostId(Uuid::max());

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
        /// The nodes to remove.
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

/// The data movement that a change would cause.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MovementPlan {
    /// The epoch for which the plan was made.
    pub epoch: Epoch,
    /// The number of ranges, summed over all keyspaces.
    pub ranges: u64,
    /// The number of those ranges whose replicas would change.
    pub moving: u64,
    /// The nodes that would gain or lose ranges.
    pub nodes: BTreeMap<HostId, NodePlan>,
}

/// The data that a change would move to and from one node, estimated from the ranges of the node that makes
/// the plan.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodePlan {
    /// The node's address. It is empty for a node that does not exist yet.
    pub address: String,
    /// The bytes that it would receive.
    pub gained: u64,
    /// The bytes that it would no longer need.
    pub lost: u64,
    /// Its free disk space in bytes, as last reported.
    pub free: Option<u64>,
}

fn invalid<T>(message: impl Into<String>) -> Result<T, RequestError> {
    Err(RequestError::Invalid(message.into()))
}

impl<W: World> MovementService<W> {
    /// Returns the data movement that a change would cause.
    ///
    /// # Errors
    /// The reason why the change would be rejected.
    pub(crate) fn plan_layout(&self, change: &LayoutChange) -> Result<MovementPlan, RequestError> {
        let metadata = self.current_metadata();
        let (_, next) = self.plan_movement(&metadata, change)?;
        let next = next.map_err(|refused| RequestError::Invalid(refused.to_string()))?;
        let mut plan = self.movement_to(&next)?;
        plan.epoch = metadata.epoch;
        Ok(plan)
    }

    /// Starts a topology change. It is rejected if replica placement has changed since the epoch `planned`.
    ///
    /// # Errors
    /// If the change is rejected or cannot be committed.
    pub(crate) async fn change_layout(
        &self,
        change: &LayoutChange,
        planned: Option<Epoch>,
    ) -> Result<(), RequestError> {
        if matches!(change, LayoutChange::Join { .. }) {
            return invalid(
                "a join can be planned but not applied: to add a node, start it with the seeds of this cluster",
            );
        }
        self.metadata_service().catch_up().await;
        let metadata = self.current_metadata();
        if let Some(planned) = planned {
            if planned > metadata.epoch {
                return invalid(format!(
                    "the plan's epoch {planned} is later than the cluster's current epoch {}; run `quorate admin plan` again",
                    metadata.epoch
                ));
            }
            let is_new = metadata.check_planned(planned);
            is_new.map_err(|refused| RequestError::Invalid(refused.to_string()))?;
        }
        // Even if this node's metadata rejects the entry, newer metadata may allow it.
        let (entry, next) = self.plan_movement(&metadata, change)?;
        if let Ok(next) = next {
            self.movement_to(&next)?;
        }
        self.metadata_service().commit(entry).await?;
        Ok(())
    }

    /// Returns the entry that starts a movement, and the result of applying it. Fails if this node knows a
    /// reason against it.
    pub(crate) fn plan_movement(
        &self,
        metadata: &Metadata,
        change: &LayoutChange,
    ) -> Result<(Transformation, Result<Metadata, Refused>), RequestError> {
        let mut metadata = Cow::Borrowed(metadata);
        let planned = metadata.epoch;
        let knows_up = self.liveness_check();
        let is_gone = |host| {
            let is_silent = self.liveness().down_for(host, self.now()) >= SILENCE;
            self.has_left(host) || is_silent && !self.is_heard(host)
        };
        let is_up = |host| host == NEWCOMER || knows_up(host);
        let entry = match change {
            LayoutChange::Join { rack } => {
                let node = quorate_cluster::Node {
                    host_id: NEWCOMER,
                    internode: quorate_types::Endpoint {
                        host: "a new node".to_owned(),
                        port: 0,
                    },
                    rack: rack.clone(),
                    ..self.as_cluster_node()
                };
                let num_tokens = self.config().num_tokens;
                let join = Transformation::Nodes(NodeChange::Join { node, num_tokens });
                match metadata.apply(&join) {
                    Ok((next, _)) => metadata = Cow::Owned(next),
                    Err(refused) => return Ok((join, Err(refused))),
                }
                start(&metadata, BTreeSet::new(), BTreeSet::new(), is_up, is_gone)
            }
            LayoutChange::TakeOut { hosts, are_dead } => {
                let lives = |host: &&HostId| self.is_peer_up(**host) || self.is_heard(**host);
                let alive = hosts.iter().find(lives);
                if let Some(host) = alive.filter(|_| *are_dead) {
                    return invalid(format!(
                        "node {host} is up, or was a moment ago: run `quorate admin leave` on it \
                         to decommission it without losing data. If it has just failed, retry in \
                         30 seconds"
                    ));
                }
                let dead = are_dead.then(|| hosts.clone()).unwrap_or_default();
                start(&metadata, hosts.clone(), dead, is_up, is_gone)
            }
            LayoutChange::Rack { host, rack } => {
                let node = metadata.nodes.get(host);
                let Some(node) = node.filter(|node| node.rack != *rack) else {
                    return invalid(format!(
                        "node {host} is already in rack {rack}, or is not in this cluster"
                    ));
                };
                let position = NodePosition {
                    rack: rack.clone(),
                    tokens: node.tokens.clone(),
                };
                Transformation::Movement(MovementChange::Reposition {
                    positions: BTreeMap::from([(*host, position)]),
                    planned,
                })
            }
            LayoutChange::Rebalance => {
                let positions = rebalanced(&metadata);
                if positions.is_empty() {
                    return invalid(
                        "the cluster is already as balanced as the sizes of its racks allow",
                    );
                }
                Transformation::Movement(MovementChange::Reposition { positions, planned })
            }
            LayoutChange::Replicate { keyspace, factors } => {
                for (datacenter, factor) in factors {
                    let nodes = metadata.present_nodes();
                    let there = nodes.filter(|node| node.datacenter == *datacenter).count();
                    if there < *factor as usize {
                        return invalid(format!(
                            "datacenter {datacenter} has {there} nodes, too few for {factor} replicas"
                        ));
                    }
                }
                let factors = factors.iter();
                let factors = factors.map(|(name, factor)| (name.clone(), factor.to_string()));
                let class = ("class".to_owned(), "NetworkTopologyStrategy".to_owned());
                Transformation::Schema(SchemaChange::AlterKeyspace {
                    name: keyspace.clone(),
                    replication: Some(factors.chain([class]).collect()),
                    durable_writes: None,
                    if_exists: false,
                })
            }
        };
        let next = metadata.apply(&entry).map(|(next, _)| next);
        if let Ok(next) = &next {
            check_up(next, is_up)?;
        }
        Ok((entry, next))
    }

    /// Returns whether a node's heartbeats still arrive, possibly through other nodes if this one cannot
    /// reach it.
    fn is_heard(&self, host: HostId) -> bool {
        let gossip = self.gossip();
        let mut peers = gossip.peers();
        let known = peers.find(|(peer, ..)| *peer == host);
        known.is_some_and(|(.., verdict)| verdict.phi < self.config().phi_threshold)
    }

    /// Checks that the movement for a replication change can start now.
    pub(crate) fn check_replication(&self, entry: &Transformation) -> Result<(), RequestError> {
        let metadata = self.current_metadata();
        let id = |metadata: &Metadata| metadata.movement.as_ref().map(|movement| movement.id);
        // Do not check a movement that is already in progress.
        if let Ok((next, _)) = metadata.apply(entry)
            && id(&next) != id(&metadata)
        {
            check_up(&next, self.liveness_check())?;
            self.movement_to(&next)?;
        }
        Ok(())
    }

    /// Estimates the movement that has just started in `next`. Fails if a node has too little disk space for
    /// it.
    fn movement_to(&self, next: &Metadata) -> Result<MovementPlan, RequestError> {
        let mut plan = MovementPlan::default();
        for keyspace in next.keyspaces.values() {
            let ranges = next.replica_ranges(keyspace);
            plan.ranges += ranges.len() as u64;
            let mine = ranges.iter().filter(|(_, set)| set.is_natural(self.me()));
            let share: f64 = mine.map(|(range, _)| range.fraction()).sum();
            // Without a range of the keyspace, this node cannot estimate its size.
            let bytes_whole = if share > 0.0 {
                self.bytes_of(keyspace) as f64 / share
            } else {
                0.0
            };
            for (range, set) in &ranges {
                if set.next.is_none() {
                    continue;
                }
                plan.moving += 1;
                let bytes = (bytes_whole * range.fraction()) as u64;
                for replica in set.gaining() {
                    self.planned(&mut plan, next, replica.host_id).gained += bytes;
                }
                for replica in set.losing() {
                    self.planned(&mut plan, next, replica.host_id).lost += bytes;
                }
            }
        }
        let is_short = |node: &&NodePlan| node.free.is_some_and(|free| node.gained > free);
        if let Some(node) = plan.nodes.values().find(is_short) {
            return invalid(format!(
                "node {} would receive about {} bytes, but has only {} bytes of disk space available: add a node first",
                node.address,
                node.gained,
                node.free.unwrap_or_default()
            ));
        }
        Ok(plan)
    }

    fn planned<'p>(
        &self,
        plan: &'p mut MovementPlan,
        next: &Metadata,
        host: HostId,
    ) -> &'p mut NodePlan {
        plan.nodes.entry(host).or_insert_with(|| {
            let node = next.nodes.get(&host).filter(|_| host != NEWCOMER);
            NodePlan {
                address: node.map_or_else(String::new, |node| node.internode.to_string()),
                free: self.gossiped_number(host, ApplicationState::Free),
                ..NodePlan::default()
            }
        })
    }
}

/// Checks that the nodes that the movement in `next` needs are up.
fn check_up(next: &Metadata, is_up: impl Fn(HostId) -> bool) -> Result<(), RequestError> {
    for keyspace in next.keyspaces.values() {
        if keyspace.tables.is_empty() {
            continue;
        }
        for (_, set) in next.moving_ranges(keyspace) {
            let is_missed = |host| !is_up(host) && !is_dead(next, host);
            // All gaining and losing replicas are needed, and a majority of the rest.
            let mut needed = set.gaining().chain(set.losing());
            let missed = needed.find(|one| is_missed(one.host_id));
            let lacks = lacks_majority(next, &set, &is_up).is_some();
            let missed = missed.or_else(|| {
                let mut all = set.all().filter(|_| lacks);
                all.find(|one| is_missed(one.host_id))
            });
            if let Some(missed) = missed {
                return invalid(format!(
                    "cannot move the data of keyspace {} while node {} is down: start it, or remove or replace all dead nodes in one operation",
                    keyspace.name, missed.address
                ));
            }
        }
    }
    Ok(())
}

/// Returns the entry that adds all waiting nodes that are up, and removes `leaving`.
fn start(
    metadata: &Metadata,
    leaving: BTreeSet<HostId>,
    dead: BTreeSet<HostId>,
    is_up: impl Fn(HostId) -> bool,
    is_gone: impl Fn(HostId) -> bool,
) -> Transformation {
    // Do not replace a node that is up again or is only restarting.
    let is_late = |(host, waiting): &(&HostId, &PendingJoin)| {
        !is_up(**host) || waiting.replaces.is_some_and(|replaced| !is_gone(replaced))
    };
    let late = metadata.waiting.iter().filter(is_late);
    let late = late.map(|(host, _)| *host).collect();
    Transformation::Movement(MovementChange::Start {
        leaving,
        dead,
        late,
    })
}
