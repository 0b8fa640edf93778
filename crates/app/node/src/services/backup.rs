//! Snapshots, backups and restores (`docs/decisions/0036-backups.md`).
//!
//! An operator's command (`commands.rs`) or a schedule (`scheduler.rs`) records a job in the metadata. Every node runs
//! one task for each job, which does that node's share: `upload.rs` for a backup, `restore.rs` for a restore, and
//! `maintenance.rs` for verification, pruning and deletion. A job therefore outlives its client and the node that started it.
//! `archive.rs` uploads the commit log, `archive_monitor.rs` closes its gaps, and `point_in_time.rs` plans its replay.
//! `timelines.rs` keeps the cluster apart from its copies.
//!
//! [`BackupService`] builds these parts. Each owns its state, and holds only the parts that precede it in the service.

mod archive;
mod archive_cursor;
mod archive_monitor;
mod archive_reader;
mod commands;
mod coverage;
mod disk_identity;
mod error;
mod job_log;
mod later_catalogs;
mod maintenance;
mod own_parts;
mod point_in_time;
mod progress;
mod proposals;
mod repositories;
mod restore;
mod scheduler;
mod sources;
mod status;
mod timelines;
mod upload;

pub(crate) use archive::ArchiveService;
pub use archive_reader::ArchiveReader;
pub use commands::{BackupOptions, RestoreFrom, RestorePreview, RestoreRequest};
pub use error::BackupError;
pub use point_in_time::NodeArchive;
pub(crate) use restore::invalidate_restore_checkpoint;
pub use sources::{Provenance, UsedBackup};
pub use status::{JobStatus, SnapshotState, SnapshotStatus};

use crate::World;
use crate::context::NodeContext;
use crate::membership::metadata_log::MetadataService;
use crate::services::repair::session::RangeComparer;
use coverage::CoverageAlert;
use futures_util::future::{Either, select};
use job_log::JobLog;
use point_in_time::PointInTime;
use progress::Progress;
use quorate_cluster::{Job, JobOutcome, Metadata, ReplicaSet, Task};
use quorate_engine::EngineError;
use quorate_repository::Repository;
use quorate_types::{Epoch, HostId, TokenRange};
use repositories::Repositories;
use scheduler::Scheduler;
use status::StatusService;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use timelines::Timelines;

/// The pause after a failure that may pass.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The shortest and longest pause of a node that has done its share. The pause grows with the age of the job.
const IDLE_PAUSE_MIN: Duration = Duration::from_millis(200);
const IDLE_PAUSE_MAX: Duration = Duration::from_secs(10);
/// A job fails if its store has been unavailable for this long.
const STORE_OUTAGE_MAX: Duration = Duration::from_mins(15);
/// A restore fails if a node that cannot be left out has been unable to read its snapshot for this long.
const SNAPSHOT_OUTAGE_MAX: Duration = Duration::from_mins(3);

/// Takes snapshots, and starts, runs and reports jobs.
pub struct BackupService<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    comparer: Arc<RangeComparer<W>>,
    log: Arc<JobLog<W>>,
    timelines: Arc<Timelines<W>>,
    repositories: Arc<Repositories<W>>,
    pub(crate) archive: Arc<ArchiveService<W>>,
    pub(crate) status: Arc<StatusService<W>>,
    point_in_time: PointInTime<W>,
    coverage: CoverageAlert<W>,
    scheduler: Arc<Scheduler<W>>,
    /// Keeps a cancelled restore from writing its checkpoint over that of the next one.
    restore_lock: tokio::sync::Mutex<()>,
}

/// This node's task for one job.
#[derive(Clone)]
struct Worker<W: World> {
    service: Arc<BackupService<W>>,
    id: Epoch,
    progress: Arc<Progress>,
    stalls: Arc<Mutex<restore::StallWatch>>,
}

