//! Defers the deletion of a backup from before a restart. The cluster may be an undetected copy whose original still
//! needs that backup, but has written nothing since. A mark hides the backup from this branch alone.
//! The last backups before a restart stay for weeks, and the others for a day.

use crate::prune::GRACE_SECS;
use crate::repository::{MANIFESTS, backup_ids_among};
use crate::{Repository, RepositoryError};
use bytes::Bytes;
use quorate_backup::{
    Damage, RESTART_GRACE_SECS, Summary, TimelineId, last_backups_before_restarts,
};
use std::collections::BTreeSet;

/// The name of an empty object beside the manifest of a pruned backup.
pub(crate) struct PruneMark {
    pub(crate) backup: String,
    /// The last restart of the branch that pruned it.
    pub(crate) timeline: TimelineId,
    pub(crate) started_secs: u32,
    pruned_secs: u32,
}

/// The released backups whose manifests still exist.
#[derive(Default)]
pub(crate) struct Deferred {
    /// The IDs of those that are deleted within a day.
    pub(crate) expiring: Vec<String>,
    /// The number of those that stay restorable for an original, because they were the last before a restart.
    pub(crate) held: usize,
}

impl PruneMark {
    pub(crate) fn parse(path: &str) -> Option<Self> {
        let (backup, rest) = path.strip_prefix(MANIFESTS)?.split_once(".pruned-")?;
        let mut fields = rest.split('-');
        let mark = Self {
            backup: backup.to_owned(),
            timeline: TimelineId::parse(fields.next()?)?,
            started_secs: fields.next()?.parse().ok()?,
            pruned_secs: fields.next()?.parse().ok()?,
        };
        (mark.path() == path).then_some(mark)
    }

    /// Returns the time since the pruning. The mark of a clock that was far ahead must expire too.
    pub(crate) const fn age_secs(&self, now_secs: u32) -> u32 {
        now_secs.abs_diff(self.pruned_secs)
    }

    fn path(&self) -> String {
        format!(
            "{MANIFESTS}{}.pruned-{}-{}-{}",
            self.backup, self.timeline, self.started_secs, self.pruned_secs
        )
    }
}

impl Repository {
    /// Deletes a manifest, or marks it if the cluster has restarted since the backup.
    pub(crate) async fn remove_backup(
        &self,
        backup: &Summary,
        now_secs: u32,
    ) -> Result<(), RepositoryError> {
        let Some(timeline) = self.restart_since(&backup.id) else {
            return self.delete(&format!("{MANIFESTS}{}", backup.id)).await;
        };
        let mark = PruneMark {
            backup: backup.id.clone(),
            timeline,
            started_secs: backup.started_secs,
            pruned_secs: now_secs,
        };
        self.write(&mark.path(), Bytes::new()).await.map(drop)
    }

    /// Removes the manifests of the backups that this cluster gave up, unless another copy has completed them. They are
    /// not listed, so no retention policy covers them.
    pub(crate) async fn remove_failed_backups(&self, now_secs: u32) -> Result<(), RepositoryError> {
        let paths = self.access.list(MANIFESTS).await?;
        let marks: Vec<_> = paths
            .iter()
            .filter_map(|path| PruneMark::parse(path))
            .collect();
        for id in backup_ids_among(&paths) {
            if !self.has_given_up(&id) || self.is_shared(&id).await? {
                continue;
            }
            let mut is_marked = false;
            for mark in &marks {
                is_marked |= mark.backup == id && self.follows_timeline(mark.timeline).await?;
            }
            if !is_marked {
                let backup = self.summary(&id, &Damage::default()).await?;
                self.remove_backup(&backup, now_secs).await?;
            }
        }
        Ok(())
    }

    /// Returns the marks of the backups that no known branch needs.
    pub(crate) async fn released_backups(&self) -> Result<Vec<PruneMark>, RepositoryError> {
        let paths = self.access.list(MANIFESTS).await?;
        let mut released = Vec::new();
        for path in &paths {
            if let Some(mark) = PruneMark::parse(path)
                && (!paths.contains(&format!("{MANIFESTS}{}", mark.backup))
                    || self.follows_timeline(mark.timeline).await?
                        && !self.is_shared(&mark.backup).await?)
            {
                released.push(mark);
            }
        }
        Ok(released)
    }

    /// Deletes the released manifests whose grace period has ended.
    pub(crate) async fn delete_released(&self, now_secs: u32) -> Result<Deferred, RepositoryError> {
        let mut deferred = Deferred::default();
        let marks = self.released_backups().await?;
        if marks.is_empty() {
            return Ok(deferred);
        }
        let last_backups = self.backups_before_restarts(now_secs).await?;
        for mark in marks {
            let age_secs = mark.age_secs(now_secs);
            if last_backups.contains(&mark.backup) && age_secs < RESTART_GRACE_SECS {
                deferred.held += 1;
            } else if age_secs < GRACE_SECS {
                deferred.expiring.push(mark.backup);
            } else {
                self.delete(&format!("{MANIFESTS}{}", mark.backup)).await?;
                self.delete(&mark.path()).await?;
            }
        }
        Ok(deferred)
    }

    /// Returns the last backups before the recent restarts of the handle's own cluster, including the hidden ones.
    async fn backups_before_restarts(
        &self,
        now_secs: u32,
    ) -> Result<BTreeSet<String>, RepositoryError> {
        let Some(lineage) = self.own_lineage() else {
            return Ok(BTreeSet::new());
        };
        let damage = self.damage().await?;
        let mut backups = Vec::new();
        for id in self.all_backup_ids().await? {
            if self.follows_backup(&id).await? {
                match self.summary(&id, &damage).await {
                    Err(error) if error.is_bad_object() => {}
                    summary => backups.push(summary?),
                }
            }
        }
        let ids = last_backups_before_restarts(lineage, &backups, now_secs);
        Ok(ids.into_iter().map(str::to_owned).collect())
    }
}
