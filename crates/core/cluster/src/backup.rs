//! The metadata of snapshots, backup jobs and restores (`docs/decisions/0036-backups.md`). These are
//! plain data; `apply` validates and changes them.
//!
//! A *catalog* is an encoded [`Metadata`](crate::Metadata) that is reduced to some tables and the objects that they
//! need. All times are seconds since 1970.
//!
//! # Invariants
//!
//! * **BK1** A staging table is in no keyspace, so no statement, repair, tombstone GC or range movement sees it.
//! * **BK2** A restore is published only if every node has finished every step under the current replica placement,
//!   except for nodes that are then [behind](crate::CatchUp) on its tables.
//! * **BK3** A backup reads the tables that are transactional at its start from one snapshot, which is kept until the
//!   job ends.

use crate::{BackupSource, Level, ReplicationStrategy, TableOptions};
use bytes::Bytes;
use quorate_types::{Epoch, HostId, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use uuid::Uuid;

/// The snapshots, jobs and schedules of a cluster.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct BackupState {
    /// The snapshots, by the epoch at which they were taken. The map is shared, because every metadata change copies
    /// this state several times.
    pub snapshots: Arc<BTreeMap<Epoch, Arc<Snapshot>>>,
    /// The running jobs. A job's ID is the epoch at which it started.
    pub jobs: BTreeMap<Epoch, Arc<Job>>,
    /// The most recently finished jobs.
    pub history: BTreeMap<Epoch, Arc<FinishedJob>>,
    /// The repositories that have had a job or a schedule, by name.
    pub repositories: BTreeMap<String, RepositoryState>,
    /// The commit log archive, if it is on.
    pub archive: Option<Archive>,
}

/// The settings of the commit log archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Archive {
    /// The repository's name.
    pub repository: String,
    /// The epoch at which the archive was turned on.
    pub since: Epoch,
    /// The age beyond which pruning deletes the archived log.
    pub keep_secs: u32,
    /// The tables that have been created since, with the epoch of that. `CREATE TABLE` can reuse the ID of a dropped table.
    pub created: BTreeMap<TableId, Epoch>,
    /// The tables that have been restored since, with their truncation epoch then. Their rows bypassed the commit log.
    pub restored: BTreeMap<TableId, Epoch>,
}

/// The part of the archived log that a restore replays. It is fixed in advance, so that all replicas replay the same.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogReplay {
    /// The first second whose writes are left out.
    pub until_secs: u32,
    /// The end time and end position of the last object of each run of each node, by `LogName::stream`.
    pub last: BTreeMap<HostId, (u32, u64)>,
    /// The number of objects.
    pub objects: u64,
    /// For each table, the epoch of its creation or last truncation. Writes that were planned earlier are left out.
    pub since: BTreeMap<TableId, Epoch>,
    /// The tables that have no rows from the backup, because they were created or truncated later.
    pub without_base: BTreeSet<TableId>,
}

/// A selection of all keyspaces, one keyspace or one table.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Selection {
    /// The keyspace, or empty for all.
    pub keyspace: String,
    /// The table, or empty for all.
    pub table: String,
}

/// A table as it was at some epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedTable {
    /// The table's ID.
    pub id: TableId,
    /// The epoch of its last truncation.
    pub truncated: Epoch,
    /// Its keyspace.
    pub keyspace: String,
    /// Its name.
    pub name: String,
}

/// A snapshot: each node keeps hard links to the files that some tables had at one epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    /// The unique name.
    pub name: String,
    /// The operation that took the snapshot.
    pub cause: SnapshotCause,
    /// The time at which it was taken. DROP and TRUNCATE entries carry no time, so a later entry adds it.
    pub created_secs: Option<u32>,
    /// The lifetime, or `None` to keep the snapshot until it is dropped.
    pub ttl_secs: Option<u32>,
    /// The tables whose rows it holds.
    pub tables: Vec<SavedTable>,
    /// The schema, grants and ring at that epoch.
    pub catalog: Bytes,
}

