//! Sends the requests of COPY at the pace that the cluster sustains.

use super::open::warning;
use super::options::CopyOptions;
use super::retry::outcome_of;
use crate::errors::{ShellError, describe_with_causes};
use quorate_client::{ClientError, FailureCause};
use quorate_limiter::{Limiter, Limits, Outcome, Stalled};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// A quarter of a node's default write timeout.
const WRITE_LATENCY: Duration = Duration::from_millis(500);
/// A quarter of a node's default timeout for range reads.
const PAGE_LATENCY: Duration = Duration::from_millis(2_500);
const FIRST_WRITES: u64 = 16;
pub(super) const PAGE_ROWS_MIN: u64 = 10;
/// A COPY outlasts an outage of at least this length.
const STALL_TIMEOUT_MIN: Duration = Duration::from_mins(1);

/// The error of one attempt, with the node's explanation.
#[derive(Debug)]
pub(super) struct AttemptError {
    pub(super) error: ClientError,
    explanation: Option<String>,
    causes: Vec<(String, FailureCause)>,
}

impl AttemptError {
    fn describe(&self) -> String {
        let text = describe_with_causes(&self.error, &self.causes);
        match &self.explanation {
            Some(explanation) => format!("{text} {explanation}"),
            None => text,
        }
    }
}

impl From<ClientError> for AttemptError {
    fn from(error: ClientError) -> Self {
        Self {
            error,
            explanation: None,
            causes: Vec::new(),
        }
    }
}

impl From<quorate_client::Failure> for AttemptError {
    fn from(failure: quorate_client::Failure) -> Self {
        Self {
            explanation: failure.explanation().map(str::to_owned),
            causes: failure.causes().to_vec(),
            error: failure.into(),
        }
    }
}

/// The reason why a request has finally failed.
#[derive(Debug)]
pub(super) enum Failure {
    /// The error of its last attempt.
    Request(AttemptError),
    /// It was never sent.
    Stalled(Stalled),
}

impl Failure {
    pub(super) fn describe(&self) -> String {
        match self {
            Self::Request(attempt) => attempt.describe(),
            Self::Stalled(stalled) => format!("the request was not sent, because {stalled}"),
        }
    }
}

impl From<Failure> for ShellError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Request(attempt) => attempt.error.into(),
            Failure::Stalled(_) => Self::Command(failure.describe()),
        }
    }
}

/// The window and the retries of one COPY.
pub(super) struct Pacer {
    limiter: Limiter,
    attempts_max: u32,
    retries: AtomicU64,
    /// The first error that was retried, and that a slower pace cannot avoid.
    first_outage: OnceLock<String>,
    outage_began: Notify,
}

impl Pacer {
    /// Returns the pacer of COPY FROM, whose window counts requests.
    pub(super) fn for_writes(options: &CopyOptions, request_timeout: Duration) -> Self {
        let limits = Limits {
            min: 1,
            initial: FIRST_WRITES,
            max: options.requests_max() as u64,
            target: WRITE_LATENCY.min(request_timeout / 4),
            // By default, this is 1.5 s. A user whose nodes have a longer write timeout raises the shell's too.
            target_max: request_timeout / 20 * 3,
            follows_distance: true,
            growth_interval: WRITE_LATENCY,
        };
        Self::new(limits, options)
    }

    /// Returns the pacer of COPY TO, whose window counts rows.
    pub(super) fn for_pages(options: &CopyOptions, request_timeout: Duration) -> Self {
        let rows = u64::from(options.processes) * u64::from(options.page_rows);
        let limits = Limits {
            min: PAGE_ROWS_MIN,
            initial: rows,
            max: rows,
            target: PAGE_LATENCY.min(request_timeout / 4),
            target_max: request_timeout / 2,
            follows_distance: true,
            growth_interval: PAGE_LATENCY,
        };
        Self::new(limits, options)
    }

    fn new(limits: Limits, options: &CopyOptions) -> Self {
        let stall_timeout = STALL_TIMEOUT_MIN.max(BACKOFF_MAX * options.attempts_max);
        Self {
            limiter: Limiter::new(limits, stall_timeout),
            attempts_max: options.attempts_max,
            retries: AtomicU64::new(0),
            first_outage: OnceLock::new(),
            outage_began: Notify::new(),
        }
    }

    /// Returns the number of retried requests.
    pub(super) fn retries(&self) -> u64 {
        self.retries.load(Ordering::Relaxed)
    }

    /// Waits for the first outage, and returns a warning that names its cause. It returns only once.
    pub(super) async fn outage_warning(&self) -> String {
        self.outage_began.notified().await;
        let cause = self.first_outage.get().map_or("", String::as_str);
        warning(&format!(
            "retrying each request for up to {} attempts (MAXATTEMPTS) after this error: {cause}",
            self.attempts_max
        ))
    }

    /// Returns the reason to give up, if all requests have been failing for too long.
    pub(super) fn stalled(&self) -> Option<String> {
        let stalled = self.limiter.check_progress().err()?;
        Some(format!("Stopped because {stalled}."))
    }

    /// Sends a request, and repeats it after the errors that `can_retry` accepts. `request` is called after the wait,
    /// with its share of the window, which is at most `amount_max`. `seed` spreads the retries of different requests.
    #[expect(
        clippy::result_large_err,
        reason = "a failure is rare, and is moved only a few times"
    )]
    pub(super) async fn send<T, E: Into<AttemptError>, F: Future<Output = Result<T, E>>>(
        &self,
        amount_max: u32,
        seed: u64,
        can_retry: fn(&ClientError) -> bool,
        request: impl Fn(u32) -> F,
    ) -> Result<T, Failure> {
        self.limiter.check_progress().map_err(Failure::Stalled)?;
        let started_at = Instant::now();
        let mut last_error = None;
        let mut attempts = 0;
        loop {
            let amount = self.limiter.size().min(amount_max.into());
            let acquired = if attempts == 0 {
                self.limiter.acquire(amount, started_at).await
            } else {
                self.limiter.acquire_for_retry(amount, started_at).await
            };
            let permit = match acquired {
                Ok(permit) => permit,
                // An earlier attempt may have been applied, and only its error says so.
                Err(stalled) => {
                    return Err(last_error.map_or(Failure::Stalled(stalled), Failure::Request));
                }
            };
            let result: Result<T, AttemptError> = request(amount as u32).await.map_err(Into::into);
            let outcome = outcome_of(result.as_ref().err().map(|attempt| &attempt.error));
            permit.finish(outcome);
            let attempt = match result {
                Ok(value) => return Ok(value),
                Err(attempt) => attempt,
            };
            attempts += 1;
            if !can_retry(&attempt.error) || attempts >= self.attempts_max {
                return Err(Failure::Request(attempt));
            }
            if outcome == Outcome::Failed && self.first_outage.set(attempt.describe()).is_ok() {
                self.outage_began.notify_one();
            }
            last_error = Some(attempt);
            self.retries.fetch_add(1, Ordering::Relaxed);
            let delay = quorate_pace::backoff(attempts, seed + u64::from(attempts), BACKOFF_MAX);
            tokio::time::sleep(delay).await;
        }
    }
}
