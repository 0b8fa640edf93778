//! The operator's commands. Each validates its request and commits one metadata entry. Those that start a job return
//! its ID without waiting for it.

use super::sources::{Planner, Provenance, ResolvedSource};
use super::{BackupError, BackupService};
use crate::World;
use crate::context::NodeContext;
use crate::context::world::random_bytes;
use quorate_backup::{Retention, partial_warning, unreplaced_warning};
use quorate_cluster::{
    BackupChange, Change, JobOutcome, Level, Metadata, RestoreOptions, RestorePlan, RestoreSource,
    RestoreState, Schedule, Selection, StagingTable, Task, Transformation,
};
use quorate_gossip::ApplicationState;
use quorate_repository::{ReadAhead, Repository};
use quorate_types::{Epoch, HostId};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// The options of a backup that an operator starts.
#[derive(Debug, Clone, Default)]
pub struct BackupOptions {
    /// The only datacenters whose replicas are read, or none for all.
    pub datacenters: Vec<String>,
    /// Whether to read and upload all rows, without reusing an earlier backup.
    pub is_full: bool,
    /// Whether to fail if too few replicas are up. The job otherwise waits for them.
    pub requires_replicas: bool,
}

/// A request to restore tables.
#[derive(Debug, Clone)]
pub struct RestoreRequest {
    /// The snapshot or backup.
    pub from: RestoreFrom,
    /// The objects to restore, and their new names.
    pub options: RestoreOptions,
    /// Whether to make all checks but start no job.
    pub is_dry_run: bool,
}

/// The snapshot or backup that an operator has named.
#[derive(Debug, Clone)]
pub enum RestoreFrom {
    /// A snapshot.
    Snapshot {
        /// Its name, or `None` for the newest automatic snapshot of the selection (undrop).
        name: Option<String>,
        /// Whether to proceed if too few replicas still have it.
        allows_partial: bool,
    },
    /// A backup.
    Backup {
        /// The repository's name.
        repository: String,
        /// The backup's ID, or `None` for the newest backup of each table.
        backup: Option<String>,
        /// Whether to restore the remaining rows of a damaged or incomplete backup. All rows are then read in advance.
        allows_partial: bool,
        /// Whether to extend all expiry times by the age of the backup.
        shifts_ttl: bool,
        /// The time to restore, in seconds since 1970. Only writes before it are restored.
        at_secs: Option<u32>,
        /// The datacenters whose archives must reach that time, or none for all.
        datacenters: Vec<String>,
    },
}

/// A restore that has passed its checks.
#[derive(Debug, Clone)]
pub struct RestorePreview {
    /// The ID of the job, or `None` for a dry run.
    pub job: Option<Epoch>,
    /// The source, as `snapshot NAME` or `backup REPOSITORY/ID`.
    pub source: String,
    /// The backups that are used, and the rows that they lack.
    pub provenance: Provenance,
    /// For a restore that ignores the commit log archive, the latest time that it could have restored.
    pub archived_until_secs: Option<u32>,
    /// The tables to create, each with its size in bytes in the repository, or in the snapshot on all nodes.
    pub tables: Vec<(StagingTable, u64)>,
    /// The ways in which the restored objects will differ from the source.
    pub warnings: Vec<String>,
}

impl<W: World> BackupService<W> {
    /// Takes a snapshot. Nodes that are down take theirs when they return.
    pub async fn create_snapshot(
        &self,
        name: String,
        selection: Selection,
        ttl_secs: Option<u32>,
    ) -> Result<(), BackupError> {
        let now_secs = self.log.now_secs();
        self.log
            .commit(BackupChange::CreateSnapshot {
                name,
                selection,
                now_secs,
                ttl_secs,
            })
            .await
            .map(drop)
    }

    /// Deletes a snapshot on all nodes.
    pub async fn drop_snapshot(&self, name: &str) -> Result<(), BackupError> {
        let epochs = [snapshot_named(&*self.log.latest_metadata().await, name)?].into();
        self.log
            .commit(BackupChange::DropSnapshots { epochs })
            .await
            .map(drop)
    }

