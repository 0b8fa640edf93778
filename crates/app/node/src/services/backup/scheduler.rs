//! Starts scheduled backups, and dates and expires snapshots. Only the first live node acts.

use super::BackupError;
use super::archive::ArchiveService;
use super::archive_monitor::Monitor;
use super::job_log::JobLog;
use super::repositories::Repositories;
use super::status::StatusService;
use crate::World;
use crate::context::NodeContext;
use futures_util::future::{join_all, join4};
use quorate_cluster::{BackupChange, Job, Metadata, Schedule};
use std::sync::Arc;
use std::time::Duration;

/// The interval at which schedules are checked.
const SCHEDULE_INTERVAL: Duration = Duration::from_secs(5);
/// The interval at which snapshots are dated and expired. Each may take a metadata entry.
const SNAPSHOT_INTERVAL: Duration = Duration::from_mins(1);

/// The attempts to drain the transactional tables of a scheduled backup, before it is recorded as failed. Each one
/// holds up their transactions for some seconds.
const DRAIN_ATTEMPTS: u32 = 3;
/// The pause between those attempts.
const DRAIN_PAUSE: Duration = Duration::from_secs(30);

/// Returns whether the cluster has a snapshot or a repository.
pub(super) fn has_work(metadata: &Metadata) -> bool {
    !metadata.backups.snapshots.is_empty()
        || !metadata.backups.repositories.is_empty()
        || metadata.backups.archive.is_some()
}

/// Runs the periodic work of snapshots and backups.
pub(super) struct Scheduler<W: World> {
    context: Arc<NodeContext<W>>,
    log: Arc<JobLog<W>>,
    repositories: Arc<Repositories<W>>,
    archive: Arc<ArchiveService<W>>,
    status: Arc<StatusService<W>>,
}

impl<W: World> Scheduler<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        log: &Arc<JobLog<W>>,
        repositories: &Arc<Repositories<W>>,
        archive: &Arc<ArchiveService<W>>,
        status: &Arc<StatusService<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            log: log.clone(),
            repositories: repositories.clone(),
            archive: archive.clone(),
            status: status.clone(),
        })
    }

    /// Runs until the node stops. A store that hangs must not delay the expiry of snapshots.
    pub(super) async fn run(self: Arc<Self>) {
        let world = &self.context.world;
        let snapshots = async {
            loop {
                world.sleep(SNAPSHOT_INTERVAL).await;
                if let Err(error) = self.maintain_snapshots().await {
                    tracing::warn!(%error, "failed to date or expire snapshots; will retry");
                }
            }
        };
        let schedules = async {
            loop {
                self.start_due_backups().await;
                world.sleep(SCHEDULE_INTERVAL).await;
            }
        };
        let monitor = Monitor::new(
            &self.context,
            &self.log,
            &self.repositories,
            &self.archive,
            &self.status,
        );
        join4(
            snapshots,
            schedules,
            Box::pin(self.repositories.publish_timelines()),
            Box::pin(monitor.run()),
        )
        .await;
    }

    async fn maintain_snapshots(&self) -> Result<(), BackupError> {
        let context = &self.context;
        // A wrong clock must neither expire a snapshot nor give it a date that has already expired.
        let Some(now) = context
            .clock
            .cluster_time()
            .filter(|_| self.log.is_leader())
        else {
            return Ok(());
        };
        let times = self.status.provisional_dates();
        if !times.is_empty() {
            self.drop_skipped_snapshots().await?;
            self.log
                .commit(BackupChange::DateSnapshots { times })
                .await?;
        }
        let metadata = context.current_metadata();
        let mut epochs = metadata.backups.expired_snapshots(now.0);
        epochs.retain(|epoch| !metadata.catch_up.needs_snapshot(*epoch));
        if !epochs.is_empty() {
            self.log
                .commit(BackupChange::DropSnapshots { epochs })
                .await?;
        }
        Ok(())
    }

    async fn drop_skipped_snapshots(&self) -> Result<(), BackupError> {
        if self.context.config.auto_snapshot {
            return Ok(());
        }
        let metadata = self.context.current_metadata();
        let reports = self.status.ask_nodes(&metadata).await;
        let epochs = self.status.skipped_snapshots(&metadata, &reports);
        if !epochs.is_empty() {
            self.log
                .commit(BackupChange::DropSnapshots { epochs })
                .await?;
        }
        Ok(())
    }

    async fn start_due_backups(&self) {
        let metadata = self.context.current_metadata();
        let level = metadata.level;
        let started = metadata.backups.repositories.iter().map(|(repository, state)| async move {
            for attempt in 1..=DRAIN_ATTEMPTS {
                let is_due = state.is_due(self.log.now_secs(), level) && self.log.is_leader();
                let Some(schedule) = state.schedule.as_ref().filter(|_| is_due) else {
                    return;
                };
                let is_last = attempt == DRAIN_ATTEMPTS;
                let Err(error) = self.start_scheduled(repository, schedule, is_last).await else {
                    return;
                };
                tracing::warn!(repository, %error, "failed to start a scheduled backup; will retry");
                if !error.is_not_drained() {
                    return;
                }
                self.context.world.sleep(DRAIN_PAUSE).await;
            }
        });
        join_all(started).await;
    }

    async fn start_scheduled(
        &self,
        repository: &str,
        schedule: &Schedule,
        is_last_attempt: bool,
    ) -> Result<(), BackupError> {
        let metadata = self.context.current_metadata();
        let (backup, task) = self
            .repositories
            .new_backup(repository, schedule.selection.clone());
        // Let the previous run finish its verification and pruning, which would otherwise never run.
        let is_busy = metadata
            .backups
            .jobs
            .values()
            .any(|job| job.is_scheduled && job.task.repository() == Some(repository));
        if is_busy || metadata.backups.conflicting_job(&task).is_some() {
            return Ok(());
        }
        let failure = match self.repositories.begin_backup(repository, &backup).await {
            Err(error) if error.is_transient() => return Err(error),
            begun => begun.err().map(|error| error.to_string()),
        };
        let job = Arc::new(Job {
            is_scheduled: true,
            ..self.log.new_job(task)
        });
        let start = |failure| {
            let job = job.clone();
            self.log.commit(BackupChange::StartJob { job, failure })
        };
        match start(failure).await {
            Err(error) if error.is_not_drained() && is_last_attempt => {
                start(Some(error.to_string())).await.map(drop)
            }
            started => started.map(drop),
        }
    }
}
