//! The commands that cancel a task, and change a setting or the log filter.

use super::ReportService;
use super::collect::LONG_TIMEOUT;
use crate::World;
use crate::context::tasks::short_id;
use crate::services::backup::BackupError;
use crate::services::reports::tasks::{JOB_PREFIX, MOVEMENT_PREFIX};
use quorate_cluster::{MovementChange, Transformation};
use quorate_diagnostics::settings::SettingReport;
use quorate_diagnostics::{PeerCall, Report};
use quorate_types::{Epoch, HostId, RequestError};
use std::sync::Arc;
use std::time::Duration;

/// An upper bound on the length of a task's id.
const ID_BYTES_MAX: usize = 64;

impl<W: World> ReportService<W> {
    /// Stops a range movement, a job, or a repair or compaction that an operator started on any node.
    ///
    /// # Errors
    /// If no cancellable task has this id, if its node does not reply, or if the change cannot be committed.
    pub async fn cancel_task(self: &Arc<Self>, id: &str) -> Result<(), RequestError> {
        if let Some(movement) = epoch_after(MOVEMENT_PREFIX, id) {
            if self
                .context
                .peek()
                .movement
                .as_ref()
                .is_none_or(|current| current.id != movement)
            {
                return Err(not_cancellable(id));
            }
            let (change, metadata) = self
                .metadata_service
                .commit(Transformation::Movement(MovementChange::Abort { movement }))
                .await?;
            if !metadata
                .queue
                .is_cancelled(&metadata.layout, movement, &change)
            {
                return Err(not_cancellable(id));
            }
            return Ok(());
        }
        if let Some(job) = epoch_after(JOB_PREFIX, id) {
            if !self.context.peek().backups.jobs.contains_key(&job) {
                return Err(not_cancellable(id));
            }
            return self
                .backups
                .cancel_job(job)
                .await
                .map_err(|error| match error {
                    BackupError::Commit(error) => error.into(),
                    refusal => RequestError::Invalid(refusal.to_string()),
                });
        }
        let host = self.host_of_task(id).ok_or_else(|| not_cancellable(id))?;
        if host == self.context.me() {
            return self.cancel_own_task(id);
        }
        self.check_level()?;
        let request = PeerCall::CancelTask(id.to_owned()).to_json();
        let reply = self.call(host, request.into(), LONG_TIMEOUT).await;
        self.cache.clear();
        reply.json.map(drop).map_err(|reason| {
            RequestError::Invalid(format!(
                "cannot cancel the task on {}: {reason}",
                self.reporter.shown_address(host)
            ))
        })
    }

    fn host_of_task(&self, id: &str) -> Option<HostId> {
        let (_, suffix) = id.rsplit_once('-').filter(|_| id.len() <= ID_BYTES_MAX)?;
        let metadata = self.context.current_metadata();
        metadata
            .present_nodes()
            .map(|node| node.host_id)
            .find(|host| short_id(*host) == suffix)
    }

    pub(super) fn cancel_own_task(&self, id: &str) -> Result<(), RequestError> {
        if !self.context.tasks.cancel(id) {
            return Err(not_cancellable(id));
        }
        tracing::info!(task = id, "an operator cancelled a task");
        self.cache.clear();
        Ok(())
    }

    /// Sets a live setting for the whole cluster, or resets it if `value` is `None`.
    ///
    /// # Errors
    /// If the name or the value is invalid, or if the change cannot be committed.
    pub async fn change_setting(
        &self,
        name: &str,
        value: Option<&str>,
        author: Option<&str>,
    ) -> Result<SettingReport, RequestError> {
        self.metadata_service
            .change_setting(name, value, author)
            .await
    }

    /// Changes the log filter for `duration`, or restores the configured one if `filter` is `None`. The report
    /// lists the new filters, and the nodes that did not confirm the change.
    ///
    /// # Errors
    /// If the filter or the duration is invalid, or if `all_nodes` is set before an upgrade has been finalized.
    pub async fn set_log_filter(
        self: &Arc<Self>,
        filter: Option<&str>,
        duration: Duration,
        all_nodes: bool,
    ) -> Result<Report, RequestError> {
        let mut peers = Vec::new();
        if all_nodes {
            self.check_level()?;
            peers = self.hosts(None)?;
            peers.retain(|host| *host != self.context.me());
        }
        let mut report = self.set_own_log_filter(filter, duration)?;
        let call = PeerCall::SetLogFilter {
            filter: filter.map(str::to_owned),
            duration_secs: duration.as_secs(),
        };
        let replies = self.call_all(&peers, &call, LONG_TIMEOUT).await;
        self.merge_replies(&mut report, replies);
        self.cache.clear();
        Ok(report)
    }

    pub(super) fn set_own_log_filter(
        &self,
        filter: Option<&str>,
        duration: Duration,
    ) -> Result<Report, RequestError> {
        let control = self.context.world.log_control();
        let control = control.ok_or_else(|| {
            RequestError::Invalid("this node's log filter cannot be changed".to_owned())
        })?;
        control
            .set_filter(filter, duration)
            .map_err(RequestError::Invalid)?;
        self.cache.clear();
        let mut report = self.reporter.empty_report();
        self.reporter.add_log_filter(&mut report);
        Ok(report)
    }
}

fn epoch_after(prefix: &str, id: &str) -> Option<Epoch> {
    id.strip_prefix(prefix)?.parse().ok().map(Epoch)
}

fn not_cancellable(id: &str) -> RequestError {
    let id: String = id.chars().take(ID_BYTES_MAX).collect();
    RequestError::Invalid(format!(
        "no cancellable task has the id {id:?}; `quorate admin tasks` lists the tasks, and only those that an operator started can be cancelled"
    ))
}
