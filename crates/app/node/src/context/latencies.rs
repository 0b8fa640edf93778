//! Keeps read latencies for each worker thread, so that reads share no lock.
//!
//! A thread orders replicas and times speculative retries by its own reads. It passes its samples in batches to the
//! node's tracker, which throttles streaming.

use quorate_coordinator::{LatencyTracker, RetryBudget};
use quorate_types::sync::lock;
use quorate_types::{HostId, Monotonic};
use std::sync::{Mutex, MutexGuard, OnceLock};
use std::time::Duration;

/// Additional threads share the shards.
const SHARDS: usize = 64;
/// The number of samples after which a shard passes them on.
const BATCH_SAMPLES: usize = 64;

/// The read latencies that this node has measured.
pub(crate) struct Latencies {
    shards: [OnceLock<Box<Mutex<Shard>>>; SHARDS],
    node: Mutex<LatencyTracker>,
}

/// The measurements of one thread.
#[derive(Default)]
pub(crate) struct Shard {
    pub(crate) tracker: LatencyTracker,
    pub(crate) retries: RetryBudget,
    unreported: Vec<Sample>,
}

struct Sample {
    at: Monotonic,
    took: Duration,
    /// `None` for a sample of the local replica.
    replica: Option<HostId>,
}

impl Latencies {
    pub(super) fn new() -> Self {
        Self {
            shards: [const { OnceLock::new() }; SHARDS],
            node: Mutex::default(),
        }
    }

    /// Locks the shard of a thread. The end of a read belongs to the thread that sent it.
    pub(crate) fn of(&self, thread: usize) -> MutexGuard<'_, Shard> {
        let [first, ..] = &self.shards;
        lock(
            self.shards
                .get(thread % SHARDS)
                .unwrap_or(first)
                .get_or_init(Box::default),
        )
    }

    /// See [`LatencyTracker::record`].
    pub(crate) fn record(&self, thread: usize, at: Monotonic, replica: HostId, took: Duration) {
        let mut shard = self.of(thread);
        shard.tracker.record(at, replica, took);
        self.add(
            &mut shard,
            Sample {
                at,
                took,
                replica: Some(replica),
            },
        );
    }

    /// See [`LatencyTracker::record_local`].
    pub(crate) fn record_local(&self, thread: usize, at: Monotonic, took: Duration) {
        self.add(
            &mut self.of(thread),
            Sample {
                at,
                took,
                replica: None,
            },
        );
    }

    /// Returns a percentile of a thread's reads, or of all reads while the thread has too few.
    pub(crate) fn percentile(&self, thread: usize, percentile: f64) -> Option<Duration> {
        let mut shard = self.of(thread);
        shard
            .tracker
            .percentile(percentile)
            .or_else(|| self.report(&mut shard).percentile(percentile))
    }

    /// Returns a replica's mean latency in a thread's reads, or in all reads if the thread has sent it none.
    pub(crate) fn mean_micros(&self, thread: usize, replica: HostId) -> f64 {
        let own = self.of(thread).tracker.mean_micros(replica);
        if own > 0.0 {
            own
        } else {
            lock(&self.node).mean_micros(replica)
        }
    }

    /// See [`LatencyTracker::pace`].
    pub(crate) fn pace(&self, now: Monotonic, bytes: usize) -> Duration {
        for shard in self.shards.iter().filter_map(OnceLock::get) {
            drop(self.report(&mut lock(shard)));
        }
        lock(&self.node).pace(now, bytes)
    }

    fn add(&self, shard: &mut Shard, sample: Sample) {
        shard.unreported.push(sample);
        if shard.unreported.len() >= BATCH_SAMPLES {
            drop(self.report(shard));
        }
    }

    /// Passes a shard's samples to the node's tracker, and returns that tracker.
    fn report(&self, shard: &mut Shard) -> MutexGuard<'_, LatencyTracker> {
        let mut node = lock(&self.node);
        for Sample { at, took, replica } in shard.unreported.drain(..) {
            match replica {
                Some(replica) => node.record(at, replica, took),
                None => node.record_local(at, took),
            }
        }
        node
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPLICA: HostId = HostId(uuid::Uuid::nil());
    const TOOK: Duration = Duration::from_micros(100);

    #[test]
    fn streaming_yields_to_the_reads_of_any_thread() {
        let (latencies, now) = (Latencies::new(), Monotonic(60_000_000));
        latencies.record(1, now, REPLICA, TOOK);
        latencies.record(2, Monotonic(0), REPLICA, TOOK);
        latencies.pace(now, 1 << 20);
        assert!(latencies.pace(now, 1 << 20) > Duration::ZERO);
    }

    #[test]
    fn a_thread_without_samples_uses_those_of_the_others() {
        let latencies = Latencies::new();
        for _ in 0..2 * BATCH_SAMPLES {
            latencies.record(1, Monotonic(0), REPLICA, TOOK);
        }
        assert_eq!(latencies.percentile(2, 99.0), Some(TOOK));
        assert!(latencies.mean_micros(2, REPLICA) > 0.0);
    }
}
