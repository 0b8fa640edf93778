//! A table's share of the commit log's queue. `write_stall` sets and charges it.

use quorate_engine::{COMPACTIONS_BEHIND, EngineError};
use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

/// A table's share of the commit log's queue.
#[derive(Debug)]
pub(crate) struct QueueShare {
    pub(crate) bytes_max: AtomicUsize,
    /// Counts only the writes that were queued under a limit.
    pub(crate) bytes: AtomicUsize,
    /// Whether compactions are behind for lack of disk space.
    pub(crate) is_starved: AtomicBool,
    /// Whether `large_values` lets more files collect in level 0.
    pub(crate) has_deep_level0: AtomicBool,
    /// Held while RocksDB's stall limits for the table are changed or lifted.
    pub(crate) changing_limits: Mutex<()>,
}

/// Returns the number of level 0 files from which a table's writes are throttled.
pub(crate) const fn level0_throttle_files(has_deep_level0: bool) -> u64 {
    if has_deep_level0 { 28 } else { 20 }
}

impl Default for QueueShare {
    fn default() -> Self {
        Self {
            bytes_max: AtomicUsize::new(usize::MAX),
            bytes: AtomicUsize::new(0),
            is_starved: AtomicBool::new(false),
            has_deep_level0: AtomicBool::new(false),
            changing_limits: Mutex::new(()),
        }
    }
}

impl QueueShare {
    pub(crate) fn throttle_files(&self) -> u64 {
        level0_throttle_files(self.has_deep_level0.load(Relaxed))
    }

    pub(crate) fn is_limited(&self) -> bool {
        self.bytes_max.load(Relaxed) < usize::MAX
    }

    pub(crate) fn check(&self) -> Result<(), EngineError> {
        if self.bytes.load(Relaxed) < self.bytes_max.load(Relaxed) {
            return Ok(());
        }
        if self.is_starved.load(Relaxed) {
            return Err(EngineError::DiskFull(
                "the table's compactions are short of space".to_owned(),
            ));
        }
        Err(EngineError::Overloaded(COMPACTIONS_BEHIND))
    }
}
