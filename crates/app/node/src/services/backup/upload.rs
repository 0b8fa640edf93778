//! This node's share of a backup: the ranges of which it is the first live replica and that no part covers yet.

mod range;
mod snapshot;
mod sources;

pub(super) use snapshot::JobSnapshot;

use super::own_parts::OwnParts;
use super::{BackupError, Worker, ranges_of};
use crate::World;
use quorate_backup::{Header, Manifest, Part, TableBackup, TableVersion};
use quorate_cluster::{Level, Metadata, ReplicaSet, SavedTable, Selection};
use quorate_engine::prelude::*;
use quorate_repository::{BackupWriter, PartGroup, Parts, Repository};
use quorate_types::{HostId, TableId, TokenRange};
use range::RangeUpload;
use std::collections::{BTreeMap, BTreeSet};

/// The number of recent backups that are searched for one with the same scope, to upload deltas against.
const PREVIOUS_SEARCHED_MAX: usize = 32;
/// The work of an empty table, in bytes.
const TABLE_WORK_MIN: u64 = 1 << 20;

/// The number of packs of less than full size that a backup may reuse, for each node.
const SMALL_PACKS_PER_NODE: usize = 3;

/// The ranges that a node must still upload.
type Work<'t> = BTreeMap<PartGroup, Vec<(&'t SavedTable, TokenRange)>>;

/// The parameters of a backup job.
pub(super) struct BackupTask<'a> {
    pub(super) repository: &'a str,
    pub(super) backup: &'a str,
    pub(super) selection: &'a Selection,
    pub(super) tables: &'a [SavedTable],
    pub(super) datacenters: &'a [String],
    pub(super) started_secs: u32,
    pub(super) snapshot: Option<&'a JobSnapshot>,
}

impl BackupTask<'_> {
    /// Returns the job's snapshot, if the table is read from it.
    fn snapshot_of(&self, table: &SavedTable) -> Option<&JobSnapshot> {
        self.snapshot
            .filter(|snapshot| snapshot.copies.contains_key(&table.id))
    }

    fn is_in_snapshot(&self, table: TableId) -> bool {
        self.snapshot
            .is_some_and(|snapshot| snapshot.copies.contains_key(&table))
    }

    /// Returns the metadata that gives the replicas from which a table is read.
    fn placement<'m>(&'m self, live: &'m Metadata, table: &SavedTable) -> &'m Metadata {
        self.snapshot_of(table)
            .map_or(live, |snapshot| &snapshot.catalog)
    }

    /// Returns whether the rows that a table had at the start can still be backed up. A snapshot outlasts a TRUNCATE,
    /// but the manifest has no schema for a dropped table.
    fn can_read(&self, live: &Metadata, table: &SavedTable) -> bool {
        live.table_by_id(table.id).is_some_and(|schema| {
            schema.truncated == table.truncated || self.snapshot_of(table).is_some()
        })
    }
}

/// The state that a node keeps between its passes over a backup.
pub(super) struct Upload {
    repository: Repository,
    /// The tables of the previous backup, with the chunks that this node may reuse.
    previous: BTreeMap<TableVersion, TableBackup>,
    finished: Finished,
}

/// The finished parts that a node knows.
struct Finished {
    parts: Parts,
    own: OwnParts,
}

