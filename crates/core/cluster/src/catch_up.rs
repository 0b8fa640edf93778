//! The records of replicas that are *behind* on a table, because a majority finished some work without them
//! (`docs/decisions/0085-catching-up.md`).
//!
//! A replica that is behind accepts writes to the table, but answers no read of it. It repairs its ranges against the
//! replicas that are up to date, does the work of each [`BehindReason`], and then removes its record.
//!
//! | Task | Call |
//! |---|---|
//! | Decide whether work can finish without some nodes | [`CatchUp::check_majority`], or [`ReplicaSet::has_majority`] for one range |
//! | Finish it without them, in the apply function of any entry | `CatchUp::leave_behind` |
//! | Ask whether a node may serve a table | [`CatchUp::is_behind`] |
//! | List a node's work | [`CatchUp::of_node`] |
//! | Remove a record | Commit [`Transformation::CaughtUp`](crate::Transformation::CaughtUp) with [`Behind::epoch`] |
//!
//! # Invariants
//!
//! * **CU1** An entry leaves a node behind only if a majority of the replicas of each of its ranges stays up to date. A
//!   node that has taken part in a restore, and has only its [`LatePart`] to add, counts as up to date here.
//! * **CU2** A node removes a record only by naming its epoch, so work that it missed in the meantime is not forgotten.
//! * **CU3** Every record names an existing table and a node that has not left.
//! * **CU4** While a table has a [`LatePart`], the snapshot is kept and none of the table's tombstones is purged. A
//!   TRUNCATE removes the part. Its rows are therefore not lost, and cannot return after a deletion.
//! * **CU5** A replica of a [stranded](CatchUp::is_stranded) range serves it only after every current replica has its
//!   rows, and it has theirs. Future timestamps are lowered first, unless the range [is lost](CatchUp::is_lost).

use crate::{
    Access, BackupState, Change, Keyspaces, Level, NodeState, Nodes, Refused, ReplicaSet, Topology,
};
use quorate_types::{Epoch, HostId, TableId};
use std::collections::{BTreeMap, BTreeSet};

/// The replicas that are behind.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CatchUp {
    /// The records by table and node. No inner map is empty.
    pub tables: BTreeMap<TableId, BTreeMap<HostId, Behind>>,
    /// The nodes without which the current attempt of the restore proceeds. They will be behind on its tables.
    pub left_out: BTreeSet<HostId>,
    /// The restored tables to which the nodes that are behind have yet to add their own part of a snapshot.
    pub late_parts: BTreeMap<TableId, LatePart>,
}

/// The origin of the rows that a node adds to a table whose restore from a snapshot it has missed (**CU4**).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LatePart {
    /// The epoch of the snapshot.
    pub snapshot: Epoch,
    /// The ID of the table in the snapshot.
    pub source: TableId,
    /// The hidden table into which the node imports its export.
    pub copy: TableId,
    /// The epoch at which the restore published the table.
    pub published: Epoch,
}

/// The record that one node is behind on one table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Behind {
    /// The epoch of the last entry that left the node behind.
    pub epoch: Epoch,
    /// All work that the node has missed.
    pub reasons: BTreeSet<BehindReason>,
}

/// Work that a majority finished without a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum BehindReason {
    /// A restore published the table.
    Restore,
    /// The table is a view, and some of it was built.
    ViewBuild,
    /// The table became transactional.
    ModeChange,
    /// A range movement gave the node ranges of the table.
    RangeMovement,
    /// The table's `consistency` option needed the node in the repair of a movement.
    PolicyChange,
    /// Accompanies [`Self::Restore`] on the last replica of a range that has all restored rows. It lacks only its own
    /// [`LatePart`], so it catches up first, without a source.
    LatePart,
}

impl BehindReason {
    /// Returns the name that operators see.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Restore => "restore",
            Self::ViewBuild => "view build",
            Self::ModeChange | Self::PolicyChange => "option change",
            Self::RangeMovement => "range movement",
            Self::LatePart => "own part of a snapshot",
        }
    }
}

impl Behind {
    /// Returns whether the node `me` catches up on a range by a repair with `sources`, which must be up to date.
    ///
    /// Pending replicas do not count, because their movement may be waiting for this node. The current replicas have
    /// every acknowledged write until it ends, and this node's own writes stay with it or are handed over.
    pub fn can_catch_up(&self, replicas: &ReplicaSet, me: HostId, sources: &[HostId]) -> bool {
        let is_alone = replicas.natural.iter().all(|replica| replica.host_id == me);
        // Each replica that is up to date has all restored rows. Other work must also reach a majority from this node.
        let is_restore = self
            .reasons
            .iter()
            .all(|reason| matches!(reason, BehindReason::Restore | BehindReason::LatePart));
        if is_alone || is_restore && self.reasons.contains(&BehindReason::LatePart) {
            return true;
        }
        let has = |host| host == me || sources.contains(&host);
        !sources.is_empty() && (is_restore || replicas.has_current_majority(has))
    }
}

