//! Binds a statement again if a user-defined type has changed and the client has not heard of it yet.

use crate::statement::Overrides;
use crate::{Client, ClientError, Failure, Outcome, RequestError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The node that prepares the statement may need a moment to learn of the change.
const PAUSE: Duration = Duration::from_millis(20);

/// The start of a request that has bound a user-defined type. All its attempts share one timeout.
#[derive(Debug, Clone, Default)]
pub(super) struct Rebinding(Option<Instant>);

impl Rebinding {
    /// Pauses if an attempt was refused, and returns the time since the start.
    pub(super) async fn pause(&self) -> Duration {
        let Some(started) = self.0 else {
            return Duration::ZERO;
        };
        Box::pin(sleep(PAUSE)).await;
        started.elapsed()
    }

    /// Sets the digest of the next attempt, which begins after `spent` of the timeout.
    pub(super) fn expect(
        &mut self,
        marker_digest: u64,
        spent: Duration,
        overrides: &mut Overrides,
    ) {
        overrides.marker_digest = marker_digest;
        overrides.is_rebound = self.0.is_some();
        self.0 = (marker_digest != 0).then(|| Instant::now() - spent);
    }

    /// Returns `None` if the node has refused the digest, so that the caller must bind `texts` again.
    pub(super) fn check<'a, T>(
        &self,
        client: &Client,
        texts: impl IntoIterator<Item = &'a str>,
        result: Result<T, Failure>,
    ) -> Result<Option<T>, Failure> {
        if let Err(failure) = &result
            && self.0.is_some()
            && matches!(
                failure.error(),
                ClientError::Request(RequestError::Unprepared(_))
            )
        {
            for text in texts {
                client.inner.statements.remove(text);
            }
            // RN2: an earlier attempt that may take effect has fixed the values.
            if failure.outcome() == Outcome::Failed {
                return Ok(None);
            }
        }
        result.map(Some)
    }
}