impl<W: World> BackupService<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        comparer: &Arc<RangeComparer<W>>,
    ) -> Arc<Self> {
        let log = JobLog::new(context, metadata_service);
        let timelines = Timelines::new(context, &log);
        let repositories = Repositories::new(context, &log, &timelines);
        let archive = ArchiveService::new(
            context,
            metadata_service,
            comparer,
            &log,
            &timelines,
            &repositories,
        );
        let status = StatusService::new(context, comparer, &log, &archive);
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            comparer: comparer.clone(),
            point_in_time: PointInTime::new(context, &log, &repositories, &status),
            coverage: CoverageAlert::new(context, &log, &timelines, &repositories),
            scheduler: Scheduler::new(context, &log, &repositories, &archive, &status),
            log,
            timelines,
            repositories,
            archive,
            status,
            restore_lock: tokio::sync::Mutex::default(),
        })
    }

    /// Starts a task for every new job, until the node stops.
    pub(crate) async fn follow_jobs(self: Arc<Self>) {
        let (context, mut has_scheduler) = (&self.context, false);
        loop {
            let metadata = context.current_metadata();
            self.status.note_undated_snapshots(&metadata);
            for id in metadata.backups.jobs.keys().copied() {
                self.status.track_job(id, |progress| {
                    let worker = Worker {
                        service: self.clone(),
                        id,
                        progress,
                        stalls: Arc::default(),
                    };
                    context.jobs().spawn("backup job", &worker, Worker::run);
                });
            }
            if !has_scheduler && scheduler::has_work(&metadata) {
                has_scheduler = true;
                context
                    .jobs()
                    .spawn("backup schedule", &self.scheduler, Scheduler::run);
            }
            self.log.until(|now| now.epoch > metadata.epoch).await;
        }
    }

    /// Opens a repository for reading. `NAME@TIMELINE` shows it as another copy of the cluster sees it.
    pub async fn open(&self, name: &str) -> Result<Repository, BackupError> {
        self.repositories.open(name).await
    }

    /// Returns all snapshots, oldest first. The nodes in `without` count as having left the cluster.
    pub async fn snapshots(&self, without: &[HostId]) -> Result<Vec<SnapshotStatus>, BackupError> {
        self.status.snapshots(without).await
    }

    /// Returns a warning if a finished restore has replaced tables, and too few replicas have their snapshot.
    pub async fn replace_warning(&self, metadata: &Metadata, job: Epoch) -> Option<String> {
        self.status.replace_warning(metadata, job).await
    }

    /// Returns the progress of the jobs that are running in `metadata`.
    pub async fn running_jobs(&self, metadata: &Metadata) -> Vec<JobStatus> {
        self.status.running_jobs(metadata).await
    }

    /// Turns the archive on, or changes its retention. Waits briefly for the first upload of each node.
    pub async fn start_archive(
        &self,
        repository: &str,
        keep_secs: Option<u32>,
    ) -> Result<(), BackupError> {
        self.point_in_time
            .start_archive(repository, keep_secs)
            .await
    }

    /// Turns the archive off, after a last upload. Returns the nodes on which that has not finished.
    pub async fn stop_archive(&self, repository: &str) -> Result<Vec<NodeArchive>, BackupError> {
        self.point_in_time.stop_archive(repository).await
    }

    /// Returns the retention of the archive and its state on each node, or `None` if this repository has none.
    pub async fn archive_status(
        &self,
        repository: &str,
    ) -> Result<Option<(u32, Vec<NodeArchive>)>, BackupError> {
        self.point_in_time.archive_status(repository).await
    }

    /// Returns the earliest time that pruning must leave restorable, if the repository has the archive.
    pub fn window_start_secs(&self, repository: &str) -> Option<u32> {
        self.point_in_time.window_start_secs(repository)
    }
}

/// Returns the ranges of which a node is a replica.
fn ranges_of(host: HostId, placement: Vec<(TokenRange, ReplicaSet)>) -> Vec<TokenRange> {
    let mut ranges: Vec<_> = placement
        .into_iter()
        .filter(|(_, replicas)| {
            replicas
                .natural
                .iter()
                .any(|replica| replica.host_id == host)
        })
        .map(|(range, _)| range)
        .collect();
    ranges.sort_by_key(|range| range.start());
    ranges
}

impl<W: World> Worker<W> {
    fn context(&self) -> &Arc<NodeContext<W>> {
        &self.service.context
    }