    /// Creates a repository, or rewraps its master key with the configured keys. `adopts` takes the repository over
    /// from another cluster.
    pub async fn init_repository(
        &self,
        name: &str,
        encrypts: bool,
        adopts: bool,
    ) -> Result<Repository, BackupError> {
        let cluster = self.context.current_metadata().cluster_id;
        Ok(Repository::init(self.repositories.access(name)?, cluster, encrypts, adopts).await?)
    }

    /// Starts a backup. Returns the IDs of the job and of the backup.
    pub async fn start_backup(
        &self,
        repository: &str,
        selection: Selection,
    ) -> Result<(Epoch, String), BackupError> {
        self.start_backup_with(repository, selection, BackupOptions::default())
            .await
    }

    /// Like [`Self::start_backup`], but with options.
    pub async fn start_backup_with(
        &self,
        repository: &str,
        selection: Selection,
        options: BackupOptions,
    ) -> Result<(Epoch, String), BackupError> {
        let (backup, mut task) = self.repositories.new_backup(repository, selection);
        if let Task::Backup { datacenters, .. } = &mut task {
            *datacenters = options.datacenters;
            datacenters.sort();
            datacenters.dedup();
        }
        let change = self.log.start_of(task);
        // Check first, so that a refused backup leaves nothing in the repository.
        let metadata = self.log.latest_metadata().await;
        let (started, _) = metadata.preview(&Transformation::Backup(change.clone()))?;
        if options.requires_replicas {
            check_sources_are_up(&self.context, &started)?;
        }
        if options.is_full {
            // A node of release 0.4.0 would ignore the marker.
            if metadata.level < Level::JOURNALS {
                return Err(BackupError::invalid(format!(
                    "--full requires format level {}, but the cluster is at level {}: upgrade all nodes, then run `quorate admin finalize`",
                    Level::JOURNALS,
                    metadata.level
                )));
            }
            let opened = self.repositories.open_owned(repository).await?;
            opened.require_full(&backup).await?;
        }
        self.repositories.begin_backup(repository, &backup).await?;
        Ok((self.log.start(change).await?, backup))
    }

    /// Starts the verification of a backup, or of the newest backup of each table.
    pub async fn start_verify(
        &self,
        repository: &str,
        backup: Option<String>,
        is_deep: bool,
    ) -> Result<Epoch, BackupError> {
        let opened = self
            .repositories
            .open_reading(repository, &[ReadAhead::Backups, ReadAhead::Damage])
            .await?;
        let mut ids = candidate_ids(&opened, repository, backup).await?;
        let needs_several = ids.len() > 1
            && self.context.current_metadata().level >= Level::BACKUP_CHOICE
            && !opened
                .newest_targets(&ids)
                .await
                .is_ok_and(|targets| targets.len() == 1);
        let backup = match ids.pop() {
            Some(id) if !needs_several => id,
            _ => Task::NEWEST.to_owned(),
        };
        self.log
            .start(self.log.start_of(Task::Verify {
                repository: repository.to_owned(),
                backup,
                is_deep,
            }))
            .await
    }

    /// Starts to delete the backups that a retention policy does not keep.
    pub async fn start_prune(
        &self,
        repository: &str,
        keep: &Retention,
    ) -> Result<Epoch, BackupError> {
        self.repositories.open_owned(repository).await?;
        self.log
            .start(self.log.start_of(Task::Prune {
                repository: repository.to_owned(),
                keep: keep.to_string(),
            }))
            .await
    }

    /// Starts to delete one backup, even if its manifest is unreadable.
    pub async fn start_delete(&self, repository: &str, backup: &str) -> Result<Epoch, BackupError> {
        let change = self.log.start_of(Task::Delete {
            repository: repository.to_owned(),
            backup: backup.to_owned(),
        });
        // Nodes of release 0.5.0 must never receive this entry.
        let metadata = self.log.latest_metadata().await;
        metadata.preview(&Transformation::Backup(change.clone()))?;
        let opened = self.repositories.open_owned(repository).await?;
        opened.check_deletable(backup).await?;
        self.log.start(change).await
    }

