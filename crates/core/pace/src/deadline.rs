//! A deadline that only a lack of progress reaches.

use quorate_types::Monotonic;
use std::time::Duration;

/// The slowest rate at which buffered bytes are expected to arrive.
const BYTES_PER_SECOND_MIN: u64 = 8 << 10;
/// The longest wait for buffered bytes. It bounds the time in which a hung server is detected.
const GRACE_MAX: Duration = Duration::from_mins(5);

/// The time at which a transfer counts as stalled.
#[derive(Debug, Clone, Copy)]
pub struct StallDeadline {
    limit: Duration,
    last_progress: Monotonic,
    grace: Duration,
}

impl StallDeadline {
    /// Starts a transfer that may be without progress for `limit`.
    pub const fn new(now: Monotonic, limit: Duration) -> Self {
        Self {
            limit,
            last_progress: now,
            grace: Duration::ZERO,
        }
    }

    /// Records progress.
    pub const fn on_progress(&mut self, now: Monotonic) {
        self.last_progress = now;
    }

    /// Allows for bytes whose progress cannot be observed. Socket buffers and proxies accept megabytes at once, so a
    /// reply can come long after the last byte was written. Pass the bytes of all requests that share the link.
    pub fn on_backlog(&mut self, bytes: u64) {
        let grace = Duration::from_secs(bytes / BYTES_PER_SECOND_MIN).min(GRACE_MAX);
        // A request that ends has used the link in the meantime, so its time is not taken back.
        self.grace = self.grace.max(grace);
    }

    /// Returns whether the transfer has stalled.
    pub fn has_passed(&self, now: Monotonic) -> bool {
        now.since(self.last_progress) >= self.limit.saturating_add(self.grace)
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
