//! Uploads this node's commit log while the archive is on. Writes never wait for it.
//!
//! # Invariants
//!
//! * **AR1** An object starts where another ends only if this node has acknowledged no write in between. After any loss,
//!   the archive continues from the current end of the log, which leaves a visible gap.

use super::archive_cursor::Cursor;
use super::job_log::JobLog;
use super::progress::LOG_INTERVAL;
use super::repositories::Repositories;
use super::timelines::Timelines;
use super::{BackupError, RETRY_PAUSE};
use crate::World;
use crate::context::NodeContext;
use crate::membership::metadata_log::MetadataService;
use crate::services::repair::session::RangeComparer;
use bytes::Bytes;
use futures_util::future::select;
use quorate_backup::{LogBuilder, LogName, LogPoint, REPLAY_MARGIN_SECS};
use quorate_cluster::{Archive, Level, Metadata, TimelineId, batches_table_id, markers_table_id};
use quorate_data::Mutation;
use quorate_engine::LogRecord;
use quorate_engine::prelude::*;
use quorate_repository::{Repository, RepositoryAccess};
use quorate_types::sync::lock;
use quorate_types::{Epoch, Monotonic, TableId};
use std::convert::Infallible;
use std::pin::pin;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

/// An object is uploaded when it spans this much time or this much of the log.
const OBJECT_SECS: u32 = 30;
const OBJECT_BYTES: usize = 8 << 20;

/// The interval at which the log is read.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The longest wait for a requested upload within one call.
pub(super) const FLUSH_TIMEOUT: Duration = Duration::from_secs(6);

/// The state of this node's archive.
#[derive(Debug, Clone, Default)]
pub(crate) struct ArchiveState {
    /// The time of the oldest write that may still be waiting for its upload.
    pub(crate) pending_since_secs: Option<u32>,
    /// The number of gaps since this node started.
    pub(crate) gaps: u64,
    /// The end of the last object that was uploaded since then.
    pub(super) archived_secs: Option<u32>,
    /// The timeline of that object.
    timeline: Option<TimelineId>,
    /// On the node that monitors the archive, the latest time that can be restored.
    pub(crate) restorable_secs: Option<u32>,
    /// The time up to which the log should be uploaded without delay.
    wanted_secs: u32,
    pub(super) obstacle: String,
    /// Alive during the first attempt of an upload. Unlike a flag, it also ends if the archiver is cancelled.
    upload: Weak<()>,
}

impl ArchiveState {
    /// Returns whether an upload is in progress and has not failed. The store fails one that stalls.
    pub(super) fn is_uploading(&self) -> bool {
        self.upload.strong_count() > 0
    }
}

/// The reason why the archive cannot continue where it ended.
struct Gap(&'static str);

struct Archiver<'a, W: World> {
    service: &'a ArchiveService<W>,
    archive: &'a Archive,
    /// The losses of writes that precede the current object.
    losses: u64,
    last_logged: Option<Monotonic>,
    cursor: Cursor,
    /// Kept until an upload fails, because it caches connections and temporary credentials.
    access: Option<RepositoryAccess>,
}

/// Archives this node's commit log.
pub(crate) struct ArchiveService<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    comparer: Arc<RangeComparer<W>>,
    log: Arc<JobLog<W>>,
    timelines: Arc<Timelines<W>>,
    repositories: Arc<Repositories<W>>,
    state: Mutex<ArchiveState>,
}

