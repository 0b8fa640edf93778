//! Starts and ends jobs, and sets backup schedules.

use super::invalid;
use crate::{
    BackupChange, BackupState, Change, FinishedJob, Job, JobOutcome, Keyspaces, Level, Metadata,
    Refused, RepositoryState, SavedTable, Schedule, TableSchema, Task, Topology,
};
use quorate_types::Epoch;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The number of finished jobs that are remembered.
const HISTORY_MAX: usize = 100;
/// The maximum length of a finished job's message.
const MESSAGE_CHARS_MAX: usize = 2_000;
/// The shortest interval of a schedule.
const EVERY_SECS_MIN: u32 = 60;

impl Metadata {
    pub(super) fn change_backups(&mut self, change: &BackupChange) -> Result<Change, Refused> {
        if self.level < Level::BACKUPS {
            return invalid(format!(
                "Snapshots and backups require format level {}: upgrade all nodes, then run `quorate admin finalize`",
                Level::BACKUPS
            ));
        }
        match change {
            BackupChange::CreateSnapshot {
                name,
                selection,
                now_secs,
                ttl_secs,
            } => self.create_snapshot(name, selection, *now_secs, *ttl_secs),
            BackupChange::DateSnapshots { times } => Ok(self.backups.date_snapshots(times)),
            BackupChange::DropSnapshots { epochs } => {
                self.backups.drop_snapshots(&self.catch_up, epochs)
            }
            BackupChange::StartJob { job, failure } => {
                self.start_job(Job::clone(job), failure.clone())
            }
            BackupChange::PauseJob { job, is_paused } => self.backups.pause_job(*job, *is_paused),
            BackupChange::FinishJob {
                job,
                outcome,
                message,
                now_secs,
            } => Ok(self.finish_job(*job, *outcome, message, *now_secs)),
            BackupChange::ReportRestore { report } => {
                let reported = self
                    .backups
                    .reported_restore(self.movement.as_ref(), report);
                Ok(reported.map_or(Change::None, |(job, plan, state)| {
                    self.advance_restore(job, &plan, state, report.now_secs)
                }))
            }
            BackupChange::RestartRestore { attempt }
                if self.backups.restore_attempt() == Some(*attempt) =>
            {
                self.restart_restore();
                Ok(Change::Backups)
            }
            BackupChange::RestartRestore { .. } => Ok(Change::None),
            BackupChange::LeaveOut {
                attempt,
                absent,
                now_secs,
            } => self.leave_out(*attempt, absent, *now_secs),
            BackupChange::BeginTimeline { timeline } => {
                self.lineage.begin_timeline(self.level, *timeline)
            }
            BackupChange::CloseGap { .. }
                if !self.backups.jobs.is_empty() || self.backups.archive.is_none() =>
            {
                Ok(Change::None)
            }
            BackupChange::CloseGap { job } => {
                self.lineage.note_backup_start(self.level, job, true)?;
                self.start_job(Job::clone(job), None)
            }
            BackupChange::SetArchive {
                repository,
                keep_secs,
            } => self.backups.set_archive(self.epoch, repository, *keep_secs),
            BackupChange::SetCoverage {
                repository,
                is_lacking,
            } => self
                .backups
                .set_coverage(self.level, repository, *is_lacking),
            BackupChange::SetSchedule {
                repository,
                schedule,
            } => self
                .backups
                .set_schedule(&self.keyspaces, repository, schedule.as_ref()),
        }
    }

