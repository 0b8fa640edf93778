//! A table's share of the commit log's queue. `write_stall` sets and charges it.

use quorate_engine::EngineError;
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
}

impl Default for QueueShare {
    fn default() -> Self {
        Self {
            bytes_max: AtomicUsize::new(usize::MAX),
            bytes: AtomicUsize::new(0),
            is_starved: AtomicBool::new(false),
        }
    }
}

impl QueueShare {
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
        Err(EngineError::Overloaded(
            "the table's compactions are too far behind",
        ))
    }
}
