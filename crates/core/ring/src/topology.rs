//! The ring walk that chooses the replicas of a range.
//!
//! # Invariants
//!
//! * **PL1** Replicas come in ring order and are distinct.
//! * **PL2** A rack that already has a replica gets another only while repeats are left; there is
//!   no second pass over nodes that were skipped.

use crate::ReplicationStrategy;
use std::collections::BTreeMap;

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
    /// Builds the topology. `locations` gives the datacenter and rack of each token owner, and numbers the nodes in
    /// that order. `owners` gives the number of each token's owner, in ring order.
    pub fn new<'n>(
        locations: impl IntoIterator<Item = (&'n str, &'n str)>,
        owners: Vec<usize>,
    ) -> Self {
        let mut members = Vec::new();
        let mut datacenters: Vec<Datacenter> = Vec::new();
        let mut racks: BTreeMap<(&str, &str), usize> = BTreeMap::new();
        for (name, rack) in locations {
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

    /// Returns the number of tokens on the ring.
    pub fn token_count(&self) -> usize {
        self.owners.len()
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
mod tests {
    use super::*;

    fn network(factors: &[(&str, u32)]) -> ReplicationStrategy {
        let factors = factors.iter();
        let factors = factors.map(|(name, factor)| ((*name).to_owned(), *factor));
        ReplicationStrategy::NetworkTopology {
            factors: factors.collect(),
        }
    }

    #[test]
    fn simple_strategy_takes_distinct_nodes_in_ring_order() {
        let topology = Topology::new([("dc1", "r1"); 3], vec![0, 0, 1, 2, 1]);
        let replicas =
            |factor, index| topology.replicas(&ReplicationStrategy::Simple { factor }, index);
        assert_eq!(replicas(2, 0), [0, 1], "PL1");
        assert_eq!(replicas(2, 4), [1, 0], "the walk wraps around");
        assert_eq!(replicas(9, 3), [2, 1, 0], "there are only three nodes");
    }

    #[test]
    fn rack_is_repeated_only_if_there_are_too_few_racks() {
        let racks = ["r1", "r1", "r1", "r2"].map(|rack| ("dc1", rack));
        let topology = Topology::new(racks, vec![0, 1, 2, 3]);
        assert_eq!(topology.replicas(&network(&[("dc1", 2)]), 0), [0, 3], "PL2");
        assert_eq!(
            topology.replicas(&network(&[("dc1", 3)]), 0),
            [0, 1, 3],
            "PL2"
        );
    }

    #[test]
    fn each_datacenter_gets_its_own_replication_factor() {
        let nodes = ["dc1", "dc2", "dc3", "dc1", "dc2"].map(|datacenter| (datacenter, "r1"));
        let topology = Topology::new(nodes, vec![0, 1, 2, 3, 4]);
        let strategy = network(&[("dc1", 1), ("dc2", 2), ("unknown", 3)]);
        assert_eq!(topology.replicas(&strategy, 1), [1, 3, 4]);
        assert!(topology.replicas(&ReplicationStrategy::Local, 1).is_empty());
    }
}
