//! Begins timelines, and starts the backups that close gaps in the commit log archive.

use crate::{
    BackupState, Change, History, Job, JobOutcome, Level, Lineage, Refused, Task, Timeline,
    TimelineCause, TimelineId,
};
use quorate_types::{ClusterId, Epoch, murmur3_h1};

fn timeline_of(task: &Task) -> Option<TimelineId> {
    match task {
        Task::Backup { backup, .. } => TimelineId::of_backup(backup),
        _ => None,
    }
}

impl BackupState {
    /// Returns a backup that the cluster started by itself, if it would make an operator's `job` fail.
    pub(super) fn job_that_gives_way(&self, lineage: &Lineage, job: &Job) -> Option<Epoch> {
        let id = self.conflicting_job(&job.task)?;
        let timeline = lineage.get(timeline_of(&self.jobs.get(&id)?.task)?)?;
        (timeline.cause == TimelineCause::Backup { closes_gap: true }).then_some(id)
    }
}

impl Lineage {
    pub(super) fn begin_timeline(
        &mut self,
        level: Level,
        timeline: Timeline,
    ) -> Result<Change, Refused> {
        level.require_level(Level::TIMELINES, "A timeline")?;
        if self.get(timeline.id).is_some() {
            return Ok(Change::None);
        }
        self.push(timeline);
        Ok(Change::Backups)
    }

    pub(super) fn note_backup_start(
        &mut self,
        level: Level,
        job: &Job,
        closes_gap: bool,
    ) -> Result<(), Refused> {
        if let Some(id) = timeline_of(&job.task) {
            self.begin_timeline(
                level,
                Timeline {
                    id,
                    began_secs: job.started_secs,
                    cause: TimelineCause::Backup { closes_gap },
                },
            )?;
        }
        Ok(())
    }

    /// A copy that resumes the same backup later learns from this timeline that it is a copy.
    pub(super) fn note_backup_end(
        &mut self,
        cluster_id: ClusterId,
        history: &History,
        job: &Job,
        outcome: JobOutcome,
        now_secs: u32,
    ) {
        let Some(backup) = timeline_of(&job.task) else {
            return;
        };
        let seed =
            [backup.0, history.head(), now_secs.into(), outcome as u64].map(u64::to_be_bytes);
        let may_be_inherited = self.last_restart(Some(backup)).is_some();
        self.push(Timeline {
            id: TimelineId::new(cluster_id, murmur3_h1(seed.as_flattened()).cast_unsigned()),
            began_secs: now_secs,
            cause: match outcome {
                JobOutcome::Failed => TimelineCause::FailedBackup { backup },
                JobOutcome::Cancelled if may_be_inherited => TimelineCause::FailedBackup { backup },
                JobOutcome::Succeeded | JobOutcome::Cancelled => TimelineCause::Mark,
            },
        });
    }
}
