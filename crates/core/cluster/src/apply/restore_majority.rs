//! Lets a restore proceed without the nodes that are down or make no progress, and leaves them behind on its tables.
//!
//! A restore from a backup simply stops waiting, because whatever such a node has loaded is a part of the restored rows.
//! A restore from a snapshot starts over, which empties that node's staging tables. They may hold locks, or rows of
//! ranges that it did not own.

use super::invalid;
use crate::{
    BackupState, BehindReason, CatchUp, Change, LatePart, Level, Metadata, Refused, ReplicaSet,
    RestorePlan, RestoreSource, RestoreState, RestoreStep, SnapshotCopy, StagingTable, Topology,
};
use quorate_types::{Epoch, HostId, TokenRange};
use std::collections::{BTreeMap, BTreeSet};

impl Metadata {
    pub(super) fn leave_out(
        &mut self,
        attempt: Epoch,
        absent: &BTreeSet<HostId>,
        now_secs: u32,
    ) -> Result<Change, Refused> {
        self.level
            .require_level(Level::CATCH_UP, "A restore without some nodes")?;
        let Some((_, plan, state)) = self.backups.restore() else {
            return Ok(Change::None);
        };
        let left_out = &self.catch_up.left_out;
        let is_known = absent.is_subset(left_out) && absent.is_disjoint(&state.waits_for);
        if attempt != state.attempt || self.movement.is_some() || is_known {
            return Ok(Change::None);
        }
        // Nodes that have returned are taken back only if necessary, because the restore then starts over.
        let suffices = |absent: &BTreeSet<HostId>| {
            self.backups
                .check_restore_without(self.topology(), plan, &state.tables, absent)
                .is_ok()
        };
        let Some(absent) = [absent | left_out, absent.clone()]
            .into_iter()
            .find(suffices)
        else {
            // A report has shown since that another node lacks the snapshot.
            return Ok(Change::None);
        };
        if matches!(plan.source, RestoreSource::Snapshot { .. }) || !absent.is_superset(left_out) {
            self.restart_restore();
        }
        let Some((job, plan, state)) = self.backups.restore() else {
            return Ok(Change::None);
        };
        let (plan, mut state) = (plan.clone(), state.clone());
        state.waits_for.retain(|host| !absent.contains(host));
        self.catch_up.left_out = absent;
        Ok(self.advance_restore(job, &plan, state, now_secs))
    }
}

impl BackupState {
    /// Checks that a restore can be published without the `absent` nodes.
    pub fn check_restore_without(
        &self,
        topology: Topology<'_>,
        plan: &RestorePlan,
        tables: &[StagingTable],
        absent: &BTreeSet<HostId>,
    ) -> Result<(), Refused> {
        if absent.is_empty() {
            return Ok(());
        }
        let (mut keyspaces, mut needed) = (BTreeSet::new(), BTreeSet::new());
        for table in tables
            .iter()
            .filter(|table| keyspaces.insert(&table.keyspace))
        {
            for (_, replicas) in topology.staging_ranges(table) {
                if !replicas.has_majority(|host| !absent.contains(&host)) {
                    needed.extend(
                        absent
                            .iter()
                            .copied()
                            .filter(|host| replicas.contains(*host)),
                    );
                }
            }
        }
        if !needed.is_empty() {
            return Err(topology
                .nodes
                .lacks_majority(BehindReason::Restore, &needed));
        }
        let RestoreSource::Snapshot {
            epoch,
            allows_partial: false,
        } = plan.source
        else {
            return Ok(());
        };
        // A read at QUORUM must find every write at QUORUM as soon as the tables are published.
        let (catalog, present) = (
            self.snapshot_catalog(epoch)?,
            &topology.nodes.owners() - absent,
        );
        for table in tables {
            let has = |host| {
                present.contains(&host)
                    && !table.missing_on.contains(&host)
                    && !catalog.catch_up.is_behind(table.source, host)
            };
            for (_, replicas) in catalog.topology().ranges_by_id(table.source) {
                if !replicas.intersects_global_quorums(has) {
                    needed.extend(
                        absent
                            .iter()
                            .copied()
                            .filter(|host| replicas.contains(*host)),
                    );
                }
            }
        }
        if needed.is_empty() {
            return Ok(());
        }
        let exception = if tables.iter().any(StagingTable::is_transactional) {
            "; a transactional table never gets their rows"
        } else {
            ""
        };
        invalid(format!(
            "too few replicas that have the snapshot are up; start {}, or use --allow-partial to restore the other rows \
             now and theirs when they return{exception}",
            topology.nodes.addresses_of(&needed)
        ))
    }