/// The operation that took a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SnapshotCause {
    /// An operator's command.
    Manual,
    /// DROP KEYSPACE.
    DropKeyspace,
    /// DROP TABLE.
    DropTable,
    /// TRUNCATE.
    Truncate,
    /// A restore that replaced live tables.
    Replace,
    /// A backup of transactional tables. The snapshot has the epoch of the job, and ends with it (**BK3**).
    Backup,
}

/// A running job.
#[derive(Debug, Clone, PartialEq)]
pub struct Job {
    /// The work to do.
    pub task: Task,
    /// The start time.
    pub started_secs: u32,
    /// Whether a schedule started the job. A scheduled backup is followed by verification, and that by pruning.
    pub is_scheduled: bool,
    /// Whether an operator has paused the job.
    pub is_paused: bool,
}

/// The work of a job.
#[derive(Debug, Clone, PartialEq)]
pub enum Task {
    /// Copies tables to a repository.
    Backup {
        /// The repository's name.
        repository: String,
        /// The new backup's ID.
        backup: String,
        /// The selection that the operator made.
        selection: Selection,
        /// The selected tables, which the entry that starts the job fills in.
        tables: Vec<SavedTable>,
        /// The only datacenters whose replicas are read, or empty for all.
        datacenters: Vec<String>,
    },
    /// Checks a backup.
    Verify {
        /// The repository's name.
        repository: String,
        /// The backup's ID, or [`Task::NEWEST`].
        backup: String,
        /// Whether all data is downloaded and decoded.
        is_deep: bool,
    },
    /// Deletes the backups that a retention policy does not keep.
    Prune {
        /// The repository's name.
        repository: String,
        /// The retention policy, such as `7d,4w`.
        keep: String,
    },
    /// Deletes one backup. Later pruning deletes its objects.
    Delete {
        /// The repository's name.
        repository: String,
        /// The backup's ID.
        backup: String,
    },
    /// Fills staging tables and publishes them.
    Restore {
        /// The operator's request.
        plan: RestorePlan,
        /// The progress, which the entry that starts the job initializes.
        state: RestoreState,
    },
}

/// The parameters of a restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestorePlan {
    /// The origin of the rows.
    pub source: RestoreSource,
    /// The objects to create, with their new names and their old IDs.
    pub catalog: Bytes,
    /// A random value from which the new table IDs are derived.
    pub seed: Uuid,
    /// Whether live tables with the same names are dropped.
    pub replaces: bool,
    /// Whether missing roles are created.
    pub adds_roles: bool,
}

/// The origin of the rows of a restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RestoreSource {
    /// A snapshot.
    Snapshot {
        /// The snapshot's epoch.
        epoch: Epoch,
        /// Whether to proceed if too few replicas still have the snapshot.
        allows_partial: bool,
    },
    /// A backup.
    Backup {
        /// The repository's name.
        repository: String,
        /// The backup's ID.
        backup: String,
        /// The number of seconds to add to every expiry time.
        ttl_shift_secs: u32,
        /// The archived writes to add, for a point-in-time restore.
        replay: Option<LogReplay>,
    },
    /// Several backups, or the remaining rows of a damaged one.
    Backups {
        /// The repository's name.
        repository: String,
        /// The backups, which are loaded in this order. Each table is in one of them.
        sources: Vec<BackupSource>,
    },
}

/// The progress of a restore.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct RestoreState {
    /// The epoch at which the restore last started over. The staging tables were truncated then.
    pub attempt: Epoch,
    /// The current step.
    pub step: RestoreStep,
    /// The nodes that have not finished this step.
    pub waits_for: BTreeSet<HostId>,
    /// The staging tables (**BK1**).
    pub tables: Vec<StagingTable>,
    /// The number of restored cells that had already expired.
    pub expired_cells: u64,
}

