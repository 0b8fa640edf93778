//! The replicas of a table, as they are or as they would be after a change.

use crate::Levels;
use quorate_cluster::{Metadata, Replica, ReplicaSet, ReplicationStrategy, TableSchema};
use quorate_coordinator::BlockFor;
use quorate_types::{ConsistencyLevel, HostId, Token, TokenRange};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The replicas of every token range of a table, and the nodes that are down.
#[derive(Debug, Clone)]
pub(crate) struct Layout {
    pub(crate) strategy: ReplicationStrategy,
    /// The ranges in ring order. Each set carries the table's minimum levels and quorum sizes.
    pub(crate) ranges: Vec<(TokenRange, ReplicaSet)>,
    pub(crate) down: BTreeSet<HostId>,
}

impl Layout {
    /// Returns the current replicas of a table with all nodes up. The pending replicas of a movement are left out.
    pub(crate) fn current(metadata: &Metadata, table: &TableSchema) -> Self {
        let keyspace = metadata.keyspaces.get(&table.keyspace);
        let mut ranges = metadata.ranges_of(table);
        for (_, replicas) in &mut ranges {
            replicas.next = None;
        }
        Self {
            strategy: keyspace.map_or(ReplicationStrategy::Local, |keyspace| {
                keyspace.replication.clone()
            }),
            ranges,
            down: BTreeSet::new(),
        }
    }

    pub(crate) fn replicas(&self, token: Token) -> Option<&ReplicaSet> {
        let index = self
            .ranges
            .partition_point(|(range, _)| range.end() < token);
        self.ranges.get(index).map(|(_, replicas)| replicas)
    }

    /// Returns the replicas of all ranges, with repetitions.
    pub(crate) fn all_replicas(&self) -> impl Iterator<Item = &Arc<Replica>> {
        self.ranges
            .iter()
            .flat_map(|(_, replicas)| replicas.natural.iter())
    }

    /// Returns the replicas that are not members of the cluster. Every range has the same ones.
    pub(crate) fn imaginary_nodes<'a>(
        &'a self,
        metadata: &'a Metadata,
    ) -> impl Iterator<Item = &'a Arc<Replica>> {
        let replicas = self
            .ranges
            .iter()
            .take(1)
            .flat_map(|(_, replicas)| replicas.natural.iter());
        replicas.filter(move |replica| !metadata.nodes.contains_key(&replica.host_id))
    }

    /// Returns the levels after the table's minimum levels have raised them.
    pub(crate) fn effective(&self, levels: Levels) -> Option<Levels> {
        let (_, replicas) = self.ranges.first()?;
        let datacenter = &replicas.natural.first()?.datacenter;
        Some(Levels {
            write: self
                .write_requirement(levels.write, replicas, datacenter)?
                .level(),
            read: self
                .read_requirement(levels.read, replicas, datacenter)?
                .level(),
        })
    }

    /// Returns the members of a replica set that are up.
    pub(crate) fn live<'a>(&self, replicas: &'a ReplicaSet) -> Vec<&'a Arc<Replica>> {
        let natural = replicas.natural.iter();
        natural
            .filter(|replica| !self.down.contains(&replica.host_id))
            .collect()
    }

    /// Returns the replies that a read needs, or `None` if reads cannot have this level.
    pub(crate) fn read_requirement(
        &self,
        level: ConsistencyLevel,
        replicas: &ReplicaSet,
        datacenter: &Arc<str>,
    ) -> Option<BlockFor> {
        BlockFor::read(level, &self.strategy, replicas, datacenter).ok()
    }

    /// Returns the replies that a write needs, or `None` if writes cannot have this level.
    pub(crate) fn write_requirement(
        &self,
        level: ConsistencyLevel,
        replicas: &ReplicaSet,
        datacenter: &Arc<str>,
    ) -> Option<BlockFor> {
        BlockFor::write(level, &self.strategy, replicas, datacenter).ok()
    }
}
