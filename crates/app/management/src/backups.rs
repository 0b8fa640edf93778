//! Commands for repositories, their backups and their schedules.

use crate::convert::{millis, selection_of};
use crate::{AdminApi, AdminError};
use quorate_backup::{Manifest, Retention};
use quorate_cluster::Schedule;
use quorate_node::{ArchiveReader, BackupError, NodeArchive, World};
use quorate_proto::v1 as proto;

impl<W: World> AdminApi<W> {
    /// Lists the complete backups of a repository, oldest first.
    pub async fn list_backups(
        &self,
        request: proto::ListBackupsRequest,
    ) -> Result<proto::ListBackupsResponse, AdminError> {
        let repository = self.node.backups().open(&request.repository).await?;
        let mut archive = ArchiveReader::new(&repository).in_datacenters(&request.datacenters);
        let damage = repository.damage().await.map_err(BackupError::from)?;
        let mut backups = Vec::new();
        for id in repository.backup_ids().await.map_err(BackupError::from)? {
            let manifest = repository.manifest(&id).await;
            let damaged: Vec<_> = manifest
                .iter()
                .flat_map(|manifest| damage.tables_of(manifest))
                .collect();
            let state = match &manifest {
                Err(_) => "unreadable",
                Ok(_) if !damaged.is_empty() => "damaged",
                Ok(manifest) if !manifest.header.omitted.is_empty() => "incomplete",
                Ok(_) => "restorable",
            };
            let (manifest, error) = match manifest {
                Ok(manifest) if !damaged.is_empty() => (Some(summarize(&manifest, None)), None),
                Ok(manifest) => match archive.restorable_until(&manifest).await {
                    Ok(until) => (Some(summarize(&manifest, until)), None),
                    Err(error) => (Some(summarize(&manifest, None)), Some(error.to_string())),
                },
                Err(error) => (None, Some(error.to_string())),
            };
            backups.push(proto::list_backups_response::Backup {
                id,
                manifest,
                error,
                state: state.to_owned(),
                damaged,
            });
        }
        let others = repository
            .other_branches()
            .await
            .map_err(BackupError::from)?;
        let other_timelines = others
            .iter()
            .filter_map(|other| {
                Some(proto::list_backups_response::Timeline {
                    id: other.branch.lineage.head()?.to_string(),
                    last_active_millis: millis(other.last_active_secs),
                })
            })
            .collect();
        Ok(proto::ListBackupsResponse {
            backups,
            other_timelines,
        })
    }

    /// Starts a job that deletes the backups that a retention policy does not keep.
    pub async fn prune_backups(
        &self,
        request: proto::PruneBackupsRequest,
    ) -> Result<proto::PruneBackupsResponse, AdminError> {
        let keep: Retention = request.keep.parse().map_err(AdminError::InvalidRetention)?;
        let service = self.node.backups();
        if request.dry_run {
            let repository = service.open(&request.repository).await?;
            // The time matters only for deleting objects, which a dry run skips.
            let report = repository
                .prune(
                    &keep,
                    service.window_start_secs(&request.repository),
                    0,
                    true,
                )
                .await
                .map_err(BackupError::from)?;
            return Ok(proto::PruneBackupsResponse {
                job: None,
                kept: report.kept,
                removed: report.removed,
            });
        }
        let removed = match &request.drop_timeline {
            Some(timeline) => service.drop_timeline(&request.repository, timeline).await?,
            None => Vec::new(),
        };
        let job = service.start_prune(&request.repository, &keep).await?;
        Ok(proto::PruneBackupsResponse {
            job: Some(job.0),
            removed,
            ..Default::default()
        })
    }

    /// Returns the backup schedule of a repository.
    pub async fn get_schedule(
        &self,
        repository: &str,
    ) -> Result<proto::ScheduleResponse, AdminError> {
        if let Some(response) = self.recorded_schedule(repository) {
            return Ok(response);
        }
        // A misspelled name must not look like a repository without a schedule.
        self.node.backups().open(repository).await?;
        Ok(proto::ScheduleResponse::default())
    }

