//! Selects the metadata replicas: the Paxos acceptors for the next entry of the metadata log.
//!
//! Three nodes, five from seven nodes on, fewer while there are fewer; spread over datacenters
//! and racks. Nodes are added one join at a time, and at most one is exchanged per join, for a
//! better spread; the number never shrinks while nodes stay.

use crate::{Change, Metadata, Node, NodeState, Nodes};
use quorate_types::{Epoch, HostId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

impl Metadata {
    /// Brings the metadata replicas in line with the nodes.
    pub(super) fn choose_metadata_replicas(&mut self) {
        let eligible = self
            .nodes
            .values()
            .filter(|node| self.can_be_metadata_replica(node));
        let eligible: BTreeSet<HostId> = eligible.map(|node| node.host_id).collect();
        self.metadata_replicas
            .retain(|host_id| eligible.contains(host_id));
        let wanted = match eligible.len() {
            count @ ..3 => count,
            3..7 => 3,
            7.. => 5,
        };
        self.add_up_to(wanted, &BTreeSet::new());
        self.exchange_one_for_spread();
    }

    /// Returns the metadata replicas that the cluster would have after the `leaving` nodes have left.
    pub(crate) fn metadata_replicas_without(&self, leaving: &BTreeSet<HostId>) -> BTreeSet<HostId> {
        let mut next = self.clone();
        next.nodes.retain(|host, _| !leaving.contains(host));
        next.choose_metadata_replicas();
        next.metadata_replicas
    }

    fn add_up_to(&mut self, wanted: usize, lost: &BTreeSet<HostId>) {
        while self.metadata_replicas.len() < wanted {
            let Some(added) = self.best_addition(lost) else {
                break;
            };
            self.metadata_replicas.insert(added);
        }
    }

    /// Returns the state after a forced recovery, which replaces permanently lost metadata replicas when too many
    /// are lost for an ordinary replacement. `epoch` must be far ahead, so that entries that the lost nodes may
    /// have decided cannot be mistaken for later ones.
    #[must_use]
    pub fn recovered(&self, lost: &BTreeSet<HostId>, epoch: Epoch) -> Self {
        let mut next = self.clone();
        next.epoch = epoch;
        let wanted = next.metadata_replicas.len().max(1);
        next.metadata_replicas.retain(|host| !lost.contains(host));
        next.add_up_to(wanted, lost);
        next.rebuilt()
    }

    /// Returns the best replacement for the metadata replica `absent`: the live, normal node that spreads the
    /// replicas most evenly.
    pub(crate) fn substitute(
        &self,
        absent: HostId,
        is_up: impl Fn(HostId) -> bool,
    ) -> Option<HostId> {
        let mut without = self.clone();
        without.metadata_replicas.remove(&absent);
        let is_unfit = |node: &&Node| node.state != NodeState::Normal || !is_up(node.host_id);
        let unfit = self
            .nodes
            .values()
            .filter(is_unfit)
            .map(|node| node.host_id);
        without.best_addition(&unfit.chain([absent]).collect())
    }

    /// Returns a metadata replica and an eligible node whose exchange spreads the replicas more evenly over
    /// datacenters or, within that limit, over racks. Repeated exchanges reach a state where there is none.
    pub(crate) fn better_spread(
        &self,
        is_eligible: impl Fn(HostId) -> bool,
    ) -> Option<(HostId, HostId)> {
        let spread = self.spread();
        let replicas = self.metadata_replicas.iter();
        let replicas = replicas.filter_map(|host_id| self.nodes.get(host_id));
        let candidates = self.nodes.values().filter(|node| {
            node.state == NodeState::Normal
                && !self.metadata_replicas.contains(&node.host_id)
                && is_eligible(node.host_id)
        });
        let exchanges = candidates.flat_map(|new| replicas.clone().map(move |old| (old, new)));
        // The number of other replicas in the same datacenter and rack, before and after.
        let gain = |(old, new): &(&Node, &Node)| {
            let same_datacenter = old.datacenter == new.datacenter;
            let same_rack = same_datacenter && old.rack == new.rack;
            let before = (spread.in_datacenter(old) - 1, spread.in_rack(old) - 1);
            let after = (
                spread.in_datacenter(new) - usize::from(same_datacenter),
                spread.in_rack(new) - usize::from(same_rack),
            );
            (after < before).then_some((Reverse(after), before))
        };
        let (old, new) = exchanges
            .filter(|one| gain(one).is_some())
            .max_by_key(gain)?;
        Some((old.host_id, new.host_id))
    }

    /// Replaces the metadata replica `absent` with `by`. Does nothing if `absent` was already replaced or `by` is
    /// not eligible.
    pub(super) fn replace_metadata_replica(&mut self, absent: HostId, by: HostId) -> Change {
        let by = self
            .nodes
            .get(&by)
            .filter(|node| self.can_be_metadata_replica(node));
        let by = by.map(|node| node.host_id);
        let Some(by) = by.filter(|by| !self.metadata_replicas.contains(by)) else {
            return Change::None;
        };
        if !self.metadata_replicas.remove(&absent) {
            return Change::None;
        }
        self.metadata_replicas.insert(by);
        Change::Nodes
    }

    /// Returns whether a node can be a metadata replica. A leaving node can until it has left, because the
    /// remaining nodes may be too few.
    fn can_be_metadata_replica(&self, node: &Node) -> bool {
        let dead = self.movement.as_ref().map(|movement| &movement.dead);
        match node.state {
            NodeState::Normal => true,
            NodeState::Leaving => !dead.is_some_and(|dead| dead.contains(&node.host_id)),
            NodeState::Joining | NodeState::Left => false,
        }
    }

    /// The node whose datacenter, then rack, has the fewest metadata replicas; then by host id.
    fn best_addition(&self, lost: &BTreeSet<HostId>) -> Option<HostId> {
        let spread = self.spread();
        self.nodes
            .values()
            .filter(|node| self.can_be_metadata_replica(node))
            .filter(|node| !self.metadata_replicas.contains(&node.host_id))
            .filter(|node| !lost.contains(&node.host_id))
            .min_by_key(|node| {
                (
                    spread.in_datacenter(node),
                    spread.in_rack(node),
                    node.host_id,
                )
            })
            .map(|node| node.host_id)
    }

    /// When a rack has several metadata replicas and another none, one moves.
    fn exchange_one_for_spread(&mut self) {
        let spread = self.spread();
        let crowded = self
            .metadata_replicas
            .iter()
            .filter_map(|host_id| self.nodes.get(host_id))
            .filter(|node| spread.in_rack(node) > 1)
            .max_by_key(|node| (spread.in_rack(node), node.host_id))
            .map(|node| node.host_id);
        let (Some(leaving), Some(joining)) = (crowded, self.nodes.best_in_empty_rack(&spread))
        else {
            return;
        };
        self.metadata_replicas.remove(&leaving);
        self.metadata_replicas.insert(joining);
    }

    fn spread(&self) -> Spread<'_> {
        let mut spread = Spread::default();
        for node in self
            .metadata_replicas
            .iter()
            .filter_map(|host_id| self.nodes.get(host_id))
        {
            *spread.datacenters.entry(&node.datacenter).or_default() += 1;
            *spread
                .racks
                .entry((&node.datacenter, &node.rack))
                .or_default() += 1;
        }
        spread
    }
}