/// A step of a restore. A restore from a backup has only the first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum RestoreStep {
    /// Each node loads its ranges from the backup, or imports its part of the snapshot.
    #[default]
    Loading,
    /// The current replicas of each range fetch the rows of its former replicas.
    Repairing,
    /// Former replicas delete the ranges that they no longer own.
    Cleaning,
}

/// A hidden table that a restore fills.
#[derive(Debug, Clone, PartialEq)]
pub struct StagingTable {
    /// The table's ID, which it keeps when it is published.
    pub id: TableId,
    /// The ID of the table in the snapshot or backup.
    pub source: TableId,
    /// Its future keyspace.
    pub keyspace: String,
    /// Its future name.
    pub name: String,
    /// The options, from which the engine takes compression and filter settings.
    pub options: TableOptions,
    /// The replication of its future keyspace.
    pub replication: ReplicationStrategy,
    /// The nodes that could not import this table from the snapshot.
    pub missing_on: BTreeSet<HostId>,
}

/// The record of a job that has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FinishedJob {
    /// [`Task::kind`].
    pub kind: String,
    /// [`Task::subject`].
    pub subject: String,
    /// The start time.
    pub started_secs: u32,
    /// The end time.
    pub ended_secs: u32,
    /// The way in which the job ended.
    pub outcome: JobOutcome,
    /// A summary of the result, or the error.
    pub message: String,
}

/// The way in which a job ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobOutcome {
    /// The job did all of its work.
    Succeeded,
    /// The job met an error that a retry would not fix.
    Failed,
    /// An operator cancelled the job.
    Cancelled,
}

/// The schedule and the latest results of a repository.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RepositoryState {
    /// The backup schedule.
    pub schedule: Option<Schedule>,
    /// The start time of the last scheduled backup, whatever its outcome.
    pub last_scheduled_secs: Option<u32>,
    /// The start time of the last successful backup. While there is a schedule, only backups that include its
    /// selection count.
    pub last_backup_secs: Option<u32>,
    /// The kinds of job whose last run failed, and the alerts [`Self::DEEP_VERIFY`] and [`Self::COVERAGE`].
    pub failed: BTreeSet<String>,
}

/// A schedule of backups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schedule {
    /// The length of a time slot. Slots start at multiples of it since 1970, and each has one backup.
    pub every_secs: u32,
    /// The tables to back up.
    pub selection: Selection,
    /// Whether each backup is downloaded for verification.
    pub verifies_deeply: bool,
    /// The retention policy, or `None` to keep all backups.
    pub keep: Option<String>,
    /// The time at which the schedule was set.
    pub since_secs: u32,
}

