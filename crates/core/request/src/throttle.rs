//! Limits the requests in flight on a connection, so that their responses fit into its memory share.
//!
//! The size of a response is unknown until it is produced, so it is estimated from recent responses. The
//! estimate starts large, rises at once with a larger response, and decays with smaller ones.

use crate::Share;

/// The initial response size estimate is the connection's limit divided by this number.
const INITIAL_ESTIMATE_DIVISOR: usize = 16;
/// Each smaller response lowers the estimate by the estimate divided by this number.
const DECAY_DIVISOR: usize = 8;

/// Estimates the response size of one connection and decides whether it may start another request.
#[derive(Debug)]
pub struct ResponseThrottle {
    share: Share,
    /// The estimated size of each future response, in bytes.
    expected: usize,
}

impl ResponseThrottle {
    /// Creates the estimator for a connection with this share.
    pub fn new(share: Share) -> Self {
        Self {
            expected: share.bytes_max() / INITIAL_ESTIMATE_DIVISOR,
            share,
        }
    }

    /// Returns the connection's share.
    pub const fn share(&self) -> &Share {
        &self.share
    }

    /// Returns whether the responses to `in_flight` requests and one more are expected to fit. An idle
    /// connection within its free allowance may always start a request, since the estimate may be outdated.
    #[inline]
    pub fn has_capacity_beside(&self, in_flight: usize) -> bool {
        let expected = self.expected.saturating_mul(in_flight + 1);
        (in_flight == 0 && self.share.is_within_free_allowance())
            || self.share.used().saturating_add(expected) <= self.share.bytes_max()
    }

    /// Updates the estimate with the size of a response.
    #[inline]
    pub fn note(&mut self, bytes: usize) {
        let decayed = self.expected - self.expected.div_ceil(DECAY_DIVISOR);
        self.expected = bytes.max(decayed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Memory;

    #[test]
    fn concurrency_grows_with_small_responses_and_shrinks_after_a_large_one() {
        let mut pace = ResponseThrottle::new(Memory::new(256 << 20).share());
        assert!(pace.has_capacity_beside(15) && !pace.has_capacity_beside(16));
        for _ in 0..100 {
            pace.note(100);
        }
        assert!(pace.has_capacity_beside(100_000));
        pace.note(8 << 20);
        assert!(pace.has_capacity_beside(3) && !pace.has_capacity_beside(4));
        pace.note(40 << 20);
        assert!(pace.has_capacity_beside(0) && !pace.has_capacity_beside(1));
        let _held = pace.share().hold(30 << 20).unwrap();
        assert!(!pace.has_capacity_beside(0));
    }
}