    /// Returns all nodes that `has_failed`, if the running restore needs one of them now and can do without them.
    pub fn nodes_to_leave_out(
        &self,
        topology: Topology<'_>,
        catch_up: &CatchUp,
        has_failed: impl Fn(HostId) -> bool,
    ) -> Option<BTreeSet<HostId>> {
        let (_, plan, state) = self.restore()?;
        let left_out = &catch_up.left_out;
        // The repair of a snapshot also reads the nodes that have reported.
        let mut failed = if matches!(plan.source, RestoreSource::Snapshot { .. })
            && state.step < RestoreStep::Cleaning
        {
            &topology.nodes.owners() - left_out
        } else {
            state.waits_for.clone()
        };
        failed.retain(|host| has_failed(*host) || left_out.contains(host));
        if failed.is_empty() || topology.level < Level::CATCH_UP {
            return None;
        }
        failed.extend(left_out.iter().filter(|host| has_failed(**host)));
        self.check_restore_without(topology, plan, &state.tables, &failed)
            .is_ok()
            .then_some(failed)
    }
}

impl CatchUp {
    /// Records, in the entry that publishes a restore, that the nodes that it has left out are behind. So are those
    /// with a part of the snapshot that it could not use, because they were behind or owed a handover at that time.
    pub(super) fn record_left_out(
        &mut self,
        topology: Topology<'_>,
        backups: &BackupState,
        plan: &RestorePlan,
        state: &RestoreState,
    ) -> Result<(), Refused> {
        let absent = std::mem::take(&mut self.left_out);
        let snapshot = match plan.source {
            RestoreSource::Snapshot { epoch, .. } if topology.level >= Level::CATCH_UP => {
                Some((epoch, backups.snapshot_catalog(epoch)?))
            }
            _ if absent.is_empty() => return Ok(()),
            _ => None,
        };
        let (owners, mut placements) = (topology.nodes.owners(), BTreeMap::new());
        for (table, copy) in state.tables.iter().zip(SnapshotCopy::ids(topology.epoch)) {
            let current = placements
                .entry(&table.keyspace)
                .or_insert_with(|| topology.staging_ranges(table));
            let mut behind = absent.clone();
            behind.retain(|host| current.iter().any(|(_, set)| set.contains(*host)));
            if let Some((epoch, catalog)) = &snapshot {
                let is_late = |host: HostId| {
                    let mut debtors = catalog.absences.debtors(table.source, TokenRange::FULL);
                    (absent.contains(&host)
                        || catalog.catch_up.is_behind(table.source, host)
                        || debtors.any(|debtor| debtor == host))
                        && !catalog
                            .topology()
                            .late_ranges(table.source, host)
                            .is_empty()
                };
                let part = LatePart {
                    snapshot: *epoch,
                    source: table.source,
                    copy,
                    published: topology.epoch,
                };
                for host in owners.iter().copied().filter(|host| is_late(*host)) {
                    if !absent.contains(&host) && !leaves_a_source(current, &behind, host) {
                        // Otherwise the replicas of that range would all wait for each other.
                        self.add(table.id, host, topology.epoch, BehindReason::LatePart);
                    }
                    behind.insert(host);
                    self.late_parts.insert(table.id, part);
                }
            }
            for host in behind {
                self.add(table.id, host, topology.epoch, BehindReason::Restore);
            }
        }
        Ok(())
    }
}

/// Returns whether each range that `host` shares with others keeps a replica to catch up from if `host` is behind too.
fn leaves_a_source(
    ranges: &[(TokenRange, ReplicaSet)],
    behind: &BTreeSet<HostId>,
    host: HostId,
) -> bool {
    let is_source = |other: HostId| other != host && !behind.contains(&other);
    ranges.iter().all(|(_, set)| {
        set.natural.len() <= 1
            || !set.is_natural(host)
            || set.natural.iter().any(|replica| is_source(replica.host_id))
    })
}
