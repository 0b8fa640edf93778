//! The optional work that reads and writes leave for the `maintenance` thread and for commit batches.

use crate::partition_sampler::MeasurementQueue;
use crate::signal::Signal;
use quorate_types::TableId;
use quorate_types::sync::lock;
use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

/// The number of recent writes from which a table is worth a memtable filter.
pub(crate) const BUSY_WRITES: u64 = 4_096;

/// A short queue of distinct storage keys. Keys that do not fit are dropped.
#[derive(Debug, Default)]
pub(crate) struct WorkQueue {
    keys: Mutex<VecDeque<(TableId, Vec<u8>)>>,
    has_keys: AtomicBool,
}

impl WorkQueue {
    pub(crate) const KEYS_MAX: usize = 64;

    fn push(&self, key: (TableId, Vec<u8>), signal: &Signal) {
        let mut keys = lock(&self.keys);
        if keys.len() < Self::KEYS_MAX && !keys.contains(&key) {
            keys.push_back(key);
            self.has_keys.store(true, Relaxed);
        }
        signal.request();
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.has_keys.load(Relaxed)
    }

    pub(crate) fn pop(&self) -> Option<(TableId, Vec<u8>)> {
        if self.is_empty() {
            return None;
        }
        let mut keys = lock(&self.keys);
        self.has_keys.store(keys.len() > 1, Relaxed);
        keys.pop_front()
    }
}

/// The queues of one engine.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// Rows with many merge operands.
    pub(crate) collapses: WorkQueue,
    /// Written rows whose operands should be counted.
    pub(crate) samples: WorkQueue,
    /// The tokens of partitions with many shadowed entries.
    pub(crate) sweeps: WorkQueue,
    pub(crate) signal: Signal,
    /// Partitions that may be large. A scan can take long, so these have their own thread.
    pub(crate) measurements: MeasurementQueue,
}

impl Backlog {
    pub(crate) fn collapse(&self, table: TableId, key: Vec<u8>) {
        self.collapses.push((table, key), &self.signal);
    }

    pub(crate) fn sample(&self, table: TableId, key: Vec<u8>) {
        self.samples.push((table, key), &self.signal);
    }

    pub(crate) fn sweep(&self, table: TableId, token: [u8; 8]) {
        self.sweeps.push((table, token.to_vec()), &self.signal);
    }
}
