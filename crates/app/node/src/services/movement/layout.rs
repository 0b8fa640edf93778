//! What operators change of who replicates what: what it would move, and beginning it.

use super::MovementService;
use super::is_dead;
use super::lacks_majority;
use crate::World;
use quorate_cluster::Metadata;
use quorate_cluster::MovementChange;
use quorate_cluster::NodeChange;
use quorate_cluster::Place;
use quorate_cluster::Refused;
use quorate_cluster::SchemaChange;
use quorate_cluster::Transformation;
use quorate_cluster::Waiting;
use quorate_cluster::rebalanced;
use quorate_gossip::ApplicationState;
use quorate_types::Epoch;
use quorate_types::HostId;
use quorate_types::RequestError;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::time::Duration;
use uuid::Uuid;

/// A node that was down for so long is not only being restarted.
pub(crate) const SILENCE: Duration = Duration::from_secs(10);
/// The node that would join.
const NEWCOMER: HostId = HostId(Uuid::max());

/// A change of who replicates what. Nodes that wait to join come in with those that leave.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LayoutChange {
    /// Another node comes in this rack. Only planned: it joins when it is started.
    Join {
        /// Of the datacenter of the node that is asked.
        rack: String,
    },
    /// Nodes leave. Those that are dead have nothing to hand over, and nothing that they alone have is kept.
    TakeOut {
        /// Who.
        hosts: BTreeSet<HostId>,
        /// Whether they will never come back.
        are_dead: bool,
    },
    /// A node stands in another rack of its datacenter.
    Rack {
        /// Who.
        host: HostId,
        /// Where.
        rack: String,
    },
    /// Cuts of the ring move until every node owns about as much as its number of tokens says.
    Rebalance,
    /// A keyspace has so many replicas in each datacenter.
    Replicate {
        /// Which.
        keyspace: String,
        /// By datacenter.
        factors: BTreeMap<String, u32>,
    },
}

/// What a change would move.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MovementPlan {
    /// The state that it was planned for.
    pub epoch: Epoch,
    /// Ranges of the ring, those of each keyspace,
    pub ranges: u64,
    /// of which so many would get other replicas.
    pub moving: u64,
    /// Who would get or lose ranges.
    pub nodes: BTreeMap<HostId, NodePlan>,
}

/// What a change would move to and from a node; about, as far as the node that was asked can tell from its own ranges.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodePlan {
    /// Its address; empty for one that is not there yet.
    pub address: String,
    /// Bytes that it would get,
    pub gained: u64,
    /// and no longer need.
    pub lost: u64,
    /// Bytes that its disk has room for, as it said last.
    pub free: Option<u64>,
}

fn invalid<T>(message: impl Into<String>) -> Result<T, RequestError> {
    Err(RequestError::Invalid(message.into()))
}

impl<W: World> MovementService<W> {
    /// What a change would move.
    ///
    /// # Errors
    /// Why it would be refused.
    pub(crate) fn plan_layout(&self, change: &LayoutChange) -> Result<MovementPlan, RequestError> {
        let metadata = self.current_metadata();
        let (_, next) = self.plan_movement(&metadata, change)?;
        let next = next.map_err(|refused| RequestError::Invalid(refused.to_string()))?;
        let mut plan = self.movement_to(&next)?;
        plan.epoch = metadata.epoch;
        Ok(plan)
    }

    /// Begins a change. It is refused when who replicates what has changed since the epoch it was planned for.
    ///
    /// # Errors
    /// Refused, or it could not be written down.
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
        // Others may know better than this node whether it is allowed.
        let (entry, next) = self.plan_movement(&metadata, change)?;
        if let Ok(next) = next {
            self.movement_to(&next)?;
        }
        self.metadata_service().commit(entry).await?;
        Ok(())
    }

    /// The entry that begins a movement, and the state after it, unless this node knows a reason against it.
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
                let place = Place {
                    rack: rack.clone(),
                    tokens: node.tokens.clone(),
                };
                Transformation::Movement(MovementChange::Place {
                    places: BTreeMap::from([(*host, place)]),
                    planned,
                })
            }
            LayoutChange::Rebalance => {
                let places = rebalanced(&metadata);
                if places.is_empty() {
                    return invalid(
                        "the cluster is already as balanced as the sizes of its racks allow",
                    );
                }
                Transformation::Movement(MovementChange::Place { places, planned })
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

    /// Whether a node's heartbeats still come, be it through others: this one alone may not reach it.
    fn is_heard(&self, host: HostId) -> bool {
        let gossip = self.gossip();
        let mut peers = gossip.peers();
        let known = peers.find(|(peer, ..)| *peer == host);
        known.is_some_and(|(.., verdict)| verdict.phi < self.config().phi_threshold)
    }

    /// Whether other replicas for a keyspace can begin to get its rows now.
    pub(crate) fn check_replication(&self, entry: &Transformation) -> Result<(), RequestError> {
        let metadata = self.current_metadata();
        let id = |metadata: &Metadata| metadata.movement.as_ref().map(|movement| movement.id);
        // What moves already is not judged again.
        if let Ok((next, _)) = metadata.apply(entry)
            && id(&next) != id(&metadata)
        {
            check_up(&next, self.liveness_check())?;
            self.movement_to(&next)?;
        }
        Ok(())
    }

    /// What moves until a state is reached whose movement has just begun, unless somebody has no room for it.
    fn movement_to(&self, next: &Metadata) -> Result<MovementPlan, RequestError> {
        let mut plan = MovementPlan::default();
        for keyspace in next.keyspaces.values() {
            let ranges = next.replica_ranges(keyspace);
            plan.ranges += ranges.len() as u64;
            let mine = ranges.iter().filter(|(_, set)| set.is_natural(self.me()));
            let share: f64 = mine.map(|(range, _)| range.fraction()).sum();
            // Without a part of it this node knows nothing of how much there is.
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

/// Whether those are up that the movement of a state would wait for.
fn check_up(next: &Metadata, is_up: impl Fn(HostId) -> bool) -> Result<(), RequestError> {
    for keyspace in next.keyspaces.values() {
        if keyspace.tables.is_empty() {
            continue;
        }
        for (_, set) in next.moving_ranges(keyspace) {
            let is_missed = |host| !is_up(host) && !is_dead(next, host);
            // Who gets rows or hands them over would be waited for; of the others, most must be there.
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

/// All nodes that wait and are up come in, and these leave.
fn start(
    metadata: &Metadata,
    leaving: BTreeSet<HostId>,
    dead: BTreeSet<HostId>,
    is_up: impl Fn(HostId) -> bool,
    is_gone: impl Fn(HostId) -> bool,
) -> Transformation {
    // Nobody takes the place of a node that is back, or is only being restarted.
    let is_late = |(host, waiting): &(&HostId, &Waiting)| {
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
