//! Collects the state of snapshots and jobs from all nodes, for the admin API.

use super::BackupError;
use super::archive::{ArchiveService, FLUSH_TIMEOUT};
use super::job_log::JobLog;
use super::progress::Progress;
use crate::World;
use crate::context::NodeContext;
use crate::services::repair::session::RangeComparer;
use futures_util::future::join_all;
use quorate_cluster::{Job, Level, Metadata, RestoreStep, Snapshot, SnapshotCause, Task};
use quorate_engine::prelude::*;
use quorate_internode::{BackupStatus, PeerReply, PeerRequest};
use quorate_types::sync::lock;
use quorate_types::{Deadline, Epoch, HostId, Monotonic, ProtocolBug, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The timeout for a peer's status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// The most flushes for one command. A node that restarts all the time would otherwise hold it up forever.
const FLUSHES_MAX: u32 = 8;

/// A snapshot and its presence on the nodes.
#[derive(Debug, Clone)]
pub struct SnapshotStatus {
    /// The snapshot.
    pub snapshot: Arc<Snapshot>,
    /// Its creation time in seconds since 1970, which is provisional for up to a minute.
    pub created_secs: u32,
    /// The size of its files on the nodes that replied. Live tables may share these files.
    pub bytes: u64,
    /// Whether it can be restored.
    pub state: SnapshotState,
}

/// The completeness of a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SnapshotState {
    /// Enough replicas of every range have it.
    Restorable,
    /// The answer depends on nodes that did not reply.
    Unknown,
    /// Too few replicas of some range have it.
    Partial,
}

/// A running job and its progress on all nodes.
#[derive(Debug, Clone)]
pub struct JobStatus {
    /// The job's ID.
    pub id: Epoch,
    /// The job.
    pub job: Arc<Job>,
    /// The name of the current step of a restore, or empty for other jobs.
    pub step: &'static str,
    /// The finished fraction of that step, from 0 to 1.
    pub fraction: f64,
    /// The bytes processed per second by all nodes.
    pub bytes_per_second: f64,
    /// The time that the slowest node still needs for the step, if known.
    pub time_left: Option<Duration>,
    /// The reasons why nodes cannot proceed.
    pub obstacles: Vec<String>,
}

/// The status of each node that owns ranges, or `None` if it did not reply.
pub(super) struct NodeReports(pub(super) BTreeMap<HostId, Option<BackupStatus>>);

impl NodeReports {
    /// Returns whether a node has a table of a snapshot, or `None` if it did not reply.
    pub(super) fn has(&self, host: HostId, snapshot: Epoch, table: TableId) -> Option<bool> {
        let Some(status) = self.0.get(&host) else {
            return Some(false);
        };
        let tables = status.as_ref()?.snapshots.get(&snapshot);
        Some(tables.is_some_and(|tables| tables.contains_key(&table)))
    }

    /// Returns the size of a table of a snapshot on all nodes.
    pub(super) fn bytes(&self, snapshot: Epoch, table: TableId) -> u64 {
        let statuses = self.0.values().flatten();
        statuses
            .filter_map(|status| status.snapshots.get(&snapshot)?.get(&table))
            .sum()
    }

    fn state(&self, metadata: &Metadata, epoch: Epoch) -> Result<SnapshotState, BackupError> {
        let catalog = metadata.backups.snapshot_catalog(epoch)?;
        let is_covered = |if_unknown| {
            let mut tables = catalog.keyspaces.base_tables();
            tables.all(|table| {
                catalog
                    .catch_up
                    .is_covered(catalog.topology(), table.id, |host| {
                        self.has(host, epoch, table.id).unwrap_or(if_unknown)
                    })
            })
        };
        Ok(if is_covered(false) {
            SnapshotState::Restorable
        } else if is_covered(true) {
            SnapshotState::Unknown
        } else {
            SnapshotState::Partial
        })
    }
}

