//! The list of each table's largest partitions.
//!
//! A sweep measures every partition that it scans (`meter`). Sweeps are rare, so writes are also sampled by size, and a
//! background thread measures the partitions that are sampled repeatedly (`crate::partition_sampler`), and
//! those in which a read meets many tombstones.

mod meter;

pub(crate) use meter::Meter;

use quorate_engine::LargePartition;
use quorate_types::{Token, TokenRange};
use std::cmp::Reverse;
use std::time::Instant;

/// The number of partitions that are listed for their size, and again for their tombstones.
const LISTED_MAX: usize = 10;
const BYTES_MIN: u64 = 1 << 20;
pub(crate) const TOMBSTONES_MIN: u64 = 1_000;

/// A listed partition.
#[derive(Debug, Clone)]
pub(crate) struct Measurement {
    pub(crate) partition: LargePartition,
    /// The table's last write before the scan, as numbered by its `WriteTracker`.
    pub(crate) last_write: u64,
    /// The start of the scan.
    began: Instant,
    /// The time before which only a sweep measures the partition again.
    not_before: Instant,
}

/// The largest partitions of one table.
#[derive(Debug, Default)]
pub(crate) struct LargePartitions {
    /// Sorted by size, the largest first.
    listed: Vec<Measurement>,
    /// The size of the largest measured partition that was too small to be listed.
    small_bytes_max: Option<u64>,
    /// The last time that rows were removed without a write. Scans that began earlier are ignored.
    cleared: Option<Instant>,
}

impl LargePartitions {
    pub(crate) fn listed(&self) -> &[Measurement] {
        &self.listed
    }

    pub(crate) fn bytes_max(&self) -> Option<u64> {
        let largest = self.listed.first().map(|it| it.partition.bytes);
        largest.max(self.small_bytes_max)
    }

    /// Returns whether the partition is so large that it should not be measured again yet.
    pub(crate) fn is_throttled(&self, token: Token) -> bool {
        let (mut listed, now) = (self.listed.iter(), Instant::now());
        listed.any(|it| it.partition.token == token && now < it.not_before)
    }

    /// Removes the partitions of ranges whose rows have just been deleted.
    pub(crate) fn clear(&mut self, ranges: &[TokenRange]) {
        self.listed.retain(|it| {
            !ranges
                .iter()
                .any(|range| range.contains(it.partition.token))
        });
        self.small_bytes_max = None;
        self.cleared = Some(Instant::now());
    }

    /// Replaces the partitions of `range` with those that a scan has found, except where a later scan has finished first.
    fn replace(&mut self, range: TokenRange, began: Instant, found: Self) {
        if self.cleared.is_some_and(|cleared| began <= cleared) {
            return;
        }
        self.listed
            .retain(|it| !range.contains(it.partition.token) || it.began > began);
        self.small_bytes_max = self.small_bytes_max.max(found.small_bytes_max);
        for measurement in found.listed {
            let token = measurement.partition.token;
            if self.listed.iter().all(|it| it.partition.token != token) {
                self.insert(measurement);
            }
        }
    }

    fn insert(&mut self, measurement: Measurement) {
        self.listed.push(measurement);
        self.listed.sort_by_key(|it| Reverse(it.partition.bytes));
        if self.listed.len() > LISTED_MAX {
            let mut rest = self.listed.split_off(LISTED_MAX);
            rest.retain(|it| it.partition.tombstones >= TOMBSTONES_MIN);
            rest.sort_by_key(|it| Reverse(it.partition.tombstones));
            rest.truncate(LISTED_MAX);
            rest.sort_by_key(|it| Reverse(it.partition.bytes));
            self.listed.append(&mut rest);
        }
    }
}
