//! Limits the rate at which the source is read.

use std::cell::Cell;
use std::time::Duration;
use tokio::time::Instant;

/// The longest idle time that can be made up for by reading faster.
const BURST: Duration = Duration::from_millis(250);

/// A rate limiter that all scans share.
pub(crate) struct Throttle {
    /// Bytes per second, or `None` for no limit.
    pub(crate) rate: Option<u64>,
    /// The time at which the bytes read so far are within the limit.
    due: Cell<Instant>,
}

impl Throttle {
    /// Creates a limiter. A rate of zero disables it.
    pub(crate) fn new(rate: u64) -> Self {
        Self {
            rate: (rate > 0).then_some(rate),
            due: Cell::new(Instant::now()),
        }
    }

    /// Counts bytes that have been read, and waits until the average rate is within the limit.
    pub(crate) async fn consume(&self, bytes: usize) {
        let Some(rate) = self.rate else { return };
        let unused = self.due.get().elapsed().saturating_sub(BURST);
        let due = self.due.get() + unused + Duration::from_secs_f64(bytes as f64 / rate as f64);
        self.due.set(due);
        tokio::time::sleep_until(due).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn concurrent_readers_share_the_rate_even_after_an_idle_hour() {
        let throttle = Throttle::new(1_000);
        tokio::time::advance(Duration::from_hours(1)).await;
        let started = Instant::now();
        tokio::join!(throttle.consume(2_000), throttle.consume(3_000));
        Throttle::new(0).consume(1 << 30).await;
        assert_eq!((started.elapsed() + BURST).as_secs(), 5);
    }
}
