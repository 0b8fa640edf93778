//! Tracks read latencies. The mean per replica orders replicas by proximity. The overall histogram sets the delay
//! for speculative retries, and throttles streaming when it slows down client reads.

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

/// Streaming slows down when more than 1% of reads take longer than this multiple of the p99 latency before
/// streaming.
const SLOWDOWN_FACTOR: u32 = 2;
/// The throttle's measurement window. After ten windows without streaming, the baseline latency is measured again.
const WINDOW: Duration = Duration::from_millis(500);
/// The minimum number of reads in a window for a meaningful p99.
const WINDOW_SAMPLES_MIN: u64 = 50;
/// The maximum delay of a streamed page.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// The minimum streaming rate in bytes per second, and the initial rate while clients are active.
const STREAM_RATE_MIN: f64 = (4 << 20) as f64;

/// Latencies of reads, in microseconds.
#[derive(Debug)]
pub struct LatencyTracker {
    means: BTreeMap<HostId, f64>,
    current: Histogram<u64>,
    previous: Option<Histogram<u64>>,
    /// The most recently requested percentile and its value.
    cached: Option<CachedPercentile>,
    /// The time of the last read response.
    answered: Option<Monotonic>,
    pace: StreamThrottle,
}

/// Adaptive rate limit for streaming that competes with client requests.
#[derive(Debug, Default)]
struct StreamThrottle {
    /// The latency above which a read counts as slow, derived from latencies before streaming began.
    slow_after: Duration,
    answers: u64,
    slow: u64,
    /// The start of the current window; `bytes` counts the bytes streamed since.
    window_start: Monotonic,
    bytes: f64,
    /// The rate limit in bytes per second, or `None` for no limit.
    limit: Option<f64>,
    /// The earliest time at which the next page may be sent.
    next: Monotonic,
    /// The time of the last request to send a page.
    last: Option<Monotonic>,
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
            answered: None,
            pace: StreamThrottle::default(),
        }
    }

    /// Records the latency of a replica's response to a read.
    pub fn record(&mut self, now: Monotonic, replica: HostId, took: Duration) {
        self.answered = Some(now);
        let micros = took.as_micros() as f64;
        let mean = self.means.entry(replica).or_insert(micros);
        *mean += (micros - *mean) * SAMPLE_WEIGHT;
        self.pace.answers += 1;
        self.pace.slow += u64::from(took > self.pace.slow_after);
        self.current
            .saturating_record(u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
        if self.current.len() >= HISTOGRAM_SAMPLES_MAX {
            self.previous = Some(std::mem::replace(&mut self.current, empty_histogram()));
            self.cached = None;
        }
    }

    /// Reserves bandwidth for streaming `bytes` to another node, and returns the delay before they may be sent.
    pub fn pace(&mut self, now: Monotonic, bytes: usize) -> Duration {
        let window = now.since(self.pace.window_start);
        let last = self.pace.last.replace(now);
        if last.is_none_or(|last| now.since(last) >= 10 * WINDOW) {
            let baseline = self.percentile(99.0).unwrap_or(Duration::MAX);
            let has_clients = self.answered.is_some_and(|then| now.since(then) < WINDOW);
            self.pace = StreamThrottle {
                limit: has_clients.then_some(STREAM_RATE_MIN),
                slow_after: baseline.saturating_mul(SLOWDOWN_FACTOR),
                window_start: now,
                last: Some(now),
                ..StreamThrottle::default()
            };
        } else if window >= 4 * WINDOW
            || window >= WINDOW && self.pace.answers >= WINDOW_SAMPLES_MIN
        {
            self.pace.adapt(window);
            self.pace.window_start = now;
        }
        let pace = &mut self.pace;
        pace.bytes += bytes as f64;
        let Some(limit) = pace.limit else {
            return Duration::ZERO;
        };
        // Cap the delay, because a request that waits too long times out and is retried.
        let begins = pace.next.clamp(now, now.after(WAIT_MAX));
        pace.next = begins.after(Duration::from_secs_f64(bytes as f64 / limit));
        begins.since(now)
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
        let histogram = match &self.previous {
            Some(previous) => previous,
            None if self.current.len() >= HISTOGRAM_SAMPLES_MIN => &self.current,
            None => return None,
        };
        let found = Duration::from_micros(histogram.value_at_percentile(percentile));
        self.cached = Some(CachedPercentile {
            asked: percentile,
            samples,
            found,
        });
        Some(found)
    }
}

impl StreamThrottle {
    fn adapt(&mut self, window: Duration) {
        let rate = self.bytes / window.as_secs_f64();
        let limit = self.limit.unwrap_or(f64::INFINITY);
        let limit = if self.slow * 100 > self.answers {
            limit.min(rate) / 2.0
        } else {
            // A rate that was allowed but never reached may still slow down reads, so keep the limit near the
            // actual rate.
            limit.min(2.0 * rate) * 1.25
        };
        // A few fast reads mean that clients are idle. A few slow reads may mean that streaming is starving them.
        let has_clients = self.answers >= WINDOW_SAMPLES_MIN || self.slow > 0;
        self.limit = has_clients.then_some(limit.max(STREAM_RATE_MIN));
        (self.answers, self.slow, self.bytes) = (0, 0, 0.0);
    }
}

impl Default for LatencyTracker {
    fn default() -> Self {
        Self::new()
    }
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

    /// Returns the streaming rate in MB per second over ten seconds in which every read takes `took`.
    fn moved(tracker: &mut LatencyTracker, from: Monotonic, took: Duration) -> f64 {
        let (mut now, mut pages) = (from, 0);
        let replica = HostId(Uuid::from_u128(1));
        while now.since(from) < Duration::from_secs(10) {
            let wait = tracker.pace(now, 1 << 20).max(Duration::from_millis(5));
            // A thousand answers a second.
            (0..wait.as_millis()).for_each(|_| tracker.record(now, replica, took));
            now = now.after(wait);
            pages += 1;
        }
        f64::from(pages) / 10.0
    }

    #[test]
    fn streaming_slows_down_when_read_latency_rises() {
        let mut tracker = LatencyTracker::new();
        let replica = HostId(Uuid::from_u128(1));
        for _ in 0..200 {
            tracker.record(Monotonic::default(), replica, Duration::from_millis(5));
        }
        let start = Monotonic::default().after(Duration::from_mins(1));
        let later = |secs| start.after(Duration::from_secs(secs));
        assert!(moved(&mut tracker, start, Duration::from_millis(8)) > 190.0);
        let slow = moved(&mut tracker, later(10), Duration::from_millis(30));
        assert!(slow < 40.0, "{slow}");
        let least = moved(&mut tracker, later(20), Duration::from_millis(30));
        assert!((3.0..6.0).contains(&least), "{least}");
        let again = moved(&mut tracker, later(30), Duration::from_millis(8));
        assert!(again > 20.0, "{again}");
    }

    #[test]
    fn streaming_starts_throttled_only_with_active_clients() {
        let mut tracker = LatencyTracker::new();
        let start = Monotonic::default().after(Duration::from_mins(1));
        tracker.record(start, HostId(Uuid::from_u128(1)), Duration::from_millis(5));
        let mut second_page = |now| {
            tracker.pace(now, 1 << 20);
            tracker.pace(now, 1 << 20)
        };
        assert_eq!(second_page(start), Duration::from_millis(250));
        assert_eq!(second_page(start.after(4 * WINDOW)), Duration::ZERO);
        assert_eq!(second_page(start.after(100 * WINDOW)), Duration::ZERO);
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
