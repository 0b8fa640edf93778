//! How fast answers come: per replica, to ask the nearest first; over all, to know when a read is
//! slow enough to ask another replica too (semantics 4.1, 4.3), and when rows that move between nodes had better go slower.

use hdrhistogram::Histogram;
use quorate_types::HostId;
use quorate_types::Monotonic;
use std::collections::BTreeMap;
use std::time::Duration;

/// Weight of a new sample in a replica's running mean.
const SAMPLE_WEIGHT: f64 = 0.1;
/// Samples after which the histogram begins anew, so that old times fade.
const HISTOGRAM_SAMPLES_MAX: u64 = 10_000;
/// Fewer samples say nothing about a percentile.
const HISTOGRAM_SAMPLES_MIN: u64 = 100;
/// A percentile is looked for again after so many samples: that walks the histogram.
const PERCENTILE_GOOD_FOR: u64 = 100;

/// Rows that move slow down when more than one in a hundred answers takes longer than this many times what one in a hundred took before.
const HARM: u32 = 2;
/// How long the answers of a moment count. When no rows have moved for ten of them, what answers take is usual again.
const MOMENT: Duration = Duration::from_millis(500);
/// Fewer answers say nothing of one in a hundred.
const MOMENT_SAMPLES_MIN: u64 = 50;
/// No page waits longer.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// Rows move at least so fast, in bytes a second; beside clients they begin so.
const PACE_MIN: f64 = (4 << 20) as f64;

/// Latencies of reads, in microseconds.
#[derive(Debug)]
pub struct LatencyTracker {
    means: BTreeMap<HostId, f64>,
    current: Histogram<u64>,
    previous: Option<Histogram<u64>>,
    /// The percentile that was asked for last, and what came of it.
    known: Option<Percentile>,
    /// When the last answer came.
    answered: Option<Monotonic>,
    pace: Pace,
}

/// How fast rows move beside clients' requests.
#[derive(Debug, Default)]
struct Pace {
    /// An answer that takes longer is slow; from before rows moved.
    slow_after: Duration,
    answers: u64,
    slow: u64,
    /// When the moment began, and the bytes that went since.
    begun: Monotonic,
    bytes: f64,
    /// Bytes a second; `None`: as fast as they can.
    limit: Option<f64>,
    /// When the next rows may go.
    next: Monotonic,
    /// When some went last.
    last: Option<Monotonic>,
}

#[derive(Debug, Clone, Copy)]
struct Percentile {
    asked: f64,
    /// Samples when it was looked for.
    samples: u64,
    found: Duration,
}

impl LatencyTracker {
    /// Nothing measured yet.
    pub fn new() -> Self {
        Self {
            means: BTreeMap::new(),
            current: empty_histogram(),
            previous: None,
            known: None,
            answered: None,
            pace: Pace::default(),
        }
    }