/// A change to snapshots, jobs or schedules.
#[derive(Debug, Clone, PartialEq)]
pub enum BackupChange {
    /// Takes a manual snapshot.
    CreateSnapshot {
        /// Its name.
        name: String,
        /// Its tables.
        selection: Selection,
        /// The current time.
        now_secs: u32,
        /// Its lifetime.
        ttl_secs: Option<u32>,
    },
    /// Records the creation times of automatic snapshots.
    DateSnapshots {
        /// The times, by snapshot.
        times: BTreeMap<Epoch, u32>,
    },
    /// Deletes snapshots.
    DropSnapshots {
        /// Their epochs.
        epochs: BTreeSet<Epoch>,
    },
    /// Starts a job.
    StartJob {
        /// The job.
        job: Arc<Job>,
        /// The reason why a scheduled backup cannot run. The job is then recorded as failed.
        failure: Option<String>,
    },
    /// Pauses or resumes a job.
    PauseJob {
        /// The job's ID.
        job: Epoch,
        /// True to pause, false to resume.
        is_paused: bool,
    },
    /// Ends a job. A successful restore ends with its last report instead.
    FinishJob {
        /// The job's ID.
        job: Epoch,
        /// The way in which it ended.
        outcome: JobOutcome,
        /// A summary of the result, or the error.
        message: String,
        /// The current time.
        now_secs: u32,
    },
    /// Reports that a node has finished a step of the restore.
    ReportRestore {
        /// The report.
        report: RestoreReport,
    },
    /// Starts the restore over, because a node has lost the work that it reported.
    RestartRestore {
        /// The attempt to abandon.
        attempt: Epoch,
    },
    /// Lets the restore proceed without some nodes, which will be behind on its tables.
    LeaveOut {
        /// [`RestoreState::attempt`].
        attempt: Epoch,
        /// The nodes that have failed. Others that were left out take part again if the restore needs them.
        absent: BTreeSet<HostId>,
        /// The current time.
        now_secs: u32,
    },
    /// Begins a timeline.
    BeginTimeline {
        /// The timeline.
        timeline: crate::Timeline,
    },
    /// Starts a backup that closes a gap in the archive, unless a job is running.
    CloseGap {
        /// The backup.
        job: Arc<Job>,
    },
    /// Turns the commit log archive on or off.
    SetArchive {
        /// The repository's name.
        repository: String,
        /// [`Archive::keep_secs`], or `None` to turn the archive off.
        keep_secs: Option<u32>,
    },
    /// Raises or clears the alert [`RepositoryState::COVERAGE`].
    SetCoverage {
        /// The repository's name.
        repository: String,
        /// Whether the newest backup of a table is damaged or omits it.
        is_lacking: bool,
    },
    /// Sets or removes the schedule of a repository.
    SetSchedule {
        /// The repository's name.
        repository: String,
        /// The new schedule.
        schedule: Option<Schedule>,
    },
}

/// A node's report that it has finished a step of a restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreReport {
    /// [`RestoreState::attempt`].
    pub attempt: Epoch,
    /// The finished step.
    pub step: RestoreStep,
    /// The reporting node.
    pub host: HostId,
    /// The staging tables that the node could not import.
    pub missing: BTreeSet<TableId>,
    /// The expired cells in the ranges of which the node is the first replica.
    pub expired_cells: u64,
    /// The current time.
    pub now_secs: u32,
}

impl BackupState {
    /// Returns the running restore, of which there is at most one, with its job's ID.
    pub fn restore(&self) -> Option<(Epoch, &RestorePlan, &RestoreState)> {
        self.jobs.iter().find_map(|(id, job)| match &job.task {
            Task::Restore { plan, state } => Some((*id, plan, state)),
            _ => None,
        })
    }

    /// Returns the last successful restore that began no later than `epoch`, with its job's ID. A restored table's
    /// truncation epoch is at least that ID.
    pub fn last_restore_until(&self, epoch: Epoch) -> Option<(Epoch, &FinishedJob)> {
        let mut jobs = self.history.range(..=epoch).rev();
        jobs.find(|(_, job)| job.kind == Task::RESTORE && job.outcome == JobOutcome::Succeeded)
            .map(|(id, job)| (*id, &**job))
    }

    /// Returns the current attempt of the running restore.
    pub fn restore_attempt(&self) -> Option<Epoch> {
        self.restore().map(|(.., state)| state.attempt)
    }

    /// Returns the archive, if it is on and uses this repository.
    pub fn archive_in(&self, repository: &str) -> Option<&Archive> {
        self.archive
            .as_ref()
            .filter(|archive| archive.repository == repository)
    }

    /// Returns whether tombstone GC must wait for a running backup. A replay of the archive repeats the late writes that
    /// arrived during the backup, so the backup needs the tombstones that cover them.
    pub fn holds_tombstones(&self) -> bool {
        self.archive.as_ref().is_some_and(|archive| self.jobs.values().any(|job| matches!(&job.task, Task::Backup { repository, .. } if *repository == archive.repository)))
    }

    /// Returns whether a restore or a backup is reading the snapshot.
    pub fn is_in_use(&self, snapshot: Epoch) -> bool {
        self.snapshot_of_job(snapshot).is_some()
            || self.restore().is_some_and(|(_, plan, _)| {
                matches!(plan.source, RestoreSource::Snapshot { epoch, .. } if epoch == snapshot)
            })
    }

