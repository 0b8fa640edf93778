//! Selects the metadata replicas: the Paxos acceptors for the next entry of the metadata log.
//!
//! Three nodes, five from seven nodes on, fewer while there are fewer; spread over datacenters
//! and racks. Nodes are added one join at a time, and at most one is exchanged per join, for a
//! better spread; the number never shrinks while nodes stay.

use crate::{Change, Metadata, MetadataReplicas, Movement, Node, NodeState, Nodes};
use quorate_types::{Epoch, HostId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

impl Metadata {
    /// Returns the state after a forced recovery, which replaces permanently lost metadata replicas when too many
    /// are lost for an ordinary replacement. `epoch` must be far ahead, so that entries that the lost nodes may
    /// have decided cannot be mistaken for later ones.
    #[must_use]
    pub fn recovered(&self, lost: &BTreeSet<HostId>, epoch: Epoch) -> Self {
        let mut next = self.clone();
        next.epoch = epoch;
        let wanted = next.metadata_replicas.len().max(1);
        next.metadata_replicas.retain(|host| !lost.contains(host));
        next.metadata_replicas
            .add_up_to(&self.nodes, self.movement.as_ref(), wanted, lost);
        next.rebuilt()
    }
}

impl MetadataReplicas {
    /// Brings the metadata replicas in line with the nodes.
    pub(super) fn choose(&mut self, nodes: &Nodes, movement: Option<&Movement>) {
        let eligible = nodes
            .values()
            .filter(|node| node.can_be_metadata_replica(movement));
        let eligible: BTreeSet<HostId> = eligible.map(|node| node.host_id).collect();
        self.retain(|host_id| eligible.contains(host_id));
        let wanted = match eligible.len() {
            count @ ..3 => count,
            3..7 => 3,
            7.. => 5,
        };
        self.add_up_to(nodes, movement, wanted, &BTreeSet::new());
        self.exchange_one_for_spread(nodes);
    }

    /// Returns the metadata replicas that the cluster would have after the `leaving` nodes have left.
    pub(crate) fn without(
        &self,
        nodes: &Nodes,
        movement: Option<&Movement>,
        leaving: &BTreeSet<HostId>,
    ) -> Self {
        let mut staying = nodes.clone();
        staying.retain(|host, _| !leaving.contains(host));
        let mut next = self.clone();
        next.choose(&staying, movement);
        next
    }

    fn add_up_to(
        &mut self,
        nodes: &Nodes,
        movement: Option<&Movement>,
        wanted: usize,
        lost: &BTreeSet<HostId>,
    ) {
        while self.len() < wanted {
            let Some(added) = self.best_addition(nodes, movement, lost) else {
                break;
            };
            self.insert(added);
        }
    }

    /// Returns the best replacement for the metadata replica `absent`: the live, normal node that spreads the
    /// replicas most evenly.
    pub(crate) fn substitute(
        &self,
        nodes: &Nodes,
        movement: Option<&Movement>,
        absent: HostId,
        is_up: impl Fn(HostId) -> bool,
    ) -> Option<HostId> {
        let mut without = self.clone();
        without.remove(&absent);
        let is_unfit = |node: &&Node| node.state != NodeState::Normal || !is_up(node.host_id);
        let unfit = nodes.values().filter(is_unfit).map(|node| node.host_id);
        without.best_addition(nodes, movement, &unfit.chain([absent]).collect())
    }

    /// Returns a metadata replica and an eligible node whose exchange spreads the replicas more evenly over
    /// datacenters or, within that limit, over racks. Repeated exchanges reach a state where there is none.
    pub(crate) fn better_spread(
        &self,
        nodes: &Nodes,
        is_eligible: impl Fn(HostId) -> bool,
    ) -> Option<(HostId, HostId)> {
        let spread = self.spread(nodes);
        let replicas = self.iter();
        let replicas = replicas.filter_map(|host_id| nodes.get(host_id));
        let candidates = nodes.values().filter(|node| {
            node.state == NodeState::Normal
                && !self.contains(&node.host_id)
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
    pub(super) fn exchange(
        &mut self,
        nodes: &Nodes,
        movement: Option<&Movement>,
        absent: HostId,
        by: HostId,
    ) -> Change {
        let by = nodes
            .get(&by)
            .filter(|node| node.can_be_metadata_replica(movement));
        let by = by.map(|node| node.host_id);
        let Some(by) = by.filter(|by| !self.contains(by)) else {
            return Change::None;
        };
        if !self.remove(&absent) {
            return Change::None;
        }
        self.insert(by);
        Change::Nodes
    }

    /// The node whose datacenter, then rack, has the fewest metadata replicas; then by host id.
    fn best_addition(
        &self,
        nodes: &Nodes,
        movement: Option<&Movement>,
        lost: &BTreeSet<HostId>,
    ) -> Option<HostId> {
        let spread = self.spread(nodes);
        nodes
            .values()
            .filter(|node| node.can_be_metadata_replica(movement))
            .filter(|node| !self.contains(&node.host_id))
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
    fn exchange_one_for_spread(&mut self, nodes: &Nodes) {
        let spread = self.spread(nodes);
        let crowded = self
            .iter()
            .filter_map(|host_id| nodes.get(host_id))
            .filter(|node| spread.in_rack(node) > 1)
            .max_by_key(|node| (spread.in_rack(node), node.host_id))
            .map(|node| node.host_id);
        let (Some(leaving), Some(joining)) = (crowded, nodes.best_in_empty_rack(&spread)) else {
            return;
        };
        self.remove(&leaving);
        self.insert(joining);
    }

    fn spread<'n>(&self, nodes: &'n Nodes) -> Spread<'n> {
        let mut spread = Spread::default();
        for node in self.iter().filter_map(|host_id| nodes.get(host_id)) {
            *spread.datacenters.entry(&node.datacenter).or_default() += 1;
            *spread
                .racks
                .entry((&node.datacenter, &node.rack))
                .or_default() += 1;
        }
        spread
    }
}

impl Node {
    /// Returns whether this node can be a metadata replica. A leaving node can until it has left, because the
    /// remaining nodes may be too few.
    fn can_be_metadata_replica(&self, movement: Option<&Movement>) -> bool {
        let dead = movement.map(|movement| &movement.dead);
        match self.state {
            NodeState::Normal => true,
            NodeState::Leaving => !dead.is_some_and(|dead| dead.contains(&self.host_id)),
            NodeState::Joining | NodeState::Left => false,
        }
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
        assert_eq!(
            metadata
                .metadata_replicas
                .better_spread(&metadata.nodes, |_| true),
            None
        );

        let absent = metadata
            .nodes
            .values()
            .find(|node| node.datacenter == "dc3");
        let absent = absent.unwrap().host_id;
        let substitute = metadata
            .metadata_replicas
            .substitute(&metadata.nodes, None, absent, |_| true)
            .unwrap();
        metadata
            .metadata_replicas
            .exchange(&metadata.nodes, None, absent, substitute);
        assert_eq!(datacenters(&metadata).len(), 2);
        assert_eq!(
            metadata
                .metadata_replicas
                .better_spread(&metadata.nodes, |host| host != absent),
            None
        );

        let (old, new) = metadata
            .metadata_replicas
            .better_spread(&metadata.nodes, |_| true)
            .unwrap();
        metadata
            .metadata_replicas
            .exchange(&metadata.nodes, None, old, new);
        assert_eq!(datacenters(&metadata).len(), 3);
        assert_eq!(
            metadata
                .metadata_replicas
                .better_spread(&metadata.nodes, |_| true),
            None
        );
    }
}
