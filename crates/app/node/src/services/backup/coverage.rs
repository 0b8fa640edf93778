//! Raises an alert while the newest backup of a table is damaged or omits it. The alert follows the contents of the
//! repository, so the success of an unrelated job cannot clear it.

use super::BackupError;
use super::job_log::JobLog;
use super::repositories::Repositories;
use super::timelines::Timelines;
use crate::World;
use crate::context::NodeContext;
use quorate_cluster::{BackupChange, Level, Metadata, RepositoryState, Selection, Task};
use quorate_repository::ReadAhead;
use std::sync::Arc;

fn is_alerting(metadata: &Metadata, repository: &str) -> bool {
    metadata
        .backups
        .repositories
        .get(repository)
        .is_some_and(|state| state.failed.contains(RepositoryState::COVERAGE))
}

/// Raises and clears the alert of each repository.
pub(super) struct CoverageAlert<W: World> {
    context: Arc<NodeContext<W>>,
    log: Arc<JobLog<W>>,
    timelines: Arc<Timelines<W>>,
    repositories: Arc<Repositories<W>>,
}

impl<W: World> CoverageAlert<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        log: &Arc<JobLog<W>>,
        timelines: &Arc<Timelines<W>>,
        repositories: &Arc<Repositories<W>>,
    ) -> Self {
        Self {
            context: context.clone(),
            log: log.clone(),
            timelines: timelines.clone(),
            repositories: repositories.clone(),
        }
    }

    /// Records the damage that has made a job fail.
    pub(super) async fn note_failure(&self, task: &Task, error: &BackupError) {
        if let (Some(name), BackupError::Repository(error)) = (task.repository(), error)
            && error.is_bad_object()
            && let Ok(repository) = self.repositories.open(name).await
        {
            repository.record_damage(error).await;
            self.check_coverage(name, true).await;
        }
    }

    /// Updates the alert before a job is recorded as successful.
    pub(super) async fn note_success(&self, task: &Task) {
        let metadata = self.context.current_metadata();
        let may_omit = matches!(task, Task::Backup { tables, .. } if tables.iter().any(|table| {
            metadata.table_by_id(table.id).is_none_or(|live| live.truncated != table.truncated)
        }));
        // A verification has checked while it ran. Since then, it can only have removed marks.
        if let Some(name) = task.repository()
            && (!matches!(task, Task::Verify { .. }) || is_alerting(&metadata, name))
        {
            // The backup before a deleted one may omit a table.
            let has_news = may_omit || matches!(task, Task::Delete { .. });
            self.check_coverage(name, has_news).await;
        }
    }

    /// Updates the alert. The manifests are read only if `has_news`, if the alert is on, or if objects are marked.
    pub(super) async fn check_coverage(&self, name: &str, has_news: bool) {
        if let Err(error) = Box::pin(self.update_coverage(name, has_news)).await {
            tracing::warn!(repository = name, %error, "failed to check that every table has an intact backup; the next job will retry");
        }
    }

    async fn update_coverage(&self, name: &str, has_news: bool) -> Result<(), BackupError> {
        let metadata = self.context.current_metadata();
        // The backups of another timeline do not protect this cluster.
        if metadata.level < Level::BACKUP_CHOICE || name.contains('@') {
            return Ok(());
        }
        let was_lacking = is_alerting(&metadata, name);
        // This view includes the backup whose job is about to succeed.
        let repository = self
            .repositories
            .open_reading(name, &[ReadAhead::Damage])
            .await?
            .following(self.timelines.committed_branch());
        if !has_news && !was_lacking && repository.damage().await?.0.is_empty() {
            return Ok(());
        }
        let is_lacking = match repository
            .choose(&repository.backup_ids().await?, &Selection::default())
            .await
        {
            Err(error) if error.is_bad_object() => true,
            choice => choice?.unprotected().any(|name| {
                let Selection { keyspace, table } = Selection::of_text(name);
                metadata.table(&keyspace, &table).is_ok()
            }),
        };
        if is_lacking != was_lacking {
            self.log
                .commit(BackupChange::SetCoverage {
                    repository: name.to_owned(),
                    is_lacking,
                })
                .await?;
        }
        Ok(())
    }
}