    /// Returns the snapshot of a running backup, if it has transactional tables (**BK3**).
    pub fn snapshot_of_job(&self, job: Epoch) -> Option<&Snapshot> {
        let snapshot = self.snapshots.get(&job)?;
        (snapshot.cause == SnapshotCause::Backup).then_some(&**snapshot)
    }

    /// Returns the running backups that have a snapshot.
    pub fn jobs_with_snapshots(&self) -> impl Iterator<Item = Epoch> {
        let jobs = self.jobs.keys().copied();
        jobs.filter(|job| self.snapshot_of_job(*job).is_some())
    }

    /// Returns the snapshot with this name.
    pub fn snapshot_named(&self, name: &str) -> Option<(Epoch, &Snapshot)> {
        let found = self
            .snapshots
            .iter()
            .find(|(_, snapshot)| snapshot.name == name);
        found.map(|(epoch, snapshot)| (*epoch, &**snapshot))
    }

    /// Returns the snapshot of the last DROP or TRUNCATE of a table, or of the last DROP of a keyspace.
    pub fn snapshot_to_undrop(&self, selection: &Selection) -> Option<(Epoch, &Snapshot)> {
        let found = self.snapshots.iter().rfind(|(_, snapshot)| {
            let mut tables = snapshot.tables.iter();
            !matches!(
                snapshot.cause,
                SnapshotCause::Manual | SnapshotCause::Replace | SnapshotCause::Backup
            ) && (snapshot.cause == SnapshotCause::DropKeyspace || !selection.table.is_empty())
                && tables.any(|table| selection.includes(&table.keyspace, &table.name))
        });
        found.map(|(epoch, snapshot)| (*epoch, &**snapshot))
    }

    /// Returns the snapshots that have expired and are not in use.
    pub fn expired_snapshots(&self, now_secs: u32) -> BTreeSet<Epoch> {
        let expired = self.snapshots.iter().filter(|(epoch, snapshot)| {
            let lifetime = snapshot.created_secs.zip(snapshot.ttl_secs);
            lifetime.is_some_and(|(created, ttl)| created.saturating_add(ttl) <= now_secs)
                && !self.is_in_use(**epoch)
        });
        expired.map(|(epoch, _)| *epoch).collect()
    }

    /// Returns a running job that must end before `task` can start.
    pub fn conflicting_job(&self, task: &Task) -> Option<Epoch> {
        let conflicts = |other: &Task| match (task, other) {
            (Task::Restore { .. }, Task::Restore { .. }) => true,
            _ if task.repository() != other.repository() => false,
            (Task::Prune { .. } | Task::Delete { .. }, _)
            | (_, Task::Prune { .. } | Task::Delete { .. }) => true,
            _ => task.kind() == other.kind(),
        };
        let found = self.jobs.iter().find(|(_, job)| conflicts(&job.task));
        found.map(|(id, _)| *id)
    }
}

impl Selection {
    /// Parses the text that [`fmt::Display`] writes. Names contain no dots.
    pub fn of_text(text: &str) -> Self {
        let (keyspace, table) = text.split_once('.').unwrap_or((text, ""));
        Self {
            keyspace: keyspace.to_owned(),
            table: table.to_owned(),
        }
    }

    /// Returns whether the selection includes a table.
    pub fn includes(&self, keyspace: &str, table: &str) -> bool {
        self.includes_keyspace(keyspace) && (self.table.is_empty() || self.table == table)
    }

    /// Returns whether the selection includes all tables of another one.
    pub fn covers(&self, other: &Self) -> bool {
        self.includes(&other.keyspace, &other.table)
    }

    pub(crate) fn includes_keyspace(&self, keyspace: &str) -> bool {
        self.keyspace.is_empty() || self.keyspace == keyspace
    }
}

