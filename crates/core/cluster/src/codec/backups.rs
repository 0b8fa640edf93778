//! The encoding of snapshots, jobs and schedules.

use super::wire::{Coded, Reader, Writer, coded_enum, coded_shared, coded_struct};
use super::{CorruptMetadata, corrupt};
use crate::{
    Archive, BackupChange, BackupSource, BackupState, FinishedJob, Job, JobOutcome, LogReplay,
    LostRange, RepositoryState, RestorePlan, RestoreReport, RestoreSource, RestoreState,
    RestoreStep, SavedTable, Schedule, Selection, Snapshot, SnapshotCause, StagingTable, Task,
};
use quorate_types::Epoch;
use std::collections::BTreeMap;
use std::sync::Arc;

type Snapshots = BTreeMap<Epoch, Arc<Snapshot>>;

coded_shared!(FinishedJob, Job, Snapshot, Snapshots);

coded_struct!(BackupState {
    snapshots,
    jobs,
    history,
    repositories,
    archive
});
coded_struct!(Archive {
    repository,
    since,
    keep_secs,
    created,
    restored
});
coded_struct!(LogReplay {
    until_secs,
    last,
    objects,
    since,
    without_base
});
coded_struct!(BackupSource {
    backup,
    ttl_shift_secs,
    replay,
    tables
});
coded_struct!(LostRange { start, end });
coded_struct!(Selection { keyspace, table });
coded_struct!(SavedTable {
    id,
    truncated,
    keyspace,
    name
});
coded_struct!(Snapshot {
    name,
    cause,
    created_secs,
    ttl_secs,
    tables,
    catalog
});
coded_struct!(Job {
    task,
    started_secs,
    is_scheduled,
    is_paused
});
coded_struct!(RestorePlan {
    source,
    catalog,
    seed,
    replaces,
    adds_roles
});
coded_struct!(RestoreState {
    attempt,
    step,
    waits_for,
    tables,
    expired_cells
});
coded_struct!(StagingTable {
    id,
    source,
    keyspace,
    name,
    options,
    replication,
    missing_on
});
coded_struct!(RestoreReport {
    attempt,
    step,
    host,
    missing,
    expired_cells,
    now_secs
});
coded_struct!(FinishedJob {
    kind,
    subject,
    started_secs,
    ended_secs,
    outcome,
    message
});
coded_struct!(RepositoryState {
    schedule,
    last_scheduled_secs,
    last_backup_secs,
    failed
});
coded_struct!(Schedule {
    every_secs,
    selection,
    verifies_deeply,
    keep,
    since_secs
});

coded_enum!(SnapshotCause, "snapshot cause" {
    1 => Manual {}, 2 => DropKeyspace {}, 3 => DropTable {}, 4 => Truncate {}, 5 => Replace {},
    6 => Backup {},
});

coded_enum!(RestoreStep, "restore step" { 1 => Loading {}, 2 => Repairing {}, 3 => Cleaning {} });

coded_enum!(JobOutcome, "job outcome" { 1 => Succeeded {}, 2 => Failed {}, 3 => Cancelled {} });

coded_enum!(RestoreSource, "restore source" {
    1 => Snapshot { epoch, allows_partial },
    2 => Backup { repository, backup, ttl_shift_secs, replay },
    3 => Backups { repository, sources },
});

coded_enum!(Task, "task" {
    1 => Backup { repository, backup, selection, tables } + 5 => datacenters,
    2 => Verify { repository, backup, is_deep },
    3 => Prune { repository, keep },
    4 => Restore { plan, state },
    97 => Delete { repository, backup },
});

coded_enum!(BackupChange, "backup change" {
    51 => CreateSnapshot { name, selection, now_secs, ttl_secs },
    52 => DateSnapshots { times },
    53 => DropSnapshots { epochs },
    54 => StartJob { job, failure },
    55 => PauseJob { job, is_paused },
    56 => FinishJob { job, outcome, message, now_secs },
    57 => ReportRestore { report },
    58 => RestartRestore { attempt },
    59 => SetSchedule { repository, schedule },
    60 => SetArchive { repository, keep_secs },
    62 => BeginTimeline { timeline },
    63 => CloseGap { job },
    64 => SetCoverage { repository, is_lacking },
    88 => LeaveOut { attempt, absent, now_secs },
});
