//! Starts scheduled backups, and dates and expires snapshots. Only the first live node acts.

use super::{BackupError, BackupService};
use crate::World;
use futures_util::future::{join_all, join4};
use quorate_cluster::{BackupChange, Job, Metadata, Schedule};
use quorate_types::Epoch;
use quorate_types::sync::lock;
use std::collections::BTreeMap;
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

impl<W: World> BackupService<W> {
    /// Runs until the node stops. A store that hangs must not delay the expiry of snapshots.
    pub(super) async fn run_scheduler(self: Arc<Self>) {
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
        join4(
            snapshots,
            schedules,
            Box::pin(self.publish_timelines()),
            Box::pin(self.monitor_archive()),
        )
        .await;
    }

    pub(super) fn note_undated_snapshots(&self, metadata: &Metadata) {
        let mut undated = lock(&self.undated);
        let snapshots = metadata.backups.snapshots.iter();
        let epochs = snapshots.filter(|(_, snapshot)| snapshot.created_secs.is_none());
        let seen = |epoch| {
            undated
                .get(epoch)
                .copied()
                .unwrap_or_else(|| self.context.now())
        };
        *undated = epochs.map(|(epoch, _)| (*epoch, seen(epoch))).collect();
    }

    /// Returns the times at which this node learned of the snapshots that have no creation time yet.
    pub(super) fn provisional_dates(&self) -> BTreeMap<Epoch, u32> {
        let (now, now_secs) = (self.context.now(), self.now_secs());
        let undated = lock(&self.undated);
        let dated = undated.iter().map(|(epoch, seen)| {
            (
                *epoch,
                now_secs.saturating_sub(now.since(*seen).as_secs() as u32),
            )
        });
        dated.collect()
    }

    async fn maintain_snapshots(&self) -> Result<(), BackupError> {
        let context = &self.context;
        // A wrong clock must neither expire a snapshot nor give it a date that has already expired.
        let Some(now) = context.clock.cluster_time().filter(|_| self.is_leader()) else {
            return Ok(());
        };
        let times = self.provisional_dates();
        if !times.is_empty() {
            self.drop_skipped_snapshots().await?;
            self.commit(BackupChange::DateSnapshots { times }).await?;
        }
        let metadata = context.current_metadata();
        let mut epochs = metadata.backups.expired_snapshots(now.0);
        epochs.retain(|epoch| !metadata.catch_up.needs_snapshot(*epoch));
        if !epochs.is_empty() {
            self.commit(BackupChange::DropSnapshots { epochs }).await?;
        }
        Ok(())
    }

    async fn drop_skipped_snapshots(&self) -> Result<(), BackupError> {
        if self.context.config.auto_snapshot {
            return Ok(());
        }
        let metadata = self.context.current_metadata();
        let reports = self.ask_nodes(&metadata).await;
        let epochs = self.skipped_snapshots(&metadata, &reports);
        if !epochs.is_empty() {
            self.commit(BackupChange::DropSnapshots { epochs }).await?;
        }
        Ok(())
    }

    async fn start_due_backups(&self) {
        let metadata = self.context.current_metadata();
        let level = metadata.level;
        let started = metadata.backups.repositories.iter().map(|(repository, state)| async move {
            for attempt in 1..=DRAIN_ATTEMPTS {
                let is_due = state.is_due(self.now_secs(), level) && self.is_leader();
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
        let (backup, task) = self.new_backup(repository, schedule.selection.clone());
        // Let the previous run finish its verification and pruning, which would otherwise never run.
        let is_busy = metadata
            .backups
            .jobs
            .values()
            .any(|job| job.is_scheduled && job.task.repository() == Some(repository));
        if is_busy || metadata.backups.conflicting_job(&task).is_some() {
            return Ok(());
        }
        let failure = match self.begin_backup(repository, &backup).await {
            Err(error) if error.is_transient() => return Err(error),
            begun => begun.err().map(|error| error.to_string()),
        };
        let job = Arc::new(Job {
            is_scheduled: true,
            ..self.new_job(task)
        });
        let start = |failure| {
            let job = job.clone();
            self.commit(BackupChange::StartJob { job, failure })
        };
        match start(failure).await {
            Err(error) if error.is_not_drained() && is_last_attempt => {
                start(Some(error.to_string())).await.map(drop)
            }
            started => started.map(drop),
        }
    }
}