    /// A replica answered a read after this long.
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
            self.known = None;
        }
    }

    /// So many bytes are about to move to another node: after which time they may.
    pub fn pace(&mut self, now: Monotonic, bytes: usize) -> Duration {
        let moment = now.since(self.pace.begun);
        let last = self.pace.last.replace(now);
        if last.is_none_or(|last| now.since(last) >= 10 * MOMENT) {
            let usual = self.percentile(99.0).unwrap_or(Duration::MAX);
            let has_clients = self.answered.is_some_and(|then| now.since(then) < MOMENT);
            self.pace = Pace {
                limit: has_clients.then_some(PACE_MIN),
                slow_after: usual.saturating_mul(HARM),
                begun: now,
                last: Some(now),
                ..Pace::default()
            };
        } else if moment >= 4 * MOMENT
            || moment >= MOMENT && self.pace.answers >= MOMENT_SAMPLES_MIN
        {
            self.pace.adapt(moment);
            self.pace.begun = now;
        }
        let pace = &mut self.pace;
        pace.bytes += bytes as f64;
        let Some(limit) = pace.limit else {
            return Duration::ZERO;
        };
        // Whoever waits for long is given up, and asks again.
        let begins = pace.next.clamp(now, now.after(WAIT_MAX));
        pace.next = begins.after(Duration::from_secs_f64(bytes as f64 / limit));
        begins.since(now)
    }

    /// The running mean of a replica, microseconds; zero for one never measured, so that it is tried.
    pub fn mean_micros(&self, replica: HostId) -> f64 {
        self.means.get(&replica).copied().unwrap_or(0.0)
    }

    /// The time within which this share (0 to 100) of answers came; `None` with too few samples.
    pub fn percentile(&mut self, percentile: f64) -> Option<Duration> {
        let samples = self.current.len();
        if let Some(known) = self.known
            && known.asked.to_bits() == percentile.to_bits()
            && samples < known.samples + PERCENTILE_GOOD_FOR
        {
            return Some(known.found);
        }
        let histogram = match &self.previous {
            Some(previous) => previous,
            None if self.current.len() >= HISTOGRAM_SAMPLES_MIN => &self.current,
            None => return None,
        };
        let found = Duration::from_micros(histogram.value_at_percentile(percentile));
        self.known = Some(Percentile {
            asked: percentile,
            samples,
            found,
        });
        Some(found)
    }
}

impl Pace {
    fn adapt(&mut self, moment: Duration) {
        let rate = self.bytes / moment.as_secs_f64();
        let limit = self.limit.unwrap_or(f64::INFINITY);
        let limit = if self.slow * 100 > self.answers {
            limit.min(rate) / 2.0
        } else {
            // What was allowed and not used has not been found harmless.
            limit.min(2.0 * rate) * 1.25
        };
        // Few answers, and quick ones: hardly anybody asks. Few that are slow: that may be why.
        let has_clients = self.answers >= MOMENT_SAMPLES_MIN || self.slow > 0;
        self.limit = has_clients.then_some(limit.max(PACE_MIN));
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

    /// How fast rows move, in MB a second, when each answer takes so long; over ten seconds.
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
    fn rows_move_slower_while_clients_wait_longer_than_before() {
        let mut tracker = LatencyTracker::new();
        let replica = HostId(Uuid::from_u128(1));
        for _ in 0..200 {
            tracker.record(Monotonic::default(), replica, Duration::from_millis(5));
        }
        let begun = Monotonic::default().after(Duration::from_mins(1));
        let later = |secs| begun.after(Duration::from_secs(secs));
        assert!(moved(&mut tracker, begun, Duration::from_millis(8)) > 190.0);
        let slow = moved(&mut tracker, later(10), Duration::from_millis(30));
        assert!(slow < 40.0, "{slow}");
        let least = moved(&mut tracker, later(20), Duration::from_millis(30));
        assert!((3.0..6.0).contains(&least), "{least}");
        let again = moved(&mut tracker, later(30), Duration::from_millis(8));
        assert!(again > 20.0, "{again}");
    }

    #[test]
    fn beside_clients_rows_begin_slowly_and_without_them_nothing_waits() {
        let mut tracker = LatencyTracker::new();
        let begun = Monotonic::default().after(Duration::from_mins(1));
        tracker.record(begun, HostId(Uuid::from_u128(1)), Duration::from_millis(5));
        let mut second_page = |now| {
            tracker.pace(now, 1 << 20);
            tracker.pace(now, 1 << 20)
        };
        assert_eq!(second_page(begun), Duration::from_millis(250));
        assert_eq!(second_page(begun.after(4 * MOMENT)), Duration::ZERO);
        assert_eq!(second_page(begun.after(100 * MOMENT)), Duration::ZERO);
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
    fn a_percentile_follows_what_is_measured() {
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
        assert!(record(20, PERCENTILE_GOOD_FOR) >= 19);
        assert!(record(1, 2 * HISTOGRAM_SAMPLES_MAX) <= 1);
    }
}
