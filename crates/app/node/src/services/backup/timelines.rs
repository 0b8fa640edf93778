//! Begins this node's timelines, which keep the cluster apart from its copies.

use super::BackupError;
use super::archive_cursor::Cursor;
use super::disk_identity::disk_identity;
use super::job_log::JobLog;
use crate::World;
use crate::context::NodeContext;
use quorate_backup::Branch;
use quorate_cluster::{BackupChange, Level, Lineage, Task, Timeline, TimelineCause, TimelineId};
use quorate_repository::Repository;
use quorate_types::sync::lock;
use std::sync::{Arc, Mutex};

#[derive(Default)]
struct TimelineState {
    /// The start of the current run, which may not be committed yet.
    run: Option<Timeline>,
    /// Whether an earlier run of this process was committed.
    has_earlier_run: bool,
}

/// This process's part in the cluster's timelines.
pub(super) struct Timelines<W: World> {
    context: Arc<NodeContext<W>>,
    log: Arc<JobLog<W>>,
    state: Mutex<TimelineState>,
}

impl<W: World> Timelines<W> {
    pub(super) fn new(context: &Arc<NodeContext<W>>, log: &Arc<JobLog<W>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            log: log.clone(),
            state: Mutex::default(),
        })
    }

    /// Returns a new timeline ID, or `None` below the format level of timelines.
    pub(super) fn new_timeline_id(&self) -> Option<TimelineId> {
        let metadata = self.context.current_metadata();
        (metadata.level >= Level::TIMELINES)
            .then(|| TimelineId::new(metadata.cluster_id, self.context.world.random()))
    }

    fn current_run(&self) -> Option<Timeline> {
        let mut state = lock(&self.state);
        if state.run.is_none() {
            state.run = Some(Timeline {
                id: self.new_timeline_id()?,
                began_secs: self.log.wall_secs(),
                cause: TimelineCause::Run {
                    host: self.context.me(),
                    uploaded: Cursor::load(&self.context.world)
                        .uploaded
                        .map(|end| (end.secs, end.position)),
                    is_restart: self.context.fence.is_restart
                        && !state.has_earlier_run
                        && self.log.is_owner(),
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
            self.log
                .commit(BackupChange::BeginTimeline { timeline })
                .await?;
        }
        Ok(Some(timeline.id))
    }

    /// Ends this node's run, so that the next one records its last upload.
    pub(super) fn end_run(&self) {
        let lineage = self.committed_branch().lineage;
        let mut state = lock(&self.state);
        if state
            .run
            .take_if(|run| lineage.get(run.id).is_some())
            .is_some()
        {
            state.has_earlier_run = true;
        }
    }

    pub(super) async fn commit_mark(&self) -> Result<(), BackupError> {
        if let Some(id) = self.new_timeline_id() {
            let timeline = Timeline {
                id,
                began_secs: self.log.now_secs(),
                cause: TimelineCause::Mark,
            };
            self.log
                .commit(BackupChange::BeginTimeline { timeline })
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
}
