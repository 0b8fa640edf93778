//! The policy for a destination that is down: retry with a backoff until `--retry-timeout`, and then fail.

use super::metrics::{Counter, Metrics};
use quorate_cli::terminal::note;
use quorate_sink::SinkError;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// The attempts at one operation.
pub(super) struct Retries<'a> {
    metrics: &'a Metrics,
    started_at: Instant,
    limit: Duration,
    backoff: Duration,
    last_error: Option<String>,
}

impl<'a> Retries<'a> {
    pub(super) fn new(limit: Duration, metrics: &'a Metrics) -> Self {
        Self {
            metrics,
            started_at: Instant::now(),
            limit,
            backoff: BACKOFF_MIN,
            last_error: None,
        }
    }

    /// Runs an attempt. Returns `None` when it is time for another one.
    pub(super) async fn attempt<T>(
        &mut self,
        attempt: impl Future<Output = Result<T, SinkError>>,
    ) -> Result<Option<T>, SinkError> {
        match timeout(self.time_left(), attempt).await {
            Ok(Err(SinkError::Unavailable(error))) => {
                note(&format!("warning: retrying after an error: {error}"));
                self.metrics.add(Counter::Failures, 1);
                self.last_error = Some(error);
            }
            Ok(result) => return result.map(Some),
            Err(_) => {}
        }
        if self.time_left() <= self.backoff {
            return Err(SinkError::Unavailable(format!(
                "the sink has been unavailable for {} s, and the next run resumes after its last page: {}",
                self.started_at.elapsed().as_secs(),
                self.last_error.as_deref().unwrap_or("it did not answer")
            )));
        }
        sleep(self.backoff).await;
        self.backoff = BACKOFF_MAX.min(2 * self.backoff);
        Ok(None)
    }

    fn time_left(&self) -> Duration {
        self.limit.saturating_sub(self.started_at.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::{pending, ready};

    const LIMIT: Duration = Duration::from_mins(1);

    #[tokio::test(start_paused = true)]
    async fn unavailable_sink_is_retried_until_the_limit() {
        let metrics = Metrics::default();
        let mut retries = Retries::new(LIMIT, &metrics);
        let started_at = Instant::now();
        let down = || ready(Err::<(), _>(SinkError::Unavailable("down".to_owned())));
        let error = loop {
            if let Err(error) = retries.attempt(down()).await {
                break error;
            }
        };
        assert!(error.to_string().ends_with(": down"), "{error}");
        assert!(started_at.elapsed() + BACKOFF_MAX >= LIMIT && started_at.elapsed() <= LIMIT);
        assert!(metrics.count(Counter::Failures) > 10);
    }

    #[tokio::test(start_paused = true)]
    async fn silent_sink_fails_at_the_limit_and_a_refusal_at_once() {
        let metrics = Metrics::default();
        let mut retries = Retries::new(LIMIT, &metrics);
        let refusal = SinkError::Refused("no".to_owned());
        let result = retries.attempt(ready(Err::<(), _>(refusal.clone()))).await;
        assert_eq!(result, Err(refusal));
        let error = retries.attempt::<()>(pending()).await.unwrap_err();
        assert!(
            error.to_string().contains("unavailable for 60 s"),
            "{error}"
        );
    }
}
