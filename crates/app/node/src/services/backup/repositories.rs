//! Opens repositories, and stores the cluster's lineage in them.
//!
//! # Invariants
//!
//! * **TML1** A process writes no backup or log object until it has begun a timeline and stored that in the repository.

use super::archive_reader::time;
use super::disk_identity::remember_volume;
use super::job_log::JobLog;
use super::timelines::Timelines;
use super::{BackupError, RETRY_PAUSE};
use crate::World;
use crate::context::NodeContext;
use futures_util::future::select;
use quorate_backup::LogOrigin;
use quorate_cluster::{Level, Metadata, Selection, Task, TimelineId};
use quorate_repository::{ReadAhead, Repository, RepositoryAccess};
use quorate_types::sync::lock;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const RETRY_PAUSE_MAX: Duration = Duration::from_mins(5);
/// The interval at which an idle cluster looks for its copies. Their pruning waits a day for a sign of it.
const COPY_CHECK_INTERVAL: Duration = Duration::from_hours(1);

fn repositories_in_use(metadata: &Metadata) -> BTreeSet<String> {
    let archive = metadata
        .backups
        .archive
        .as_ref()
        .map(|archive| &archive.repository);
    metadata
        .backups
        .repositories
        .keys()
        .chain(archive)
        .cloned()
        .collect()
}

/// The configured repositories, as this copy of the cluster sees them.
pub(super) struct Repositories<W: World> {
    context: Arc<NodeContext<W>>,
    log: Arc<JobLog<W>>,
    timelines: Arc<Timelines<W>>,
    /// The last timeline that this process stored in each repository.
    published: Mutex<BTreeMap<String, Option<TimelineId>>>,
}

impl<W: World> Repositories<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        log: &Arc<JobLog<W>>,
        timelines: &Arc<Timelines<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            log: log.clone(),
            timelines: timelines.clone(),
            published: Mutex::default(),
        })
    }

    pub(super) fn access(&self, name: &str) -> Result<RepositoryAccess, BackupError> {
        let access = self.context.world.repository(name);
        Ok(access.ok_or_else(|| BackupError::UnknownRepository(name.to_owned()))??)
    }

    /// Opens a repository for reading. `NAME@TIMELINE` shows it as another copy of the cluster sees it.
    pub(super) async fn open(&self, name: &str) -> Result<Repository, BackupError> {
        self.open_reading(name, &[]).await
    }

    /// Like [`Self::open`], but also starts the caller's first reads.
    pub(super) async fn open_reading(
        &self,
        name: &str,
        reads: &[ReadAhead<'_>],
    ) -> Result<Repository, BackupError> {
        let (name, timeline) = name
            .split_once('@')
            .map_or((name, None), |(name, timeline)| (name, Some(timeline)));
        let repository = Repository::open(self.access(name)?.reading_ahead(reads))
            .await?
            .following(self.timelines.branch());
        Ok(match timeline {
            Some(timeline) => repository.on_timeline(timeline).await?,
            None => repository,
        })
    }

    /// Opens a repository that this cluster may write to.
    pub(super) async fn open_owned(&self, name: &str) -> Result<Repository, BackupError> {
        let repository = Repository::open(self.access(name)?).await?;
        repository.check_owner(self.context.current_metadata().cluster_id)?;
        self.announce(name, &repository).await?;
        Ok(repository.following(self.timelines.branch()))
    }

    /// Returns the ID and the task of a new backup. IDs sort by their start time.
    pub(super) fn new_backup(&self, repository: &str, selection: Selection) -> (String, Task) {
        let context = &self.context;
        let time = time(self.log.now_secs());
        // The epoch orders the backups that start within one second, and the random part keeps them distinct.
        let (epoch, random) = (context.epoch().0 as u16, context.world.random() as u16);
        let timeline = self
            .timelines
            .new_timeline_id()
            .map_or_default(|id| format!("-{id}"));
        let backup = format!(
            "{}-{epoch:04x}{random:04x}{timeline}",
            time.strftime("%Y%m%dT%H%M%SZ")
        );
        (
            backup.clone(),
            Task::Backup {
                repository: repository.to_owned(),
                backup,
                selection,
                tables: Vec::new(),
                datacenters: Vec::new(),
            },
        )
    }

    /// Writes the marker by which the other nodes check that they see the same repository.
    pub(super) async fn begin_backup(
        &self,
        repository: &str,
        backup: &str,
    ) -> Result<(), BackupError> {
        Ok(self.open_owned(repository).await?.begin(backup).await?)
    }

    /// Prepares for a write to a repository (**TML1**), and returns the origin of new log objects.
    pub(super) async fn announce(
        &self,
        name: &str,
        repository: &Repository,
    ) -> Result<Option<LogOrigin>, BackupError> {
        let Some(run) = self.timelines.begin_run().await? else {
            return Ok(None);
        };
        let branch = self.timelines.committed_branch();
        let head = branch.lineage.head();
        if lock(&self.published).get(name) != Some(&head) {
            repository.publish(&branch).await?;
            lock(&self.published).insert(name.to_owned(), head);
        }
        Ok(Some(LogOrigin {
            run,
            timeline: branch.lineage.last_run().unwrap_or(run),
        }))
    }

    /// Stores the lineage again, in case its object was lost.
    pub(super) async fn republish(&self, name: &str) -> Result<Repository, BackupError> {
        lock(&self.published).remove(name);
        self.open_owned(name).await
    }

    /// Keeps the stored lineage current until the node stops, so that the pruning of a copy sees an idle cluster too.
    pub(super) async fn publish_timelines(&self) {
        let version = |metadata: &Metadata| (metadata.level, metadata.lineage.head());
        let mut pause = RETRY_PAUSE;
        loop {
            self.log
                .until(|now| now.level >= Level::TIMELINES && !repositories_in_use(now).is_empty())
                .await;
            while !self.context.status.is_serving() {
                self.context.world.sleep(RETRY_PAUSE / 5).await;
            }
            let metadata = self.context.current_metadata();
            if metadata.level >= Level::VOLUME_UUIDS {
                remember_volume(&self.context.world).await;
            }
            let mut must_retry = self.timelines.begin_run().await.is_err();
            if self.log.is_leader() {
                for name in repositories_in_use(&metadata) {
                    // The next job or upload reports the error.
                    must_retry |= self.show_to_copies(&name).await.is_err();
                }
            }
            let wait = if must_retry {
                pause
            } else {
                COPY_CHECK_INTERVAL
            };
            pause = if must_retry {
                RETRY_PAUSE_MAX.min(pause * 2)
            } else {
                RETRY_PAUSE
            };
            // A repository that keeps failing must not delay the others.
            let changed = self.log.until(|now| version(now) != version(&metadata));
            select(pin!(changed), pin!(self.context.world.sleep(wait))).await;
        }
    }

    /// Stores the lineage. Begins a timeline if a copy has all of it, and so takes this cluster for its own past.
    async fn show_to_copies(&self, name: &str) -> Result<(), BackupError> {
        let repository = self.open_owned(name).await?;
        let others = repository
            .lineages_beside(&self.timelines.committed_branch())
            .await?;
        let is_overtaken = || {
            let own = self.timelines.committed_branch().lineage.head();
            others.iter().any(|other| {
                other.head() != own && own.is_some_and(|head| other.get(head).is_some())
            })
        };
        if is_overtaken() {
            // This node may merely be behind.
            self.log.catch_up().await;
            if is_overtaken() {
                self.timelines.commit_mark().await?;
            }
        }
        Ok(())
    }
}
