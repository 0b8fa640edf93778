//! Keeps a coordinator's samples of the last hour, in bounded memory.

use crate::sample::scramble;
use crate::{Sample, SamplesByTable, TableSamples};
use quorate_types::{Monotonic, TableId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The age at which a sample is discarded.
pub const RETENTION: Duration = Duration::from_hours(1);
/// The number of writes, and of reads, that are kept for one table.
const TABLE_SAMPLES_MAX: usize = 2_000;
/// The same limit for all tables together. The tables that have samples share it equally.
const NODE_SAMPLES_MAX: usize = 20_000;

/// A request for the samples of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SampleQuery {
    /// The tables.
    pub tables: BTreeSet<TableId>,
    /// The age of the oldest sample to return.
    pub window: Duration,
    /// The number of writes, and of reads, that the tables share. Each table gets at least one.
    pub limit: u32,
}

/// The recent samples of one coordinator.
#[derive(Debug, Default)]
pub struct SampleStore {
    writes: Queues,
    reads: Queues,
}

impl SampleStore {
    /// Adds a write that started at `started`.
    pub fn add_write(&mut self, table: TableId, started: Monotonic, sample: Sample) {
        self.writes.add(table, started, sample);
    }

    /// Adds a read that started at `started`.
    pub fn add_read(&mut self, table: TableId, started: Monotonic, sample: Sample) {
        self.reads.add(table, started, sample);
    }

    /// Discards the samples of dropped tables.
    pub fn retain(&mut self, exists: impl Fn(TableId) -> bool) {
        self.writes.0.retain(|table, _| exists(*table));
        self.reads.0.retain(|table, _| exists(*table));
    }

    /// Returns the samples that a query asks for.
    pub fn query(&mut self, query: &SampleQuery, now: Monotonic) -> SamplesByTable {
        self.writes.expire(now);
        self.reads.expire(now);
        let is_active = |table: &&TableId| {
            self.writes.0.contains_key(table) || self.reads.0.contains_key(table)
        };
        let active: Vec<TableId> = query.tables.iter().filter(is_active).copied().collect();
        let limit = (query.limit as usize / active.len().max(1)).max(1);
        let is_recent = |started| now.since(started) <= query.window;
        let mut tables = SamplesByTable::new();
        for table in active {
            let writes = self.writes.thinned(table, limit, is_recent);
            let reads = self.reads.thinned(table, limit, is_recent);
            if !writes.is_empty() || !reads.is_empty() {
                tables.insert(table, TableSamples { writes, reads });
            }
        }
        tables
    }
}

/// Samples with their times, the oldest first.
type Queue = VecDeque<(Monotonic, Sample)>;

/// Shrinks a queue to about three quarters of `capacity` or less, without shortening the period that it covers.
///
/// Neighbours of similar age are merged: one of them, chosen in proportion to its weight, gets the weight of both.
/// Ages are compared on a logarithmic scale, so that short windows keep as many samples as long ones. A limit on the
/// merged weight keeps a burst of requests from shrinking to a single sample.
fn compact(queue: &mut Queue, capacity: usize, now: Monotonic) {
    // An hour spans 8.2 units of this logarithm, so the age classes fill half of the capacity.
    let age_class = |time| (now.since(time).as_secs_f64().ln_1p() * capacity as f64 / 16.0) as u32;
    let total: f64 = queue.iter().map(|(_, sample)| sample.weight).sum();
    let weight_max = total * 8.0 / capacity as f64;
    let mut previous_class = None;
    for index in 0..queue.len() as u64 {
        let Some(next) = queue
            .pop_front()
            .filter(|(time, _)| now.since(*time) <= RETENTION)
        else {
            continue;
        };
        let class = age_class(next.0);
        let is_similar = previous_class.replace(class) == Some(class);
        match queue.back_mut() {
            Some(kept) if is_similar && kept.1.weight + next.1.weight <= weight_max => {
                let weight = kept.1.weight + next.1.weight;
                let random = f64::from(scramble(now.0 ^ (index << 48))) / f64::from(u32::MAX);
                if random * weight < next.1.weight {
                    *kept = next;
                }
                kept.1.weight = weight;
            }
            _ => queue.push_back(next),
        }
    }
    // Rounding can leave a very small queue full.
    queue.drain(..(queue.len() + 1).saturating_sub(capacity));
}

/// The samples of one kind, by table.
#[derive(Debug, Default)]
struct Queues(BTreeMap<TableId, Queue>);

impl Queues {
    fn capacity(tables: usize) -> usize {
        (NODE_SAMPLES_MAX / tables.max(1)).clamp(1, TABLE_SAMPLES_MAX)
    }

