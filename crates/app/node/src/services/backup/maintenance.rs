//! The verification and pruning jobs, which one node runs alone. Each returns a summary of its result.

use super::commands::parse_retention;
use super::point_in_time::KEEP_SECS_DEFAULT;
use super::{BackupError, Worker};
use crate::World;
use quorate_cluster::Task;
use quorate_repository::{Repository, VerifyTarget};

impl<W: World> Worker<W> {
    pub(super) async fn verify(
        &self,
        name: &str,
        backup: &str,
        is_deep: bool,
    ) -> Result<String, BackupError> {
        let repository = self.service.open(name).await?;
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
        repository
            .scrub(&manifest, is_deep, |bytes| {
                self.progress.advance(bytes, bytes);
            })
            .await?;
        let archive = self
            .service
            .verify_archive(name, &manifest, is_deep)
            .await?;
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

    pub(super) async fn prune(&self, repository: &str, keep: &str) -> Result<String, BackupError> {
        let (window_start, now_secs) = (
            self.service.window_start_secs(repository),
            self.service.now_secs(),
        );
        let repository = self.service.open_owned(repository).await?;
        let report = repository
            .prune(&parse_retention(keep)?, window_start, now_secs, false)
            .await?;
        let log_objects = repository
            .prune_log(window_start.unwrap_or(now_secs.saturating_sub(KEEP_SECS_DEFAULT)))
            .await?;
        Ok(format!(
            "backups kept: {}, removed: {}; objects deleted: {}, to be deleted after 24 hours: {}",
            report.kept.len(),
            report.removed.len(),
            report.objects_deleted + log_objects,
            report.objects_pending
        ))
    }
}
