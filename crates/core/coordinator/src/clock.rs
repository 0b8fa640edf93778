//! The coordinator's clock: a hybrid logical clock in microseconds.
//!
//! # Invariants
//!
//! * **HC1** No two calls of [`HybridClock::next`] give the same timestamp.
//! * **HC2** A timestamp is never behind one that was observed before, whatever the wall clock does.
//!
//! Both hold between calls of [`HybridClock::rewind`].
//!
//! With observed timestamps alone, a node with a slow clock would fall behind whenever it receives no messages. The
//! clock therefore also follows the fastest wall clock among its peers ([`HybridClock::follow`]). A write that
//! begins after another was acknowledged gets the later timestamp on any coordinator, to within the message delay.

use quorate_types::WriteTimestamp;
use std::sync::atomic::{AtomicI64, Ordering};

/// Generates write timestamps. Shared by all requests of a node without a lock.
#[derive(Debug)]
pub struct HybridClock {
    /// A thread that gets a later timestamp also sees what another did before it got an earlier one.
    last: AtomicI64,
    /// The offset of the followed peer's wall clock from the local one, in microseconds.
    ahead: AtomicI64,
}

impl HybridClock {
    /// Starts at zero: the first timestamp is the wall clock's.
    pub const fn new() -> Self {
        Self {
            last: AtomicI64::new(0),
            ahead: AtomicI64::new(0),
        }
    }

    /// Returns a timestamp later than all previous ones, and not before `wall_micros`.
    #[inline]
    pub fn next(&self, wall_micros: i64) -> WriteTimestamp {
        let wall_micros = wall_micros.saturating_add(self.ahead.load(Ordering::Relaxed));
        let mut last = self.last.load(Ordering::Relaxed);
        loop {
            let next = wall_micros.max(last.saturating_add(1));
            match self
                .last
                .compare_exchange_weak(last, next, Ordering::AcqRel, Ordering::Relaxed)
            {
                Ok(_) => return WriteTimestamp::saturating(next),
                Err(seen) => last = seen,
            }
        }
    }

    /// Returns the current time without advancing the clock. It is not before any issued or observed timestamp, nor
    /// before the followed wall clock.
    #[inline]
    pub fn read(&self, wall_micros: i64) -> WriteTimestamp {
        let wall = wall_micros.saturating_add(self.ahead.load(Ordering::Relaxed));
        WriteTimestamp::saturating(wall.max(self.last.load(Ordering::Acquire)))
    }

    /// Returns the latest issued or observed timestamp, which is sent to other nodes.
    pub fn latest(&self) -> WriteTimestamp {
        WriteTimestamp::saturating(self.last.load(Ordering::Acquire))
    }

    /// Follows a peer's wall clock that is `ahead_micros` ahead of the local one: later timestamps are never
    /// behind it.
    pub fn follow(&self, ahead_micros: i64) {
        self.ahead.store(ahead_micros.max(0), Ordering::Relaxed);
    }

    /// Returns to `wall_micros` if the clock leads it by more than `lead_max`. A node that began with a wrong time
    /// would otherwise issue future timestamps until it restarts.
    pub fn rewind(&self, wall_micros: i64, lead_max: i64) {
        if self.last.load(Ordering::Relaxed) > wall_micros.saturating_add(lead_max) {
            self.last.store(wall_micros, Ordering::Relaxed);
        }
    }

    /// Observes another node's timestamp, so that later local timestamps exceed it. A timestamp more than
    /// `trusted_micros` ahead of the followed clock is ignored: a single broken clock must not move the whole cluster
    /// into the future.
    pub fn observe(&self, timestamp: WriteTimestamp, wall_micros: i64, trusted_micros: i64) {
        let followed = wall_micros.saturating_add(self.ahead.load(Ordering::Relaxed));
        if timestamp.micros() <= followed.saturating_add(trusted_micros) {
            self.last.fetch_max(timestamp.micros(), Ordering::AcqRel);
        }
    }
}

impl Default for HybridClock {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rewind_ends_only_a_large_lead() {
        let clock = HybridClock::new();
        clock.next(1_000);
        clock.rewind(900, 100);
        assert_eq!(clock.next(900).micros(), 1_001);
        clock.rewind(900, 100);
        assert_eq!(clock.next(900).micros(), 901);
    }

    /// **HC1**.
    #[test]
    fn timestamps_rise_even_when_the_wall_clock_goes_back() {
        let clock = HybridClock::new();
        let first = clock.next(1_000);
        let second = clock.next(400);
        assert_eq!((first.micros(), second.micros()), (1_000, 1_001));
    }

    #[test]
    fn idle_slow_clock_follows_faster_peer() {
        let (fast, slow) = (HybridClock::new(), HybridClock::new());
        slow.follow(300);
        let first = fast.next(10_300);
        let second = slow.next(10_001);
        assert!(second > first);
        slow.follow(-50);
        assert_eq!(
            slow.next(20_000).micros(),
            20_000,
            "a slower clock is not followed"
        );
    }

    /// **HC2**.
    #[test]
    fn observe_ignores_timestamps_too_far_ahead() {
        let clock = HybridClock::new();
        clock.observe(WriteTimestamp::saturating(1_500), 1_000, 600);
        assert_eq!(clock.next(1_000).micros(), 1_501);
        clock.observe(WriteTimestamp::saturating(9_000_000), 1_000, 600);
        assert_eq!(clock.next(1_000).micros(), 1_502);
    }
}
