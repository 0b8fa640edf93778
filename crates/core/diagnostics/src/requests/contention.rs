//! Adds up, by partition, the time for which requests waited for a transaction's lock or in the queue of LWTs.

use super::windows::Windows;
use crate::Partition;
use quorate_types::Monotonic;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The number of partitions in one window.
const PARTITIONS_MAX: usize = 128;
const WINDOW_SECS: u64 = 30;

/// The waits for one partition in the last 30 to 60 seconds. The figures are estimated from samples.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContendedPartition {
    /// The partition.
    pub partition: Partition,
    /// The length of the period.
    pub window_secs: u64,
    /// The requests that waited.
    pub requests: u64,
    /// Those that failed, or that took at least `slow_query_ms`.
    pub slow_or_failed: u64,
    /// Those that failed.
    pub errors: u64,
    /// The time spent waiting for locks.
    pub lock_micros: u64,
    /// The time spent behind other LWTs, including the requests' own prepare phases.
    pub queue_micros: u64,
    /// The longest wait of one request.
    pub max_micros: u64,
    /// The redacted text of that request.
    pub statement: String,
}

impl ContendedPartition {
    /// Adds other waits for the same partition in the same period.
    pub fn merge(&mut self, other: &Self) {
        self.window_secs = self.window_secs.max(other.window_secs);
        self.requests += other.requests;
        self.slow_or_failed += other.slow_or_failed;
        self.errors += other.errors;
        self.lock_micros += other.lock_micros;
        self.queue_micros += other.queue_micros;
        if other.max_micros > self.max_micros {
            self.max_micros = other.max_micros;
            self.statement.clone_from(&other.statement);
        }
    }

    /// Returns the sum of all waits.
    pub const fn wait_micros(&self) -> u64 {
        self.lock_micros + self.queue_micros
    }

    /// Returns the mean number of requests that were waiting at once.
    pub fn mean_waiting(&self) -> f64 {
        self.wait_micros() as f64 / 1e6 / self.window_secs.max(1) as f64
    }
}

/// The table ID and the token.
type Key = (String, Option<String>);

/// The contended partitions of one coordinator.
#[derive(Debug, Default)]
pub struct Contention(Windows<BTreeMap<Key, ContendedPartition>, WINDOW_SECS>);

impl Contention {
    /// Adds waits that ended at `now`. A full window evicts the partition with the least waiting time.
    pub fn record(&mut self, now: Monotonic, waits: ContendedPartition) {
        let window = self.0.current(now);
        let key = (
            waits.partition.table_id.clone(),
            waits.partition.token.clone(),
        );
        if let Some(sum) = window.get_mut(&key) {
            sum.merge(&waits);
            return;
        }
        if window.len() >= PARTITIONS_MAX {
            let least = window.iter().min_by_key(|(_, sum)| sum.wait_micros());
            if let Some(least) = least.map(|(key, _)| key.clone()) {
                window.remove(&least);
            }
        }
        window.insert(key, waits);
    }

    /// Returns the partitions, with the most waiting time first.
    pub fn report(&mut self, now: Monotonic) -> Vec<ContendedPartition> {
        let (windows, secs) = self.0.recent(now);
        let mut sums = BTreeMap::<&Key, ContendedPartition>::new();
        for (key, waits) in windows.flatten() {
            sums.entry(key)
                .and_modify(|sum| sum.merge(waits))
                .or_insert_with(|| waits.clone());
        }
        let mut partitions: Vec<_> = sums.into_values().collect();
        for partition in &mut partitions {
            partition.window_secs = secs.round() as u64;
        }
        partitions.sort_by_key(|partition| Reverse(partition.wait_micros()));
        partitions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wait(token: u64, lock_micros: u64) -> ContendedPartition {
        ContendedPartition {
            partition: Partition {
                token: Some(token.to_string()),
                ..Partition::default()
            },
            requests: 1,
            lock_micros,
            ..ContendedPartition::default()
        }
    }

    #[test]
    fn long_waits_for_one_key_outlast_many_short_ones_and_then_expire() {
        let mut contention = Contention::default();
        for secs in [0, 35] {
            let now = Monotonic(secs * 1_000_000);
            contention.record(now, wait(7, 60_000_000));
            for token in 100..1_000 {
                contention.record(now, wait(token, 5));
            }
        }
        let report = contention.report(Monotonic(40_000_000));
        assert!(report.len() <= 2 * PARTITIONS_MAX);
        assert_eq!(report[0].partition.token.as_deref(), Some("7"));
        assert_eq!(report[0].requests, 2);
        assert!((report[0].mean_waiting() - 3.0).abs() < 1e-9);
        assert_eq!(contention.report(Monotonic(100_000_000)), []);
    }
}