    /// Sets or removes the backup schedule of a repository.
    pub async fn set_schedule(
        &self,
        request: proto::SetScheduleRequest,
    ) -> Result<proto::ScheduleResponse, AdminError> {
        let schedule = request.schedule.map(schedule_of).transpose()?;
        self.node
            .backups()
            .set_schedule(&request.repository, schedule)
            .await?;
        Ok(self
            .recorded_schedule(&request.repository)
            .unwrap_or_default())
    }

    /// Returns the state of the commit log archive in a repository.
    pub async fn get_archive(
        &self,
        repository: &str,
    ) -> Result<proto::ArchiveResponse, AdminError> {
        let (keep_secs, nodes) = self
            .node
            .backups()
            .archive_status(repository)
            .await?
            .unzip();
        Ok(archive_response(keep_secs, nodes.unwrap_or_default()))
    }

    /// Turns the commit log archive on or off.
    pub async fn set_archive(
        &self,
        request: proto::SetArchiveRequest,
    ) -> Result<proto::ArchiveResponse, AdminError> {
        let service = self.node.backups();
        if request.is_on {
            service
                .start_archive(&request.repository, request.keep_secs)
                .await?;
            self.get_archive(&request.repository).await
        } else {
            Ok(archive_response(
                None,
                service.stop_archive(&request.repository).await?,
            ))
        }
    }

    fn recorded_schedule(&self, repository: &str) -> Option<proto::ScheduleResponse> {
        let metadata = self.node.current_metadata();
        let state = metadata.backups.repositories.get(repository)?.clone();
        Some(proto::ScheduleResponse {
            schedule: state.schedule.map(|schedule| proto::BackupSchedule {
                every_secs: schedule.every_secs,
                selection: Some(proto::TableSelection {
                    keyspace: schedule.selection.keyspace,
                    table: schedule.selection.table,
                }),
                keep: schedule.keep,
                deep: schedule.verifies_deeply,
            }),
            last_backup_millis: state.last_backup_secs.map(millis),
            failed: state.failed.into_iter().collect(),
        })
    }
}

fn archive_response(keep_secs: Option<u32>, nodes: Vec<NodeArchive>) -> proto::ArchiveResponse {
    let nodes = nodes
        .into_iter()
        .map(|archive| proto::archive_response::Node {
            node: archive.node,
            archived_millis: archive.archived_secs.map(millis),
            error: (!archive.obstacle.is_empty()).then_some(archive.obstacle),
        });
    proto::ArchiveResponse {
        is_on: keep_secs.is_some(),
        keep_secs,
        nodes: nodes.collect(),
    }
}

fn schedule_of(schedule: proto::BackupSchedule) -> Result<Schedule, AdminError> {
    Ok(Schedule {
        every_secs: schedule.every_secs,
        selection: selection_of(schedule.selection)?,
        verifies_deeply: schedule.deep,
        keep: schedule.keep,
        since_secs: 0,
    })
}

fn summarize(
    manifest: &Manifest,
    restorable_until_secs: Option<u32>,
) -> proto::list_backups_response::Manifest {
    let omitted = &manifest.header.omitted;
    let names = manifest.tables.iter().map(|table| table.name.clone());
    proto::list_backups_response::Manifest {
        started_millis: millis(manifest.header.started_secs),
        ended_millis: millis(manifest.header.ended_secs),
        restorable_until_millis: restorable_until_secs.map(millis),
        bytes: manifest.stored_bytes(),
        tables: names.filter(|name| !omitted.contains(name)).collect(),
        datacenters: manifest.header.datacenters.clone(),
        all_replicas_answered: manifest.all_replicas_answered(),
        omitted: omitted.clone(),
    }
}
