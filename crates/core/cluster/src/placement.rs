//! Replica placement: the replicas of each range of the ring. It is computed once per strategy and ring, so a
//! request only needs a lookup.
//!
//! # Invariants
//!
//! * **PL1** Replicas come in ring order and are distinct.
//! * **PL2** A rack that already has a replica gets another only while repeats are left; there is
//!   no second pass over nodes that were skipped.

use crate::{Node, PendingReplicas, Replica, ReplicaSet, ReplicationStrategy, TokenRing};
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
        let sets: Vec<ReplicaSet> = (0..members.topology.owners.len())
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
                })
            });
            ReplicaSet { natural, next }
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
        let places = replicas
            .iter()
            .map(|replica| (&*replica.datacenter, &*replica.rack));
        Self {
            topology: Topology::new(places, owners),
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
        (0..topology.owners.len())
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
        }
    }
}

/// The ring with its nodes numbered, for the replica walk. Both nodes and client drivers use it.
pub struct Topology {
    members: Vec<Member>,
    datacenters: Vec<Datacenter>,
    rack_count: usize,
    /// The member that owns each ring token.
    owners: Vec<usize>,
}

struct Member {
    datacenter: usize,
    rack: usize,
}

struct Datacenter {
    name: String,
    node_count: usize,
    rack_count: usize,
}

impl Topology {
    /// Builds the topology. `places` gives the datacenter and rack of each token owner, and numbers the nodes in
    /// that order. `owners` gives the number of each token's owner, in ring order.
    pub fn new<'n>(
        places: impl IntoIterator<Item = (&'n str, &'n str)>,
        owners: Vec<usize>,
    ) -> Self {
        let mut members = Vec::new();
        let mut datacenters: Vec<Datacenter> = Vec::new();
        let mut racks: BTreeMap<(&str, &str), usize> = BTreeMap::new();
        for (name, rack) in places {
            let known = datacenters.iter().position(|known| known.name == name);
            let datacenter = known.unwrap_or_else(|| {
                datacenters.push(Datacenter {
                    name: name.to_owned(),
                    node_count: 0,
                    rack_count: 0,
                });
                datacenters.len() - 1
            });
            let next_rack = racks.len();
            let rack = *racks.entry((name, rack)).or_insert(next_rack);
            if let Some(state) = datacenters.get_mut(datacenter) {
                state.node_count += 1;
                state.rack_count += usize::from(rack == next_rack);
            }
            members.push(Member { datacenter, rack });
        }
        Self {
            members,
            datacenters,
            rack_count: racks.len(),
            owners,
        }
    }

    /// The numbers of the nodes that replicate the range that ends at the ring token with this index.
    pub fn replicas(&self, strategy: &ReplicationStrategy, index: usize) -> Vec<usize> {
        match strategy {
            ReplicationStrategy::Simple { factor } => self.simple(*factor, index),
            ReplicationStrategy::NetworkTopology { factors } => {
                self.network_topology(factors, index)
            }
            ReplicationStrategy::Local => Vec::new(),
        }
    }

    /// The owners of the ring's tokens from `index` on, once round.
    fn walk(&self, index: usize) -> impl Iterator<Item = usize> {
        let (before, after) = self.owners.split_at(index.min(self.owners.len()));
        after.iter().chain(before).copied()
    }

    fn simple(&self, factor: u32, index: usize) -> Vec<usize> {
        let wanted = usize::try_from(factor)
            .unwrap_or(usize::MAX)
            .min(self.members.len());
        let mut chosen = Vec::with_capacity(wanted);
        for member in self.walk(index) {
            if chosen.len() == wanted {
                break;
            }
            if !chosen.contains(&member) {
                chosen.push(member);
            }
        }
        chosen
    }

    fn network_topology(&self, factors: &BTreeMap<String, u32>, index: usize) -> Vec<usize> {
        let mut wanted: Vec<DatacenterQuota> = self
            .datacenters
            .iter()
            .map(|datacenter| DatacenterQuota::new(datacenter, factors))
            .collect();
        let mut left_total: usize = wanted.iter().map(|wanted| wanted.left).sum();
        let mut chosen = Vec::with_capacity(left_total);
        let mut racks_seen = vec![false; self.rack_count];
        for number in self.walk(index) {
            if left_total == 0 {
                break;
            }
            let Some(member) = self.members.get(number) else {
                continue;
            };
            let (Some(wanted), Some(rack_seen)) = (
                wanted.get_mut(member.datacenter),
                racks_seen.get_mut(member.rack),
            ) else {
                continue;
            };
            if wanted.left == 0 || chosen.contains(&number) {
                continue;
            }
            if *rack_seen {
                if wanted.repeats == 0 {
                    continue;
                }
                wanted.repeats -= 1;
            }
            *rack_seen = true;
            wanted.left -= 1;
            left_total -= 1;
            chosen.push(number);
        }
        chosen
    }
}

/// The replicas that a datacenter still needs during a walk, and the rack repeats that it still allows.
struct DatacenterQuota {
    left: usize,
    repeats: usize,
}

impl DatacenterQuota {
    fn new(datacenter: &Datacenter, factors: &BTreeMap<String, u32>) -> Self {
        let factor = factors.get(&datacenter.name).copied().unwrap_or(0);
        let factor = usize::try_from(factor).unwrap_or(usize::MAX);
        Self {
            left: factor.min(datacenter.node_count),
            repeats: factor.saturating_sub(datacenter.rack_count),
        }
    }
}

#[cfg(test)]
mod tests;
