//! Measures the latest time that can be restored, and starts a backup when the commit log archive no longer continues
//! the last one. Only the first live node acts.

use super::BackupError;
use super::archive::ArchiveService;
use super::archive_reader::{ArchiveReader, Limit, catalog_of};
use super::job_log::JobLog;
use super::repositories::Repositories;
use super::status::StatusService;
use crate::World;
use crate::context::NodeContext;
use quorate_backup::{Manifest, Summary, is_covered};
use quorate_cluster::{Archive, BackupChange, Change, Level, Metadata, Selection};
use quorate_repository::Repository;
use quorate_types::Monotonic;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval of checks while no job ends and no node restarts. Each check lists the archive.
const CHECK_INTERVAL: Duration = Duration::from_mins(5);
/// A gap must be seen twice, this far apart, because a listing can miss the objects that are written meanwhile.
const CONFIRMATION_DELAY: Duration = Duration::from_secs(3);
/// The shortest and the longest pause between backups that do not close the gap.
const BACKOFF_MIN: Duration = Duration::from_secs(10);
const BACKOFF_MAX: Duration = Duration::from_hours(1);

/// The tables whose latest writes cannot be restored without a new backup.
struct Lapse {
    scope: Selection,
    limit: Limit,
    /// Whether the last backup is from before the archive was turned on.
    precedes_archive: bool,
}

pub(super) struct Monitor<'a, W: World> {
    context: &'a NodeContext<W>,
    log: &'a JobLog<W>,
    repositories: &'a Repositories<W>,
    archive: &'a ArchiveService<W>,
    status: &'a StatusService<W>,
    /// The scope of each backup that has been read, or `None` if another cluster took it or it lacks a datacenter.
    scopes: BTreeMap<String, Option<Selection>>,
    /// The backups whose scope no later one covers, without their parts.
    bases: BTreeMap<String, Manifest>,
    lapsed_at: Option<Monotonic>,
    retry_at: Monotonic,
    backoff: Duration,
}

impl<'a, W: World> Monitor<'a, W> {
    pub(super) fn new(
        context: &'a NodeContext<W>,
        log: &'a JobLog<W>,
        repositories: &'a Repositories<W>,
        archive: &'a ArchiveService<W>,
        status: &'a StatusService<W>,
    ) -> Self {
        Self {
            context,
            log,
            repositories,
            archive,
            status,
            scopes: BTreeMap::new(),
            bases: BTreeMap::new(),
            lapsed_at: None,
            retry_at: context.now(),
            backoff: BACKOFF_MIN,
        }
    }

