//! Tracks read latencies. The mean per replica orders replicas by proximity. The overall histogram sets the delay
//! for speculative retries, and throttles streaming when it slows down client reads.

use crate::throttle::StreamThrottle;
use hdrhistogram::Histogram;
use quorate_types::{HostId, Monotonic};
use std::collections::BTreeMap;
use std::time::Duration;

/// Weight of a new sample in a replica's running mean.
const SAMPLE_WEIGHT: f64 = 0.1;
/// Samples after which a new histogram is started, so that old latencies age out.
const HISTOGRAM_SAMPLES_MAX: u64 = 10_000;
/// The minimum number of samples for a meaningful percentile.
const HISTOGRAM_SAMPLES_MIN: u64 = 100;
/// Samples after which a cached percentile is recomputed, which walks the histogram.
const PERCENTILE_REFRESH_SAMPLES: u64 = 100;

/// Latencies of reads, in microseconds.
#[derive(Debug)]
pub struct LatencyTracker {
    means: BTreeMap<HostId, f64>,
    current: Histogram<u64>,
    previous: Option<Histogram<u64>>,
    /// The most recently requested percentile and its value.
    cached: Option<CachedPercentile>,
    pace: StreamThrottle,
}

#[derive(Debug, Clone, Copy)]
struct CachedPercentile {
    asked: f64,
    /// The sample count when the value was computed.
    samples: u64,
    found: Duration,
}

impl LatencyTracker {
    /// Creates a tracker with no samples.
    pub fn new() -> Self {
        Self {
            means: BTreeMap::new(),
            current: empty_histogram(),
            previous: None,
            cached: None,

            pace: StreamThrottle::default(),
        }
    }

    /// Records the latency of a replica's response to a read.
    pub fn record(&mut self, now: Monotonic, replica: HostId, took: Duration) {
        let micros = took.as_micros() as f64;
        let mean = self.means.entry(replica).or_insert(micros);
        *mean += (micros - *mean) * SAMPLE_WEIGHT;
        self.pace.record(now, took);
        self.current
            .saturating_record(u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
        if self.current.len() >= HISTOGRAM_SAMPLES_MAX {
            self.previous = Some(std::mem::replace(&mut self.current, empty_histogram()));
            self.cached = None;
        }
    }

    /// Reserves bandwidth for streaming `bytes` to another node, and returns the delay before they may be sent.
    pub fn pace(&mut self, now: Monotonic, bytes: usize) -> Duration {
        let histogram = usable(self.previous.as_ref(), &self.current);
        self.pace.reserve(now, bytes, |percentile| {
            Some(Duration::from_micros(
                histogram?.value_at_percentile(percentile),
            ))
        })
    }

    /// The running mean of a replica, microseconds; zero for one never measured, so that it is tried.
    pub fn mean_micros(&self, replica: HostId) -> f64 {
        self.means.get(&replica).copied().unwrap_or(0.0)
    }

    /// Returns the latency at a percentile (0 to 100), or `None` if there are too few samples.
    pub fn percentile(&mut self, percentile: f64) -> Option<Duration> {
        let samples = self.current.len();
        if let Some(cached) = self.cached
            && cached.asked.to_bits() == percentile.to_bits()
            && samples < cached.samples + PERCENTILE_REFRESH_SAMPLES
        {
            return Some(cached.found);
        }
        let histogram = usable(self.previous.as_ref(), &self.current)?;
        let found = Duration::from_micros(histogram.value_at_percentile(percentile));
        self.cached = Some(CachedPercentile {
            asked: percentile,
            samples,
            found,
        });
        Some(found)
    }
}

impl Default for LatencyTracker {
    fn default() -> Self {
        Self::new()
    }
}

/// Returns the histogram from which percentiles are taken, if it has enough samples.
fn usable<'h>(
    previous: Option<&'h Histogram<u64>>,
    current: &'h Histogram<u64>,
) -> Option<&'h Histogram<u64>> {
    previous.or_else(|| (current.len() >= HISTOGRAM_SAMPLES_MIN).then_some(current))
}

/// One microsecond to one minute, two digits: about 20 KB.
fn empty_histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, 60_000_000, 2).expect("the bounds are in order")
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    #[test]
    fn a_slower_replica_has_the_larger_mean() {
        let (near, far) = (HostId(Uuid::from_u128(1)), HostId(Uuid::from_u128(2)));
        let mut tracker = LatencyTracker::new();
        for _ in 0..50 {
            tracker.record(Monotonic::default(), near, Duration::from_micros(300));
            tracker.record(Monotonic::default(), far, Duration::from_millis(9));
        }
        assert!(tracker.mean_micros(far) > tracker.mean_micros(near));
        assert!(tracker.mean_micros(HostId(Uuid::from_u128(3))) < 1.0);
    }

    #[test]
    fn a_percentile_needs_enough_samples() {
        let mut tracker = LatencyTracker::new();
        assert_eq!(tracker.percentile(99.0), None);
        for micros in 1..=1000 {
            tracker.record(
                Monotonic::default(),
                HostId(Uuid::from_u128(1)),
                Duration::from_micros(micros),
            );
        }
        let p99 = tracker.percentile(99.0).unwrap().as_micros();
        assert!((980..=1010).contains(&p99), "{p99}");
        let median = tracker.percentile(50.0).unwrap().as_micros();
        assert!((490..=510).contains(&median), "{median}");
    }

    #[test]
    fn percentile_follows_the_measured_latencies() {
        let mut tracker = LatencyTracker::new();
        let mut record = |millis, count| {
            for _ in 0..count {
                tracker.record(
                    Monotonic::default(),
                    HostId(Uuid::from_u128(1)),
                    Duration::from_millis(millis),
                );
            }
            tracker.percentile(99.0).unwrap().as_millis()
        };
        assert_eq!(record(1, HISTOGRAM_SAMPLES_MIN), 1);
        assert!(record(20, PERCENTILE_REFRESH_SAMPLES) >= 19);
        assert!(record(1, 2 * HISTOGRAM_SAMPLES_MAX) <= 1);
    }
}
