//! Snapshots, backups and restores (`docs/decisions/0036-backups.md`).
//!
//! An operator's command (`commands.rs`) or a schedule (`scheduler.rs`) records a job in the metadata. Every node runs
//! one task for each job, which does that node's share: `upload.rs` for a backup, `restore.rs` for a restore, and
//! `maintenance.rs` for verification, pruning and deletion. A job therefore outlives its client and the node that started it.
//! `archive.rs` uploads the commit log, `archive_monitor.rs` closes its gaps, and `point_in_time.rs` plans its replay.
//! `timelines.rs` keeps the cluster apart from its copies.

mod archive;
mod archive_cursor;
mod archive_monitor;
mod archive_reader;
mod commands;
mod coverage;
mod disk_identity;
mod error;
mod later_catalogs;
mod maintenance;
mod own_parts;
mod point_in_time;
mod progress;
mod proposals;
mod restore;
mod scheduler;
mod sources;
mod status;
mod timelines;
mod upload;

pub use archive_reader::ArchiveReader;
pub use commands::{BackupOptions, RestoreFrom, RestorePreview, RestoreRequest};
pub use error::BackupError;
pub use point_in_time::NodeArchive;
pub(crate) use restore::invalidate_restore_checkpoint;
pub use sources::{Provenance, UsedBackup};
pub use status::{JobStatus, SnapshotState, SnapshotStatus};

use crate::World;
use crate::context::NodeContext;
use crate::context::links::leads_jobs;
use crate::membership::metadata_log::MetadataService;
use crate::services::repair::session::RangeComparer;
use futures_util::future::{Either, select};
use progress::Progress;
use quorate_cluster::{
    BackupChange, Change, Job, JobOutcome, Metadata, ReplicaSet, Task, Transformation,
};
use quorate_engine::EngineError;
use quorate_repository::{ReadAhead, Repository};
use quorate_types::sync::lock;
use quorate_types::{Epoch, HostId, Monotonic, TokenRange};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The pause after a failure that may pass.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The shortest and longest pause of a node that has done its share. The pause grows with the age of the job.
const IDLE_PAUSE_MIN: Duration = Duration::from_millis(200);
const IDLE_PAUSE_MAX: Duration = Duration::from_secs(10);
/// A job fails if its store has been unavailable for this long.
const STORE_OUTAGE_MAX: Duration = Duration::from_mins(15);

