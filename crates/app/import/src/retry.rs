//! Retries requests to either cluster with exponential backoff.

use crate::progress::Progress;
use quorate_cli::units::Seconds;
use quorate_client::{ClientError, RequestError};
use std::time::Duration;
use tokio::time::Instant;

const DELAY_MIN: Duration = Duration::from_millis(50);
const DELAY_MAX: Duration = Duration::from_secs(2);

/// An error of a request to the source or the target.
pub(crate) trait Retryable: std::error::Error + Send + Sync + 'static {
    /// Returns whether the same request may succeed later.
    fn should_retry(&self) -> bool;
}

impl Retryable for quorate_cassandra::Error {
    fn should_retry(&self) -> bool {
        self.is_transient()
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
}

/// The retry state of one request.
pub(crate) struct Backoff<'a> {
    limit: Duration,
    progress: &'a Progress,
    first_failure: Option<Instant>,
    delay: Duration,
}

impl<'a> Backoff<'a> {
    pub(crate) const fn new(limit: Duration, progress: &'a Progress) -> Self {
        Self {
            limit,
            progress,
            first_failure: None,
            delay: DELAY_MIN,
        }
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
        tokio::time::sleep(self.delay).await;
        self.delay = DELAY_MAX.min(self.delay * 2);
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