impl<W: World> Worker<W> {
    /// Makes one pass. Returns a summary if this node has completed the backup.
    pub(super) async fn back_up(
        &self,
        task: &BackupTask<'_>,
        upload: &mut Option<Upload>,
    ) -> Result<Option<String>, BackupError> {
        let upload = match upload {
            Some(upload) => upload,
            None => upload.insert(self.open_upload(task).await?),
        };
        self.refresh_parts(task, upload).await?;
        let metadata = self.context().current_metadata();
        let (work, mut obstacle) = self.assigned_ranges(&metadata, task, &upload.finished.parts);
        let has_work = !work.is_empty();
        let repository = upload.repository.with_pack_cache();
        let directory = upload.finished.own.directory.clone();
        for (group, ranges) in work {
            let group = (metadata.level >= Level::PACKED_BACKUPS).then_some(group);
            let mut writer = BackupWriter::new(&repository, &directory, group);
            for (table, range) in ranges {
                let job = RangeUpload {
                    worker: self,
                    task,
                    table,
                    range,
                };
                let previous = upload.previous.get(&version(table));
                match Box::pin(job.run(&mut writer, &mut upload.finished, previous)).await {
                    // Other ranges may have enough replicas, and the finished ones must still be stored. The replicas of
                    // a snapshot are chosen again only in the next pass.
                    Err(error @ BackupError::Unavailable(_))
                        if task.snapshot_of(table).is_none() =>
                    {
                        obstacle = Some(error);
                    }
                    Err(error @ (BackupError::Unavailable(_) | BackupError::Interrupted)) => {
                        self.flush(&mut writer, &mut upload.finished).await?;
                        return Err(error);
                    }
                    uploaded => uploaded?,
                }
            }
            self.flush(&mut writer, &mut upload.finished).await?;
        }
        if let Some(obstacle) = obstacle {
            return Err(obstacle);
        }
        if has_work {
            // The manifest needs the schema as of the end, which the next pass has.
            return Ok(None);
        }
        let Some(manifest) = self
            .service
            .log
            .is_leader()
            .then(|| self.manifest(&metadata, task, &upload.finished.parts))
            .flatten()
        else {
            return Ok(None);
        };
        self.service
            .timelines
            .check_sole_writer(&upload.repository, task.backup)
            .await?;
        // Another job may have found damage in an object after this one reused it.
        upload.repository.check_marked(&manifest).await?;
        upload.repository.commit(task.backup, &manifest).await?;
        Ok(Some(match &manifest.header.omitted[..] {
            [] => String::new(),
            omitted => format!("dropped or truncated meanwhile: {}", omitted.join(", ")),
        }))
    }

    async fn flush(
        &self,
        writer: &mut BackupWriter<'_>,
        finished: &mut Finished,
    ) -> Result<(), BackupError> {
        let names = writer.flush(&mut finished.parts).await?;
        finished.own.add(&self.context().world, names).await;
        Ok(())
    }

    /// Fetches the parts that this node needs. Only the leader needs all. Missing a part only repeats its work.
    async fn refresh_parts(
        &self,
        task: &BackupTask<'_>,
        upload: &mut Upload,
    ) -> Result<(), BackupError> {
        let metadata = self.context().current_metadata();
        let Upload {
            repository,
            finished: Finished { parts, own },
            ..
        } = upload;
        own.follow_restarts(&metadata, repository, parts).await?;
        if self.service.log.is_leader() || metadata.level < Level::PACKED_BACKUPS {
            return Ok(repository.refresh_parts(&own.directory, parts).await?);
        }
        let (work, _) = self.assigned_ranges(&metadata, task, parts);
        if !work.is_empty() {
            repository
                .refresh_groups(&own.directory, parts, |group| work.contains_key(&group))
                .await?;
        }
        Ok(())
    }

    async fn open_upload(&self, task: &BackupTask<'_>) -> Result<Upload, BackupError> {
        let repository = self
            .service
            .repositories
            .open_owned(task.repository)
            .await?;
        if !repository.has_begun(task.backup).await? {
            // A copy that has finished the backup may have pruned the marker.
            self.service
                .timelines
                .check_sole_writer(&repository, task.backup)
                .await?;
            return Err(BackupError::NotShared(task.repository.to_owned()));
        }
        let mut upload = Upload {
            repository,
            previous: BTreeMap::new(),
            finished: Finished {
                parts: Parts::default(),
                own: OwnParts::load(&self.context().world, task.backup),
            },
        };
        let metadata = self.context().current_metadata();
        // After a failed verification, any reused object could be the corrupt one.
        if metadata
            .backups
            .repositories
            .get(task.repository)
            .is_some_and(|state| state.failed.contains("verify"))
            || upload.repository.requires_full(task.backup).await?
        {
            return Ok(upload);
        }
        for id in upload
            .repository
            .backup_ids()
            .await?
            .into_iter()
            .rev()
            .take(PREVIOUS_SEARCHED_MAX)
        {
            match upload.repository.manifest(&id).await {
                Ok(mut manifest) if manifest.header.scope == task.selection.to_string() => {
                    if upload.repository.is_reusable(&manifest).await? {
                        manifest.retain_reusable_packs(SMALL_PACKS_PER_NODE * metadata.nodes.len());
                        // Another name of the repository can hold a later backup, whose rows would mix with the snapshot's.
                        let is_later = manifest.header.started_epoch >= Some(self.id.0);
                        for mut table in manifest.tables {
                            let id = table.version.id;
                            if is_later && task.is_in_snapshot(id) {
                                continue;
                            }
                            let placement = metadata.topology().ranges_by_id(id);
                            table.retain_chunks_in(&ranges_of(self.context().me(), placement));
                            upload.previous.insert(table.version, table);
                        }
                    }
                    break;
                }
                Err(error) if !error.is_bad_object() => return Err(error.into()),
                Ok(_) | Err(_) => {}
            }
        }
        Ok(upload)
    }