    fn start_job(&mut self, mut job: Job, mut failure: Option<String>) -> Result<Change, Refused> {
        if let Some(id) = self.backups.job_that_gives_way(&self.lineage, &job) {
            let message = format!("this automatic backup gave way to job {}", self.epoch);
            self.finish_job(id, JobOutcome::Cancelled, &message, job.started_secs);
        }
        if let Some(other) = self.backups.conflicting_job(&job.task) {
            return invalid(format!(
                "job {other} is still running; wait for it, or cancel it with `quorate admin job cancel {other}`"
            ));
        }
        match &mut job.task {
            Task::Backup {
                repository,
                selection,
                tables,
                datacenters,
                ..
            } => {
                let checked = self.keyspaces.check_selection(selection, "the cluster");
                if job.is_scheduled {
                    let state = self.backups.repositories.get_mut(repository);
                    let Some(state) =
                        state.filter(|state| state.is_due(job.started_secs, self.level))
                    else {
                        return Ok(Change::None);
                    };
                    state.last_scheduled_secs = Some(job.started_secs);
                    // No client would see a refusal, so record it as a failed job.
                    failure = failure.or(checked.err().map(|refused| refused.to_string()));
                } else {
                    checked?;
                }
                *tables = self.keyspaces.saved_tables(selection);
                self.topology()
                    .check_backup_datacenters(tables, datacenters)?;
                // BK3.
                if failure.is_none() && self.keyspaces.has_transactional_tables(selection) {
                    let catalog = self.catalog(selection, TableSchema::is_transactional);
                    self.backups
                        .add_backup_snapshot(self.epoch, catalog, job.started_secs);
                }
            }
            Task::Restore { plan, state } => *state = self.begin_restore(plan)?,
            Task::Delete { .. } => {
                self.level
                    .require_level(Level::BACKUP_DELETION, "Deleting a backup")?;
            }
            Task::Verify { .. } | Task::Prune { .. } => {}
        }
        self.lineage.note_backup_start(self.level, &job, false)?;
        let now_secs = job.started_secs;
        self.backups.jobs.insert(self.epoch, Arc::new(job));
        if let Some(failure) = failure {
            self.finish_job(self.epoch, JobOutcome::Failed, &failure, now_secs);
        }
        Ok(Change::JobStarted(self.epoch))
    }

    pub(super) fn finish_job(
        &mut self,
        id: Epoch,
        outcome: JobOutcome,
        message: &str,
        now_secs: u32,
    ) -> Change {
        let ended = self
            .backups
            .end_job(self.level, self.epoch, id, outcome, message, now_secs);
        let Some(job) = ended else {
            return Change::None;
        };
        self.lineage
            .note_backup_end(self.cluster_id, &self.history, &job, outcome, now_secs);
        Change::Backups
    }
}

impl Topology<'_> {
    /// Checks that the datacenters to which a backup is limited have a replica of every row.
    fn check_backup_datacenters(
        &self,
        tables: &[SavedTable],
        datacenters: &[String],
    ) -> Result<(), Refused> {
        if datacenters.is_empty() {
            return Ok(());
        }
        self.level
            .require_level(Level::PACKED_BACKUPS, "A backup from some datacenters")?;
        for name in datacenters {
            if !self
                .nodes
                .present_nodes()
                .any(|node| *node.datacenter == **name)
            {
                return invalid(format!("the cluster has no datacenter '{name}'"));
            }
        }
        let mut keyspaces = BTreeSet::new();
        for table in tables
            .iter()
            .filter(|table| keyspaces.insert(&table.keyspace))
        {
            for (_, replicas) in self.ranges_by_id(table.id) {
                if !replicas.natural.is_empty()
                    && !replicas
                        .natural
                        .iter()
                        .any(|replica| replica.is_in(datacenters))
                {
                    return invalid(format!(
                        "keyspace {} has token ranges without a replica in {}; back up the other keyspaces by name",
                        table.keyspace,
                        datacenters.join(", ")
                    ));
                }
            }
        }
        Ok(())
    }
}