impl Nodes {
    fn best_in_empty_rack(&self, spread: &Spread<'_>) -> Option<HostId> {
        self.values()
            .filter(|node| node.state == NodeState::Normal && spread.in_rack(node) == 0)
            .min_by_key(|node| (spread.in_datacenter(node), node.host_id))
            .map(|node| node.host_id)
    }
}

/// The number of metadata replicas in each datacenter and rack.
#[derive(Default)]
struct Spread<'a> {
    datacenters: BTreeMap<&'a str, usize>,
    racks: BTreeMap<(&'a str, &'a str), usize>,
}

impl Spread<'_> {
    fn in_datacenter(&self, node: &Node) -> usize {
        self.datacenters
            .get(node.datacenter.as_str())
            .copied()
            .unwrap_or(0)
    }

    fn in_rack(&self, node: &Node) -> usize {
        self.racks
            .get(&(node.datacenter.as_str(), node.rack.as_str()))
            .copied()
            .unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::cluster;

    fn datacenters(metadata: &Metadata) -> BTreeSet<&str> {
        let replicas = metadata.metadata_replicas.iter();
        replicas
            .map(|host| metadata.nodes[host].datacenter.as_str())
            .collect()
    }

    #[test]
    fn a_datacenter_that_returns_gets_its_metadata_replica_back() {
        let places = [("dc1", "r1"), ("dc2", "r1"), ("dc3", "r1"), ("dc1", "r2")];
        let mut metadata = cluster("spread", &places);
        assert_eq!(metadata.better_spread(|_| true), None);

        let absent = metadata
            .nodes
            .values()
            .find(|node| node.datacenter == "dc3");
        let absent = absent.unwrap().host_id;
        let substitute = metadata.substitute(absent, |_| true).unwrap();
        metadata.replace_metadata_replica(absent, substitute);
        assert_eq!(datacenters(&metadata).len(), 2);
        assert_eq!(metadata.better_spread(|host| host != absent), None);

        let (old, new) = metadata.better_spread(|_| true).unwrap();
        metadata.replace_metadata_replica(old, new);
        assert_eq!(datacenters(&metadata).len(), 3);
        assert_eq!(metadata.better_spread(|_| true), None);
    }
}
