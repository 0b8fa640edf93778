//! The counters and histograms of one table.

use super::{BoundedRead, Samples, catalogue};
use quorate_engine::Distribution;

#[derive(Debug, Default)]
pub(super) struct TableTally {
    pub(super) reads: Distribution,
    pub(super) writes: Distribution,
    pub(super) visibility: Distribution,
    pub(super) rows_repaired: u64,
    pub(super) superseded_writes: u64,
    pub(super) bounded_reads: [u64; BoundedRead::LABELS.len()],
}

impl TableTally {
    pub(super) fn add(&mut self, other: &Self) {
        self.reads.add(&other.reads);
        self.writes.add(&other.writes);
        self.visibility.add(&other.visibility);
        self.rows_repaired += other.rows_repaired;
        self.superseded_writes += other.superseded_writes;
        for (sum, count) in self.bounded_reads.iter_mut().zip(other.bounded_reads) {
            *sum += count;
        }
    }

    pub(super) fn export(&self, keyspace: &str, table: &str, samples: &mut Samples) {
        let name = [keyspace, table];
        samples.put(&catalogue::REPAIR_ROWS, &name, self.rows_repaired as f64);
        samples.put(
            &catalogue::SUPERSEDED_WRITES,
            &name,
            self.superseded_writes as f64,
        );
        samples.put_distribution(&catalogue::WRITE_VISIBILITY, &name, &self.visibility);
        for (operation, durations) in [("read", &self.reads), ("write", &self.writes)] {
            samples.put_distribution(
                &catalogue::TABLE_DURATION,
                &[keyspace, table, operation],
                durations,
            );
        }
        if self.bounded_reads.iter().any(|count| *count > 0) {
            for (result, count) in BoundedRead::LABELS.iter().zip(self.bounded_reads) {
                samples.put(
                    &catalogue::BOUNDED_READS,
                    &[keyspace, table, result],
                    count as f64,
                );
            }
        }
    }
}
