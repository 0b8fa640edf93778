//! Reads and commits the metadata of snapshots and jobs.

use super::BackupError;
use crate::World;
use crate::context::NodeContext;
use crate::membership::metadata_log::MetadataService;
use quorate_cluster::{BackupChange, Change, Job, JobOutcome, Metadata, Task, Transformation};
use quorate_types::Epoch;
use std::sync::Arc;

/// The metadata log as backups use it, with this node's role and the times that the entries record.
pub(super) struct JobLog<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
}

impl<W: World> JobLog<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
        })
    }

    /// Waits until the metadata satisfies a condition.
    pub(super) async fn until(&self, is_met: impl Fn(&Metadata) -> bool) {
        loop {
            let moved = self.metadata_service.log().moved.notified();
            if is_met(&self.context.current_metadata()) {
                return;
            }
            moved.await;
        }
    }

    /// Fetches the entries that this node has missed.
    pub(super) async fn catch_up(&self) {
        self.metadata_service.catch_up().await;
    }

    pub(super) async fn latest_metadata(&self) -> Arc<Metadata> {
        self.catch_up().await;
        self.context.current_metadata()
    }

    /// Returns whether this node does the work that is not divided by range. See [`crate::context::peers::Peers::leads_jobs`].
    pub(super) fn is_leader(&self) -> bool {
        let metadata = self.context.current_metadata();
        let owners = metadata
            .nodes
            .values()
            .filter(|node| node.state.owns_ranges());
        self.context
            .peers
            .leads_jobs(&metadata, owners.map(|node| node.host_id))
    }

    pub(super) fn is_owner(&self) -> bool {
        let metadata = self.context.current_metadata();
        metadata
            .nodes
            .get(&self.context.me())
            .is_some_and(|node| node.state.owns_ranges())
    }

    pub(super) fn now_secs(&self) -> u32 {
        let context = &self.context;
        context
            .clock
            .cluster_time()
            .unwrap_or_else(|| context.clock.now_in_seconds())
            .0
    }

    /// Reads the wall clock, by which the commit log dates its records. The archiver notices a wrong one.
    pub(super) fn wall_secs(&self) -> u32 {
        (self.context.world.unix_micros() / 1_000_000) as u32
    }

    pub(super) async fn commit(&self, change: BackupChange) -> Result<Change, BackupError> {
        let committed = self.metadata_service.commit(Transformation::Backup(change));
        Ok(committed.await?.0)
    }

    pub(super) fn new_job(&self, task: Task) -> Job {
        Job {
            task,
            started_secs: self.now_secs(),
            is_scheduled: false,
            is_paused: false,
        }
    }

    pub(super) fn start_of(&self, task: Task) -> BackupChange {
        BackupChange::StartJob {
            job: Arc::new(self.new_job(task)),
            failure: None,
        }
    }

    pub(super) async fn start(&self, change: BackupChange) -> Result<Epoch, BackupError> {
        match self.commit(change).await? {
            Change::JobStarted(job) => Ok(job),
            _ => Err(BackupError::Interrupted),
        }
    }

    pub(super) async fn finish_job(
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
}
