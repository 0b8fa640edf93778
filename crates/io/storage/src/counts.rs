//! The engine's event counters and sampled latencies.

use quorate_engine::Latencies;
use std::sync::atomic::AtomicU64;

/// One in this many reads and writes is timed, because reading the clock for all is too expensive. It is prime so that
/// it does not align with periodic request patterns.
pub(crate) const SAMPLE_PERIOD: u64 = 31;

/// The engine's counters since it was opened.
#[derive(Debug, Default)]
pub struct Counts {
    /// The latency of sampled reads.
    pub reads: Latencies,
    /// The latency of sampled writes, including the wait for the commit log.
    pub writes: Latencies,
    /// The latency of commit log syncs.
    pub syncs: Latencies,
    /// The number of short reads that were served from memory, estimated from the sample.
    pub cache_hits: AtomicU64,
    /// The number of short reads that had to move to a read thread.
    pub cache_misses: AtomicU64,
    /// The time for which RocksDB has slowed or stopped writes, in milliseconds.
    pub stalled_millis: AtomicU64,
}
