//! The policy for a destination that is down: retry with a backoff, and fail after `--retry-timeout` without progress.

use super::metrics::{Counter, Metrics};
use quorate_cli::terminal::note;
use quorate_sink::SinkError;
use std::cell::Cell;
use std::iter::from_fn;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// The highest number of records that any attempt has asked for, and the time at which it was reached.
#[derive(Clone, Copy)]
struct Progress {
    records: usize,
    at: Instant,
}

/// The attempts at one operation.
pub(super) struct Retries<'a> {
    metrics: &'a Metrics,
    progress: Rc<Cell<Progress>>,
    limit: Duration,
    backoff: Duration,
    last_error: Option<String>,
}

impl<'a> Retries<'a> {
    pub(super) fn new(limit: Duration, metrics: &'a Metrics) -> Self {
        Self {
            metrics,
            progress: Rc::new(Cell::new(Progress {
                records: 0,
                at: Instant::now(),
            })),
            limit,
            backoff: BACKOFF_MIN,
            last_error: None,
        }
    }

    /// Wraps the records of an attempt, so that the time limit begins again when it gets further than the earlier ones.
    pub(super) fn track<I: Iterator>(
        &self,
        mut records: I,
    ) -> impl Iterator<Item = I::Item> + use<I> {
        let progress = Rc::clone(&self.progress);
        let mut count = 0;
        from_fn(move || {
            count += 1;
            if count > progress.get().records {
                progress.set(Progress {
                    records: count,
                    at: Instant::now(),
                });
            }
            records.next()
        })
    }

    /// Runs an attempt. Returns `None` when it is time for another one.
    pub(super) async fn attempt<T>(
        &mut self,
        attempt: impl Future<Output = Result<T, SinkError>>,
    ) -> Result<Option<T>, SinkError> {
        let earlier_records = self.progress.get().records;
        let mut attempt = pin!(attempt);
        let outcome = loop {
            let outcome = timeout(self.time_left(), attempt.as_mut()).await;
            if outcome.is_ok() || self.time_left().is_zero() {
                break outcome;
            }
        };
        match outcome {
            Ok(Err(SinkError::Unavailable(error))) => {
                note(&format!("warning: retrying after an error: {error}"));
                self.metrics.add(Counter::Failures, 1);
                self.last_error = Some(error);
            }
            Ok(result) => return result.map(Some),
            Err(_) => {}
        }
        if self.progress.get().records > earlier_records {
            self.backoff = BACKOFF_MIN;
        }
        if self.time_left() <= BACKOFF_MIN {
            return Err(SinkError::Unavailable(format!(
                "the sink has been unavailable for {} s, and the next run resumes after its last page: {}",
                self.progress.get().at.elapsed().as_secs(),
                self.last_error.as_deref().unwrap_or("it did not answer")
            )));
        }
        // The last attempt begins just before the limit.
        sleep(
            self.backoff
                .min(self.time_left().saturating_sub(BACKOFF_MIN)),
        )
        .await;
        self.backoff = BACKOFF_MAX.min(2 * self.backoff);
        Ok(None)
    }

    fn time_left(&self) -> Duration {
        self.limit.saturating_sub(self.progress.get().at.elapsed())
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
        assert!(started_at.elapsed() + BACKOFF_MIN >= LIMIT && started_at.elapsed() <= LIMIT);
        assert!(metrics.count(Counter::Failures) > 10);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_sink_may_exceed_the_limit_while_it_takes_new_records() {
        let metrics = Metrics::default();
        let mut retries = Retries::new(LIMIT, &metrics);
        let take_slowly = |retries: &Retries<'_>, result: Result<(), SinkError>| {
            let records = retries.track(0..4);
            async move {
                for _ in records {
                    sleep(LIMIT / 2).await;
                }
                result
            }
        };
        let attempt = take_slowly(&retries, Err(SinkError::Unavailable("down".to_owned())));
        assert_eq!(retries.attempt(attempt).await, Ok(None));
        // Taking the same records again is not progress.
        let attempt = take_slowly(&retries, Ok(()));
        let error = retries.attempt(attempt).await.unwrap_err();
        assert!(error.to_string().ends_with(": down"), "{error}");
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
