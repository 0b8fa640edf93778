//! The results of the snapshot, backup and job commands.

use quorate_client::proto;

/// The result of one command.
pub(super) enum Outcome {
    SnapshotCreated(proto::Snapshot),
    Snapshots(Vec<proto::Snapshot>),
    SnapshotDropped(String),
    /// The name of the repository and the number of its keys.
    Initialized(String, u32),
    Backups(
        Vec<proto::list_backups_response::Backup>,
        Vec<proto::list_backups_response::Timeline>,
    ),
    Schedule(String, proto::ScheduleResponse),
    Archive(proto::ArchiveResponse),
    PruneDryRun(proto::PruneBackupsResponse),
    RestoreDryRun(proto::RestoreResponse),
    Jobs(Vec<proto::Job>),
    Job {
        job: proto::Job,
        details: JobDetails,
        /// Whether the command waits for the job to end.
        follows: bool,
    },
}

/// The information that only the command that started a job receives.
pub(super) enum JobDetails {
    None,
    /// The ID of the new backup.
    Backup(String),
    Restore(Box<proto::RestoreResponse>),
}

impl Outcome {
    /// Returns the result for a job whose state has not been polled yet.
    pub(super) fn running(id: u64, details: JobDetails, follows: bool) -> Self {
        let job = proto::Job {
            id,
            state: "running".to_owned(),
            ..Default::default()
        };
        Self::Job {
            job,
            details,
            follows,
        }
    }
}