impl<W: World> ArchiveService<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        comparer: &Arc<RangeComparer<W>>,
        log: &Arc<JobLog<W>>,
        timelines: &Arc<Timelines<W>>,
        repositories: &Arc<Repositories<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            comparer: comparer.clone(),
            log: log.clone(),
            timelines: timelines.clone(),
            repositories: repositories.clone(),
            state: Mutex::default(),
        })
    }

    /// Runs until the node stops.
    pub(crate) async fn archive_log(self: Arc<Self>) {
        let since = |metadata: &Metadata| {
            metadata
                .backups
                .archive
                .as_ref()
                .map(|archive| archive.since)
        };
        loop {
            let metadata = self.context.current_metadata();
            let changed = self.log.until(|now| since(now) != since(&metadata));
            if let Some(archive) = &metadata.backups.archive {
                let archiver = Archiver {
                    service: &self,
                    archive,
                    losses: 0,
                    last_logged: None,
                    cursor: Cursor::load(&self.context.world),
                    access: None,
                };
                select(pin!(changed), Box::pin(archiver.run())).await;
                let gaps = self.archive_state().gaps;
                *lock(&self.state) = ArchiveState {
                    gaps,
                    ..ArchiveState::default()
                };
                // No later object will show that this run's last ones are not from another copy of the cluster.
                self.timelines.end_run();
                if let Err(error) = self.timelines.begin_run().await {
                    tracing::warn!(%error, "failed to record the end of this node's commit log archive; will retry");
                }
            } else {
                self.context.engine().hold_log(None);
                changed.await;
            }
        }
    }

    pub(crate) fn archive_state(&self) -> ArchiveState {
        lock(&self.state).clone()
    }

    /// Returns whether another node has begun a run since the last upload. The next upload then shows that this node
    /// is still part of the same copy of the cluster.
    fn is_on_old_timeline(&self) -> bool {
        let timeline = self.context.current_metadata().lineage.last_run();
        lock(&self.state).timeline != timeline
    }

    /// Has the log uploaded up to a time, and waits for that for at most [`FLUSH_TIMEOUT`].
    pub(super) async fn flush_archive(&self, until_secs: u32) {
        let (context, begun) = (&self.context, self.context.now());
        while until_secs > 0
            && (self.archive_state().archived_secs < Some(until_secs) || self.is_on_old_timeline())
            && context.now().since(begun) < FLUSH_TIMEOUT
        {
            lock(&self.state).wanted_secs = until_secs;
            context.world.sleep(POLL_INTERVAL / 5).await;
        }
    }

    pub(super) fn count_gap(&self) {
        lock(&self.state).gaps += 1;
    }

    /// Records the latest time that can be restored, or `None` if this node does not monitor the archive.
    pub(super) fn set_restorable_secs(&self, secs: Option<u32>) {
        lock(&self.state).restorable_secs = secs;
    }

    /// Records that time, unless one is known.
    pub(super) fn assume_restorable_secs(&self, secs: u32) {
        lock(&self.state).restorable_secs.get_or_insert(secs);
    }
}