impl BackupState {
    /// Updates the state of a job's repository, and returns the task that follows the job in a schedule.
    fn record_outcome(&mut self, level: Level, job: &Job, outcome: JobOutcome) -> Option<Task> {
        if outcome == JobOutcome::Cancelled
            || matches!(job.task, Task::Restore { .. } | Task::Delete { .. })
        {
            return None;
        }
        let repository = job.task.repository()?.to_owned();
        let state = self.repositories.entry(repository.clone()).or_default();
        // A plain verification cannot see most corruption, so its success must not end the alert.
        if matches!(job.task, Task::Verify { is_deep: true, .. }) && level >= Level::BACKUP_CHOICE {
            set_alert(
                state,
                RepositoryState::DEEP_VERIFY,
                outcome == JobOutcome::Failed,
            );
        }
        if outcome == JobOutcome::Failed {
            state.failed.insert(job.task.kind().to_owned());
            return None;
        }
        state.failed.remove(job.task.kind());
        let scheduled = state.schedule.as_ref().map(|schedule| &schedule.selection);
        if let Task::Backup { selection, .. } = &job.task
            && scheduled.is_none_or(|scheduled| selection.covers(scheduled))
        {
            state.last_backup_secs = Some(job.started_secs);
        }
        let schedule = state.schedule.as_ref().filter(|_| job.is_scheduled)?;
        match &job.task {
            Task::Backup { backup, .. } => Some(Task::Verify {
                repository,
                backup: backup.clone(),
                is_deep: schedule.verifies_deeply,
            }),
            Task::Verify { .. } => Some(Task::Prune {
                repository,
                keep: schedule.keep.clone()?,
            }),
            Task::Prune { .. } | Task::Delete { .. } | Task::Restore { .. } => None,
        }
    }

    fn set_coverage(
        &mut self,
        level: Level,
        repository: &str,
        is_lacking: bool,
    ) -> Result<Change, Refused> {
        level.require_level(Level::BACKUP_CHOICE, "The coverage alert")?;
        let state = self.repositories.entry(repository.to_owned()).or_default();
        set_alert(state, RepositoryState::COVERAGE, is_lacking);
        Ok(Change::Backups)
    }

    fn pause_job(&mut self, id: Epoch, is_paused: bool) -> Result<Change, Refused> {
        match self.jobs.get_mut(&id) {
            None => invalid(format!("job {id} is not running")),
            Some(job) if job.is_paused == is_paused => Ok(Change::None),
            Some(job) => {
                Arc::make_mut(job).is_paused = is_paused;
                Ok(Change::Backups)
            }
        }
    }

    /// Moves a job to the history, and starts the one that follows it in a schedule. Returns the job if it was running.
    fn end_job(
        &mut self,
        level: Level,
        epoch: Epoch,
        id: Epoch,
        outcome: JobOutcome,
        message: &str,
        now_secs: u32,
    ) -> Option<Arc<Job>> {
        let job = self.jobs.remove(&id)?;
        if self.snapshot_of_job(id).is_some() {
            Arc::make_mut(&mut self.snapshots).remove(&id);
        }
        if self.history.len() >= HISTORY_MAX {
            self.history.pop_first();
        }
        let finished = FinishedJob {
            kind: job.task.kind().to_owned(),
            subject: job.task.subject(),
            started_secs: job.started_secs,
            ended_secs: now_secs.max(job.started_secs),
            outcome,
            message: message.chars().take(MESSAGE_CHARS_MAX).collect(),
        };
        self.history.insert(id, Arc::new(finished));
        // If another job is in the way, the next scheduled backup is verified and followed by pruning instead.
        if let Some(task) = self.record_outcome(level, &job, outcome)
            && self.conflicting_job(&task).is_none()
        {
            let next = Job {
                task,
                started_secs: now_secs,
                is_scheduled: true,
                is_paused: false,
            };
            self.jobs.insert(epoch, Arc::new(next));
        }
        Some(job)
    }

    fn set_schedule(
        &mut self,
        keyspaces: &Keyspaces,
        repository: &str,
        schedule: Option<&Schedule>,
    ) -> Result<Change, Refused> {
        let Some(schedule) = schedule else {
            // The results go too, so that a retired repository raises no alerts.
            let removed = self.repositories.remove(repository);
            return Ok(removed.map_or(Change::None, |_| Change::Backups));
        };
        if schedule.every_secs < EVERY_SECS_MIN {
            return invalid("the interval of a backup schedule must be at least one minute");
        }
        keyspaces.check_selection(&schedule.selection, "the cluster")?;
        let state = self.repositories.entry(repository.to_owned()).or_default();
        state.schedule = Some(schedule.clone());
        Ok(Change::Backups)
    }
}

fn set_alert(state: &mut RepositoryState, alert: &str, is_on: bool) {
    if is_on {
        state.failed.insert(alert.to_owned());
    } else {
        state.failed.remove(alert);
    }
}
