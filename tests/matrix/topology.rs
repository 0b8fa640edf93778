//! Which nodes can talk at one moment, and whether that is enough for an operation.

use crate::operation::Needs;
use quorate_tests::proto::Consistency;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone, Default)]
pub(crate) struct Topology {
    /// The datacenter of each of the first nodes. They are the replicas of all rows, and of the metadata.
    pub(crate) datacenters: BTreeMap<u8, &'static str>,
    /// The address of each node that the others have marked down.
    pub(crate) down: BTreeMap<u8, String>,
    /// The nodes that are hung, and not marked down yet.
    pub(crate) hung: BTreeSet<u8>,
    /// The callers and callees between which no request arrives. Gossip still shows both as up.
    pub(crate) cuts: BTreeSet<(u8, u8)>,
    /// Whether the coordinator's datacenter alone publishes the feeds that procedures read.
    pub(crate) has_local_feeds: bool,
}

impl Topology {
    pub(crate) fn is_whole(&self) -> bool {
        self.down.is_empty() && self.is_known()
    }

    /// Returns whether the failure detectors know of every fault.
    pub(crate) fn is_known(&self) -> bool {
        self.hung.is_empty() && self.cuts.is_empty()
    }

    /// Returns the nodes that are down or hung, or at an end of a cut.
    pub(crate) fn missing_nodes(&self) -> BTreeSet<u8> {
        let ends = self
            .cuts
            .iter()
            .flat_map(|(caller, callee)| [caller, callee]);
        self.down
            .keys()
            .chain(&self.hung)
            .chain(ends)
            .copied()
            .collect()
    }

    /// Returns whether a coordinator reaches the nodes that an operation needs at a level.
    pub(crate) fn meets(&self, needs: Needs, level: Option<Consistency>, coordinator: u8) -> bool {
        let meets = |level| self.meets_level(level, coordinator, 0);
        // An action without a level changes the metadata.
        let level = level.unwrap_or(Consistency::Quorum);
        match needs {
            Needs::Level => meets(level),
            Needs::Serial => meets(level) && meets(serial_level(level)),
            Needs::Coordinator => true,
            Needs::FeedLog if self.has_local_feeds => meets(Consistency::LocalQuorum),
            Needs::FeedLog => meets(Consistency::Quorum),
            Needs::EachDatacenter => meets(Consistency::EachQuorum),
            Needs::Spare => self.meets_level(Consistency::Quorum, coordinator, 1),
            Needs::EveryNode => meets(Consistency::All),
            Needs::EveryLink => meets(Consistency::All) && self.cuts.is_empty(),
        }
    }

    /// Returns whether a level can be met after `lost` more replicas have stopped.
    fn meets_level(&self, level: Consistency, coordinator: u8, lost: usize) -> bool {
        let answers = |node: &u8| {
            !self.down.contains_key(node)
                && !self.hung.contains(node)
                && !self.cuts.contains(&(coordinator, *node))
        };
        // In some range, a further node has taken the place of a replica that answers.
        let further = self.down.keys();
        let further = further.filter(|node| !self.datacenters.contains_key(node));
        let nodes = self.datacenters.keys().copied().filter(answers);
        let nodes = nodes.skip(further.count() + lost).collect();
        satisfies(&self.datacenters, &nodes, level, coordinator)
    }
}

/// Returns the serial level that the clients send with a level.
pub(crate) fn serial_level(level: Consistency) -> Consistency {
    match level {
        Consistency::LocalOne | Consistency::LocalQuorum | Consistency::LocalSerial => {
            Consistency::LocalSerial
        }
        _ => Consistency::Serial,
    }
}

/// Returns whether `nodes` are enough for a level. `datacenters` has the datacenter of each replica.
pub(crate) fn satisfies(
    datacenters: &BTreeMap<u8, &'static str>,
    nodes: &BTreeSet<u8>,
    level: Consistency,
    coordinator: u8,
) -> bool {
    let local = datacenters.get(&coordinator).copied();
    match level {
        Consistency::Any => true,
        Consistency::One => !nodes.is_empty(),
        Consistency::Two => nodes.len() >= 2,
        Consistency::Three => nodes.len() >= 3,
        Consistency::All => nodes.len() == datacenters.len(),
        Consistency::Quorum | Consistency::Serial => is_majority(datacenters, nodes, None),
        Consistency::LocalOne => nodes
            .iter()
            .any(|node| datacenters.get(node).copied() == local),
        Consistency::LocalQuorum | Consistency::LocalSerial | Consistency::Unspecified => {
            is_majority(datacenters, nodes, local)
        }
        Consistency::EachQuorum => datacenters
            .values()
            .all(|datacenter| is_majority(datacenters, nodes, Some(datacenter))),
    }
}

/// Returns whether `nodes` include a majority of the replicas in a datacenter, or of all replicas.
pub(crate) fn is_majority(
    datacenters: &BTreeMap<u8, &'static str>,
    nodes: &BTreeSet<u8>,
    scope: Option<&str>,
) -> bool {
    let in_scope = datacenters
        .iter()
        .filter(|(_, datacenter)| scope.is_none_or(|scope| scope == **datacenter));
    let included = in_scope
        .clone()
        .filter(|(node, _)| nodes.contains(node))
        .count();
    included > in_scope.count() / 2
}
