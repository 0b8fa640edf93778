//! Tracks read latencies. The mean and the outstanding reads of each replica order the replicas. The overall histogram
//! sets the delay for speculative retries, and throttles streaming when it slows down client reads.
//! If the node sends no reads to others, samples of its own replica's work throttle streaming instead.

use crate::throttle::StreamThrottle;
use hdrhistogram::Histogram;
use quorate_types::{HostId, Monotonic};
use std::collections::BTreeMap;
use std::time::Duration;

/// Weight of a new sample in a replica's running mean.
const SAMPLE_WEIGHT: f64 = 0.1;
/// The time without a sample after which a replica is measured again.
const MEAN_LIFETIME: Duration = Duration::from_secs(10);
/// The time after which the state of an unused replica is dropped.
const IDLE_MAX: Duration = Duration::from_hours(1);
/// Samples after which a new histogram is started, so that old latencies age out.
const HISTOGRAM_SAMPLES_MAX: u64 = 10_000;
/// The minimum number of samples for a meaningful percentile.
const HISTOGRAM_SAMPLES_MIN: u64 = 100;
/// Samples after which a cached percentile is recomputed, which walks the histogram.
const PERCENTILE_REFRESH_SAMPLES: u64 = 100;

/// Latencies of reads, in microseconds.
#[derive(Debug)]
pub struct LatencyTracker {
    replicas: BTreeMap<HostId, ReplicaLoad>,
    /// The reads that this node has sent to other replicas.
    remote: Series,
    /// A sample of the reads and writes of this node's replica.
    local: Series,
    /// The most recently requested percentile and its value.
    cached: Option<CachedPercentile>,
}

/// Recent latencies of one kind, and the throttle that protects them.
#[derive(Debug)]
struct Series {
    current: Histogram<u64>,
    previous: Option<Histogram<u64>>,
    throttle: StreamThrottle,
}

