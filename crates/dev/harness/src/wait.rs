//! Polls a condition until it holds.

use anyhow::Context;
use std::time::{Duration, Instant};

/// The delay between two attempts.
const PAUSE: Duration = Duration::from_millis(40);

/// Calls `check` repeatedly until it succeeds, and returns its result.
///
/// # Errors
/// Returns the last error of `check` when `within` expires, even if an attempt is still running.
pub async fn until<T>(
    what: &str,
    within: Duration,
    mut check: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let started = Instant::now();
    let mut last = anyhow::anyhow!("the first look did not end");
    loop {
        let left = within.saturating_sub(started.elapsed());
        if left.is_zero() {
            return Err(last).with_context(|| format!("not within {within:?}: {what}"));
        }
        match tokio::time::timeout(left, check()).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => last = error,
            Err(_) => return Err(last).with_context(|| format!("not within {within:?}: {what}")),
        }
        tokio::time::sleep(PAUSE).await;
    }
}
