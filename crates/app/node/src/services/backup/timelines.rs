//! Begins this node's timelines, and stores the cluster's lineage in its repositories.
//!
//! # Invariants
//!
//! * **TML1** A process writes no backup or log object until it has begun a timeline and stored that in the repository.

use super::archive_cursor::Cursor;
use super::disk_identity::{disk_identity, remember_volume};
use super::{BackupError, BackupService, RETRY_PAUSE};
use crate::World;
use futures_util::future::select;
use quorate_backup::{Branch, LogOrigin};
use quorate_cluster::{
    BackupChange, Level, Lineage, Metadata, Task, Timeline, TimelineCause, TimelineId,
};
use quorate_repository::Repository;
use quorate_types::sync::lock;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::time::Duration;

const RETRY_PAUSE_MAX: Duration = Duration::from_mins(5);
/// The interval at which an idle cluster looks for its copies. Their pruning waits a day for a sign of it.
const COPY_CHECK_INTERVAL: Duration = Duration::from_hours(1);

/// This process's part in the cluster's timelines.
#[derive(Default)]
pub(super) struct TimelineState {
    /// The start of the current run, which may not be committed yet.
    run: Option<Timeline>,
    /// Whether an earlier run of this process was committed.
    has_earlier_run: bool,
    /// The last timeline that this process stored in each repository.
    published: BTreeMap<String, Option<TimelineId>>,
}

fn repositories_in_use(metadata: &Metadata) -> BTreeSet<String> {
    let archive = metadata
        .backups
        .archive
        .as_ref()
        .map(|archive| &archive.repository);
    metadata
        .backups
        .repositories
        .keys()
        .chain(archive)
        .cloned()
        .collect()
}

impl<W: World> BackupService<W> {
    /// Returns a new timeline ID, or `None` below the format level of timelines.
    pub(super) fn new_timeline_id(&self) -> Option<TimelineId> {
        let metadata = self.context.current_metadata();
        (metadata.level >= Level::TIMELINES)
            .then(|| TimelineId::new(metadata.cluster_id, self.context.world.random()))
    }

    fn current_run(&self) -> Option<Timeline> {
        let mut state = lock(&self.timelines);
        if state.run.is_none() {
            state.run = Some(Timeline {
                id: self.new_timeline_id()?,
                began_secs: self.wall_secs(),
                cause: TimelineCause::Run {
                    host: self.context.me(),
                    uploaded: Cursor::load(&self.context.world)
                        .uploaded
                        .map(|end| (end.secs, end.position)),
                    is_restart: self.context.fence.is_restart
                        && !state.has_earlier_run
                        && self.is_owner(),
                    disk: disk_identity(&self.context.world),
                },
            });
        }
        state.run
    }

    pub(super) fn committed_branch(&self) -> Branch {
        let metadata = self.context.current_metadata();
        Branch {
            cluster: metadata.cluster_id,
            lineage: metadata.lineage.clone(),
        }
    }

    /// Returns the cluster's branch. It includes this node's run even before that is committed, because a copy would
    /// otherwise read the objects of its original in the meantime.
    pub(super) fn branch(&self) -> Branch {
        let mut branch = self.committed_branch();
        if let Some(run) = self.current_run()
            && branch.lineage.get(run.id).is_none()
        {
            branch.lineage.push(run);
        }
        // Until this cluster has finished a backup that it may have inherited, a manifest can be from the original.
        for job in self.context.current_metadata().backups.jobs.values() {
            if let Task::Backup { backup, .. } = &job.task
                && let Some(backup) = TimelineId::of_backup(backup)
                && let Some(&restart) = branch.lineage.last_restart(Some(backup))
            {
                branch.lineage.push(Timeline {
                    id: TimelineId::new(branch.cluster, !backup.0),
                    cause: TimelineCause::FailedBackup { backup },
                    ..restart
                });
            }
        }
        branch
    }

    /// Commits the start of this node's run, unless that has been done.
    pub(super) async fn begin_run(&self) -> Result<Option<TimelineId>, BackupError> {
        let Some(timeline) = self.current_run() else {
            return Ok(None);
        };
        if self.committed_branch().lineage.get(timeline.id).is_none() {
            self.commit(BackupChange::BeginTimeline { timeline })
                .await?;
        }
        Ok(Some(timeline.id))
    }

    /// Ends this node's run, so that the next one records its last upload.
    pub(super) fn end_run(&self) {
        let lineage = self.committed_branch().lineage;
        let mut state = lock(&self.timelines);
        if state
            .run
            .take_if(|run| lineage.get(run.id).is_some())
            .is_some()
        {
            state.has_earlier_run = true;
        }
    }

