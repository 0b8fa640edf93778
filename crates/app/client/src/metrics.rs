//! Counters and a latency histogram of one client.

use crate::{Client, ClientError};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Each doubling of the latency has eight buckets, up to 2^32 microseconds.
const BUCKETS: usize = 240;

#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn increment(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

struct Histogram([Counter; BUCKETS]);

impl Default for Histogram {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Counter::default()))
    }
}

impl std::fmt::Debug for Histogram {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Histogram")
    }
}

fn bucket_of(latency: Duration) -> usize {
    let micros = u32::try_from(latency.as_micros()).unwrap_or(u32::MAX);
    let shift = micros.max(8).ilog2() - 3;
    (8 * shift + (micros >> shift)) as usize
}

fn upper_bound(bucket: usize) -> Duration {
    let shift = (bucket / 8).saturating_sub(1);
    Duration::from_micros(((bucket - 8 * shift + 1) as u64) << shift)
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    errors: Counter,
    timeouts: Counter,
    pub(crate) retries: Counter,
    pub(crate) speculative_executions: Counter,
    pub(crate) prepares: Counter,
    pub(crate) connection_errors: Counter,
    latencies: Histogram,
}

impl Counters {
    pub(crate) fn record(&self, latency: Duration, error: Option<&ClientError>) {
        if let Some(bucket) = self.latencies.0.get(bucket_of(latency)) {
            bucket.increment();
        }
        if let Some(error) = error {
            self.errors.increment();
            if *error == ClientError::Timeout {
                self.timeouts.increment();
            }
        }
    }
}

/// The totals of a client and its clones since it connected.
#[derive(Debug, Clone)]
pub struct Metrics {
    /// Finished requests. Each page and each preparation is one.
    pub requests: u64,
    /// Requests that failed.
    pub errors: u64,
    /// Requests that timed out in the driver.
    pub timeouts: u64,
    /// Attempts that followed a failed one.
    pub retries: u64,
    /// Attempts that started while another one was running.
    pub speculative_executions: u64,
    /// Statements that were prepared, not counting repetitions on further nodes.
    pub prepares: u64,
    /// Connections that broke or could not be opened.
    pub connection_errors: u64,
    /// The connections for requests that are open now.
    pub connections: usize,
    latencies: Vec<u64>,
}

impl Metrics {
    /// Returns the latency below which this share of the requests finished, such as 0.99. It is rounded up by at most
    /// an eighth. Returns `None` before the first request.
    pub fn latency(&self, quantile: f64) -> Option<Duration> {
        let rank = ((self.requests as f64 * quantile.min(1.0)).ceil() as u64).max(1);
        let mut total = 0;
        self.latency_buckets().find_map(|(bound, count)| {
            total += count;
            (total >= rank).then_some(bound)
        })
    }

    /// Returns the upper bound of each bucket of the latency histogram, with its number of requests.
    pub fn latency_buckets(&self) -> impl Iterator<Item = (Duration, u64)> {
        (0..).map(upper_bound).zip(self.latencies.iter().copied())
    }
}

impl Client {
    /// Returns the current metrics.
    pub fn metrics(&self) -> Metrics {
        let counters = &self.inner.connector.counters;
        let latencies: Vec<u64> = counters.latencies.0.iter().map(Counter::get).collect();
        Metrics {
            requests: latencies.iter().sum(),
            errors: counters.errors.get(),
            timeouts: counters.timeouts.get(),
            retries: counters.retries.get(),
            speculative_executions: counters.speculative_executions.get(),
            prepares: counters.prepares.get(),
            connection_errors: counters.connection_errors.get(),
            connections: self
                .inner
                .routing
                .load()
                .nodes
                .iter()
                .map(|node| node.connection_count())
                .sum(),
            latencies,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latency_is_rounded_up_by_at_most_an_eighth() {
        for micros in (0..5_000).chain([1 << 20, u64::from(u32::MAX)]) {
            let bound = upper_bound(bucket_of(Duration::from_micros(micros))).as_micros() as u64;
            assert!(
                micros < bound && bound <= micros + micros / 8 + 1,
                "{micros}: {bound}"
            );
        }
        assert_eq!(bucket_of(Duration::MAX), BUCKETS - 1);
    }
}