/// Reports this node's snapshots, jobs and archive, and collects the reports of the other nodes.
pub(crate) struct StatusService<W: World> {
    context: Arc<NodeContext<W>>,
    comparer: Arc<RangeComparer<W>>,
    log: Arc<JobLog<W>>,
    archive: Arc<ArchiveService<W>>,
    /// The jobs for which a task is running.
    running: Mutex<BTreeMap<Epoch, Arc<Progress>>>,
    /// The times at which this node learned of the snapshots that have no creation time yet.
    undated: Mutex<BTreeMap<Epoch, Monotonic>>,
}

impl<W: World> StatusService<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        comparer: &Arc<RangeComparer<W>>,
        log: &Arc<JobLog<W>>,
        archive: &Arc<ArchiveService<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            comparer: comparer.clone(),
            log: log.clone(),
            archive: archive.clone(),
            running: Mutex::default(),
            undated: Mutex::default(),
        })
    }

    /// Calls `start` with the progress of a job, unless the job is tracked already.
    pub(super) fn track_job(&self, id: Epoch, start: impl FnOnce(Arc<Progress>)) {
        lock(&self.running).entry(id).or_insert_with(|| {
            let progress = Arc::new(Progress::new(id, self.context.now()));
            start(progress.clone());
            progress
        });
    }

    pub(super) fn forget_job(&self, id: Epoch) {
        lock(&self.running).remove(&id);
    }

    pub(super) fn note_undated_snapshots(&self, metadata: &Metadata) {
        let mut undated = lock(&self.undated);
        let snapshots = metadata.backups.snapshots.iter();
        let epochs = snapshots.filter(|(_, snapshot)| snapshot.created_secs.is_none());
        let seen = |epoch| {
            undated
                .get(epoch)
                .copied()
                .unwrap_or_else(|| self.context.now())
        };
        *undated = epochs.map(|(epoch, _)| (*epoch, seen(epoch))).collect();
    }

    /// Returns the times at which this node learned of the snapshots that have no creation time yet.
    pub(super) fn provisional_dates(&self) -> BTreeMap<Epoch, u32> {
        let (now, now_secs) = (self.context.now(), self.log.now_secs());
        let undated = lock(&self.undated);
        let dated = undated.iter().map(|(epoch, seen)| {
            (
                *epoch,
                now_secs.saturating_sub(now.since(*seen).as_secs() as u32),
            )
        });
        dated.collect()
    }

    /// Returns the state of this node, after it has tried to archive its log up to a time.
    pub(crate) async fn local_status(&self, archive_until_secs: u32) -> BackupStatus {
        self.archive.flush_archive(archive_until_secs).await;
        let archive = self.archive.archive_state();
        let stored = self.context.engine().stored_snapshots().into_iter();
        let mut snapshots = stored
            .map(|snapshot| (snapshot.epoch, snapshot.tables))
            .collect();
        let copies = &self.comparer.replica().snapshot_copies;
        copies.amend_report(&mut snapshots);
        let now = self.context.now();
        BackupStatus {
            archived_secs: archive.archived_secs,
            is_archiving: archive.is_uploading()
                && self.context.current_metadata().level >= Level::ARCHIVE_UPLOADS,
            archive_obstacle: archive.obstacle,
            snapshots,
            jobs: lock(&self.running)
                .values()
                .map(|progress| progress.report(now))
                .collect(),
        }
    }

    pub(super) async fn ask_nodes(&self, metadata: &Metadata) -> NodeReports {
        self.ask_nodes_to_archive(metadata, 0).await
    }

    pub(super) async fn ask_nodes_to_archive(
        &self,
        metadata: &Metadata,
        until_secs: u32,
    ) -> NodeReports {
        let timeout = STATUS_TIMEOUT + FLUSH_TIMEOUT * u32::from(until_secs > 0);
        loop {
            let reports = self.ask_nodes_within(metadata, until_secs, timeout).await;
            // On a slow link, an upload outlasts many calls.
            let is_behind = |status: &BackupStatus| {
                status.is_archiving && status.archived_secs < Some(until_secs)
            };
            if until_secs == 0 || !reports.0.values().flatten().any(is_behind) {
                return reports;
            }
        }
    }

    async fn ask_nodes_within(
        &self,
        metadata: &Metadata,
        until_secs: u32,
        timeout: Duration,
    ) -> NodeReports {
        let (context, epoch) = (&self.context, metadata.epoch);
        let deadline = Deadline(context.now().after(timeout));
        let owners = metadata
            .nodes
            .values()
            .filter(|node| node.state.owns_ranges());
        let hosts: Vec<HostId> = owners.map(|node| node.host_id).collect();
        let asked = hosts.into_iter().map(|host| async move {
            if host == context.me() {
                return (host, Some(self.local_status(until_secs).await));
            }
            // A request to archive is worth waiting for.
            if context.is_peer_up(host)
                && (until_secs > 0 || !context.silence.is_hung(host))
                && let Ok(PeerReply::BackupStatus(status)) = context
                    .calls
                    .ask_peer(host, PeerRequest::BackupStatus(epoch, until_secs), deadline)
                    .await
            {
                return (host, Some(*status));
            }
            (host, None)
        });
        NodeReports(join_all(asked).await.into_iter().collect())
    }

    /// Returns all snapshots, oldest first. The nodes in `without` count as having left the cluster.
    pub(super) async fn snapshots(
        &self,
        without: &[HostId],
    ) -> Result<Vec<SnapshotStatus>, BackupError> {
        let metadata = self.context.current_metadata();
        // Below format level 4 there are none, and the peers may not know the request.
        if metadata.backups.snapshots.is_empty() {
            return Ok(Vec::new());
        }
        let mut reports = self.ask_nodes(&metadata).await;
        let skipped = self.skipped_snapshots(&metadata, &reports);
        reports.0.retain(|host, _| !without.contains(host));
        let dates = self.provisional_dates();
        let statuses = metadata
            .backups
            .snapshots
            .iter()
            .filter(|(epoch, _)| !skipped.contains(epoch))
            .map(|(epoch, snapshot)| {
                Ok(SnapshotStatus {
                    snapshot: snapshot.clone(),
                    created_secs: snapshot
                        .created_secs
                        .or(dates.get(epoch).copied())
                        .unwrap_or_else(|| self.log.now_secs()),
                    bytes: snapshot
                        .tables
                        .iter()
                        .map(|table| reports.bytes(*epoch, table.id))
                        .sum(),
                    state: reports.state(&metadata, *epoch)?,
                })
            });
        statuses.collect()
    }

    /// Returns a warning if a finished restore has replaced tables, and too few replicas have their snapshot.
    pub(super) async fn replace_warning(&self, metadata: &Metadata, job: Epoch) -> Option<String> {
        let backups = &metadata.backups;
        let (&epoch, snapshot) = backups
            .snapshots
            .range(job..)
            .find(|(_, snapshot)| snapshot.cause == SnapshotCause::Replace)?;
        // Only one restore runs at a time, so the last one that started before the snapshot has taken it.
        let (&restore, _) = backups
            .history
            .range(..epoch)
            .rfind(|(_, finished)| finished.kind == "restore")?;
        if restore != job {
            return None;
        }
        let state = self.ask_nodes(metadata).await.state(metadata, epoch).ok()?;
        (state == SnapshotState::Partial).then(|| format!(
            "warning: too few replicas have the snapshot {} of the replaced tables, so their former rows may be lost",
            snapshot.name
        ))
    }

    /// Returns the new snapshots for which no node has stored rows because `auto_snapshot` is off. The metadata records
    /// them nevertheless, because it cannot depend on the settings of one node.
    pub(super) fn skipped_snapshots(
        &self,
        metadata: &Metadata,
        reports: &NodeReports,
    ) -> BTreeSet<Epoch> {
        // A silent node may have another setting, and the only copy of the rows.
        let have_all_replied = reports.0.values().all(Option::is_some);
        let skipped = metadata
            .backups
            .snapshots
            .iter()
            .filter(|(epoch, snapshot)| {
                have_all_replied
                    && self.context.config.skips_snapshot(snapshot.cause)
                    && snapshot.created_secs.is_none()
                    && snapshot
                        .tables
                        .iter()
                        .all(|table| reports.bytes(**epoch, table.id) == 0)
                    && matches!(reports.state(metadata, **epoch), Ok(SnapshotState::Partial))
            });
        skipped.map(|(epoch, _)| *epoch).collect()
    }

    /// Returns the progress of the jobs that are running in `metadata`.
    pub(super) async fn running_jobs(&self, metadata: &Metadata) -> Vec<JobStatus> {
        self.running_jobs_within(metadata, STATUS_TIMEOUT).await
    }

    /// Like [`Self::running_jobs`], but waits only `timeout` for the peers.
    pub(crate) async fn running_jobs_within(
        &self,
        metadata: &Metadata,
        timeout: Duration,
    ) -> Vec<JobStatus> {
        if metadata.backups.jobs.is_empty() {
            return Vec::new();
        }
        let reports = self.ask_nodes_within(metadata, 0, timeout).await;
        let jobs = metadata.backups.jobs.iter();
        jobs.map(|(id, job)| self.job_status(metadata, *id, job, &reports))
            .collect()
    }

    fn job_status(
        &self,
        metadata: &Metadata,
        id: Epoch,
        job: &Arc<Job>,
        reports: &NodeReports,
    ) -> JobStatus {
        let mut status = JobStatus {
            id,
            job: job.clone(),
            step: "",
            fraction: 0.0,
            bytes_per_second: 0.0,
            time_left: None,
            obstacles: Vec::new(),
        };
        let (mut done, mut total) = (0, 0);
        for (host, report) in &reports.0 {
            let mut jobs = report.iter().flat_map(|report| &report.jobs);
            let Some(progress) = jobs.find(|progress| progress.job == id) else {
                continue;
            };
            (done, total) = (done + progress.done, total + progress.total);
            if !job.is_paused && progress.done < progress.total {
                status.bytes_per_second +=
                    progress.bytes as f64 / progress.elapsed.as_secs_f64().max(0.1);
                status.time_left = status.time_left.max(progress.time_left);
            }
            if !progress.obstacle.is_empty() {
                status.obstacles.push(format!(
                    "node {}: {}",
                    self.context.cluster.named(*host),
                    progress.obstacle
                ));
            }
        }
        status.fraction = done as f64 / total.max(1) as f64;
        if let Task::Restore { state, .. } = &job.task {
            status.step = match state.step {
                RestoreStep::Loading => "loading",
                RestoreStep::Repairing => "repairing",
                RestoreStep::Cleaning => "cleaning",
            };
            if metadata.movement.is_some() {
                status
                    .obstacles
                    .push("waiting for the range movement to finish".to_owned());
            }
            for host in state
                .waits_for
                .iter()
                .filter(|host| !self.context.is_peer_up(**host))
            {
                let name = self.context.cluster.named(*host);
                let advice = if metadata.level < Level::CATCH_UP {
                    "start, replace or remove it"
                } else {
                    "the restore will continue without it if the others are a majority"
                };
                status
                    .obstacles
                    .push(format!("waiting for node {name}, which is down; {advice}"));
            }
        }
        status
    }

    /// Has all nodes upload their log up to a time, if the repository has the archive.
    pub(super) async fn flush_nodes(&self, repository: &str, until_secs: u32) {
        self.read_flushed(repository, until_secs, || ready(()))
            .await;
    }

    /// Returns the result of `read` after [`Self::flush_nodes`]. If a restarted node has begun its run meanwhile, both are
    /// repeated, because the others must confirm their uploads on that timeline.
    pub(super) async fn read_flushed<F: Future>(
        &self,
        repository: &str,
        until_secs: u32,
        read: impl Fn() -> F,
    ) -> F::Output {
        let mut flushes = 0;
        loop {
            let metadata = self.context.current_metadata();
            if metadata.backups.archive_in(repository).is_none() {
                return read().await;
            }
            self.ask_nodes_to_archive(&metadata, until_secs).await;
            flushes += 1;
            let result = read().await;
            if self.context.current_metadata().lineage.last_run() == metadata.lineage.last_run()
                || flushes == FLUSHES_MAX
                || ProtocolBug::FlushArchiveOnce.is_injected()
            {
                return result;
            }
        }
    }
}
