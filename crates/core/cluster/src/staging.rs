//! The placement of staging tables, and the replicas from which a snapshot or backup takes each range.

use crate::placement::RingMembers;
use crate::{
    BackupState, CatchUp, Keyspaces, ReplicaSet, RestoreSource, StagingTable, TableSchema,
    Topology, TransactionalMode, batches_table,
};
use quorate_types::{HostId, TableId, TokenRange};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A range of a restored table, for which some replicas no longer have their part of the snapshot.
#[derive(Debug)]
pub struct LostPart {
    /// The ID of the restored table.
    pub table: TableId,
    /// The range.
    pub range: TokenRange,
    /// Its replicas at the time of the snapshot.
    pub replicas: ReplicaSet,
    /// Those that have left since, cannot read their part, or may not add it later.
    pub hosts: BTreeSet<HostId>,
}

impl ReplicaSet {
    /// Returns whether the replicas that satisfy `has` include one of every `LOCAL_QUORUM` and `QUORUM`. That takes
    /// half of the current replicas in each datacenter, rounded up, or `read_quorum` if that is more.
    pub fn intersects_every_quorum(&self, has: impl Fn(HostId) -> bool) -> bool {
        let side = self.current_side();
        side.datacenters().chain([None]).all(|datacenter| {
            let (having, all) = side.count(datacenter, &has);
            all - having < self.policy.smallest_quorum(all, datacenter.is_some())
        })
    }

    /// Returns whether the replicas that satisfy `has` include one of every `QUORUM`, and so have every step of every
    /// finished transaction.
    pub fn intersects_global_quorums(&self, has: impl Fn(HostId) -> bool) -> bool {
        let (having, all) = self.current_side().count(None, &has);
        all - having < self.policy.smallest_quorum(all, false)
    }

    /// Returns whether the replicas that satisfy `has` include one of every `LOCAL_QUORUM` in some datacenters. If
    /// those have no replica, this is [`Self::intersects_every_quorum`].
    pub fn intersects_local_quorums(
        &self,
        datacenters: &[String],
        has: impl Fn(HostId) -> bool,
    ) -> bool {
        let mut counts = datacenters
            .iter()
            .map(|name| self.current_side().count(Some(name), &has))
            .filter(|(_, all)| *all > 0)
            .peekable();
        if counts.peek().is_none() {
            return self.intersects_every_quorum(&has);
        }
        counts.all(|(having, all)| all - having < self.policy.smallest_quorum(all, true))
    }
}

impl CatchUp {
    /// Returns whether the nodes that satisfy `has` hold every write to a table that a quorum has acknowledged.
    /// Those that are behind on the table do not count.
    pub fn is_covered(
        &self,
        topology: Topology<'_>,
        table: TableId,
        has: impl Fn(HostId) -> bool,
    ) -> bool {
        let has = |host| has(host) && !self.is_behind(table, host);
        let ranges = topology.ranges_by_id(table);
        ranges
            .iter()
            .all(|(_, replicas)| replicas.intersects_every_quorum(has))
    }
}

impl Topology<'_> {
    /// Returns the ranges of the ring with the replicas that a staging table will have when it is published.
    pub fn staging_ranges(&self, table: &StagingTable) -> Vec<(TokenRange, ReplicaSet)> {
        let ring = self.placements.ring();
        let members = RingMembers::new(self.nodes, ring);
        let replicas =
            |range: TokenRange| members.replica_set(&table.replication, ring.index_of(range.end()));
        ring.ranges()
            .into_iter()
            .map(|range| (range, replicas(range)))
            .collect()
    }
}

impl StagingTable {
    pub(crate) fn is_transactional(&self) -> bool {
        self.options.transactional_mode != TransactionalMode::Off
    }
}

impl BackupState {
    /// Returns the schemas with which the engine stores the staging tables. Their columns are placeholders, because
    /// the engine interprets columns only for indexes.
    pub fn staging_schemas(&self) -> Vec<Arc<TableSchema>> {
        let Some((.., state)) = self.restore() else {
            return Vec::new();
        };
        let schemas = state.tables.iter().map(|table| {
            let mut schema = Arc::unwrap_or_clone(batches_table());
            schema.id = table.id;
            schema.keyspace.clone_from(&table.keyspace);
            schema.name.clone_from(&table.name);
            schema.options = table.options.clone();
            schema.truncated = state.attempt;
            Arc::new(schema)
        });
        schemas.collect()
    }

    /// Returns the parts of a snapshot that the running restore of the `published` tables has not used, and that no node
    /// will add later. The restore has gone on without the nodes in `left_out`.
    pub fn lost_parts(
        &self,
        published: Topology<'_>,
        left_out: &BTreeSet<HostId>,
    ) -> Vec<LostPart> {
        let Some((_, plan, state)) = self.restore() else {
            return Vec::new();
        };
        let mut tables = state
            .tables
            .iter()
            .filter(|table| published.keyspaces.table_by_id(table.id).is_some())
            .peekable();
        let (RestoreSource::Snapshot { epoch, .. }, Some(_)) = (&plan.source, tables.peek()) else {
            return Vec::new();
        };
        let Ok(catalog) = self.snapshot_catalog(*epoch) else {
            return Vec::new();
        };
        let (owners, mut parts) = (published.nodes.owners(), Vec::new());
        for table in tables {
            // A node that was behind also reports its part as missing, but adds it later.
            let is_lost = |host: &HostId| {
                !owners.contains(host)
                    || table.missing_on.contains(host)
                        && !catalog.catch_up.is_behind(table.source, *host)
            };
            let was_read = |host| {
                owners.contains(&host)
                    && !table.missing_on.contains(&host)
                    && !left_out.contains(&host)
            };
            for (range, replicas) in catalog.topology().ranges_by_id(table.source) {
                // Late parts omit the rows of transactions, so only a partial restore can lack those.
                let lacks_transactions =
                    table.is_transactional() && !replicas.intersects_global_quorums(was_read);
                let hosts = replicas.natural.iter().map(|replica| replica.host_id);
                let hosts: BTreeSet<HostId> = hosts
                    .filter(|host| is_lost(host) || lacks_transactions && !was_read(*host))
                    .collect();
                if !hosts.is_empty() {
                    parts.push(LostPart {
                        table: table.id,
                        range,
                        replicas,
                        hosts,
                    });
                }
            }
        }
        parts
    }

    /// Returns whether a staging table with this ID will be transactional.
    pub fn is_staging_transactional(&self, id: TableId) -> bool {
        let restore = self.restore();
        let mut tables = restore.iter().flat_map(|(.., state)| &state.tables);
        tables.any(|table| table.id == id && table.is_transactional())
    }

    /// Returns whether a user table, a view or a staging table has this ID.
    pub fn stores_table(&self, keyspaces: &Keyspaces, id: TableId) -> bool {
        keyspaces.table_by_id(id).is_some()
            || self
                .restore()
                .is_some_and(|(.., state)| state.tables.iter().any(|table| table.id == id))
    }
}
