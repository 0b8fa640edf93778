//! Reports the progress and the results of jobs.

use crate::convert::millis;
use crate::{AdminApi, AdminError};
use quorate_cluster::{FinishedJob, JobOutcome};
use quorate_node::{JobStatus, World};
use quorate_proto::v1 as proto;
use quorate_types::Epoch;

impl<W: World> AdminApi<W> {
    /// Lists the running and the recently finished jobs, oldest first.
    pub async fn list_jobs(&self) -> proto::ListJobsResponse {
        let metadata = self.node.current_metadata();
        let statuses = self.node.backups().running_jobs(&metadata).await;
        let mut jobs: Vec<_> = statuses.into_iter().map(running).collect();
        let history = metadata.backups.history.iter();
        jobs.extend(history.map(|(id, job)| finished(*id, job)));
        jobs.sort_by_key(|job| job.id);
        proto::ListJobsResponse { jobs }
    }

    /// Returns the progress or the result of a job.
    pub async fn get_job(&self, id: u64) -> Result<proto::Job, AdminError> {
        let metadata = self.node.current_metadata();
        if let Some(job) = metadata.backups.history.get(&Epoch(id)) {
            self.node.metadata_service().wait_until_shared().await;
            let mut job = finished(Epoch(id), job);
            if let Some(warning) = self
                .node
                .backups()
                .replace_warning(&metadata, Epoch(id))
                .await
            {
                let separator = if job.message.is_empty() { "" } else { "; " };
                job.message = format!("{}{separator}{warning}", job.message);
            }
            return Ok(job);
        }
        let statuses = self.node.backups().running_jobs(&metadata).await;
        let status = statuses.into_iter().find(|status| status.id.0 == id);
        status.map(running).ok_or(AdminError::UnknownJob(id))
    }
}

fn running(status: JobStatus) -> proto::Job {
    let job = status.job;
    proto::Job {
        id: status.id.0,
        kind: job.task.kind().to_owned(),
        subject: job.task.subject(),
        state: if job.is_paused { "paused" } else { "running" }.to_owned(),
        message: String::new(),
        started_millis: millis(job.started_secs),
        ended_millis: None,
        progress: Some(proto::job::Progress {
            step: status.step.to_owned(),
            fraction: status.fraction,
            bytes_per_second: status.bytes_per_second as u64,
            secs_left: status.time_left.map(|left| left.as_secs()),
            obstacles: status.obstacles,
        }),
    }
}

fn finished(id: Epoch, job: &FinishedJob) -> proto::Job {
    let state = match job.outcome {
        JobOutcome::Succeeded => "succeeded",
        JobOutcome::Failed => "failed",
        JobOutcome::Cancelled => "cancelled",
    };
    proto::Job {
        id: id.0,
        kind: job.kind.clone(),
        subject: job.subject.clone(),
        state: state.to_owned(),
        message: job.message.clone(),
        started_millis: millis(job.started_secs),
        ended_millis: Some(millis(job.ended_secs)),
        progress: None,
    }
}