impl CatchUp {
    /// Returns whether no node is behind on any table.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    /// Returns the record of a node for a table.
    #[inline]
    pub fn record(&self, table: TableId, host: HostId) -> Option<&Behind> {
        self.tables.get(&table)?.get(&host)
    }

    /// Returns whether a node must not serve a table.
    #[inline]
    pub fn is_behind(&self, table: TableId, host: HostId) -> bool {
        self.record(table, host).is_some()
    }

    /// Returns whether a range is *stranded*: removals have left replicas that are behind, and too few others for any of
    /// them to catch up. Each then repairs the range with all current replicas (**CU5**).
    pub fn is_stranded(&self, table: TableId, replicas: &ReplicaSet) -> bool {
        let hosts = || replicas.natural.iter().map(|replica| replica.host_id);
        let sources: Vec<HostId> = hosts()
            .filter(|host| !self.is_behind(table, *host))
            .collect();
        let can_catch_up = |host| {
            let record = self.record(table, host);
            record.is_some_and(|behind| behind.can_catch_up(replicas, host, &sources))
        };
        sources.len() < replicas.natural.len() && !hosts().any(can_catch_up)
    }

    /// Returns whether a range is stranded without any replica that is up to date. Nothing then shows which rows
    /// transactions have seen, so no timestamp is lowered (**CU5**).
    pub fn is_lost(&self, table: TableId, replicas: &ReplicaSet) -> bool {
        let mut hosts = replicas.natural.iter().map(|replica| replica.host_id);
        hosts.all(|host| self.is_behind(table, host)) && self.is_stranded(table, replicas)
    }

    /// Returns the tables on which a node is behind.
    pub fn of_node(&self, host: HostId) -> impl Iterator<Item = (TableId, &Behind)> {
        let tables = self.tables.iter();
        tables.filter_map(move |(table, hosts)| Some((*table, hosts.get(&host)?)))
    }

    /// Returns whether a node has yet to load its part of a snapshot (**CU4**).
    pub fn needs_snapshot(&self, snapshot: Epoch) -> bool {
        self.late_parts
            .values()
            .any(|part| part.snapshot == snapshot)
    }

    /// Adds a record, or renews it. The caller has checked **CU1**.
    pub(crate) fn add(&mut self, table: TableId, host: HostId, epoch: Epoch, reason: BehindReason) {
        let hosts = self.tables.entry(table).or_default();
        let behind = hosts.entry(host).or_insert_with(|| Behind {
            epoch,
            reasons: BTreeSet::new(),
        });
        behind.epoch = epoch;
        behind.reasons.insert(reason);
    }

    /// Makes the nodes that are loading late parts of a table start over, because it has a new view (**CU2**).
    pub(crate) fn renew_late_parts(&mut self, table: TableId, epoch: Epoch) {
        if self.late_parts.contains_key(&table)
            && let Some(hosts) = self.tables.get_mut(&table)
        {
            for behind in hosts.values_mut() {
                behind.epoch = epoch;
            }
        }
    }

    /// Keeps only the records that satisfy `is_kept`.
    fn retain(&mut self, is_kept: impl Fn(TableId, HostId) -> bool) {
        self.tables.retain(|table, hosts| {
            hosts.retain(|host, _| is_kept(*table, *host));
            !hosts.is_empty()
        });
    }
}

impl ReplicaSet {
    /// Returns whether the replicas that satisfy `has` are a majority of the current replicas, and of the pending ones
    /// if reads use those. This is true of a range without replicas.
    pub fn has_majority(&self, has: impl Fn(HostId) -> bool) -> bool {
        self.sides(Access::Read).all(|side| {
            let (having, all) = side.count(None, &has);
            all == 0 || having > all / 2
        })
    }

    /// Like [`Self::has_majority`], but ignores the pending replicas.
    pub fn has_current_majority(&self, has: impl Fn(HostId) -> bool) -> bool {
        let (having, all) = self.current_side().count(None, &has);
        all == 0 || having > all / 2
    }
}

impl Nodes {
    /// Returns the error for work that cannot finish without some of the `needed` nodes.
    pub fn lacks_majority(&self, reason: BehindReason, needed: &BTreeSet<HostId>) -> Refused {
        Refused::Invalid(format!(
            "the {} needs a majority of the replicas of every token range, but these nodes are down or still catching up: {}; \
             start them, or replace or remove those that are lost, and try again",
            reason.name(),
            self.addresses_of(needed)
        ))
    }

