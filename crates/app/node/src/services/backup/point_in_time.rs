//! The operator's side of the commit log archive: turns it on and off, finds the restorable times, and plans a
//! point-in-time restore.

use super::archive_reader::{catalog_of, time};
use super::job_log::JobLog;
use super::repositories::Repositories;
use super::status::StatusService;
use super::{ArchiveReader, BackupError};
use crate::World;
use crate::context::NodeContext;
use quorate_backup::Manifest;
use quorate_cluster::{BackupChange, LogReplay, Metadata, Selection};
use std::sync::Arc;

/// The default of `Archive::keep_secs`, which also applies after the archive has been turned off.
pub(super) const KEEP_SECS_DEFAULT: u32 = 7 * 24 * 60 * 60;

/// The archive of one node.
#[derive(Debug, Clone)]
pub struct NodeArchive {
    /// The node's address.
    pub node: String,
    /// The time before which its log has been uploaded, if known.
    pub archived_secs: Option<u32>,
    /// The reason why it cannot proceed, or empty.
    pub obstacle: String,
}

/// The plan for continuing one backup to a time.
pub(super) struct PlannedReplay {
    /// The schema at that time.
    pub(super) catalog: Metadata,
    pub(super) replay: LogReplay,
    /// The tables that are restored to the earlier time of the transaction cut.
    pub(super) rounded_tables: Vec<String>,
}

/// Controls the archive of the whole cluster, and plans its replay.
pub(super) struct PointInTime<W: World> {
    context: Arc<NodeContext<W>>,
    log: Arc<JobLog<W>>,
    repositories: Arc<Repositories<W>>,
    status: Arc<StatusService<W>>,
}

