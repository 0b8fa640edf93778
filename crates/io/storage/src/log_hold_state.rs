//! The position from which the log archive needs the commit log, and the clock records that are logged meanwhile.

use quorate_commitlog::{CommitLog, LogError, LogPosition};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::UNIX_EPOCH;

pub(crate) const CLOCK: u8 = 0xC0;

/// The position from which the archive needs the log, or `u64::MAX` if there is no archive.
pub(crate) struct LogHold(pub(crate) AtomicU64);

impl LogHold {
    pub(crate) fn new(from: Option<u64>) -> Self {
        Self(AtomicU64::new(from.unwrap_or(u64::MAX)))
    }

    pub(crate) fn set(&self, from: Option<u64>) {
        self.0.store(from.unwrap_or(u64::MAX), Relaxed);
    }

    /// Logs the current second, if the log is held and `logged` is another one.
    pub(crate) fn log_clock(&self, log: &mut CommitLog, logged: &mut u32) {
        if self.0.load(Relaxed) != u64::MAX {
            let now = now_secs();
            // If this fails, so do the appends of the batch.
            if now != *logged && append_clock(log, now).is_ok() {
                *logged = now;
            }
        }
    }
}

pub(crate) fn now_secs() -> u32 {
    UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs() as u32)
}

pub(crate) fn append_clock(log: &mut CommitLog, secs: u32) -> Result<LogPosition, LogError> {
    log.append_parts(&[&[CLOCK], &secs.to_be_bytes()])
}