    /// Sets or removes the schedule of a repository. [`Schedule::since_secs`] is filled in here.
    pub async fn set_schedule(
        &self,
        repository: &str,
        mut schedule: Option<Schedule>,
    ) -> Result<(), BackupError> {
        if let Some(schedule) = &mut schedule {
            schedule.keep.as_deref().map(parse_retention).transpose()?;
            schedule.since_secs = self.log.now_secs();
            self.repositories.open_owned(repository).await?;
        } else if !self
            .log
            .latest_metadata()
            .await
            .backups
            .repositories
            .contains_key(repository)
        {
            self.repositories.access(repository)?;
        }
        self.log
            .commit(BackupChange::SetSchedule {
                repository: repository.to_owned(),
                schedule,
            })
            .await
            .map(drop)
    }

    /// Pauses or resumes a job.
    pub async fn pause_job(&self, job: Epoch, is_paused: bool) -> Result<(), BackupError> {
        self.log
            .commit(BackupChange::PauseJob { job, is_paused })
            .await
            .map(drop)
    }

    /// Cancels a job. A restore's staging tables are deleted.
    pub async fn cancel_job(&self, job: Epoch) -> Result<(), BackupError> {
        match self
            .log
            .finish_job(job, JobOutcome::Cancelled, String::new())
            .await?
        {
            Change::None => Err(BackupError::invalid(format!("job {job} is not running"))),
            _ => Ok(()),
        }
    }

    /// Checks a restore, and starts it unless it is a dry run.
    pub async fn restore(&self, request: RestoreRequest) -> Result<RestorePreview, BackupError> {
        let (metadata, options) = (self.log.latest_metadata().await, &request.options);
        let mut found = self.resolve(&metadata, request.from, options).await?;
        let plan = RestorePlan {
            source: found.source.clone(),
            catalog: metadata
                .restore_catalog(
                    &found.catalog,
                    &found.description,
                    options,
                    &mut found.warnings,
                )?
                .encode(),
            seed: Uuid::from_bytes(random_bytes(&self.context.world)),
            replaces: options.replaces,
            adds_roles: options.adds_roles,
        };
        let change = self.log.start_of(Task::Restore {
            plan,
            state: RestoreState::default(),
        });
        let (started, _) = metadata.preview(&Transformation::Backup(change.clone()))?;
        let tables = started
            .backups
            .restore()
            .map_or_else(Vec::new, |(.., state)| state.tables.clone());
        if let RestoreSource::Snapshot {
            epoch,
            allows_partial,
        } = found.source
        {
            let reports = self.status.ask_nodes(&metadata).await;
            let has =
                |table: &StagingTable, host| reports.has(host, epoch, table.source).unwrap_or(true);
            let is_absent = |table| !reports.0.keys().any(|host| has(table, *host));
            // Restoring such a table would replace its rows with nothing.
            if let Some(table) = tables.iter().find(|table| is_absent(*table))
                && (options.replaces || tables.iter().all(is_absent))
                && let Some(schema) = found.catalog.table_by_id(table.source)
            {
                return Err(BackupError::invalid(format!(
                    "no node has this snapshot of {}, because auto_snapshot is off (as in `quorate dev --temporary`), \
                     or because its replicas have left or ran out of disk space",
                    schema.full_name()
                )));
            }
            if allows_partial {
                // Replicas can also lose their exports during the restore, so the warning does not depend on `has`.
                let schemas = tables
                    .iter()
                    .filter_map(|table| found.catalog.table_by_id(table.source));
                found.warnings.extend(partial_warning(schemas));
            } else {
                found
                    .catalog
                    .catch_up
                    .check_covers(found.catalog.topology(), &tables, has)?;
            }
            found.bytes = tables
                .iter()
                .map(|table| (table.source, reports.bytes(epoch, table.source)))
                .collect();
        }
        if options.replaces {
            found
                .warnings
                .extend(unreplaced_warning(&metadata, &tables));
        }
        if metadata.level < Level::PROTECTION
            && let Some(log) = self.context.world.audit_log()
        {
            let policy = log.policy();
            for copy in &tables {
                if let Some(original) = found.catalog.table_by_id(copy.source)
                    && policy.covers(&original.keyspace, &original.name)
                    && !policy.covers(&copy.keyspace, &copy.name)
                {
                    found.warnings.push(format!(
                        "{} is audited, but its copy {}.{} will not be; add the copy to audit_tables, or run `quorate admin finalize` first",
                        original.full_name(), copy.keyspace, copy.name
                    ));
                }
            }
        }
        let size = |table: &StagingTable| found.bytes.get(&table.source).copied().unwrap_or(0);
        let tables: Vec<_> = tables
            .iter()
            .map(|table| (table.clone(), size(table)))
            .collect();
        if !matches!(found.source, RestoreSource::Snapshot { .. }) {
            check_disk_space(&self.context, &metadata, &tables)?;
        }
        check_nodes_are_up(&self.context, &started)?;
        let job = if request.is_dry_run {
            None
        } else {
            Some(self.log.start(change).await?)
        };
        Ok(RestorePreview {
            job,
            source: found.description,
            provenance: found.provenance,
            archived_until_secs: found.archived_until_secs,
            tables,
            warnings: found.warnings,
        })
    }