    /// Returns the ranges that this node must still upload, and the obstacle if some range has too few live replicas.
    fn assigned_ranges<'t>(
        &self,
        metadata: &Metadata,
        task: &BackupTask<'t>,
        parts: &Parts,
    ) -> (Work<'t>, Option<BackupError>) {
        let (mut work, mut obstacle, mut total, mut left) = (Work::new(), None, 0, 0);
        for table in task
            .tables
            .iter()
            .filter(|table| task.can_read(metadata, table))
        {
            let (gaps, weight) = (parts.coverage.gaps(version(table)), self.weight(table));
            let placement = task.placement(metadata, table);
            for (range, replicas) in placement.topology().ranges_by_id(table.id) {
                let missing: Vec<_> = gaps
                    .iter()
                    .filter_map(|gap| gap.intersection(range))
                    .collect();
                match self.sources(task, table, &replicas) {
                    Ok(hosts) if hosts.first() == Some(&self.context().me()) => {
                        total += share(weight, range);
                        left += missing
                            .iter()
                            .map(|range| share(weight, *range))
                            .sum::<u64>();
                        let primary = replicas
                            .natural
                            .iter()
                            .find(|replica| replica.is_in(task.datacenters));
                        let group = PartGroup::of(
                            primary.map_or(self.context().me(), |replica| replica.host_id),
                        );
                        for range in missing {
                            work.entry(group).or_default().push((table, range));
                        }
                    }
                    Err(error) if !missing.is_empty() && self.service.log.is_leader() => {
                        obstacle = Some(error);
                    }
                    Ok(_) | Err(_) => {}
                }
            }
        }
        self.progress
            .begin(total.saturating_sub(left), total, self.context().now());
        (work, obstacle)
    }

    /// Estimates the work of a whole table from its local size.
    fn weight(&self, table: &SavedTable) -> u64 {
        let stats = self.context().engine().table_stats(table.id);
        stats.bytes_on_disk + stats.memtable_bytes + TABLE_WORK_MIN
    }

    /// Returns the replicas to read. Those that hang or have a corrupt file are left out if the others suffice.
    fn sources(
        &self,
        task: &BackupTask<'_>,
        table: &SavedTable,
        replicas: &ReplicaSet,
    ) -> Result<Vec<HostId>, BackupError> {
        if let Some(snapshot) = task.snapshot_of(table) {
            return snapshot.sources(self.context(), task, table, replicas);
        }
        let (context, is_up) = (self.context(), self.context().liveness_for(table.id));
        let (included, excluded): (Vec<_>, Vec<_>) = replicas
            .natural
            .iter()
            .partition(|replica| replica.is_in(task.datacenters));
        if included.is_empty() && !excluded.is_empty() {
            return Err(BackupError::invalid(format!(
                "{} no longer has replicas in {}",
                table.full_name(),
                task.datacenters.join(", ")
            )));
        }
        let (mut live, down): (Vec<_>, Vec<_>) = included
            .iter()
            .map(|replica| replica.host_id)
            .partition(|host| is_up(*host));
        // The first one does the work, so it must reach enough of the others, and the metadata log.
        let metadata = context.current_metadata();
        live.sort_by_key(|host| {
            let is_reached = |other| context.links.reaches(*host, other);
            let lacks_replicas = !replicas.intersects_local_quorums(task.datacenters, is_reached);
            (lacks_replicas, context.links.is_cut_off(&metadata, *host))
        });
        let intact: Vec<HostId> = live
            .iter()
            .copied()
            .filter(|host| !context.fencing.is_corrupt(*host, table.id))
            .collect();
        let answering = |hosts: &[HostId]| -> Vec<HostId> {
            let hosts = hosts.iter().copied();
            hosts
                .filter(|host| !context.silence.is_hung(*host))
                .collect()
        };
        let choices = [answering(&intact), answering(&live), intact, live];
        let sufficient = choices.into_iter().find(|hosts| {
            replicas.intersects_local_quorums(task.datacenters, |host| hosts.contains(&host))
        });
        sufficient.ok_or_else(|| {
            let down: Vec<String> = down
                .into_iter()
                .map(|host| context.cluster.named(host))
                .collect();
            let advice = if included
                .iter()
                .zip(included.iter().skip(1))
                .any(|(left, right)| left.datacenter != right.datacenter)
            {
                "; to leave out a datacenter, cancel the job and use `backup run --datacenter`"
            } else {
                ""
            };
            BackupError::Unavailable(format!(
                "too few replicas of {} are up; waiting for {}{advice}",
                table.full_name(),
                down.join(", ")
            ))
        })
    }

    /// Returns the manifest, or `None` if ranges are still missing.
    fn manifest(
        &self,
        metadata: &Metadata,
        task: &BackupTask<'_>,
        parts: &Parts,
    ) -> Option<Manifest> {
        let (mut tables, mut omitted) = (Vec::new(), Vec::new());
        let mut replaced = Vec::new();
        for table in task.tables {
            if metadata.table_by_id(table.id).is_none() {
                omitted.push(table.full_name());
                if metadata.table(&table.keyspace, &table.name).is_ok() {
                    replaced.push(table.full_name());
                }
                continue;
            }
            let has_replicas = task
                .placement(metadata, table)
                .replicas_in(table.id, quorate_types::Token::MAX)
                .is_some_and(|replicas| !replicas.natural.is_empty());
            let parts = match parts.coverage.cover(version(table)) {
                Some(parts) => parts,
                None if task.can_read(metadata, table) && has_replicas => return None,
                // The table was truncated, or has no replicas and so no rows.
                None => {
                    omitted.push(table.full_name());
                    vec![Part::empty(i64::MIN, i64::MAX)]
                }
            };
            tables.push(TableBackup {
                version: version(table),
                name: table.full_name(),
                parts,
            });
        }
        let ids: BTreeSet<TableId> = tables.iter().map(|saved| saved.version.id).collect();
        let mut catalog = metadata.catalog(task.selection, |table| ids.contains(&table.id));
        let everything = Selection::default();
        let mut cluster_catalog =
            (*task.selection != everything).then(|| metadata.catalog(&everything, |_| true));
        let widest = cluster_catalog.as_mut().unwrap_or(&mut catalog);
        widest.protection.keep_removals_of(&metadata.protection);
        let cluster_catalog = cluster_catalog.as_ref().map(Metadata::encode);
        let header = Header {
            cluster_name: metadata.cluster_name.clone(),
            scope: task.selection.to_string(),
            started_secs: task.started_secs,
            started_epoch: (metadata.level >= Level::LOG_CUTS).then_some(self.id.0),
            ended_secs: self.service.log.now_secs(),
            omitted,
            replaced,
            datacenters: task.datacenters.to_vec(),
            catalog: catalog.encode(),
            cluster_catalog: cluster_catalog.unwrap_or_default(),
        };
        Some(Manifest { header, tables })
    }
}

const fn version(table: &SavedTable) -> TableVersion {
    TableVersion {
        id: table.id,
        truncated: table.truncated,
    }
}

fn share(weight: u64, range: TokenRange) -> u64 {
    (weight as f64 * range.fraction()) as u64
}