    /// Prepares for a write to a repository (**TML1**), and returns the origin of new log objects.
    pub(super) async fn announce(
        &self,
        name: &str,
        repository: &Repository,
    ) -> Result<Option<LogOrigin>, BackupError> {
        let Some(run) = self.begin_run().await? else {
            return Ok(None);
        };
        let branch = self.committed_branch();
        let head = branch.lineage.head();
        if lock(&self.timelines).published.get(name) != Some(&head) {
            repository.publish(&branch).await?;
            lock(&self.timelines)
                .published
                .insert(name.to_owned(), head);
        }
        Ok(Some(LogOrigin {
            run,
            timeline: branch.lineage.last_run().unwrap_or(run),
        }))
    }

    /// Stores the lineage again, in case its object was lost.
    pub(super) async fn republish(&self, name: &str) -> Result<Repository, BackupError> {
        lock(&self.timelines).published.remove(name);
        self.open_owned(name).await
    }

    /// Keeps the stored lineage current until the node stops, so that the pruning of a copy sees an idle cluster too.
    pub(super) async fn publish_timelines(&self) {
        let version = |metadata: &Metadata| (metadata.level, metadata.lineage.head());
        let mut pause = RETRY_PAUSE;
        loop {
            self.until(|now| now.level >= Level::TIMELINES && !repositories_in_use(now).is_empty())
                .await;
            while !self.context.status.is_serving() {
                self.context.world.sleep(RETRY_PAUSE / 5).await;
            }
            let metadata = self.context.current_metadata();
            if metadata.level >= Level::VOLUME_UUIDS {
                remember_volume(&self.context.world).await;
            }
            let mut must_retry = self.begin_run().await.is_err();
            if self.is_leader() {
                for name in repositories_in_use(&metadata) {
                    // The next job or upload reports the error.
                    must_retry |= self.show_to_copies(&name).await.is_err();
                }
            }
            let wait = if must_retry {
                pause
            } else {
                COPY_CHECK_INTERVAL
            };
            pause = if must_retry {
                RETRY_PAUSE_MAX.min(pause * 2)
            } else {
                RETRY_PAUSE
            };
            // A repository that keeps failing must not delay the others.
            let changed = self.until(|now| version(now) != version(&metadata));
            select(pin!(changed), pin!(self.context.world.sleep(wait))).await;
        }
    }

    /// Stores the lineage. Begins a timeline if a copy has all of it, and so takes this cluster for its own past.
    async fn show_to_copies(&self, name: &str) -> Result<(), BackupError> {
        let repository = self.open_owned(name).await?;
        let others = repository.lineages_beside(&self.committed_branch()).await?;
        let is_overtaken = || {
            let own = self.committed_branch().lineage.head();
            others.iter().any(|other| {
                other.head() != own && own.is_some_and(|head| other.get(head).is_some())
            })
        };
        if is_overtaken() {
            // This node may merely be behind.
            self.metadata_service.catch_up().await;
            if is_overtaken() {
                self.commit_mark().await?;
            }
        }
        Ok(())
    }

    async fn commit_mark(&self) -> Result<(), BackupError> {
        if let Some(id) = self.new_timeline_id() {
            let timeline = Timeline {
                id,
                began_secs: self.now_secs(),
                cause: TimelineCause::Mark,
            };
            self.commit(BackupChange::BeginTimeline { timeline })
                .await?;
        }
        Ok(())
    }

    /// Fails if the cluster was copied during a backup. Both copies resume the job, but it can have only one manifest.
    pub(super) async fn check_sole_writer(
        &self,
        repository: &Repository,
        backup: &str,
    ) -> Result<(), BackupError> {
        let Some(start) = TimelineId::of_backup(backup) else {
            return Ok(());
        };
        let mut others = repository.lineages_beside(&self.committed_branch()).await?;
        others.retain(|lineage| lineage.get(start).is_some());
        if !others.is_empty() {
            // This node may merely be behind. After a commit it has all earlier timelines of its own branch.
            self.commit_mark().await?;
        }
        let own = self.committed_branch().lineage;
        if others
            .iter()
            .filter_map(Lineage::head)
            .any(|head| own.get(head).is_none())
        {
            return Err(BackupError::invalid(
                "the nodes' disks were copied during this backup, and another copy of the cluster has continued it; take a new backup",
            ));
        }
        Ok(())
    }

    /// Deletes the backups and the log of another copy of the cluster, and returns the IDs of those backups.
    pub async fn drop_timeline(
        &self,
        repository: &str,
        timeline: &str,
    ) -> Result<Vec<String>, BackupError> {
        self.metadata_service.catch_up().await;
        self.flush_nodes(repository, self.now_secs()).await;
        Ok(self
            .open_owned(repository)
            .await?
            .drop_branch(timeline)
            .await?)
    }
}