    /// Lists the addresses and IDs of nodes for a message.
    pub(crate) fn addresses_of(&self, hosts: &BTreeSet<HostId>) -> String {
        let name = |host: &HostId| match self.get(host) {
            Some(node) => format!("{} ({host})", node.internode),
            None => host.to_string(),
        };
        hosts.iter().map(name).collect::<Vec<_>>().join(", ")
    }
}

impl CatchUp {
    /// Removes the records of a node that still have the given epochs (**CU2**).
    pub(crate) fn note_caught_up(
        &mut self,
        host: HostId,
        tables: &BTreeMap<TableId, Epoch>,
    ) -> Change {
        let done: BTreeSet<TableId> = self
            .of_node(host)
            .filter(|(table, behind)| tables.get(table) == Some(&behind.epoch))
            .map(|(table, _)| table)
            .collect();
        if done.is_empty() {
            return Change::None;
        }
        self.retain(|table, other| other != host || !done.contains(&table));
        Change::CaughtUp
    }

    /// Checks that each range of a table that an `absent` node replicates keeps a majority of replicas that are neither
    /// absent nor behind (**CU1**).
    ///
    /// # Errors
    /// The replicas that are absent or behind in the ranges that lack a majority.
    pub fn check_majority(
        &self,
        topology: Topology<'_>,
        table: TableId,
        absent: &BTreeSet<HostId>,
    ) -> Result<(), BTreeSet<HostId>> {
        let has = |host| !absent.contains(&host) && !self.is_behind(table, host);
        let mut needed = BTreeSet::new();
        for (_, replicas) in topology.ranges_by_id(table) {
            let hosts = || replicas.all().map(|replica| replica.host_id);
            if hosts().any(|host| absent.contains(&host)) && !replicas.has_majority(has) {
                needed.extend(hosts().filter(|host| !has(*host)));
            }
        }
        if needed.is_empty() {
            Ok(())
        } else {
            Err(needed)
        }
    }

    /// Records that the `absent` nodes have missed work on a table, as of the entry that is being applied. Nodes that
    /// are not replicas of the table get no record. The table must be known to `Keyspaces::table_by_id`, so an entry
    /// that creates it calls `Metadata::rebuilt` first. The entry must not return [`Change::None`].
    ///
    /// It changes nothing if it fails, which it does before [`Level::CATCH_UP`] and without a majority (**CU1**).
    pub(crate) fn leave_behind(
        &mut self,
        topology: Topology<'_>,
        table: TableId,
        absent: &BTreeSet<HostId>,
        reason: BehindReason,
    ) -> Result<(), Refused> {
        if absent.is_empty() {
            return Ok(());
        }
        topology
            .level
            .require_level(Level::CATCH_UP, "Continuing without a node")?;
        if let Err(needed) = self.check_majority(topology, table, absent) {
            return Err(topology.nodes.lacks_majority(reason, &needed));
        }
        let ranges = topology.ranges_by_id(table);
        let is_replica = |host: &&HostId| ranges.iter().any(|(_, set)| set.contains(**host));
        for host in absent.iter().filter(is_replica) {
            self.add(table, *host, topology.epoch, reason);
        }
        Ok(())
    }

    /// Returns whether two nodes are behind on a table, and share a stranded range of it (**CU5**).
    pub fn are_stranded_together(
        &self,
        topology: Topology<'_>,
        table: TableId,
        hosts: [HostId; 2],
    ) -> bool {
        hosts.iter().all(|host| self.is_behind(table, *host))
            && topology.ranges_by_id(table).iter().any(|(_, set)| {
                hosts.iter().all(|host| set.is_natural(*host)) && self.is_stranded(table, set)
            })
    }

