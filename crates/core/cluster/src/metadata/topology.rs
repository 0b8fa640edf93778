//! The queries that combine the ring with the schema and the current movement.

use crate::{
    Absences, Keyspace, Keyspaces, Level, Movement, Nodes, Placements, ReplicaSet, TableSchema,
};
use quorate_types::{Epoch, HostId, TableId, Token, TokenRange};
use std::collections::BTreeMap;

/// Read-only references to the parts of the metadata that determine the replicas of a table.
#[derive(Debug, Clone, Copy)]
pub struct Topology<'a> {
    pub(crate) epoch: Epoch,
    pub(crate) level: Level,
    pub(crate) nodes: &'a Nodes,
    pub(crate) keyspaces: &'a Keyspaces,
    pub(crate) placements: &'a Placements,
    pub(crate) movement: Option<&'a Movement>,
    pub(crate) absences: &'a Absences,
}

/// Borrows the fields of a [`Topology`] one by one, so that any other part of the metadata can be changed meanwhile.
macro_rules! topology_of {
    ($metadata:expr) => {
        $crate::Topology {
            epoch: $metadata.epoch,
            level: $metadata.level,
            nodes: &$metadata.nodes,
            keyspaces: &$metadata.keyspaces,
            placements: &$metadata.placements,
            movement: $metadata.movement.as_ref(),
            absences: &$metadata.absences,
        }
    };
}

pub(crate) use topology_of;

impl Topology<'_> {
    /// Returns the replicas of `token` in `keyspace`, without the quorum policy of any table.
    #[inline]
    pub fn replicas(&self, keyspace: &Keyspace, token: Token) -> ReplicaSet {
        self.placements.replicas(self.nodes, keyspace, token)
    }

    /// [`Placements::ranges`] with the replicas of each.
    pub fn replica_ranges(&self, keyspace: &Keyspace) -> Vec<(TokenRange, ReplicaSet)> {
        self.placements
            .ranges()
            .into_iter()
            .map(|range| (range, self.replicas(keyspace, range.end())))
            .collect()
    }

    /// [`Self::replica_ranges`] with a table's quorum policy; none when its keyspace is gone.
    pub fn ranges_of(&self, table: &TableSchema) -> Vec<(TokenRange, ReplicaSet)> {
        let Some(keyspace) = self.keyspaces.get(&table.keyspace) else {
            return Vec::new();
        };
        // The caller's schema may be from another epoch.
        let table = self
            .keyspaces
            .table_by_id(table.id)
            .map_or(table, |current| &**current);
        self.placements
            .ranges()
            .into_iter()
            .map(|range| (range, self.table_replicas(keyspace, table, range.end())))
            .collect()
    }

    /// Returns each owning node's share of the ring, from 0 to 1: of the primary ranges or, given a `keyspace`, of
    /// all ranges that the node replicates.
    pub fn ownership(&self, keyspace: Option<&Keyspace>) -> BTreeMap<HostId, f64> {
        let mut shares: BTreeMap<HostId, f64> = self
            .nodes
            .values()
            .filter(|node| node.state.owns_ranges())
            .map(|node| (node.host_id, 0.0))
            .collect();
        let mut add = |host_id: HostId, range: TokenRange| {
            *shares.entry(host_id).or_default() += range.fraction();
        };
        for range in self.placements.ranges() {
            match keyspace {
                None => self
                    .placements
                    .ring()
                    .owner(range.end())
                    .into_iter()
                    .for_each(|owner| add(owner, range)),
                Some(keyspace) => {
                    for replica in self.replicas(keyspace, range.end()).natural.iter() {
                        add(replica.host_id, range);
                    }
                }
            }
        }
        shares
    }

    /// Returns the ranges and replicas of the table with this ID, or none if it does not exist.
    pub fn ranges_by_id(&self, table: TableId) -> Vec<(TokenRange, ReplicaSet)> {
        self.keyspaces
            .table_by_id(table)
            .map_or_else(Vec::new, |table| self.ranges_of(table))
    }

    /// Returns the replicas of `token` for a table, or `None` if the table does not exist.
    #[inline]
    pub fn replicas_in(&self, table: TableId, token: Token) -> Option<ReplicaSet> {
        let table = self.keyspaces.table_by_id(table)?;
        let keyspace = self.keyspaces.get(&table.keyspace)?;
        Some(self.table_replicas(keyspace, table, token))
    }
}
