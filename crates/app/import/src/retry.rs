//! Retries requests to either cluster with exponential backoff.

use crate::progress::Progress;
use anyhow::Context as _;
use quorate_cli::units::Seconds;
use quorate_client::{ClientError, RequestError};
use quorate_limiter::{Limiter, Outcome, Permit};
use std::time::Duration;
use tokio::time::Instant;

const DELAY_MAX: Duration = Duration::from_secs(2);

/// An error of a request to the source or the target.
pub(crate) trait Retryable: std::error::Error + Send + Sync + 'static {
    /// Returns whether the same request may succeed later.
    fn should_retry(&self) -> bool;

    /// Returns whether fewer concurrent requests may avoid the error.
    fn is_overload(&self) -> bool;
}

impl Retryable for quorate_cassandra::Error {
    fn should_retry(&self) -> bool {
        self.is_transient()
    }

    fn is_overload(&self) -> bool {
        self.kind == quorate_cassandra::ErrorKind::Timeout
    }
}

impl Retryable for ClientError {
    fn should_retry(&self) -> bool {
        use RequestError::{Authentication, Config, Invalid, Protocol, Syntax, Unauthorized};
        !matches!(
            self,
            Self::InvalidArgument(_)
                | Self::Closed
                | Self::Request(
                    Authentication(_)
                        | Config(_)
                        | Invalid(_)
                        | Protocol(_)
                        | Syntax(_)
                        | Unauthorized(_)
                )
        )
    }

    fn is_overload(&self) -> bool {
        quorate_cli::overload::is_overload(self)
    }
}

/// Returns what the result of a request shows about a cluster's load.
pub(crate) fn outcome_of<T>(result: &Result<T, impl Retryable>) -> Outcome {
    match result {
        Err(error) if error.is_overload() => Outcome::Overloaded,
        Err(error) if error.should_retry() => Outcome::Failed,
        Ok(_) | Err(_) => Outcome::Replied,
    }
}

/// The retry state of one request.
pub(crate) struct Backoff<'a> {
    limit: Duration,
    progress: &'a Progress,
    started_at: Instant,
    first_failure: Option<Instant>,
    failures: u32,
}

impl<'a> Backoff<'a> {
    pub(crate) fn new(limit: Duration, progress: &'a Progress) -> Self {
        Self {
            limit,
            progress,
            started_at: Instant::now(),
            first_failure: None,
            failures: 0,
        }
    }

    /// Waits until a window has room for the next attempt. Fails if all its requests have failed for the time limit.
    pub(crate) async fn admit<'w>(
        &self,
        action: &str,
        window: &'w Limiter,
        amount: usize,
    ) -> anyhow::Result<Permit<'w>> {
        let permit = if self.failures == 0 {
            window.acquire(amount as u64, self.started_at).await
        } else {
            window
                .acquire_for_retry(amount as u64, self.started_at)
                .await
        };
        permit.with_context(|| format!("{action} could not start in time (--retry-for)"))
    }

    /// Waits until the next attempt is due. Returns the error if it is permanent or the time limit has passed.
    pub(crate) async fn wait(&mut self, action: &str, error: impl Retryable) -> anyhow::Result<()> {
        if !error.should_retry() {
            return Err(anyhow::Error::new(error).context(format!("{action} failed")));
        }
        if self
            .first_failure
            .get_or_insert_with(Instant::now)
            .elapsed()
            >= self.limit
        {
            let limit = Seconds(self.limit.as_secs());
            return Err(anyhow::Error::new(error)
                .context(format!("{action} kept failing for {limit} (--retry-for)")));
        }
        self.progress
            .retrying(&format!("{action} failed, retrying: {error}"));
        let seed = self.started_at.elapsed().subsec_nanos().into();
        tokio::time::sleep(quorate_pace::backoff(self.failures, seed, DELAY_MAX)).await;
        self.failures += 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_transient_errors_are_retried_until_the_limit() {
        let (progress, limit, started) =
            (Progress::default(), Duration::from_secs(20), Instant::now());
        let mut backoff = Backoff::new(limit, &progress);
        assert!(backoff.wait("writing", ClientError::Closed).await.is_err());
        while backoff.wait("writing", ClientError::Timeout).await.is_ok() {}
        assert!((limit..=limit + DELAY_MAX).contains(&started.elapsed()));
    }
}
