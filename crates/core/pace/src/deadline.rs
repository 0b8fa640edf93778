//! A deadline that only a lack of progress reaches.

use quorate_types::Monotonic;
use std::time::Duration;

/// The slowest rate at which buffered bytes are expected to arrive.
const BYTES_PER_SECOND_MIN: u64 = 8 << 10;
/// The longest wait for the buffered bytes of one window. It bounds the time in which a hung server is detected.
const GRACE_MAX: Duration = Duration::from_mins(5);

/// The time at which a transfer counts as stalled.
#[derive(Debug, Clone, Copy)]
pub struct StallDeadline {
    limit: Duration,
    last_progress: Monotonic,
    /// The most bytes that have been in flight at once.
    backlog: u64,
    /// The rate at which those bytes are expected to arrive.
    bytes_per_second: u64,
    is_shared: bool,
}

impl StallDeadline {
    /// Starts a transfer that may be without progress for `limit`.
    pub const fn new(now: Monotonic, limit: Duration) -> Self {
        Self {
            limit,
            last_progress: now,
            backlog: 0,
            bytes_per_second: BYTES_PER_SECOND_MIN,
            is_shared: false,
        }
    }

    /// Records progress.
    pub const fn on_progress(&mut self, now: Monotonic) {
        self.last_progress = now;
    }

    /// Allows for bytes whose progress cannot be observed. Socket buffers and proxies accept megabytes at once, so a
    /// reply can come long after the last byte was written. Pass the bytes of all requests that share the link.
    pub fn on_backlog(&mut self, bytes: u64) {
        // A request that ends has used the link in the meantime, so its time is not taken back.
        self.backlog = self.backlog.max(bytes);
    }

    /// Allows for a second window on the link, which halves the rate of each.
    pub const fn on_second_window(&mut self) {
        self.is_shared = true;
    }

    /// Records the rate of a transfer that began later on the same link, and has completed. The link is at least that fast.
    pub fn on_later_transfer(&mut self, bytes_per_second: u64) {
        self.bytes_per_second = BYTES_PER_SECOND_MIN.max(bytes_per_second / 2);
    }

    /// Returns the time without progress.
    pub const fn idle_time(&self, now: Monotonic) -> Duration {
        now.since(self.last_progress)
    }

    /// Returns whether the transfer has stalled.
    pub fn has_passed(&self, now: Monotonic) -> bool {
        let grace = Duration::from_secs(self.backlog / self.bytes_per_second).min(GRACE_MAX);
        let windows = if self.is_shared { 2 } else { 1 };
        self.idle_time(now) >= self.limit.saturating_add(grace * windows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(30);

    fn at(seconds: u64) -> Monotonic {
        Monotonic::default().after(Duration::from_secs(seconds))
    }

    #[test]
    fn only_a_lack_of_progress_reaches_the_deadline() {
        let mut deadline = StallDeadline::new(at(0), LIMIT);
        for step in 1..=1_000 {
            assert!(!deadline.has_passed(at(29 * step)));
            deadline.on_progress(at(29 * step));
        }
        assert!(deadline.has_passed(at(29_030)));
    }

    #[test]
    fn buffered_bytes_extend_the_deadline_by_a_bounded_time() {
        let mut deadline = StallDeadline::new(at(0), LIMIT);
        deadline.on_backlog(2 << 20);
        deadline.on_backlog(0);
        assert!(!deadline.has_passed(at(285)));
        assert!(deadline.has_passed(at(286)));
        deadline.on_backlog(u64::MAX);
        assert!(deadline.has_passed(at(330)));
    }
}
