//! Latency histograms with fixed buckets: two for each power of two, from 64 µs to 16.8 s.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The number of buckets. The last one has no upper bound.
const BUCKETS: usize = 38;
/// The base-2 logarithm of the first bucket's upper bound in microseconds.
const FIRST: u32 = 6;

/// A thread-safe [`Distribution`].
#[derive(Debug)]
pub struct Latencies {
    counts: [AtomicU64; BUCKETS],
    micros: AtomicU64,
}

impl Default for Latencies {
    fn default() -> Self {
        Self {
            counts: [const { AtomicU64::new(0) }; BUCKETS],
            micros: AtomicU64::new(0),
        }
    }
}

/// A fixed-size histogram of durations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Distribution {
    counts: [u64; BUCKETS],
    micros: u64,
}

impl Default for Distribution {
    fn default() -> Self {
        Self {
            counts: [0; BUCKETS],
            micros: 0,
        }
    }
}

fn bucket_of(micros: u64) -> usize {
    let below = micros.saturating_sub(1);
    if below >> FIRST == 0 {
        return 0;
    }
    let power = below.ilog2();
    // Selects the lower or upper half of the interval up to the next power of two.
    let half = below >> (power - 1) & 1;
    let bucket = 2 * (power - FIRST) as usize + half as usize + 1;
    bucket.min(BUCKETS - 1)
}

/// Returns a bucket's inclusive upper bound in seconds, or `None` for the last bucket.
fn bound_of(bucket: usize) -> Option<f64> {
    let (power, half) = (bucket / 2, bucket % 2);
    let micros = (2 + half as u64) << (power as u32 + FIRST - 1);
    (bucket + 1 < BUCKETS).then(|| micros as f64 / 1e6)
}

impl Latencies {
    /// Records one duration.
    pub fn record(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        if let Some(count) = self.counts.get(bucket_of(micros)) {
            count.fetch_add(1, Relaxed);
        }
        self.micros.fetch_add(micros, Relaxed);
    }

    /// Returns a snapshot of the histogram.
    pub fn so_far(&self) -> Distribution {
        Distribution {
            counts: self.counts.each_ref().map(|count| count.load(Relaxed)),
            micros: self.micros.load(Relaxed),
        }
    }
}

impl Distribution {
    /// Records one duration.
    #[inline]
    pub fn record(&mut self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        if let Some(count) = self.counts.get_mut(bucket_of(micros)) {
            *count += 1;
        }
        self.micros = self.micros.wrapping_add(micros);
    }

    /// Adds the counts of another histogram.
    pub fn add(&mut self, other: &Self) {
        for (sum, count) in self.counts.iter_mut().zip(&other.counts) {
            *sum += count;
        }
        self.micros = self.micros.wrapping_add(other.micros);
    }

    /// Returns each bucket's upper bound in seconds and its cumulative count. The last bound is `None`.
    pub fn cumulative(&self) -> impl Iterator<Item = (Option<f64>, u64)> {
        let counts = self.counts.iter().enumerate();
        counts.scan(0, |sum, (bucket, count)| {
            *sum += count;
            Some((bound_of(bucket), *sum))
        })
    }

    /// Returns the sum of all recorded durations, in seconds.
    pub fn seconds(&self) -> f64 {
        self.micros as f64 / 1e6
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_counted_between_two_bounds() {
        for micros in [0, 1, 64, 65, 96, 97, 128, 129, 1_000, 1 << 24] {
            let (bucket, seconds) = (bucket_of(micros), micros as f64 / 1e6);
            assert!(bound_of(bucket).unwrap() >= seconds, "{micros} µs");
            let under = bucket.checked_sub(1).and_then(bound_of);
            assert!(under.is_none_or(|under| under < seconds), "{micros} µs");
        }
        for micros in [(1 << 24) + 1, u64::MAX] {
            assert_eq!(bound_of(bucket_of(micros)), None);
        }
    }

    #[test]
    fn histogram_counts_each_duration_once() {
        let (latencies, mut sum) = (Latencies::default(), Distribution::default());
        for millis in 0..30 {
            latencies.record(Duration::from_millis(1 << millis));
        }
        sum.add(&latencies.so_far());
        assert_eq!(sum.cumulative().last(), Some((None, 30)));
        let up_to_512_ms = sum.cumulative().find(|(bound, _)| *bound > Some(0.512));
        assert_eq!(up_to_512_ms.map(|(_, count)| count), Some(10));
    }
}