    fn add(&mut self, table: TableId, started: Monotonic, sample: Sample) {
        let capacity = Self::capacity(self.0.len());
        if let Some(queue) = self.0.get_mut(&table) {
            // A slow request takes the time of those that overtook it, which keeps the queue sorted.
            let time = queue
                .back()
                .map_or(started, |(newest, _)| started.max(*newest));
            if queue.len() >= capacity {
                compact(queue, capacity, time);
            }
            queue.push_back((time, sample));
            return;
        }
        self.0.insert(table, VecDeque::from([(started, sample)]));
        self.expire(started);
    }

    /// Discards old samples, and shrinks each table to its share.
    fn expire(&mut self, now: Monotonic) {
        self.0.retain(|_, queue| {
            while queue
                .front()
                .is_some_and(|(started, _)| now.since(*started) > RETENTION)
            {
                queue.pop_front();
            }
            !queue.is_empty()
        });
        let capacity = Self::capacity(self.0.len());
        for queue in self.0.values_mut() {
            if queue.len() > capacity {
                compact(queue, capacity, now);
            }
            queue.shrink_to(capacity);
        }
    }

    /// Returns at most `limit` evenly spaced samples, weighted so that they also represent the omitted ones.
    fn thinned(
        &self,
        table: TableId,
        limit: usize,
        is_recent: impl Fn(Monotonic) -> bool,
    ) -> Vec<Sample> {
        let all = self.0.get(&table).into_iter().flatten();
        let recent: Vec<_> = all.filter(|(started, _)| is_recent(*started)).collect();
        let count = recent.len().min(limit);
        (0..count)
            .filter_map(|index| recent.get(index * recent.len() / count))
            .map(|(_, sample)| Sample {
                weight: sample.weight * recent.len() as f64 / count as f64,
                ..sample.clone()
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{assert_near, sample, table_id};

    fn query(window: Duration, limit: u32) -> SampleQuery {
        let tables = BTreeSet::from([table_id(1)]);
        SampleQuery {
            tables,
            window,
            limit,
        }
    }

    #[test]
    fn old_samples_leave_the_window_and_then_the_store() {
        let mut store = SampleStore::default();
        let minute = |count| Monotonic(0).after(Duration::from_mins(count));
        store.add_write(table_id(1), minute(0), sample(&[1]));
        store.add_write(table_id(1), minute(20), sample(&[2]));
        let recent = store.query(&query(Duration::from_mins(15), 10), minute(21));
        assert_eq!(recent[&table_id(1)].writes, [sample(&[2])]);
        assert!(
            store
                .query(&query(Duration::MAX, 10), minute(81))
                .is_empty()
        );
        assert!(store.writes.0.is_empty());
    }

    #[test]
    fn busy_table_still_represents_the_whole_window() {
        let mut store = SampleStore::default();
        // Ten minutes of requests, of which those in the second minute are slow.
        for tick in 0..120_000_u64 {
            let is_slow = (12_000..24_000).contains(&tick);
            store.add_read(
                table_id(1),
                Monotonic(tick * 5_000),
                sample(&[u32::from(is_slow)]),
            );
        }
        for (secs, limit, requests, slow) in [
            (600, 2_000, 120_000.0, 12_000.0),
            (600, 500, 120_000.0, 12_000.0),
            (60, 2_000, 12_000.0, 0.0),
        ] {
            let query = query(Duration::from_secs(secs), limit);
            let reads = &store.query(&query, Monotonic(600_000_000))[&table_id(1)].reads;
            assert!(
                (200..=limit as usize).contains(&reads.len()),
                "{}",
                reads.len()
            );
            assert_near(
                reads.iter().map(|read| read.weight).sum(),
                requests,
                requests * 0.1,
            );
            let seen = reads
                .iter()
                .map(|read| read.weight * f64::from(read.replies[0].1));
            assert_near(seen.sum(), slow, slow * 0.3);
        }
    }

    #[test]
    fn memory_is_bounded_with_many_tables_and_freed_when_they_are_dropped() {
        let mut store = SampleStore::default();
        for table in 0..500 {
            for _ in 0..50 {
                store.add_write(table_id(table), Monotonic(0), sample(&[1]));
            }
        }
        let allocated: usize = store.writes.0.values().map(VecDeque::capacity).sum();
        assert!(allocated < NODE_SAMPLES_MAX + 100, "{allocated}");
        store.retain(|table| table == table_id(7));
        assert_eq!(store.writes.0.len(), 1);
    }
}