impl fmt::Display for Selection {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dot = if self.table.is_empty() { "" } else { "." };
        write!(out, "{}{dot}{}", self.keyspace, self.table)
    }
}

impl SavedTable {
    /// Returns `keyspace.name`.
    pub fn full_name(&self) -> String {
        format!("{}.{}", self.keyspace, self.name)
    }
}

impl Task {
    const RESTORE: &str = "restore";

    /// In place of an ID, selects the newest backup of each table for verification.
    pub const NEWEST: &str = "newest";

    /// Returns the name of the kind of task.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Backup { .. } => "backup",
            Self::Verify { .. } => "verify",
            Self::Prune { .. } => "prune",
            Self::Delete { .. } => "delete",
            Self::Restore { .. } => Self::RESTORE,
        }
    }

    /// Returns the backup, repository or tables that the task works on.
    pub fn subject(&self) -> String {
        match self {
            Self::Backup {
                repository, backup, ..
            }
            | Self::Verify {
                repository, backup, ..
            }
            | Self::Delete { repository, backup } => format!("{repository}/{backup}"),
            Self::Prune { repository, .. } => repository.clone(),
            Self::Restore { state, .. } => match &state.tables[..] {
                [table] => format!("{}.{}", table.keyspace, table.name),
                tables => format!("{} tables", tables.len()),
            },
        }
    }

    /// Returns the name of the repository that the task uses, without the suffix that chooses a timeline.
    pub fn repository(&self) -> Option<&str> {
        let name = match self {
            Self::Backup { repository, .. }
            | Self::Verify { repository, .. }
            | Self::Prune { repository, .. }
            | Self::Delete { repository, .. } => Some(repository),
            Self::Restore { plan, .. } => match &plan.source {
                RestoreSource::Backup { repository, .. }
                | RestoreSource::Backups { repository, .. } => Some(repository),
                RestoreSource::Snapshot { .. } => None,
            },
        };
        name?.split('@').next()
    }
}

impl RestorePlan {
    /// Returns the new ID of a restored table or view. It keeps the version and variant bits of the old one.
    pub(crate) const fn new_id(&self, old: TableId) -> TableId {
        const RANDOM_BITS: u128 = 0xffff_ffff_ffff_0fff_3fff_ffff_ffff_ffff;
        TableId(Uuid::from_u128(
            old.0.as_u128() ^ (self.seed.as_u128() & RANDOM_BITS),
        ))
    }
}

impl RepositoryState {
    /// The alert that the last deep verification failed.
    pub const DEEP_VERIFY: &str = "deep_verify";
    /// The alert that the newest backup of a table is damaged or omits it.
    pub const COVERAGE: &str = "coverage";

    /// Returns whether the current time slot has had no scheduled backup yet, or only failed ones.
    pub fn is_due(&self, now_secs: u32, level: Level) -> bool {
        const RETRY_SECS_MIN: u32 = 300;
        const RETRY_SECS_MAX: u32 = 3_600;
        let Some(schedule) = &self.schedule else {
            return false;
        };
        let Some(last) = self.last_scheduled_secs else {
            return true;
        };
        let interval = schedule.every_secs.max(1);
        let slot = |secs: u32| secs / interval;
        if slot(now_secs) != slot(last) {
            // A start far in the future came from a wrong clock, and must not suspend the schedule.
            return slot(now_secs) > slot(last) || slot(last) - slot(now_secs) > 1;
        }
        let has_backup = self
            .last_backup_secs
            .is_some_and(|secs| slot(secs) >= slot(last));
        // Each pause is as long as the slot was old at the last attempt, so the pauses double.
        let pause = (last % interval).clamp(RETRY_SECS_MIN, RETRY_SECS_MAX);
        level >= Level::BACKUP_RETRIES
            && self.failed.contains("backup")
            && !has_backup
            && now_secs.saturating_sub(last) >= pause
    }
}
