//! Binds a statement again if a user-defined type has changed and the client has not heard of it yet.

use crate::{Client, ClientError, Failure, Outcome, RequestError};
use std::time::Duration;
use tokio::time::Instant;

/// The start of a request that has bound a user-defined type. All its attempts share one timeout.
#[derive(Debug, Clone, Default)]
pub(super) struct Rebinding(Option<Instant>);

impl Rebinding {
    /// Returns the time that earlier attempts took.
    pub(super) fn spent(&self) -> Duration {
        self.0.map_or(Duration::ZERO, |started| started.elapsed())
    }

    /// Records the digest that the next attempt sends, after `spent` of its timeout.
    pub(super) fn expect(&mut self, marker_digest: u64, spent: Duration) {
        self.0 = (marker_digest != 0).then(|| Instant::now() - spent);
    }

    /// Returns `None` if the node has refused the digest, so that the caller must bind again.
    pub(super) fn check<T>(
        &self,
        client: &Client,
        result: Result<T, Failure>,
    ) -> Result<Option<T>, Failure> {
        if let Err(failure) = &result
            && self.0.is_some()
            && matches!(
                failure.error(),
                ClientError::Request(RequestError::Unprepared(_))
            )
        {
            client.inner.statements.clear();
            // RN2: an earlier attempt that may take effect has fixed the values.
            if failure.outcome() == Outcome::Failed {
                return Ok(None);
            }
        }
        result.map(Some)
    }
}