    async fn resolve(
        &self,
        metadata: &Metadata,
        from: RestoreFrom,
        options: &RestoreOptions,
    ) -> Result<ResolvedSource, BackupError> {
        match from {
            RestoreFrom::Snapshot { .. } if options.adds_roles => Err(BackupError::invalid(
                "a snapshot holds no roles; --roles needs a backup",
            )),
            RestoreFrom::Snapshot {
                name,
                allows_partial,
            } => {
                let newest = || {
                    Some(
                        metadata
                            .backups
                            .snapshot_to_undrop(&options.selection)?
                            .1
                            .name
                            .clone(),
                    )
                };
                let name = name.or_else(newest).ok_or_else(|| BackupError::invalid(format!(
                    "there is no snapshot from a DROP or TRUNCATE of {}; name a table as KEYSPACE.TABLE, or see `quorate admin snapshot list`",
                    options.selection
                )))?;
                let epoch = snapshot_named(metadata, &name)?;
                Ok(ResolvedSource {
                    source: RestoreSource::Snapshot {
                        epoch,
                        allows_partial,
                    },
                    description: format!("snapshot {name}"),
                    catalog: metadata.backups.snapshot_catalog(epoch)?,
                    bytes: BTreeMap::new(),
                    archived_until_secs: None,
                    provenance: Provenance::default(),
                    warnings: Vec::new(),
                })
            }
            RestoreFrom::Backup {
                repository,
                backup,
                shifts_ttl,
                allows_partial,
                at_secs,
                datacenters,
            } => {
                let mut reads = vec![ReadAhead::Backups, ReadAhead::Damage];
                // A replay lists the log only after the nodes have uploaded it.
                if at_secs.is_none() {
                    reads.push(ReadAhead::Log(metadata.cluster_id));
                }
                let opened = self.repositories.open_reading(&repository, &reads).await?;
                let ids = candidate_ids(&opened, &repository, backup).await?;
                let planner = Planner {
                    service: self,
                    name: &repository,
                    repository: &opened,
                    selection: &options.selection,
                    at_secs,
                    datacenters: &datacenters,
                    shifts_ttl,
                    allows_partial,
                    adds_roles: options.adds_roles,
                };
                Box::pin(planner.plan(&ids)).await
            }
        }
    }

    /// Deletes the backups and the log of another copy of the cluster, and returns the IDs of those backups.
    pub async fn drop_timeline(
        &self,
        repository: &str,
        timeline: &str,
    ) -> Result<Vec<String>, BackupError> {
        self.log.catch_up().await;
        self.status
            .flush_nodes(repository, self.log.now_secs())
            .await;
        Ok(self
            .repositories
            .open_owned(repository)
            .await?
            .drop_branch(timeline)
            .await?)
    }
}

