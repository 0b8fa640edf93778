//! The links between nodes that do not work, and the choice of a leader that follows from them.
//!
//! A coordinator that reaches a node cannot tell whether that node reaches the others, so each node publishes the
//! peers that it does not reach. The lists only order candidates. Safety never depends on them.

use quorate_types::HostId;
use std::collections::{BTreeMap, BTreeSet};

/// The peers that each node does not reach. A node without a list is assumed to reach all.
#[derive(Debug, Default)]
pub struct LinkTable(BTreeMap<HostId, BTreeSet<HostId>>);

impl LinkTable {
    /// Replaces the list of a node.
    pub fn set(&mut self, node: HostId, unreached: BTreeSet<HostId>) {
        if unreached.is_empty() {
            self.0.remove(&node);
        } else {
            self.0.insert(node, unreached);
        }
    }

    /// Removes the lists of the nodes that are not members.
    pub fn retain(&mut self, is_member: impl Fn(HostId) -> bool) {
        self.0.retain(|node, _| is_member(*node));
    }

    /// Returns whether every node reaches every other.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether `to` answers the requests of `from`.
    pub fn reaches(&self, from: HostId, to: HostId) -> bool {
        self.0.get(&from).is_none_or(|peers| !peers.contains(&to))
    }

    /// Returns whether a node reaches a majority of `replicas`.
    pub fn reaches_majority(&self, node: HostId, replicas: &BTreeSet<HostId>) -> bool {
        let reached = replicas.iter().filter(|other| self.reaches(node, **other));
        2 * reached.count() > replicas.len()
    }

    /// Returns whether a node lacks a majority of `replicas` that one of the `running` nodes has. Its clients are then
    /// better served elsewhere. If no node has a majority, all of them may only be busy.
    pub fn is_isolated(
        &self,
        node: HostId,
        mut running: impl Iterator<Item = HostId>,
        replicas: &BTreeSet<HostId>,
    ) -> bool {
        !self.reaches_majority(node, replicas)
            && running.any(|other| self.reaches_majority(other, replicas))
    }

    /// Returns the candidate that leads jobs: the first of the best connected ones that reach a majority of the
    /// metadata replicas.
    pub fn job_leader(
        &self,
        candidates: impl Iterator<Item = HostId>,
        metadata_replicas: &BTreeSet<HostId>,
    ) -> Option<HostId> {
        candidates.min_by_key(|node| {
            // A link counts only if both ends report it, so a node that fails does not move the jobs of others.
            let peers = self.0.get(node).into_iter().flatten();
            let cut = peers.filter(|peer| !self.reaches(**peer, *node));
            (
                !self.reaches_majority(*node, metadata_replicas),
                cut.count(),
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    fn host(number: u128) -> HostId {
        HostId(Uuid::from_u128(number))
    }

    fn leader(lists: &[(u128, &[u128])]) -> Option<HostId> {
        let mut table = LinkTable::default();
        for (node, peers) in lists {
            table.set(host(*node), peers.iter().copied().map(host).collect());
        }
        table.job_leader((1..=5).map(host), &(1..=3).map(host).collect())
    }

    #[test]
    fn first_node_leads_while_another_has_failed() {
        assert_eq!(leader(&[]), Some(host(1)));
        assert_eq!(leader(&[(1, &[3]), (2, &[])]), Some(host(1)));
    }

    #[test]
    fn node_without_a_majority_does_not_lead() {
        assert_eq!(leader(&[(1, &[2, 3])]), Some(host(2)));
    }

    #[test]
    fn node_is_isolated_only_if_a_running_node_has_a_majority() {
        let mut table = LinkTable::default();
        let replicas = (1..=3).map(host).collect();
        let is_isolated = |table: &LinkTable, running: &[u128]| {
            table.is_isolated(host(3), running.iter().copied().map(host), &replicas)
        };
        table.set(host(3), [host(1)].into());
        assert!(!is_isolated(&table, &[1, 2]));
        table.set(host(3), [host(1), host(2)].into());
        assert!(is_isolated(&table, &[1]) && !is_isolated(&table, &[]));
        table.set(host(1), [host(2), host(3)].into());
        assert!(!is_isolated(&table, &[1]));
    }

    #[test]
    fn node_with_all_its_links_leads() {
        assert_eq!(leader(&[(1, &[2]), (2, &[1])]), Some(host(3)));
    }
}
