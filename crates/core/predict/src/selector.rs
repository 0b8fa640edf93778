//! Chooses the requests to sample, without a lock.

use crate::sample::scramble;
use quorate_types::{Monotonic, TableId};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// At least one in this many requests is sampled.
const ONE_IN_MAX: u64 = 31;
/// The number of consecutive requests that are sampled after a quiet period.
const BURST: u64 = 100;
/// The number of further samples after which the rate falls from one in n to one in n + 1.
const SAMPLES_PER_STEP: u64 = 4;
/// The time in which one sample drains from a bucket.
const DRAIN_MICROS: u64 = 500_000;
/// The number of buckets. Tables whose ids have the same hash share one.
const BUCKETS: usize = 2_048;

/// Selects every request to a quiet table, and a random share of the requests to a busy one.
///
/// Each table has a leaky bucket of recent samples, stored as the time at which it will be empty. The sampling rate
/// falls gradually as the bucket fills, which keeps the weights similar. Threads only read a full bucket. A race
/// between them can leave a sample uncounted, which is harmless.
#[derive(Debug)]
pub struct Selector(Box<[AtomicU64]>);

impl Default for Selector {
    fn default() -> Self {
        Self((0..BUCKETS).map(|_| AtomicU64::new(0)).collect())
    }
}

impl Selector {
    /// Returns the weight of the sample, if the request that began at `started` is to be sampled.
    #[inline]
    pub fn select(&self, table: TableId, started: Monotonic) -> Option<u32> {
        let (high, low) = table.0.as_u64_pair();
        let bucket = self.0.get(scramble(high ^ low) as usize % BUCKETS)?;
        let empty_at = bucket.load(Relaxed).max(started.0);
        let excess = (empty_at - started.0).saturating_sub(BURST * DRAIN_MICROS);
        let one_in = (1 + excess / (SAMPLES_PER_STEP * DRAIN_MICROS)).min(ONE_IN_MAX);
        if u64::from(scramble(started.0)) * one_in > u64::from(u32::MAX) {
            return None;
        }
        if one_in < ONE_IN_MAX {
            bucket.store(empty_at + DRAIN_MICROS, Relaxed);
        }
        Some(one_in as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{assert_near, table_id};

    #[test]
    fn quiet_table_is_sampled_fully_next_to_a_busy_one() {
        let selector = Selector::default();
        let mut weights = Vec::new();
        for millis in 0..600_000_u64 {
            let now = Monotonic(millis * 1_000);
            weights.extend(selector.select(table_id(1), now));
            if millis.is_multiple_of(500) {
                assert_eq!(selector.select(table_id(2), now), Some(1));
            }
        }
        assert!(weights.len() < 600_000 / 27, "{}", weights.len());
        assert_near(f64::from(weights.iter().sum::<u32>()), 600_000.0, 18_000.0);
    }
}
