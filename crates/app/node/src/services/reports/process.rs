//! The measurements that only the binary can take.

use quorate_diagnostics::{ProcessStats, StorageStats};
use quorate_engine::Distribution;

/// Measures the process and the disk engine for reports. Its methods may block.
pub trait ProcessSource: Send + Sync {
    /// Returns the current measurements, except for the number of open files.
    fn sample(&self) -> ProcessSample;

    /// Counts the open file descriptors, which takes time in proportion to their number.
    fn open_files(&self) -> u64;

    /// Returns all metrics in the Prometheus text format.
    fn metrics(&self) -> String;
}

/// The gauges of the process and the disk engine, and their counts since the start.
#[derive(Debug, Clone, Default)]
pub struct ProcessSample {
    /// The gauges of the process.
    pub process: ProcessStats,
    /// The gauges of the engine.
    pub storage: StorageStats,
    /// The processor time used.
    pub cpu_secs: f64,
    /// The time for which an average worker thread has waited for a core, if the kernel measures it.
    pub cpu_wait_secs: Option<f64>,
    /// The time for which flushes or compactions held back writes.
    pub write_stall_secs: f64,
    /// The short reads that were served from memory.
    pub cache_hits: u64,
    /// The short reads that needed the disk.
    pub cache_misses: u64,
    /// The sampled reads of the engine.
    pub reads: Distribution,
    /// The sampled writes of the engine.
    pub writes: Distribution,
    /// The syncs of the commit log.
    pub syncs: Distribution,
}