    /// Runs until the node stops.
    pub(super) async fn run(mut self) {
        let context = self.context;
        let mut checked_events = None;
        let mut check_at = context.now();
        loop {
            self.log.until(|now| now.backups.archive.is_some()).await;
            context.world.sleep(POLL_INTERVAL).await;
            let metadata = context.current_metadata();
            let archive = match &metadata.backups.archive {
                Some(archive) if self.log.is_leader() && context.status.is_serving() => archive,
                _ => {
                    self.archive.set_restorable_secs(None);
                    checked_events = None;
                    continue;
                }
            };
            let finished_jobs: Vec<_> = metadata.backups.history.keys().copied().collect();
            let events = Some((archive.since, metadata.lineage.last_run(), finished_jobs));
            if events == checked_events && context.now() < check_at {
                continue;
            }
            checked_events = events;
            // The metric must grow even if there is no backup, or if no check ever succeeds.
            let now_secs = self.log.now_secs();
            self.archive.assume_restorable_secs(now_secs);
            check_at = self.check(&metadata, archive).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "failed to check that the commit log archive can be restored; will retry");
                context.now().after(CHECK_INTERVAL / 10)
            });
        }
    }

    /// Returns the time of the next check.
    async fn check(
        &mut self,
        metadata: &Metadata,
        archive: &Archive,
    ) -> Result<Monotonic, BackupError> {
        let lapse = self.measure(metadata, archive).await?;
        let now = self.context.now();
        let Some(lapse) = lapse else {
            self.lapsed_at = None;
            self.retry_at = now;
            self.backoff = BACKOFF_MIN;
            return Ok(now.after(CHECK_INTERVAL));
        };
        // An operator who has just turned the archive on is about to take a backup.
        let delay = if lapse.precedes_archive {
            CHECK_INTERVAL
        } else {
            CONFIRMATION_DELAY
        };
        let start_at = self
            .lapsed_at
            .get_or_insert(now)
            .after(delay)
            .max(self.retry_at);
        if now < start_at {
            return Ok(start_at);
        }
        if metadata.level >= Level::TIMELINES && metadata.backups.jobs.is_empty() {
            // A backup may have closed the gap during this check.
            if self.context.current_metadata().lineage.head() != metadata.lineage.head() {
                return Ok(now);
            }
            let (backup, task) = self
                .repositories
                .new_backup(&archive.repository, lapse.scope);
            self.repositories
                .begin_backup(&archive.repository, &backup)
                .await?;
            let job = Arc::new(self.log.new_job(task));
            if self.log.commit(BackupChange::CloseGap { job }).await? != Change::None {
                tracing::warn!(backup, reason = %lapse.limit, "started a backup, because recent times cannot be restored");
                if matches!(lapse.limit, Limit::Gap(_)) && !lapse.precedes_archive {
                    self.archive.count_gap();
                }
                self.retry_at = now.after(self.backoff);
                self.backoff = BACKOFF_MAX.min(self.backoff * 4);
            }
        }
        Ok(now.after(CHECK_INTERVAL))
    }

    /// Updates the metric, and returns the lapse of the oldest backup that has one, whose scope is the widest.
    async fn measure(
        &mut self,
        metadata: &Metadata,
        archive: &Archive,
    ) -> Result<Option<Lapse>, BackupError> {
        self.status
            .flush_nodes(&archive.repository, self.log.now_secs().saturating_add(1))
            .await;
        let repository = self.repositories.republish(&archive.repository).await?;
        let damaged = self.find_bases(metadata, &repository).await?;
        let mut reader = ArchiveReader::new(&repository);
        let mut times = Vec::new();
        let mut lapse = None;
        for manifest in self.bases.values() {
            let scope = Selection::of_text(&manifest.header.scope);
            if !is_in_use(metadata, &scope) {
                continue;
            }
            let reach = reader.reach(manifest).await?;
            times.push(reach.until_secs.unwrap_or(manifest.header.started_secs));
            if let Some(limit) = reach.limit {
                let precedes_archive = catalog_of(manifest)?.epoch < archive.since;
                lapse.get_or_insert(Lapse {
                    scope,
                    limit,
                    precedes_archive,
                });
            }
        }
        for backup in damaged {
            times.push(backup.started_secs);
            lapse.get_or_insert(Lapse {
                scope: backup.scope,
                limit: Limit::Damaged(backup.id),
                precedes_archive: false,
            });
        }
        if let Some(secs) = times.into_iter().min() {
            self.archive.set_restorable_secs(Some(secs));
        }
        Ok(lapse)
    }

    /// Updates the bases, and returns the damaged backups whose place none of them can take.
    async fn find_bases(
        &mut self,
        metadata: &Metadata,
        repository: &Repository,
    ) -> Result<Vec<Summary>, BackupError> {
        let ids = repository.backup_ids().await?;
        self.scopes.retain(|id, _| ids.binary_search(id).is_ok());
        let mut previous = std::mem::take(&mut self.bases);
        let damage = repository.damage().await?;
        if !damage.0.is_empty() {
            // The cached manifests lack their chunks.
            previous.clear();
        }
        let mut damaged = Vec::new();
        let mut newer_scopes: Vec<Selection> = Vec::new();
        for id in ids.into_iter().rev() {
            let is_base = |scope: &Selection| !newer_scopes.iter().any(|newer| newer.covers(scope));
            if !is_base(&Selection::default())
                || self
                    .scopes
                    .get(&id)
                    .is_some_and(|scope| !scope.as_ref().is_some_and(is_base))
            {
                continue;
            }
            let mut manifest = match previous.remove(&id) {
                Some(manifest) => manifest,
                None => match repository.manifest(&id).await {
                    Err(error) if error.is_bad_object() => continue,
                    read => read?,
                },
            };
            let is_eligible = catalog_of(&manifest)?.cluster_id == metadata.cluster_id
                && manifest.header.has_read(&[]);
            let scope = is_eligible.then(|| Selection::of_text(&manifest.header.scope));
            self.scopes.insert(id.clone(), scope.clone());
            if let Some(scope) = scope.filter(is_base) {
                if !damage.tables_of(&manifest).is_empty() {
                    damaged.push(Summary::new(&id, &manifest, &damage));
                    continue;
                }
                for table in &mut manifest.tables {
                    table.parts = Vec::new();
                }
                newer_scopes.push(scope);
                self.bases.insert(id, manifest);
            }
        }
        damaged.retain(|backup| {
            is_in_use(metadata, &backup.scope) && !is_covered(&newer_scopes, &backup.scope)
        });
        Ok(damaged)
    }
}

/// Returns false for a keyspace or table that has nothing left to protect.
fn is_in_use(metadata: &Metadata, scope: &Selection) -> bool {
    *scope == Selection::default()
        || metadata
            .keyspaces
            .base_tables()
            .any(|table| scope.includes(&table.keyspace, &table.name))
}