impl<W: World> PointInTime<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        log: &Arc<JobLog<W>>,
        repositories: &Arc<Repositories<W>>,
        status: &Arc<StatusService<W>>,
    ) -> Self {
        Self {
            context: context.clone(),
            log: log.clone(),
            repositories: repositories.clone(),
            status: status.clone(),
        }
    }

    /// Turns the archive on, or changes its retention. Waits briefly for the first upload of each node.
    pub(super) async fn start_archive(
        &self,
        repository: &str,
        keep_secs: Option<u32>,
    ) -> Result<(), BackupError> {
        self.repositories.open_owned(repository).await?;
        let keep_secs = keep_secs
            .or(self.keep_secs(repository))
            .or(Some(KEEP_SECS_DEFAULT));
        self.log
            .commit(BackupChange::SetArchive {
                repository: repository.to_owned(),
                keep_secs,
            })
            .await?;
        self.status
            .ask_nodes_to_archive(
                &self.context.current_metadata(),
                self.log.now_secs().saturating_add(2),
            )
            .await;
        Ok(())
    }

    /// Turns the archive off, after a last upload. Returns the nodes on which that has not finished.
    pub(super) async fn stop_archive(
        &self,
        repository: &str,
    ) -> Result<Vec<NodeArchive>, BackupError> {
        let until_secs = self.log.now_secs().saturating_add(1);
        self.status.flush_nodes(repository, until_secs).await;
        let (_, mut nodes) = self.archive_status(repository).await?.unwrap_or_default();
        nodes.retain(|node| node.archived_secs < Some(until_secs));
        self.log
            .commit(BackupChange::SetArchive {
                repository: repository.to_owned(),
                keep_secs: None,
            })
            .await?;
        Ok(nodes)
    }

    /// Returns the retention of the archive and its state on each node, or `None` if this repository has none.
    pub(super) async fn archive_status(
        &self,
        repository: &str,
    ) -> Result<Option<(u32, Vec<NodeArchive>)>, BackupError> {
        let metadata = self.context.current_metadata();
        let Some(archive) = metadata.backups.archive_in(repository) else {
            return self.repositories.access(repository).map(|_| None);
        };
        let nodes = self
            .status
            .ask_nodes(&metadata)
            .await
            .0
            .into_iter()
            .map(|(host, status)| NodeArchive {
                node: self.context.cluster.named(host),
                archived_secs: status.as_ref().and_then(|status| status.archived_secs),
                obstacle: status.map_or_else(
                    || "the node did not reply".to_owned(),
                    |status| status.archive_obstacle,
                ),
            });
        Ok(Some((archive.keep_secs, nodes.collect())))
    }

    fn keep_secs(&self, repository: &str) -> Option<u32> {
        Some(
            self.context
                .current_metadata()
                .backups
                .archive_in(repository)?
                .keep_secs,
        )
    }

    /// Returns the earliest time that pruning must leave restorable, if the repository has the archive.
    pub(super) fn window_start_secs(&self, repository: &str) -> Option<u32> {
        Some(
            self.log
                .now_secs()
                .saturating_sub(self.keep_secs(repository)?),
        )
    }

    /// Checks the archive since a backup, and returns a clause for the summary.
    pub(super) async fn verify_archive(
        &self,
        name: &str,
        manifest: &Manifest,
        is_deep: bool,
    ) -> Result<String, BackupError> {
        // The loss of a node's last object shows only when the next one arrives.
        self.status
            .flush_nodes(name, self.log.now_secs().saturating_add(1))
            .await;
        ArchiveReader::new(&self.repositories.open(name).await?)
            .verify(manifest, is_deep)
            .await
    }

    /// Returns the schema at a time and the log to replay, or the reason why that time cannot be restored.
    pub(super) async fn plan_replay(
        &self,
        name: &str,
        manifest: &Manifest,
        selection: &Selection,
        at_secs: u32,
        datacenters: &[String],
    ) -> Result<PlannedReplay, BackupError> {
        if at_secs > self.log.now_secs().saturating_add(1) {
            return Err(BackupError::invalid(format!(
                "{} is in the future",
                time(at_secs)
            )));
        }
        if !manifest.header.has_read(datacenters) {
            return Err(BackupError::invalid(format!(
                "the backup that started at {} was read only in {}, so it lacks earlier writes of the other datacenters; name only those that it has read with --datacenter, or choose another backup",
                time(manifest.header.started_secs),
                manifest.header.datacenters.join(", ")
            )));
        }
        let scope = Selection::of_text(&manifest.header.scope);
        let selection = if scope.covers(selection) {
            selection
        } else {
            &scope
        };
        let read = || async move {
            // The uploads may have begun timelines that an earlier handle does not know.
            let repository = self.repositories.open(name).await?;
            let mut reader = ArchiveReader::new(&repository).in_datacenters(datacenters);
            reader.continuation(manifest, selection, at_secs).await
        };
        let found = self.status.read_flushed(name, at_secs, read).await?;
        let known = found.catalog.nodes.datacenters();
        if let Some(unknown) = datacenters.iter().find(|name| !known.contains(*name)) {
            return Err(BackupError::invalid(format!(
                "the cluster had no datacenter '{unknown}' at that time"
            )));
        }
        let corruption = &found.corruption;
        let advice = if known.len() > 1 && datacenters.is_empty() {
            "; if a datacenter was down, name the others with --datacenter"
        } else {
            ""
        };
        if found.covered_secs <= manifest.header.ended_secs {
            return Err(BackupError::invalid(format!(
                "the commit log archive lacks the writes after the backup that started at {}, because it was off, has a gap or was pruned{corruption}{advice}; `quorate admin backup list` shows the times that can be restored",
                time(manifest.header.started_secs)
            )));
        } else if found.covered_secs < at_secs {
            return Err(BackupError::invalid(format!(
                "the commit log archive is complete only up to {}{corruption}{advice}; `quorate admin backup list` shows the times that can be restored",
                time(found.covered_secs)
            )));
        }
        let replay = found.index.plan(
            manifest,
            catalog_of(manifest)?.epoch,
            &found.catalog,
            selection,
        )?;
        let tables = replay.since.keys().copied();
        let rounded_tables = found.index.rounded_tables(manifest, &found.catalog, tables);
        Ok(PlannedReplay {
            catalog: found.catalog.catalog(&scope, |_| true),
            replay,
            rounded_tables,
        })
    }
}
