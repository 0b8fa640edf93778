//! The verification, pruning and deletion jobs, which one node runs alone. Each returns a summary of its result.

use super::commands::parse_retention;
use super::point_in_time::KEEP_SECS_DEFAULT;
use super::{BackupError, Worker};
use crate::World;
use futures_util::future::join;
use quorate_backup::RESTART_GRACE_SECS;
use quorate_cluster::Task;
use quorate_repository::{GRACE_SECS, ReadAhead, Repository, VerifyTarget};

impl<W: World> Worker<W> {
    pub(super) async fn verify(
        &self,
        name: &str,
        backup: &str,
        is_deep: bool,
    ) -> Result<String, BackupError> {
        // A verification that only checks sizes takes a few round trips, so each further one counts.
        let (summary, ()) = join(
            self.verify_backups(name, backup, is_deep),
            self.service.coverage.check_coverage(name, false),
        )
        .await;
        summary
    }

    async fn verify_backups(
        &self,
        name: &str,
        backup: &str,
        is_deep: bool,
    ) -> Result<String, BackupError> {
        let reads = if backup == Task::NEWEST {
            vec![ReadAhead::Backups, ReadAhead::Damage]
        } else {
            vec![ReadAhead::Manifest(backup)]
        };
        let repository = self.service.repositories.open_reading(name, &reads).await?;
        let mut summaries = Vec::new();
        for target in repository
            .verify_targets((backup != Task::NEWEST).then_some(backup))
            .await?
        {
            summaries.push(
                self.verify_target(name, &repository, &target, is_deep)
                    .await?,
            );
        }
        Ok(summaries.join("; "))
    }

    async fn verify_target(
        &self,
        name: &str,
        repository: &Repository,
        target: &VerifyTarget,
        is_deep: bool,
    ) -> Result<String, BackupError> {
        let backup = &target.backup;
        let manifest = repository.manifest_to_verify(target).await?;
        self.progress
            .begin(0, manifest.raw_bytes(), self.context().now());
        let rows = repository.scrub(&manifest, is_deep, |bytes| {
            self.progress.advance(bytes, bytes);
        });
        // Both run to their end, so that all damage is marked.
        let (rows, archive) = join(
            rows,
            self.service
                .point_in_time
                .verify_archive(name, &manifest, is_deep),
        )
        .await;
        rows?;
        let archive = archive?;
        let summary = if is_deep {
            "all rows were read back"
        } else {
            "all objects are present"
        };
        Ok(format!(
            "backup {backup} of {}: {summary}{}{archive}",
            manifest.header.describe_scope(),
            manifest.header.describe_omitted()
        ))
    }

    pub(super) async fn delete(&self, name: &str, backup: &str) -> Result<String, BackupError> {
        let repository = self.service.repositories.open_owned(name).await?;
        repository
            .delete_backup(backup, self.service.log.now_secs())
            .await?;
        Ok(format!(
            "deleted backup {backup}; to free its space, prune the repository twice, at least 24 hours apart"
        ))
    }

    pub(super) async fn prune(&self, name: &str, keep: &str) -> Result<String, BackupError> {
        let (window_start, now_secs) = (
            self.service.point_in_time.window_start_secs(name),
            self.service.log.now_secs(),
        );
        let repository = self.service.repositories.open_owned(name).await?;
        let report = repository
            .prune(&parse_retention(keep)?, window_start, now_secs, false)
            .await?;
        let mut oldest_secs = window_start.unwrap_or(now_secs.saturating_sub(KEEP_SECS_DEFAULT));
        // This may be a new copy with a shorter window than its original, which has not shown itself yet.
        if self
            .service
            .timelines
            .committed_branch()
            .lineage
            .last_restart(None)
            .is_some_and(|restart| now_secs.abs_diff(restart.began_secs) < GRACE_SECS)
        {
            oldest_secs = oldest_secs.min(now_secs.saturating_sub(KEEP_SECS_DEFAULT));
        }
        let log_objects = repository.prune_log(oldest_secs, now_secs).await?;
        let shared = match report.shared {
            0 => String::new(),
            count => format!(
                "; kept only for other copies of the cluster: {count}, see `quorate admin backup list`"
            ),
        };
        let held = match report.held {
            0 => String::new(),
            count => format!(
                "; hidden, but stored until {} days after the restart that followed them: {count}",
                RESTART_GRACE_SECS / (24 * 60 * 60)
            ),
        };
        let log_holder = report.log_holder.as_ref().map_or_else(String::new, |id| {
            format!(
                "; the archive is kept beyond its window for backup {id}: back up its tables again, or run `quorate admin backup delete {name}/{id}`"
            )
        });
        Ok(format!(
            "backups kept: {}, removed: {}; objects deleted: {}, to be deleted after 24 hours: {}{shared}{held}{log_holder}",
            report.kept.len(),
            report.removed.len(),
            report.objects_deleted + log_objects,
            report.objects_pending
        ))
    }
}
