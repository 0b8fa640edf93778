//! Deletes the backups that a retention policy does not keep, and later their objects (**BR2**).

use crate::damage::mark_name;
use crate::error::failed_to;
use crate::repository::{DATA, PARTS, UNREFERENCED, is_prunable};
use crate::{Repository, RepositoryError};
use quorate_backup::{Chunk, Retention, Summary, last_backup_holding_log};
use std::collections::{BTreeMap, BTreeSet};

/// The time for which an unreferenced object is kept. Another cluster may still be restoring its backup.
pub const GRACE_SECS: u32 = 24 * 60 * 60;

/// The time after which a silent copy of the cluster is assumed to have given up its backup.
const BACKUP_SECS_MAX: u32 = 7 * GRACE_SECS;

/// The result of pruning.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PruneReport {
    /// The IDs of the backups that remain.
    pub kept: Vec<String>,
    /// The number of them that remain only because another copy of the cluster can restore them.
    pub shared: usize,
    /// The IDs of the deleted backups.
    pub removed: Vec<String>,
    /// The number of hidden backups that are not deleted yet, because they were the last before a restart.
    pub held: usize,
    /// The ID of the backup that keeps the log from before the window, because its scope has had no backup since.
    pub log_holder: Option<String>,
    /// The number of deleted objects.
    pub objects_deleted: usize,
    /// The number of unreferenced objects that a later run will delete.
    pub objects_pending: usize,
}

impl Repository {
    /// Applies a retention policy to the backups of each scope. No backup may be running. A dry run only lists the backups.
    /// The backups that a point-in-time restore to `window_start_secs` or later needs are kept in any case.
    pub async fn prune(
        &self,
        retention: &Retention,
        window_start_secs: Option<u32>,
        now_secs: u32,
        is_dry_run: bool,
    ) -> Result<PruneReport, RepositoryError> {
        self.apply_retention(retention, window_start_secs, now_secs, is_dry_run)
            .await
            .map_err(|error| self.advise_deletion(error))
    }

    async fn apply_retention(
        &self,
        retention: &Retention,
        window_start_secs: Option<u32>,
        now_secs: u32,
        is_dry_run: bool,
    ) -> Result<PruneReport, RepositoryError> {
        let backups = self.summarize_all(is_dry_run).await?;
        let kept = retention.kept_backups(&backups, window_start_secs);
        let holder = window_start_secs.and_then(|start| last_backup_holding_log(&backups, start));
        let mut report = PruneReport {
            log_holder: holder.map(|backup| backup.id.clone()),
            ..PruneReport::default()
        };
        for Summary { id, .. } in &backups {
            if kept.contains(id.as_str()) {
                report.kept.push(id.clone());
            } else if self.is_shared(id).await? {
                report.kept.push(id.clone());
                report.shared += 1;
            } else {
                report.removed.push(id.clone());
            }
        }
        if !is_dry_run {
            for backup in &backups {
                if report.removed.binary_search(&backup.id).is_ok() {
                    self.remove_backup(backup, now_secs).await?;
                }
            }
            self.remove_failed_backups(now_secs).await?;
            self.delete_unreferenced(now_secs, &mut report).await?;
        }
        Ok(report)
    }

    /// Summarizes all backups. It looks for missing objects itself, because no verification may have run.
    async fn summarize_all(&self, is_dry_run: bool) -> Result<Vec<Summary>, RepositoryError> {
        // In this order, the listing has the objects of all these backups (BR1).
        let ids = self.backup_ids().await?;
        let present = BTreeSet::from_iter(self.access.list(DATA).await?);
        let mut damage = self.damage().await?;
        let mut backups = Vec::new();
        for id in ids {
            let manifest = self.manifest(&id).await?;
            for table in &manifest.tables {
                let missing = table
                    .chunks()
                    .into_iter()
                    .flat_map(|(_, chunk)| chunk.delta.iter().chain([&chunk.base]))
                    .find(|object| !present.contains(&object.name()));
                if let Some(object) = missing
                    && damage.0.insert(object.id)
                    && !is_dry_run
                {
                    self.mark(object.id).await;
                }
            }
            backups.push(Summary::new(&id, &manifest, &damage));
        }
        Ok(backups)
    }

    async fn delete_unreferenced(
        &self,
        now_secs: u32,
        report: &mut PruneReport,
    ) -> Result<(), RepositoryError> {
        // No manifest refers yet to the objects of a backup that another copy of the cluster is taking.
        if self.other_branches().await?.iter().any(|other| {
            other.branch.lineage.is_backing_up()
                && now_secs.saturating_sub(other.last_active_secs) < BACKUP_SECS_MAX
        }) {
            return Ok(());
        }
        let first_seen: BTreeMap<String, u32> = match self.read_json(UNREFERENCED).await {
            Err(error) if error.is_bad_object() => BTreeMap::new(),
            read => read?,
        };
        let mut unreferenced = BTreeSet::from_iter(self.access.list(DATA).await?);
        unreferenced.extend(self.access.list(PARTS).await?);
        unreferenced.retain(|name| is_prunable(name));
        let mut marked = self.damage().await?.0;
        // The grace periods of a marked manifest and of its objects run together.
        let released = self.delete_released(now_secs).await?;
        report.held = released.held;
        let mut ids = self.all_backup_ids().await?;
        ids.retain(|id| !released.expiring.contains(id));
        for id in ids {
            for object in self.manifest(&id).await?.chunks().flat_map(Chunk::objects) {
                unreferenced.remove(&object.name());
                marked.remove(&object.id);
            }
        }
        unreferenced.extend(marked.into_iter().map(mark_name));
        let mut expired = Vec::new();
        let mut pending = BTreeMap::new();
        for name in unreferenced {
            let since = first_seen
                .get(&name)
                .map_or(now_secs, |since| now_secs.min(*since));
            // A manifest repeats its parts. Deleting them at once also makes space for the list in a full repository.
            let backup = name
                .strip_prefix(PARTS)
                .and_then(|rest| rest.split(['/', '.']).next());
            if now_secs - since >= GRACE_SECS
                || report
                    .kept
                    .iter()
                    .chain(&report.removed)
                    .any(|id| Some(&**id) == backup)
            {
                expired.push(name);
                report.objects_deleted += 1;
            } else {
                pending.insert(name, since);
            }
        }
        self.delete_each(expired).await?;
        report.objects_pending = pending.len();
        self.write_json(UNREFERENCED, pending).await
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<(), RepositoryError> {
        self.access
            .store
            .delete(name)
            .await
            .map_err(failed_to("delete", name))
    }
}