    /// Removes the records of dropped tables and of nodes that have left (**CU3**), and the parts that nobody may load.
    pub(crate) fn follow_catch_up(
        &mut self,
        nodes: &Nodes,
        keyspaces: &Keyspaces,
        backups: &BackupState,
    ) {
        if backups.restore().is_none() {
            self.left_out.clear();
        }
        if self.is_empty() && self.late_parts.is_empty() {
            return;
        }
        // The derived data may still be that of the previous epoch.
        let tables = keyspaces
            .values()
            .flat_map(|keyspace| keyspace.tables.values());
        let truncated: BTreeMap<TableId, Epoch> =
            tables.map(|table| (table.id, table.truncated)).collect();
        self.retain(|table, host| {
            let node = nodes.get(&host);
            truncated.contains_key(&table) && node.is_some_and(|node| node.state != NodeState::Left)
        });
        let records = &self.tables;
        self.late_parts.retain(|table, part| {
            let mut records = records.get(table).into_iter().flat_map(BTreeMap::values);
            records.any(|behind| behind.reasons.contains(&BehindReason::Restore))
                && truncated
                    .get(table)
                    .is_some_and(|epoch| *epoch <= part.published)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::topology_of;
    use crate::testing::{applied, cluster, create_keyspace, create_table, definition, table};
    use crate::{Metadata, SchemaChange, Transformation};
    use uuid::Uuid;

    fn host(number: u128) -> HostId {
        HostId(Uuid::from_u128(number))
    }

    /// Three nodes, each of which replicates all of `k.t`.
    fn three_replicas() -> (Metadata, TableId) {
        let mut metadata = cluster("c", &[("dc1", "r1"); 3]);
        metadata.level = Level::NEWEST;
        let replication = [("class", "SimpleStrategy"), ("replication_factor", "3")];
        let metadata = applied(&metadata.rebuilt(), &create_keyspace("k", &replication)).unwrap();
        let create = create_table(definition("t", "a int", "a", ""));
        let metadata = applied(&metadata, &create).unwrap();
        let id = table(&metadata, "t").id;
        (metadata, id)
    }

    #[test]
    fn majority_stays_up_to_date() {
        let (mut metadata, id) = three_replicas();
        let (second, third) = ([host(2)].into(), [host(3)].into());
        metadata
            .catch_up
            .leave_behind(topology_of!(metadata), id, &third, BehindReason::Restore)
            .unwrap();
        assert!(metadata.catch_up.is_behind(id, host(3)));
        assert_eq!(
            metadata
                .catch_up
                .check_majority(metadata.topology(), id, &third),
            Ok(())
        );
        assert_eq!(
            metadata
                .catch_up
                .check_majority(metadata.topology(), id, &second),
            Err([host(2), host(3)].into())
        );
        let refused = metadata.catch_up.leave_behind(
            topology_of!(metadata),
            id,
            &second,
            BehindReason::ModeChange,
        );
        assert!(refused.unwrap_err().to_string().contains("10.0.0.2"), "CU1");
        assert!(!metadata.catch_up.is_behind(id, host(2)));
        assert_eq!(Metadata::decode(&metadata.encode()).unwrap(), metadata);
    }

    #[test]
    fn range_is_stranded_only_while_no_replica_can_catch_up() {
        let (mut metadata, id) = three_replicas();
        let (_, set) = metadata.topology().ranges_by_id(id).remove(0);
        let epoch = metadata.epoch;
        for number in 1..=3 {
            assert!(!metadata.catch_up.is_stranded(id, &set));
            assert!(!metadata.catch_up.are_stranded_together(
                metadata.topology(),
                id,
                [host(1), host(2)]
            ));
            metadata
                .catch_up
                .add(id, host(number), epoch, BehindReason::Restore);
        }
        assert!(metadata.catch_up.is_stranded(id, &set), "CU5");
        assert!(metadata.catch_up.is_lost(id, &set));
        assert!(metadata.catch_up.are_stranded_together(
            metadata.topology(),
            id,
            [host(1), host(2)]
        ));
        metadata
            .catch_up
            .add(id, host(3), epoch, BehindReason::LatePart);
        assert!(!metadata.catch_up.is_stranded(id, &set));
    }

    #[test]
    fn only_the_latest_epoch_removes_a_record() {
        let (mut metadata, id) = three_replicas();
        let third = [host(3)].into();
        let caught_up = |epoch| Transformation::CaughtUp {
            host: host(3),
            tables: [(id, epoch)].into(),
        };
        let first = metadata.epoch;
        metadata
            .catch_up
            .leave_behind(topology_of!(metadata), id, &third, BehindReason::Restore)
            .unwrap();
        metadata.epoch = first.next();
        metadata
            .catch_up
            .leave_behind(topology_of!(metadata), id, &third, BehindReason::ModeChange)
            .unwrap();
        assert_eq!(
            metadata.catch_up.record(id, host(3)).unwrap().reasons.len(),
            2
        );
        assert_eq!(
            metadata.apply(&caught_up(first)).unwrap().1,
            Change::None,
            "CU2"
        );
        let entry = caught_up(metadata.epoch);
        assert_eq!(Transformation::decode(&entry.encode()).unwrap(), entry);
        assert!(applied(&metadata, &entry).unwrap().catch_up.is_empty());
    }

    #[test]
    fn records_vanish_with_their_table() {
        let (mut metadata, id) = three_replicas();
        metadata
            .catch_up
            .leave_behind(
                topology_of!(metadata),
                id,
                &[host(3)].into(),
                BehindReason::ViewBuild,
            )
            .unwrap();
        let drop = Transformation::Schema(SchemaChange::DropTable {
            keyspace: "k".to_owned(),
            table: "t".to_owned(),
            if_exists: false,
        });
        assert!(
            applied(&metadata, &drop).unwrap().catch_up.is_empty(),
            "CU3"
        );
    }
}