#[derive(Debug, Default)]
struct ReplicaLoad {
    mean: f64,
    /// The time from which the replica is due to be measured again.
    expires: Monotonic,
    /// Whether the next sample is averaged into the mean. Otherwise it replaces the mean.
    is_current: bool,
    outstanding: u32,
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
            replicas: BTreeMap::new(),
            remote: Series::new(StreamThrottle::default()),
            local: Series::new(StreamThrottle::sampled()),
            cached: None,
        }
    }

    /// Records that a read was sent. [`Self::record`] or [`Self::record_unused`] must follow.
    pub fn sent(&mut self, now: Monotonic, replica: HostId) {
        let load = self.replicas.entry(replica).or_default();
        load.outstanding += 1;
        if load.expires <= now {
            // The old mean applies until this read returns, so that a slow replica delays only one read.
            (load.is_current, load.expires) = (false, now.after(MEAN_LIFETIME));
        }
    }

    /// Records the end of a read that did not serve a client. `took` is given if it was late or timed out.
    pub fn record_unused(&mut self, now: Monotonic, replica: HostId, took: Option<Duration>) {
        let load = self.replicas.entry(replica).or_default();
        load.outstanding = load.outstanding.saturating_sub(1);
        if let Some(took) = took {
            let weight = if load.is_current { SAMPLE_WEIGHT } else { 1.0 };
            load.mean += (took.as_micros() as u64 as f64 - load.mean) * weight;
            (load.is_current, load.expires) = (true, now.after(MEAN_LIFETIME));
        }
    }

    /// Returns the expected cost of another read: the mean in microseconds × (1 + outstanding reads). It is zero for
    /// a replica that is due to be measured.
    pub fn cost(&self, now: Monotonic, replica: HostId) -> u64 {
        let load = self
            .replicas
            .get(&replica)
            .filter(|load| now < load.expires);
        load.map_or(0, |load| {
            (load.mean as u64)
                .max(1)
                .saturating_mul(1 + u64::from(load.outstanding))
        })
    }

    /// Records the latency of a replica's response to a read.
    pub fn record(&mut self, now: Monotonic, replica: HostId, took: Duration) {
        self.record_unused(now, replica, Some(took));
        if self.remote.record(now, took) {
            self.cached = None;
            // This also removes the nodes that have left the cluster.
            self.replicas
                .retain(|_, load| load.outstanding > 0 || now.since(load.expires) < IDLE_MAX);
        }
    }

    /// Records the latency of a sampled client read or write on this node's replica.
    pub fn record_local(&mut self, now: Monotonic, took: Duration) {
        self.local.record(now, took);
    }

    /// Reserves bandwidth for streaming `bytes` to another node, and returns the delay before they may be sent.
    pub fn pace(&mut self, now: Monotonic, bytes: usize) -> Duration {
        // Both throttles see every page, so that neither takes its baseline during streaming.
        let (remote, local) = (
            self.remote.reserve(now, bytes),
            self.local.reserve(now, bytes),
        );
        if self.remote.throttle.has_clients() {
            remote
        } else {
            local
        }
    }

    /// The running mean of a replica, microseconds; zero for one never measured, so that it is tried.
    pub fn mean_micros(&self, replica: HostId) -> f64 {
        self.replicas.get(&replica).map_or(0.0, |load| load.mean)
    }

    /// Returns the latency at a percentile (0 to 100), or `None` if there are too few samples.
    pub fn percentile(&mut self, percentile: f64) -> Option<Duration> {
        let samples = self.remote.current.len();
        if let Some(cached) = self.cached
            && cached.asked.to_bits() == percentile.to_bits()
            && samples < cached.samples + PERCENTILE_REFRESH_SAMPLES
        {
            return Some(cached.found);
        }
        let histogram = usable(self.remote.previous.as_ref(), &self.remote.current)?;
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

impl Series {
    fn new(throttle: StreamThrottle) -> Self {
        Self {
            current: empty_histogram(),
            previous: None,
            throttle,
        }
    }

    /// Records a latency. Returns whether a new histogram has been started.
    #[inline]
    fn record(&mut self, now: Monotonic, took: Duration) -> bool {
        self.throttle.record(now, took);
        self.current
            .saturating_record(u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
        let is_full = self.current.len() >= HISTOGRAM_SAMPLES_MAX;
        if is_full {
            self.previous = Some(std::mem::replace(&mut self.current, empty_histogram()));
        }
        is_full
    }

    fn reserve(&mut self, now: Monotonic, bytes: usize) -> Duration {
        let histogram = usable(self.previous.as_ref(), &self.current);
        self.throttle.reserve(now, bytes, |percentile| {
            Some(Duration::from_micros(
                histogram?.value_at_percentile(percentile),
            ))
        })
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
    fn outstanding_reads_and_late_replies_raise_the_cost() {
        let (mut tracker, host, now) = (LatencyTracker::new(), HostId(Uuid::nil()), Monotonic(0));
        tracker.record(now, host, Duration::from_micros(100));
        tracker.sent(now, host);
        tracker.sent(now, host);
        assert_eq!(tracker.cost(now, host), 300);
        tracker.record_unused(now, host, None);
        tracker.record_unused(now, host, Some(Duration::from_micros(10_100)));
        assert_eq!(tracker.cost(now, host), 1_100);
    }

    #[test]
    fn one_read_measures_a_slow_replica_again_after_ten_seconds() {
        let (mut tracker, host) = (LatencyTracker::new(), HostId(Uuid::nil()));
        tracker.record(Monotonic(0), host, Duration::from_secs(1));
        let later = Monotonic(0).after(MEAN_LIFETIME);
        assert_eq!(tracker.cost(later, host), 0);
        tracker.sent(later, host);
        assert_eq!(tracker.cost(later, host), 2_000_000);
        tracker.record(later, host, Duration::from_micros(100));
        assert_eq!(tracker.cost(later, host), 100);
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
