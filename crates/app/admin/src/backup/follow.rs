//! Polls a job until it ends, and prints its progress to standard error.

use super::{Service, text};
use crate::rpc::{PROGRESS_INTERVAL, is_refusal};
use quorate_cli::terminal::note;
use quorate_client::proto;
use std::time::{Duration, Instant};
use tonic::{Code, Status};

/// The longest and the shortest pause between polls. It grows with the age of the job, so a short job returns promptly.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// The maximum wait for a node that is restarting or unreachable.
const OUTAGE_MAX: Duration = Duration::from_mins(5);
/// The number of polls within which a node must learn of a job that another node started.
const NOT_FOUND_POLLS_MAX: u32 = 10;

/// The reason why a command stopped following its job.
pub(super) enum Ending {
    Finished,
    Interrupted,
}

/// Prints `heading`, then keeps `job` up to date until it ends or the user presses Ctrl-C.
pub(super) async fn follow(
    service: &mut Service,
    job: &mut proto::Job,
    heading: &str,
) -> Result<Ending, Status> {
    let id = job.id;
    tokio::select! {
        // Install the signal handler before the heading appears.
        biased;
        Ok(()) = tokio::signal::ctrl_c() => {
            note(&format!("Job {id} is still running. {}", text::job_advice(id)));
            Ok(Ending::Interrupted)
        }
        result = until_finished(service, job, heading) => result.map(|()| Ending::Finished),
    }
}

async fn until_finished(
    service: &mut Service,
    job: &mut proto::Job,
    heading: &str,
) -> Result<(), Status> {
    note(heading);
    let started_at = Instant::now();
    let (mut printed, mut printed_at) = (None, Instant::now());
    loop {
        *job = poll(service, job.id).await?;
        let Some(progress) = job.progress.clone() else {
            return Ok(());
        };
        let current = Some((job.state.clone(), progress.step, progress.obstacles));
        if current != printed || printed_at.elapsed() >= PROGRESS_INTERVAL {
            note(&text::job_summary(job));
            (printed, printed_at) = (current, Instant::now());
        }
        let pause = (started_at.elapsed() / 20).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL);
        tokio::time::sleep(pause).await;
    }
}

/// Fetches the state of a job, and retries while the node is unavailable.
async fn poll(service: &mut Service, id: u64) -> Result<proto::Job, Status> {
    let (mut outage_start, mut not_found) = (None, 0);
    loop {
        match service.get_job(proto::GetJobRequest { id }).await {
            Ok(job) => return Ok(job.into_inner()),
            Err(status) if status.code() == Code::NotFound && not_found < NOT_FOUND_POLLS_MAX => {
                not_found += 1;
            }
            Err(status) if is_outage(&status) => {
                let start = outage_start.get_or_insert_with(|| {
                    note("The node is unavailable; waiting for it to return");
                    Instant::now()
                });
                if start.elapsed() >= OUTAGE_MAX {
                    note(&format!(
                        "Job {id} may still be running. {}",
                        text::job_advice(id)
                    ));
                    return Err(status);
                }
            }
            Err(status) => return Err(status),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn is_outage(status: &Status) -> bool {
    !is_refusal(status)
        || matches!(
            status.code(),
            Code::Unavailable
                | Code::ResourceExhausted
                | Code::Cancelled
                | Code::Internal
                | Code::Unknown
        )
}
