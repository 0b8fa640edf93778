//! Replica placement: the replicas of each range of the ring. It is computed once per strategy and ring, so a
//! request only needs a lookup. [`Topology`] chooses the replicas.

use crate::{
    Node, PendingReplicas, QuorumPolicy, Replica, ReplicaSet, ReplicationStrategy, TokenRing,
};
use quorate_ring::Topology;
use quorate_types::HostId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The replica set of every ring token, by its index.
#[derive(Debug)]
pub(crate) struct Placement {
    sets: Vec<ReplicaSet>,
    replica_count_max: usize,
}

impl Placement {
    /// Walks the ring once per token. Tokens with equal replicas share one set.
    pub(crate) fn new(strategy: &ReplicationStrategy, members: &RingMembers) -> Self {
        let mut shared: BTreeMap<Vec<usize>, ReplicaSet> = BTreeMap::new();
        let sets: Vec<ReplicaSet> = (0..members.topology.token_count())
            .map(|index| {
                shared
                    .entry(members.topology.replicas(strategy, index))
                    .or_insert_with_key(|chosen| members.set_of(chosen))
                    .clone()
            })
            .collect();
        Self {
            replica_count_max: shared.keys().map(Vec::len).max().unwrap_or(0),
            sets,
        }
    }

    /// Builds the placement during a range movement: the current and pending replicas at each token of `bounds`.
    pub(crate) fn moving(
        bounds: &TokenRing,
        (now_ring, now, strategy): (&TokenRing, &Self, &ReplicationStrategy),
        (next_ring, next, next_strategy): (&TokenRing, &Self, &ReplicationStrategy),
        is_settling: bool,
    ) -> Self {
        let at = |(ring, placement): (&TokenRing, &Self), token| {
            let set = placement.at(ring.index_of(token));
            set.map_or_else(
                || ReplicaSet::empty().natural,
                |set| Arc::clone(&set.natural),
            )
        };
        let sets = bounds.entries().iter().map(|(token, _)| {
            let natural = at((now_ring, now), *token);
            let replicas = at((next_ring, next), *token);
            // Compare host IDs only, because a change of rack alone moves no data.
            let hosts = |replicas: &[Arc<Replica>]| -> BTreeSet<HostId> {
                replicas.iter().map(|replica| replica.host_id).collect()
            };
            let stays = strategy == next_strategy && hosts(&natural) == hosts(&replicas);
            let next = (!stays).then(|| {
                Arc::new(PendingReplicas {
                    strategy: next_strategy.clone(),
                    replicas,
                    is_settling,
                    policy: QuorumPolicy::default(),
                })
            });
            ReplicaSet {
                natural,
                next,
                policy: QuorumPolicy::default(),
            }
        });
        Self {
            sets: sets.collect(),
            replica_count_max: now.replica_count_max.max(next.replica_count_max),
        }
    }

    /// Returns the largest number of replicas of any token. With few nodes this is below the replication factor.
    pub(crate) fn replica_count_max(&self) -> usize {
        self.replica_count_max
    }

    /// The set of the ring token with this index.
    pub(crate) fn at(&self, index: usize) -> Option<&ReplicaSet> {
        self.sets.get(index)
    }
}

/// The nodes of the ring, as `Replica` values, and their topology.
pub(crate) struct RingMembers {
    pub(crate) replicas: Vec<Arc<Replica>>,
    topology: Topology,
}

impl RingMembers {
    pub(crate) fn new(nodes: &BTreeMap<HostId, Node>, ring: &TokenRing) -> Self {
        let on_ring: BTreeSet<HostId> =
            ring.entries().iter().map(|(_, host_id)| *host_id).collect();
        let mut names: BTreeMap<&str, Arc<str>> = BTreeMap::new();
        let mut shared = |name| Arc::clone(names.entry(name).or_insert_with(|| name.into()));
        let replicas: Vec<Arc<Replica>> = nodes
            .values()
            .filter(|node| on_ring.contains(&node.host_id))
            .map(|node| {
                Arc::new(Replica {
                    host_id: node.host_id,
                    datacenter: shared(&node.datacenter),
                    rack: shared(&node.rack),
                    address: node.internode.clone(),
                })
            })
            .collect();
        let numbers = replicas.iter().enumerate();
        let numbers: BTreeMap<HostId, usize> = numbers
            .map(|(number, replica)| (replica.host_id, number))
            .collect();
        let owners: Vec<usize> = ring
            .entries()
            .iter()
            .filter_map(|(_, host_id)| numbers.get(host_id).copied())
            .collect();
        assert_eq!(
            owners.len(),
            ring.len(),
            "every ring token has a known owner"
        );
        let locations = replicas
            .iter()
            .map(|replica| (&*replica.datacenter, &*replica.rack));
        Self {
            topology: Topology::new(locations, owners),
            replicas,
        }
    }

    /// Whether both strategies give every range of the ring the same replicas.
    pub(crate) fn has_same_placement(
        &self,
        one: &ReplicationStrategy,
        other: &ReplicationStrategy,
    ) -> bool {
        let topology = &self.topology;
        (0..topology.token_count())
            .all(|index| topology.replicas(one, index) == topology.replicas(other, index))
    }

    /// Returns the replicas of the range that ends at the ring token with this index.
    pub(crate) fn replica_set(&self, strategy: &ReplicationStrategy, index: usize) -> ReplicaSet {
        self.set_of(&self.topology.replicas(strategy, index))
    }

    fn set_of(&self, members: &[usize]) -> ReplicaSet {
        let members = members.iter();
        let natural = members.filter_map(|member| self.replicas.get(*member));
        ReplicaSet {
            natural: natural.cloned().collect(),
            next: None,
            policy: QuorumPolicy::default(),
        }
    }
}

#[cfg(test)]
mod tests;