impl<W: World> Archiver<'_, W> {
    fn context(&self) -> &Arc<NodeContext<W>> {
        &self.service.context
    }

    async fn run(mut self) {
        let mut saved = if self.cursor.since == self.archive.since {
            self.cursor.next
        } else {
            None
        };
        lock(&self.service.state).pending_since_secs =
            Some(saved.map_or(self.service.log.wall_secs(), |saved| saved.secs));
        loop {
            match self.begin(saved).await {
                Ok(from) => {
                    let Err(Gap(reason)) = self.follow(from).await;
                    tracing::warn!(reason, "this node's commit log archive has a gap");
                    self.service.count_gap();
                    self.service.timelines.end_run();
                    saved = None;
                }
                Err(error) => self.wait(&error).await,
            }
        }
    }

    /// Logs the current catalog, which a crash may have prevented, and returns the point from which to archive.
    async fn begin(&mut self, saved: Option<LogPoint>) -> Result<LogPoint, BackupError> {
        let context = &self.service.context;
        if saved.is_none() {
            // After a restart, the records that have caused the gap might look valid.
            self.cursor.since = Epoch::NONE;
            self.cursor.persist(&context.world).await?;
            while context.clock.cluster_time().is_none() {
                context.world.sleep(POLL_INTERVAL / 5).await;
            }
            self.check_sole_process()
                .and(self.check_clock(0))
                .map_err(|Gap(reason)| BackupError::Unavailable(reason.to_owned()))?;
            self.losses = context.fence.losses();
        }
        context.engine().hold_log(Some(0));
        let (position, is_owner) = {
            let _log = self.service.metadata_service.log().lock().await;
            (
                context
                    .engine()
                    .log_catalog(context.current_metadata().archive_catalog().encode())
                    .await?,
                self.service.log.is_owner(),
            )
        };
        // A new node has missed nothing, even if its bootstrap ends within this second.
        let secs = self
            .service
            .log
            .wall_secs()
            .saturating_sub(u32::from(!is_owner));
        let from = saved.unwrap_or(LogPoint { secs, position });
        self.save_cursor(from).await?;
        Ok(from)
    }

    /// Reads and uploads the log until there is a gap.
    async fn follow(&mut self, from: LogPoint) -> Result<Infallible, Gap> {
        let (context, state) = (&self.service.context, &self.service.state);
        let (mut object, mut bytes, mut read_at) = (LogBuilder::new(context.me(), from), 0, None);
        let service = self.service;
        let mut last_catalog = Epoch::NONE;
        let is_due = |object: &LogBuilder, secs: u32| {
            let is_on_old_timeline = service.is_on_old_timeline();
            let (from, state) = (object.name().from.secs, lock(state));
            secs >= from.saturating_add(OBJECT_SECS)
                || secs > from && is_on_old_timeline
                || secs > from
                    && secs >= state.wanted_secs
                    && state.archived_secs < Some(state.wanted_secs)
        };
        loop {
            self.check(&object)?;
            let progress = Some((context.engine().log_position(), context.epoch()));
            let is_idle = read_at == progress
                && !object.has_catalog()
                && !is_due(&object, self.service.log.wall_secs());
            // A node learns whether it has lost writes before it serves clients.
            if is_idle || self.service.log.is_owner() && !context.status.is_serving() {
                context.world.sleep(POLL_INTERVAL).await;
                continue;
            }
            let page = match context.engine().read_log(object.name().to.position).await {
                Ok(page) => page.ok_or(Gap(
                    "part of the commit log was deleted or corrupted before its upload",
                ))?,
                Err(error) => {
                    self.wait(&error.into()).await;
                    continue;
                }
            };
            // In this order, either the flag or the metadata shows every backup whose start is in the page.
            let replica = service.comparer.replica();
            let is_backing_up = replica.catalog_log.holds_tombstones();
            let metadata = context.current_metadata();
            for (record, after) in page.records {
                let ends_second =
                    matches!(record, LogRecord::Clock(secs) if secs > object.name().to.secs);
                // The names of the objects then tell a replay which writes precede the backup, even within a second.
                let may_start_backup = matches!(record, LogRecord::Catalog(_))
                    && metadata.level >= Level::BACKUP_STARTS
                    && (is_backing_up || has_job_after(&metadata, last_catalog));
                if bytes >= OBJECT_BYTES
                    || ends_second && object.has_catalog()
                    || may_start_backup && bytes > 0
                {
                    self.upload(&mut object).await?;
                    bytes = 0;
                }
                bytes += self.add(&metadata, &mut object, record)?;
                object.advance(after);
                last_catalog = last_catalog.max(object.name().catalog);
            }
            if page.is_last {
                read_at = progress;
                if is_due(&object, object.name().to.secs) {
                    self.upload(&mut object).await?;
                    bytes = 0;
                }
                context.world.sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Adds a record to an object, unless no restore needs it. Returns the size of a mutation.
    fn add(
        &self,
        metadata: &Metadata,
        object: &mut LogBuilder,
        record: LogRecord,
    ) -> Result<usize, Gap> {
        match record {
            LogRecord::Clock(secs)
                if secs < object.name().to.secs.saturating_sub(REPLAY_MARGIN_SECS)
                    || secs
                        > self
                            .service
                            .log
                            .wall_secs()
                            .saturating_add(REPLAY_MARGIN_SECS) =>
            {
                return Err(Gap("this node's clock has jumped"));
            }
            LogRecord::Clock(secs) => object.set_clock(secs),
            LogRecord::Catalog(bytes) => {
                let catalog = Metadata::decode(&bytes)
                    .map_err(|_| Gap("a schema in the commit log is corrupt"))?;
                object.set_catalog(bytes, &catalog);
                // If this node has just left the cluster, it will soon be stopped.
                lock(&self.service.state).wanted_secs = object.name().to.secs.saturating_add(1);
            }
            LogRecord::Mutation(bytes) => {
                let (id, key, _) = Mutation::peek(&bytes)
                    .map_err(|_| Gap("a mutation in the commit log is corrupt"))?;
                if id != batches_table_id()
                    && id != markers_table_id()
                    && !id.is_feed_log()
                    // Only the release of published changes has no partition.
                    && !key.is_empty()
                    && !is_written_by_restore(metadata, id, &bytes)
                    && metadata
                        .table_by_id(id)
                        .is_none_or(|table| table.view.is_none())
                {
                    object.add_mutation(&bytes);
                }
                return Ok(bytes.len());
            }
        }
        Ok(0)
    }

    /// **AR1**
    fn check(&self, object: &LogBuilder) -> Result<(), Gap> {
        if self.context().fence.losses() != self.losses {
            Err(Gap("this node has lost writes"))
        } else if self
            .service
            .comparer
            .replica()
            .catalog_log
            .take_missing_catalog()
        {
            Err(Gap("a schema change could not be logged"))
        } else {
            self.check_sole_process()?;
            self.check_clock(object.name().to.secs)
        }
    }

    /// Fails while a clone of this node runs. This log lacks the clone's writes, so it must show a gap.
    fn check_sole_process(&self) -> Result<(), Gap> {
        if self.context().gossip().is_superseded() {
            return Err(Gap("another process is running with this node's host ID"));
        }
        Ok(())
    }

    /// A clock that is behind would date a harmful write before the time to restore.
    fn check_clock(&self, last_secs: u32) -> Result<(), Gap> {
        if self.context().clock.is_within(REPLAY_MARGIN_SECS) == Some(false)
            || last_secs.saturating_sub(self.service.log.wall_secs()) > REPLAY_MARGIN_SECS
        {
            return Err(Gap(
                "this node's clock has jumped, or differs from the others by more than a minute",
            ));
        }
        Ok(())
    }

    /// Finishes an object and uploads it, however long that takes.
    async fn upload(&mut self, object: &mut LogBuilder) -> Result<(), Gap> {
        self.check(object)?;
        let (name, content) = object.finish();
        let upload = Arc::new(());
        lock(&self.service.state).upload = Arc::downgrade(&upload);
        while let Err(error) = self.store(&name, content.clone()).await {
            lock(&self.service.state).upload = Weak::new();
            self.wait(&error).await;
        }
        let mut state = lock(&self.service.state);
        state.archived_secs = Some(name.to.secs);
        state.obstacle.clear();
        Ok(())
    }

    async fn store(&mut self, name: &LogName, content: Bytes) -> Result<(), BackupError> {
        let access = self.access.take().map_or_else(
            || self.service.repositories.access(&self.archive.repository),
            Ok,
        )?;
        // Opening notices a directory that is no longer mounted, and a repository that another cluster has adopted.
        let (repository, cluster) = (
            Repository::open(access.clone()).await?,
            self.context().current_metadata().cluster_id,
        );
        repository.check_owner(cluster)?;
        let origin = self
            .service
            .repositories
            .announce(&self.archive.repository, &repository)
            .await?;
        repository
            .write_log(cluster, &LogName { origin, ..*name }, content)
            .await?;
        self.cursor.uploaded = Some(name.to);
        lock(&self.service.state).timeline = origin.map(|origin| origin.timeline);
        self.access = Some(access);
        self.save_cursor(name.to).await
    }

    /// Records the start of the next object, and releases the log before it.
    async fn save_cursor(&mut self, point: LogPoint) -> Result<(), BackupError> {
        self.cursor.since = self.archive.since;
        self.cursor.next = Some(point);
        self.cursor.persist(&self.context().world).await?;
        self.context().engine().hold_log(Some(point.position));
        lock(&self.service.state).pending_since_secs = Some(point.secs);
        Ok(())
    }

    async fn wait(&mut self, error: &BackupError) {
        let context = &self.service.context;
        lock(&self.service.state).obstacle = error.to_string();
        if self
            .last_logged
            .is_none_or(|last| context.now().since(last) >= LOG_INTERVAL)
        {
            self.last_logged = Some(context.now());
            tracing::warn!(%error, "failed to archive the commit log; will retry");
        }
        context.world.sleep(RETRY_PAUSE).await;
    }
}

/// Returns whether a running or finished job started after an epoch.
fn has_job_after(metadata: &Metadata, epoch: Epoch) -> bool {
    let backups = &metadata.backups;
    let mut jobs = backups.jobs.keys().chain(backups.history.keys());
    jobs.any(|job| *job > epoch)
}

/// Returns whether a mutation fills a staging table. No replay can use it, because a restored table needs a new backup.
fn is_written_by_restore(metadata: &Metadata, table: TableId, mutation: &Bytes) -> bool {
    let backups = &metadata.backups;
    let is_staging = backups
        .restore()
        .is_some_and(|(.., state)| state.tables.iter().any(|staging| staging.id == table));
    // The table may have been published since. Clients write to it only at later epochs.
    let last_epoch = if is_staging {
        Some(metadata.epoch)
    } else {
        backups
            .archive
            .as_ref()
            .and_then(|archive| archive.restored.get(&table).copied())
    };
    last_epoch.is_some_and(|last| {
        Mutation::decode(mutation.clone()).is_ok_and(|mutation| mutation.epoch <= last)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::fence::Cause;
    use crate::testing::with_nodes;

    #[test]
    fn object_is_not_continued_after_a_loss_of_writes() {
        with_nodes(1, async |cluster| {
            let node = cluster.node(1);
            let archive = Archive {
                repository: "main".to_owned(),
                since: Epoch(1),
                keep_secs: 1,
                created: [].into(),
                restored: [].into(),
            };
            let archiver = Archiver {
                service: node.backups().archive.as_ref(),
                archive: &archive,
                losses: node.context().fence.losses(),
                last_logged: None,
                cursor: Cursor::default(),
                access: None,
            };
            let secs = node.backups().log.wall_secs();
            let object = LogBuilder::new(node.me(), LogPoint { secs, position: 0 });
            let gap = || archiver.check(&object).err().map(|Gap(reason)| reason);
            assert_eq!(gap(), None);
            let cause = Cause::LostWrites("test".to_owned());
            node.context().fence.raise(cause);
            assert_eq!(gap(), Some("this node has lost writes"), "AR1");
        });
    }
}