    /// Does this node's share of the job until the job has ended.
    async fn run(self) {
        let context = self.context();
        let (begun, mut upload) = (context.now(), None);
        loop {
            let metadata = context.current_metadata();
            let job = metadata.backups.jobs.get(&self.id);
            let Some(job) = job.filter(|_| !context.requests.is_stopping()) else {
                self.service.status.forget_job(self.id);
                let replica = self.service.comparer.replica();
                replica.snapshot_copies.remove(self.id);
                return;
            };
            match self.work(&metadata, job, &mut upload).await {
                // A restore that starts over empties its staging tables, which rejects the writes of the last attempt.
                Ok(())
                | Err(BackupError::Interrupted | BackupError::Engine(EngineError::Stale(_))) => {
                    self.progress.clear_obstacle();
                }
                Err(error) => {
                    self.service.coverage.note_failure(&job.task, &error).await;
                    self.handle_error(&error).await;
                }
            }
            let pause = (context.now().since(begun) / 20).clamp(IDLE_PAUSE_MIN, IDLE_PAUSE_MAX);
            let changed = self.service.log.until(|now| now.epoch > metadata.epoch);
            select(pin!(changed), pin!(context.world.sleep(pause))).await;
        }
    }

    /// Does all the work that this node can do now.
    async fn work(
        &self,
        metadata: &Metadata,
        job: &Job,
        upload: &mut Option<upload::Upload>,
    ) -> Result<(), BackupError> {
        let context = self.context();
        if context.fence.cause().is_some() || context.cluster.has_left(context.me()) {
            return Ok(());
        }
        if job.is_paused {
            // A node that joins during the pause must see that the cluster has restarted, and may be a copy.
            if matches!(job.task, Task::Backup { .. }) && context.status.is_serving() {
                self.service.timelines.begin_run().await?;
            }
            return Ok(());
        }
        let summary = match &job.task {
            Task::Restore { plan, state } => return self.restore(metadata, plan, state).await,
            Task::Backup {
                repository,
                backup,
                selection,
                tables,
                datacenters,
            } => {
                let snapshot = Box::pin(upload::JobSnapshot::open(self, metadata)).await?;
                let task = upload::BackupTask {
                    repository,
                    backup,
                    selection,
                    tables,
                    datacenters,
                    started_secs: job.started_secs,
                    snapshot: snapshot.as_ref(),
                };
                self.interruptible(None, self.back_up(&task, upload))
                    .await?
            }
            Task::Verify { .. } | Task::Prune { .. } | Task::Delete { .. }
                if !self.service.log.is_leader() =>
            {
                None
            }
            Task::Verify {
                repository,
                backup,
                is_deep,
            } => Some(
                self.interruptible(None, self.verify(repository, backup, *is_deep))
                    .await?,
            ),
            Task::Prune { repository, keep } => Some(
                self.interruptible(None, self.prune(repository, keep))
                    .await?,
            ),
            Task::Delete { repository, backup } => Some(
                self.interruptible(None, self.delete(repository, backup))
                    .await?,
            ),
        };
        if let Some(summary) = summary {
            self.service.coverage.note_success(&job.task).await;
            self.service
                .log
                .finish_job(self.id, JobOutcome::Succeeded, summary)
                .await?;
        }
        Ok(())
    }

    /// Fails the job, or records the obstacle if it may pass.
    async fn handle_error(&self, error: &BackupError) {
        let context = self.context();
        let outage_max = match error {
            BackupError::Repository(_) => Some(STORE_OUTAGE_MAX),
            BackupError::UnreadableSnapshot(_) => Some(SNAPSHOT_OUTAGE_MAX),
            _ => None,
        };
        let is_store = outage_max.is_some();
        let outage = self
            .progress
            .set_obstacle(error.to_string(), is_store, context.now());
        if !error.is_transient() || outage_max.is_some_and(|max| outage >= max) {
            let message = format!("node {}: {error}", context.identity().internode);
            if let Err(error) = self
                .service
                .log
                .finish_job(self.id, JobOutcome::Failed, message)
                .await
            {
                tracing::warn!(job = self.id.0, %error, "failed to record the failure of a job; will retry");
            }
        }
        context.world.sleep(RETRY_PAUSE).await;
    }

    /// Runs `work` until the job ends or is paused, or the restore `attempt` is abandoned. The work is then dropped,
    /// so it must not include an engine operation that could harm a later attempt.
    async fn interruptible<T>(
        &self,
        attempt: Option<Epoch>,
        work: impl Future<Output = Result<T, BackupError>>,
    ) -> Result<T, BackupError> {
        let interrupted = self.service.log.until(|now| {
            now.backups
                .jobs
                .get(&self.id)
                .is_none_or(|job| job.is_paused)
                || attempt.is_some() && attempt != now.backups.restore_attempt()
        });
        match select(pin!(interrupted), Box::pin(work)).await {
            Either::Left(_) => Err(BackupError::Interrupted),
            Either::Right((done, _)) => done,
        }
    }
}