/// Rejects a restore that certainly does not fit. Table files are less compressed than the repository, so one that
/// passes can still run out of space.
fn check_disk_space<W: World>(
    context: &NodeContext<W>,
    metadata: &Metadata,
    tables: &[(StagingTable, u64)],
) -> Result<(), BackupError> {
    let mut needed: BTreeMap<HostId, u64> = BTreeMap::new();
    for (table, bytes) in tables {
        for (range, replicas) in metadata.topology().staging_ranges(table) {
            for replica in replicas.natural.iter() {
                *needed.entry(replica.host_id).or_default() +=
                    (*bytes as f64 * range.fraction()) as u64;
            }
        }
    }
    for (host, bytes) in needed {
        if let Some(free) = context
            .cluster
            .gossiped_number(host, ApplicationState::Free)
            && free < bytes
        {
            return Err(BackupError::invalid(format!(
                "node {} would receive at least {bytes} bytes, but has only {free} bytes of disk space available",
                context.cluster.named(host)
            )));
        }
    }
    Ok(())
}

/// Rejects the backup that has just `started` if it would have to wait for replicas that are down.
fn check_sources_are_up<W: World>(
    context: &NodeContext<W>,
    started: &Metadata,
) -> Result<(), BackupError> {
    let task = started
        .backups
        .jobs
        .get(&started.epoch)
        .map(|job| &job.task);
    let Some(Task::Backup {
        tables,
        datacenters,
        ..
    }) = task
    else {
        return Ok(());
    };
    let is_up = context.liveness_check();
    if started.present_nodes().all(|node| is_up(node.host_id)) {
        return Ok(());
    }
    let schemas = tables
        .iter()
        .filter_map(|table| started.table_by_id(table.id));
    // A transactional table is read from a snapshot, whose drain makes its own check.
    for table in schemas.filter(|table| !table.is_transactional()) {
        let (mut down, mut read) = (BTreeSet::new(), BTreeSet::new());
        for (_, replicas) in started.ranges_of(table) {
            if replicas.intersects_local_quorums(datacenters, &is_up) {
                continue;
            }
            for replica in replicas.natural.iter().filter(|one| one.is_in(datacenters)) {
                read.insert(replica.datacenter.clone());
                down.extend((!is_up(replica.host_id)).then_some(replica.host_id));
            }
        }
        if down.is_empty() {
            continue;
        }
        let advice = if read.len() > 1 {
            ", or name the datacenters to read with `backup run --datacenter`"
        } else {
            ""
        };
        return Err(BackupError::Unavailable(format!(
            "too few replicas of {} are up, so nothing was backed up; start {}{advice}",
            table.full_name(),
            context.cluster.list_nodes(&Vec::from_iter(down))
        )));
    }
    Ok(())
}

/// Rejects the restore that has just `started` if it could not be published without the nodes that are down.
fn check_nodes_are_up<W: World>(
    context: &NodeContext<W>,
    started: &Metadata,
) -> Result<(), BackupError> {
    let restore = started.backups.restore();
    let Some((_, plan, state)) = restore.filter(|_| started.level >= Level::CATCH_UP) else {
        return Ok(());
    };
    let mut down = state.waits_for.clone();
    down.retain(|host| !context.is_peer_up(*host));
    Ok(started
        .backups
        .check_restore_without(started.topology(), plan, &state.tables, &down)?)
}

pub(super) fn parse_retention(text: &str) -> Result<Retention, BackupError> {
    text.parse::<Retention>()
        .map_err(|error| BackupError::invalid(error.to_string()))
}

fn snapshot_named(metadata: &Metadata, name: &str) -> Result<Epoch, BackupError> {
    let found = metadata
        .backups
        .snapshot_named(name)
        .map(|(epoch, _)| epoch);
    found.ok_or_else(|| BackupError::invalid(format!("snapshot '{name}' does not exist")))
}

/// Returns the ID of the named backup, or else those of all backups in ascending order. There is at least one.
async fn candidate_ids(
    repository: &Repository,
    name: &str,
    backup: Option<String>,
) -> Result<Vec<String>, BackupError> {
    let ids = repository.backup_ids().await?;
    match backup {
        Some(id) if ids.contains(&id) => Ok(vec![id]),
        Some(id) => Err(BackupError::invalid(format!(
            "repository '{name}' has no complete backup '{id}'"
        ))),
        None if ids.is_empty() => Err(BackupError::invalid(format!(
            "repository '{name}' has no complete backup"
        ))),
        None => Ok(ids),
    }
}