/// Takes snapshots, and starts, runs and reports jobs.
pub struct BackupService<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    comparer: Arc<RangeComparer<W>>,
    /// The jobs for which a task is running.
    running: Mutex<BTreeMap<Epoch, Arc<Progress>>>,
    /// The times at which this node learned of the snapshots that have no creation time yet.
    undated: Mutex<BTreeMap<Epoch, Monotonic>>,
    /// Keeps a cancelled restore from writing its checkpoint over that of the next one.
    restore_lock: tokio::sync::Mutex<()>,
    archive: Mutex<archive::ArchiveState>,
    timelines: Mutex<timelines::TimelineState>,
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
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            comparer: comparer.clone(),
            running: Mutex::default(),
            undated: Mutex::default(),
            archive: Mutex::default(),
            timelines: Mutex::default(),
            restore_lock: tokio::sync::Mutex::default(),
        })
    }

    /// Starts a task for every new job, until the node stops.
    pub(crate) async fn follow_jobs(self: Arc<Self>) {
        let (context, mut has_scheduler) = (&self.context, false);
        loop {
            let metadata = context.current_metadata();
            self.note_undated_snapshots(&metadata);
            for id in metadata.backups.jobs.keys().copied() {
                lock(&self.running).entry(id).or_insert_with(|| {
                    let progress = Arc::new(Progress::new(id, context.now()));
                    let worker = Worker {
                        service: self.clone(),
                        id,
                        progress: progress.clone(),
                        stalls: Arc::default(),
                    };
                    context.jobs().spawn("backup job", &worker, Worker::run);
                    progress
                });
            }
            if !has_scheduler && scheduler::has_work(&metadata) {
                has_scheduler = true;
                context
                    .jobs()
                    .spawn("backup schedule", &self, Self::run_scheduler);
            }
            self.until(|now| now.epoch > metadata.epoch).await;
        }
    }

    /// Waits until the metadata satisfies a condition.
    async fn until(&self, is_met: impl Fn(&Metadata) -> bool) {
        loop {
            let moved = self.metadata_service.log().moved.notified();
            if is_met(&self.context.current_metadata()) {
                return;
            }
            moved.await;
        }
    }

    /// Returns whether this node does the work that is not divided by range. See [`leads_jobs`].
    fn is_leader(&self) -> bool {
        let metadata = self.context.current_metadata();
        let owners = metadata
            .nodes
            .values()
            .filter(|node| node.state.owns_ranges());
        leads_jobs(&self.context, &metadata, owners.map(|node| node.host_id))
    }

    fn now_secs(&self) -> u32 {
        let context = &self.context;
        context
            .clock
            .cluster_time()
            .unwrap_or_else(|| context.clock.now_in_seconds())
            .0
    }

    async fn commit(&self, change: BackupChange) -> Result<Change, BackupError> {
        let committed = self.metadata_service.commit(Transformation::Backup(change));
        Ok(committed.await?.0)
    }

    async fn finish_job(
        &self,
        job: Epoch,
        outcome: JobOutcome,
        message: String,
    ) -> Result<Change, BackupError> {
        let now_secs = self.now_secs();
        self.commit(BackupChange::FinishJob {
            job,
            outcome,
            message,
            now_secs,
        })
        .await
    }

    fn access(&self, name: &str) -> Result<quorate_repository::RepositoryAccess, BackupError> {
        let access = self.context.world.repository(name);
        Ok(access.ok_or_else(|| BackupError::UnknownRepository(name.to_owned()))??)
    }

    /// Opens a repository for reading. `NAME@TIMELINE` shows it as another copy of the cluster sees it.
    pub async fn open(&self, name: &str) -> Result<Repository, BackupError> {
        self.open_reading(name, &[]).await
    }

    /// Like [`Self::open`], but also starts the caller's first reads.
    async fn open_reading(
        &self,
        name: &str,
        reads: &[ReadAhead<'_>],
    ) -> Result<Repository, BackupError> {
        let (name, timeline) = name
            .split_once('@')
            .map_or((name, None), |(name, timeline)| (name, Some(timeline)));
        let repository = Repository::open(self.access(name)?.reading_ahead(reads))
            .await?
            .following(self.branch());
        Ok(match timeline {
            Some(timeline) => repository.on_timeline(timeline).await?,
            None => repository,
        })
    }

    /// Opens a repository that this cluster may write to.
    async fn open_owned(&self, name: &str) -> Result<Repository, BackupError> {
        let repository = Repository::open(self.access(name)?).await?;
        repository.check_owner(self.context.current_metadata().cluster_id)?;
        self.announce(name, &repository).await?;
        Ok(repository.following(self.branch()))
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
                lock(&self.service.running).remove(&self.id);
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
                    self.service.note_failure(&job.task, &error).await;
                    self.handle_error(&error).await;
                }
            }
            let pause = (context.now().since(begun) / 20).clamp(IDLE_PAUSE_MIN, IDLE_PAUSE_MAX);
            let changed = self.service.until(|now| now.epoch > metadata.epoch);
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
            if matches!(job.task, Task::Backup { .. }) && context.is_serving() {
                self.service.begin_run().await?;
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
                if !self.service.is_leader() =>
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
            self.service.note_success(&job.task).await;
            self.service
                .finish_job(self.id, JobOutcome::Succeeded, summary)
                .await?;
        }
        Ok(())
    }

    /// Fails the job, or records the obstacle if it may pass.
    async fn handle_error(&self, error: &BackupError) {
        let context = self.context();
        let is_store = matches!(error, BackupError::Repository(_));
        let outage = self
            .progress
            .set_obstacle(error.to_string(), is_store, context.now());
        if !error.is_transient() || outage >= STORE_OUTAGE_MAX {
            let message = format!("node {}: {error}", context.identity().internode);
            if let Err(error) = self
                .service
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
        let interrupted = self.service.until(|now| {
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
