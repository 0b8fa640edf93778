//! Polls a condition until it holds.

use anyhow::{Context, ensure};
use std::fmt::Display;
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

/// Waits until `count` returns at least `target`, for as long as it keeps growing. Unlike [`until`], this requires
/// no rate of work, which would depend on the machine.
///
/// # Errors
/// If the count has not grown for `stall`.
pub async fn until_count<T: Copy + Ord + Display>(
    what: &str,
    stall: Duration,
    target: T,
    mut count: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<()> {
    let mut highest = None;
    while highest < Some(target) {
        let grown = until(what, stall, async || {
            let current = count().await?;
            ensure!(Some(current) > highest, "stalled at {current} of {target}");
            Ok(current)
        });
        highest = Some(grown.await?);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const STALL: Duration = Duration::from_millis(200);

    #[tokio::test]
    async fn count_may_take_longer_than_the_stall_limit_while_it_grows() -> anyhow::Result<()> {
        let mut count = 0;
        until_count("it grows", STALL, 3, async || {
            std::thread::sleep(STALL);
            count += 1;
            Ok(count)
        })
        .await?;
        assert_eq!(count, 3);
        Ok(())
    }

    #[tokio::test]
    async fn stalled_count_fails_with_its_value() {
        let result = until_count("it grows", STALL, 3, async || Ok(2)).await;
        let error = format!("{:#}", result.unwrap_err());
        assert!(error.ends_with("stalled at 2 of 3"), "{error}");
    }
}
