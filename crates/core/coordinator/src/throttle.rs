//! An adaptive rate limit for streaming, repair and backups, which compete with client requests.
//!
//! The rate rises until replica reads become slower than their *baseline*, which is their latency without streaming.
//! A *sampled* throttle treats a sample of the local replica's reads and writes in the same way.

use quorate_types::Monotonic;
use std::time::Duration;

/// The length of one measurement. After ten windows without streaming, the baseline is measured again.
const WINDOW: Duration = Duration::from_millis(500);
/// The minimum number of reads in a window for meaningful percentiles.
const WINDOW_SAMPLES_MIN: u64 = 50;
/// The maximum delay of a streamed page.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// The minimum rate in bytes per second, and the initial rate while clients are active.
const RATE_MIN: f64 = (4 << 20) as f64;
/// The tolerated growth of p99.
const P99_FACTOR: u32 = 2;
/// The tolerated growth of p90. A few stalls can inflate the baseline's p99 so much that it never limits the rate.
const P90_FACTOR: f64 = 1.25;
/// A rise in p90 that is tolerated in addition, because it is within the noise of a fast network.
const P90_SLACK: Duration = Duration::from_micros(100);
/// The rise in p99 that a sampled throttle tolerates in addition. A local read takes less time than one preemption.
const SAMPLED_P99_SLACK: Duration = Duration::from_millis(1);
/// If reads stay slow at the minimum rate for this long, the cause is not streaming, and they become the baseline.
const REBASELINE_AFTER: Duration = Duration::from_mins(1);

/// Counts the reads in a window that took longer than a threshold.
#[derive(Debug, Default)]
struct SlowReads {
    threshold: Duration,
    count: u64,
}

/// The rate limit of one node.
#[derive(Debug, Default)]
pub(crate) struct StreamThrottle {
    is_sampled: bool,
    /// The start of a period of one window, and the samples in it. Only a sampled throttle counts them.
    recent: (Monotonic, u64),
    /// The time of the last read that showed clients to be active.
    last_read: Option<Monotonic>,
    last_page: Option<Monotonic>,
    /// The start of the current window, to which the next four fields refer.
    window_start: Monotonic,
    bytes: f64,
    reads: u64,
    above_p90: SlowReads,
    above_p99: SlowReads,
    /// The limit in bytes per second, or `None` without clients.
    limit: Option<f64>,
    /// The time for which the limit has stayed near its minimum.
    at_minimum: Duration,
    /// The earliest time at which the next page may be sent.
    next: Monotonic,
}

impl StreamThrottle {
    /// Creates a sampled throttle. It tolerates more noise, and ignores a light load.
    pub(crate) fn sampled() -> Self {
        Self {
            is_sampled: true,
            ..Self::default()
        }
    }

    /// Returns whether clients were active when the rate was last set.
    pub(crate) const fn has_clients(&self) -> bool {
        self.limit.is_some()
    }

    /// Records the latency of a replica read.
    pub(crate) fn record(&mut self, now: Monotonic, took: Duration) {
        if self.is_sampled {
            if now.since(self.recent.0) >= WINDOW {
                self.recent = (now, 0);
            }
            self.recent.1 += 1;
        }
        // At this rate, the longest window has enough samples.
        if !self.is_sampled || 4 * self.recent.1 >= WINDOW_SAMPLES_MIN {
            // Samples of different threads arrive out of order.
            self.last_read = self.last_read.max(Some(now));
        }
        self.reads += 1;
        for slow in [&mut self.above_p90, &mut self.above_p99] {
            slow.count += u64::from(took > slow.threshold);
        }
    }

    /// Returns the delay before `bytes` may be sent. `percentile` returns a percentile of the recent reads.
    pub(crate) fn reserve(
        &mut self,
        now: Monotonic,
        bytes: usize,
        percentile: impl Fn(f64) -> Option<Duration>,
    ) -> Duration {
        let window = now.since(self.window_start);
        let is_new = self
            .last_page
            .replace(now)
            .is_none_or(|last| now.since(last) >= 10 * WINDOW);
        if is_new || self.at_minimum >= REBASELINE_AFTER {
            self.above_p90.threshold =
                percentile(90.0).map_or(Duration::MAX, |p90| p90.mul_f64(P90_FACTOR) + P90_SLACK);
            let slack = SAMPLED_P99_SLACK * u32::from(self.is_sampled);
            self.above_p99.threshold =
                percentile(99.0).map_or(Duration::MAX, |p99| p99 * P99_FACTOR + slack);
            let has_clients = self.last_read.is_some_and(|then| now.since(then) < WINDOW);
            (self.limit, self.at_minimum, self.next) =
                (has_clients.then_some(RATE_MIN), Duration::ZERO, now);
            self.start_window(now);
        } else if window >= 4 * WINDOW || window >= WINDOW && self.reads >= WINDOW_SAMPLES_MIN {
            self.adapt(window);
            self.start_window(now);
        }
        self.bytes += bytes as f64;
        let Some(limit) = self.limit else {
            return Duration::ZERO;
        };
        // Cap the delay, because a request that waits too long times out and is retried.
        let begins = self.next.clamp(now, now.after(WAIT_MAX));
        self.next = begins.after(Duration::from_secs_f64(bytes as f64 / limit));
        begins.since(now)
    }

