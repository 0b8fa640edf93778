//! Decides when to reject requests on a connection whose client prefers errors to backpressure.
//!
//! Under sustained overload, a short queue keeps the admitted requests fast. A pause of a fraction of a
//! second fills the same queue, although the node can catch up. So the queue may be longer for a short
//! time, which is called a burst.

use std::time::Duration;

/// The number of concurrent requests on a native protocol connection, outside a burst.
pub const IN_FLIGHT_MAX: usize = 2_048;
/// The number of concurrent requests that ends a burst: half of a node's default limit.
const BURST_MAX: usize = 8_192;
/// The time in which the node must catch up.
const BURST_TIME: Duration = Duration::from_secs(3);
/// The time for which no request may exceed [`IN_FLIGHT_MAX`] before another burst can start.
const RECOVERY_TIME: Duration = Duration::from_millis(250);

/// Distinguishes a burst from sustained overload on one connection.
#[derive(Debug, Default)]
pub struct LoadShedder {
    burst_ends: Duration,
    next_burst: Duration,
}

impl LoadShedder {
    /// Returns whether to reject a request that arrives while `in_flight` others are in progress. `now`
    /// reads a monotonic clock, and is not called under normal load.
    #[inline]
    pub fn rejects(&mut self, in_flight: usize, now: impl FnOnce() -> Duration) -> bool {
        if in_flight < IN_FLIGHT_MAX {
            return false;
        }
        let now = now();
        if in_flight >= BURST_MAX {
            self.burst_ends = now;
        } else if now >= self.next_burst {
            self.burst_ends = now + BURST_TIME;
        }
        self.next_burst = now + RECOVERY_TIME;
        now >= self.burst_ends
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates ten seconds of a node that completes 20 requests per millisecond unless it is paused.
    /// Returns the number of rejected requests, and the milliseconds with more than the usual limit.
    fn simulate(arrivals_per_ms: usize, is_paused: fn(u64) -> bool) -> (usize, usize) {
        let mut shedder = LoadShedder::default();
        let (mut in_flight, mut rejected, mut above_ms) = (0, 0, 0);
        for ms in 0..10_000 {
            for _ in 0..arrivals_per_ms {
                if shedder.rejects(in_flight, || Duration::from_millis(ms)) {
                    rejected += 1;
                } else {
                    in_flight += 1;
                }
            }
            assert!(in_flight <= BURST_MAX);
            above_ms += usize::from(in_flight > IN_FLIGHT_MAX);
            if !is_paused(ms) {
                in_flight = in_flight.saturating_sub(20);
            }
        }
        (rejected, above_ms)
    }

    #[test]
    fn repeated_pauses_at_half_load_cause_no_rejections() {
        let (rejected, above_ms) = simulate(10, |ms| ms % 2_000 < 600);
        assert_eq!(rejected, 0);
        assert!(above_ms > 0);
    }

    #[test]
    fn sustained_overload_gets_only_one_burst() {
        for (arrivals_per_ms, above_ms_max) in [(21, 3_200), (40, 650), (80, 450)] {
            let (rejected, above_ms) = simulate(arrivals_per_ms, |_| false);
            assert!(rejected > 0);
            assert!(above_ms < above_ms_max, "{arrivals_per_ms}: {above_ms}");
        }
    }

    #[test]
    fn a_stalled_node_admits_a_bounded_number_of_requests() {
        assert_eq!(simulate(10, |_| true).0, 100_000 - BURST_MAX);
    }
}
