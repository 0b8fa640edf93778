//! Chooses the replicas from which a backup reads its transactional tables. These come from the job's snapshot, because
//! a scan of the live tables would see parts of transactions.

use super::BackupTask;
use crate::World;
use crate::context::NodeContext;
use crate::services::backup::status::NodeReports;
use crate::services::backup::{BackupError, Worker};
use quorate_cluster::{Metadata, ReplicaSet, SavedTable, SnapshotCopy};
use quorate_types::{Epoch, HostId, ProtocolBug, TableId};
use std::collections::BTreeMap;

/// The age of a job up to which it waits for live replicas to import their exports, although the others would suffice.
const IMPORT_WAIT_SECS: u32 = 60;

/// Fails if a table that is not in the snapshot of `job` has become transactional since the job started.
pub(super) fn check_needs_no_snapshot(
    metadata: &Metadata,
    table: &SavedTable,
    job: Epoch,
) -> Result<(), BackupError> {
    // Pages that were planned before the mode took effect hold no transaction, so finished parts remain valid.
    let periods = metadata.transactions.periods.get(&table.id);
    if periods.is_some_and(|periods| periods.iter().any(|period| period.from > job)) {
        return Err(BackupError::invalid(format!(
            "{} became transactional during the backup, which could therefore hold parts of transactions; start the backup again",
            table.full_name()
        )));
    }
    Ok(())
}

/// The snapshot of a backup job, and the nodes that could read it at the start of a pass. The choice of replicas stays
/// the same throughout the pass, so all pages of a partition have the same writes.
pub(in crate::services::backup) struct JobSnapshot {
    /// The ring at the time of the snapshot. Range movements do not move the exports.
    pub(super) catalog: Metadata,
    /// The copy of each table.
    pub(super) copies: BTreeMap<TableId, SnapshotCopy>,
    reports: NodeReports,
    now_secs: u32,
}

impl JobSnapshot {
    /// Imports this node's exports, and asks the other nodes about theirs. Returns `None` if the job has no snapshot.
    pub(in crate::services::backup) async fn open<W: World>(
        worker: &Worker<W>,
        metadata: &Metadata,
    ) -> Result<Option<Self>, BackupError> {
        let copies = metadata.backups.snapshot_copies(worker.id);
        if copies.is_empty() || ProtocolBug::BackupReadsLiveTables.is_injected() {
            return Ok(None);
        }
        let service = &worker.service;
        for copy in &copies {
            let replica = service.comparer.replica();
            replica.snapshot_copies.import(*copy).await?;
        }
        Ok(Some(Self {
            catalog: metadata.backups.snapshot_catalog(worker.id)?,
            copies: copies.into_iter().map(|copy| (copy.source, copy)).collect(),
            reports: service.status.ask_nodes(metadata).await,
            now_secs: service.log.now_secs(),
        }))
    }

    /// Returns the replicas to read, of which the first does the work. Returns none while it is worth waiting for more.
    pub(super) fn sources<W: World>(
        &self,
        context: &NodeContext<W>,
        task: &BackupTask<'_>,
        table: &SavedTable,
        replicas: &ReplicaSet,
    ) -> Result<Vec<HostId>, BackupError> {
        let copy = self.copies.get(&table.id).ok_or(BackupError::Interrupted)?;
        let is_ready = |host| self.reports.has(host, copy.job, copy.id) == Some(true);
        let has_export = |host| self.reports.has(host, copy.job, table.id);
        let is_young = self.now_secs.abs_diff(task.started_secs) < IMPORT_WAIT_SECS;

        // A transaction commits at QUORUM, which may miss the named datacenters. The others are then read too.
        let mut named = Vec::new();
        let mut others = Vec::new();
        for replica in replicas.natural.iter() {
            if replica.is_in(task.datacenters) {
                named.push(replica.host_id);
            } else {
                others.push(replica.host_id);
            }
        }
        let all = [named.as_slice(), others.as_slice()].concat();
        for candidates in [&named, &all] {
            let (mut ready, missing): (Vec<HostId>, Vec<HostId>) =
                candidates.iter().partition(|host| is_ready(**host));
            if is_young && missing.iter().any(|host| has_export(*host) == Some(true)) {
                return Ok(Vec::new());
            }
            if replicas.intersects_global_quorums(|host| ready.contains(&host)) {
                let metadata = context.current_metadata();
                ready.sort_by_key(|host| {
                    let is_reached = |other| context.links.reaches(*host, other);
                    let lacks_replicas = !replicas.intersects_global_quorums(is_reached);
                    (lacks_replicas, context.links.is_cut_off(&metadata, *host))
                });
                return Ok(ready);
            }
        }

        let is_lost = |host| !is_ready(host) && has_export(host) == Some(false);
        let names = |is_listed: &dyn Fn(HostId) -> bool| {
            let hosts = all.iter().filter(|host| is_listed(**host));
            let names: Vec<_> = hosts.map(|host| context.cluster.named(*host)).collect();
            names.join(", ")
        };
        if replicas.intersects_global_quorums(|host| !is_lost(host)) {
            return Err(BackupError::Unavailable(format!(
                "too few replicas can read the snapshot of the transactional table {}; waiting for {}",
                table.full_name(),
                names(&|host| !is_ready(host) && !is_lost(host))
            )));
        }
        Err(BackupError::Replica(format!(
            "too few replicas have the snapshot of the transactional table {}, because {} left the cluster, lost data or ran out of disk space; start the backup again",
            table.full_name(),
            names(&is_lost)
        )))
    }
}