    const fn start_window(&mut self, now: Monotonic) {
        (self.window_start, self.bytes, self.reads) = (now, 0.0, 0);
        (self.above_p90.count, self.above_p99.count) = (0, 0);
    }

    fn adapt(&mut self, window: Duration) {
        let rate = self.bytes / window.as_secs_f64();
        let limit = self.limit.unwrap_or(f64::INFINITY);
        // A small sample often has one outlier.
        let outliers = self.above_p99.count.saturating_sub(self.is_sampled.into());
        let limit = if outliers * 100 > self.reads || self.above_p90.count * 10 > self.reads {
            limit.min(rate) / 2.0
        } else {
            // A rate that was allowed but never reached may still slow down reads, so keep the limit near the actual rate.
            limit.min(2.0 * rate) * 1.25
        };
        // A few fast reads mean that clients are idle. A few slow reads may mean that streaming is starving them.
        let may_starve = outliers > 0 && (!self.is_sampled || self.has_clients());
        let has_clients = self.reads >= WINDOW_SAMPLES_MIN || may_starve;
        self.limit = has_clients.then_some(limit.max(RATE_MIN));
        self.at_minimum = if has_clients && limit < 2.0 * RATE_MIN {
            self.at_minimum + window
        } else {
            Duration::ZERO
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LatencyTracker;
    use quorate_types::HostId;

    const REPLICA: HostId = HostId(uuid::Uuid::nil());

    /// Returns a tracker whose reads took 5 ms, except for 2% of them, and a time a minute later.
    fn baseline(p99_millis: u64) -> (LatencyTracker, Monotonic) {
        let (mut tracker, start) = (LatencyTracker::new(), Monotonic::default());
        for number in 0..200 {
            tracker.record(
                start,
                REPLICA,
                Duration::from_millis(if number < 4 { p99_millis } else { 5 }),
            );
        }
        (tracker, start.after(Duration::from_mins(1)))
    }

    /// Returns the streaming rate in MiB per second over ten seconds, with a thousand reads a second.
    fn rate((tracker, now): &mut (LatencyTracker, Monotonic), read_millis: &[u64]) -> u32 {
        let (from, mut pages, mut reads) = (*now, 0, read_millis.iter().cycle());
        while now.since(from) < Duration::from_secs(10) {
            let wait = tracker.pace(*now, 1 << 20).max(Duration::from_millis(5));
            for millis in reads.by_ref().take(wait.as_millis() as usize) {
                tracker.record(*now, REPLICA, Duration::from_millis(*millis));
            }
            (*now, pages) = (now.after(wait), pages + 1);
        }
        pages / 10
    }

    #[test]
    fn streaming_slows_down_when_p99_rises() {
        let (node, slow_tail) = (&mut baseline(5), [&[5; 30][..], &[30]].concat());
        assert!(rate(node, &[6]) > 190);
        assert!(rate(node, &slow_tail) < 40);
        assert!((3..6).contains(&rate(node, &slow_tail)));
        assert!(rate(node, &[6]) > 20);
    }

    /// Like [`rate`], with a local sample at every `interval_millis` and a baseline of 20 µs.
    fn local_rate(interval_millis: u64, sample_micros: &[u64]) -> u32 {
        let mut tracker = LatencyTracker::new();
        for _ in 0..200 {
            tracker.record_local(Monotonic(0), Duration::from_micros(20));
        }
        let (mut next_page, mut pages, mut samples) =
            (Monotonic(0), 0, sample_micros.iter().cycle());
        for millis in 60_000..70_000_u64 {
            let now = Monotonic(millis * 1_000);
            if now >= next_page {
                next_page = now.after(tracker.pace(now, 1 << 20).max(Duration::from_millis(5)));
                pages += 1;
            }
            if millis.is_multiple_of(interval_millis) {
                tracker.record_local(now, Duration::from_micros(*samples.next().unwrap()));
            }
        }
        pages / 10
    }

    #[test]
    fn local_samples_slow_streaming_unless_they_are_noise_or_few() {
        let with_tail = |micros: u64| [&[20; 19][..], &[micros]].concat();
        assert!(local_rate(5, &with_tail(20_000)) < 40);
        assert!(local_rate(5, &with_tail(900)) > 190);
        assert!(local_rate(200, &[20_000]) > 190);
    }

    #[test]
    fn stalls_in_the_baseline_do_not_disable_the_limit() {
        assert!(rate(&mut baseline(200), &[10]) < 40);
    }

    #[test]
    fn lasting_change_of_latency_becomes_the_baseline() {
        let node = &mut baseline(5);
        let rates = [(); 9].map(|()| rate(node, &[30]));
        assert!(rates[4] < 6 && rates[8] > 190, "{rates:?}");
    }

    #[test]
    fn streaming_starts_throttled_only_with_active_clients() {
        let (mut tracker, start) = baseline(5);
        tracker.record(start, REPLICA, Duration::from_millis(5));
        let mut second_page = |now| {
            tracker.pace(now, 1 << 20);
            tracker.pace(now, 1 << 20)
        };
        assert_eq!(second_page(start), Duration::from_millis(250));
        assert_eq!(second_page(start.after(4 * WINDOW)), Duration::ZERO);
        assert_eq!(second_page(start.after(100 * WINDOW)), Duration::ZERO);
    }
}
