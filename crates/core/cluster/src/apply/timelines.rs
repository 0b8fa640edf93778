//! Begins timelines, and starts the backups that close gaps in the commit log archive.

use crate::{
    Change, Job, JobOutcome, Level, Lineage, Metadata, Refused, Task, Timeline, TimelineCause,
    TimelineId,
};
use quorate_types::murmur3_h1;

fn timeline_of(task: &Task) -> Option<TimelineId> {
    match task {
        Task::Backup { backup, .. } => TimelineId::of_backup(backup),
        _ => None,
    }
}

impl Metadata {
    pub(super) fn close_gap(&mut self, job: &Job) -> Result<Change, Refused> {
        if !self.backups.jobs.is_empty() || self.backups.archive.is_none() {
            return Ok(Change::None);
        }
        self.lineage.note_backup_start(self.level, job, true)?;
        self.start_job(job.clone(), None)
    }

    /// Cancels a backup that the cluster started by itself, if it would make an operator's command fail.
    pub(super) fn give_way_to(&mut self, job: &Job) {
        if let Some(id) = self.backups.conflicting_job(&job.task)
            && let Some(other) = self.backups.jobs.get(&id)
            && let Some(timeline) = timeline_of(&other.task).and_then(|id| self.lineage.get(id))
            && timeline.cause == (TimelineCause::Backup { closes_gap: true })
        {
            let message = format!("this automatic backup gave way to job {}", self.epoch);
            self.finish_job(id, JobOutcome::Cancelled, &message, job.started_secs);
        }
    }

    /// A copy that resumes the same backup later learns from this timeline that it is a copy.
    pub(super) fn note_backup_end(&mut self, job: &Job, outcome: JobOutcome, now_secs: u32) {
        let Some(backup) = timeline_of(&job.task) else {
            return;
        };
        let seed = [
            backup.0,
            self.history.head(),
            now_secs.into(),
            outcome as u64,
        ]
        .map(u64::to_be_bytes);
        let may_be_inherited = self.lineage.last_restart(Some(backup)).is_some();
        self.lineage.push(Timeline {
            id: TimelineId::new(
                self.cluster_id,
                murmur3_h1(seed.as_flattened()).cast_unsigned(),
            ),
            began_secs: now_secs,
            cause: match outcome {
                JobOutcome::Failed => TimelineCause::FailedBackup { backup },
                JobOutcome::Cancelled if may_be_inherited => TimelineCause::FailedBackup { backup },
                JobOutcome::Succeeded | JobOutcome::Cancelled => TimelineCause::Mark,
            },
        });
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
}
