//! A lock-free rate limiter for any number of keys in constant memory.
//!
//! A key's hash selects a counter, which holds a tag from the hash, the current second and a count. A request with
//! another tag is admitted and decrements the count, and takes the counter over when the count reaches zero. A collision
//! therefore undercounts, and rare keys cannot evict a hot one.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

const COUNTERS: usize = 1 << 16;
/// From the highest bit, a counter has 24 bits of tag, 20 of time in seconds and 20 of count.
const FIELD_BITS: u32 = 20;
const FIELD_MASK: u64 = (1 << FIELD_BITS) - 1;

/// Counts requests by key in windows of one second. The counters (512 KiB) are allocated on first use.
#[derive(Debug, Default)]
pub struct RateLimiter(OnceLock<Box<[AtomicU64]>>);

impl RateLimiter {
    /// Counts a request, unless `limit` requests with this hash have been admitted in this `second` of a monotonic
    /// clock. Returns whether the request is admitted.
    pub fn admit(&self, hash: u64, limit: u32, second: u64) -> bool {
        let counters = self
            .0
            .get_or_init(|| (0..COUNTERS).map(|_| AtomicU64::new(0)).collect());
        let Some(counter) = counters.get(hash as usize % COUNTERS) else {
            return true;
        };
        let tag = hash >> (2 * FIELD_BITS);
        let first = (tag << (2 * FIELD_BITS)) | ((second & FIELD_MASK) << FIELD_BITS) | 1;
        let update = |state: u64| {
            // Another thread may have read the clock later and started the next window.
            let is_current = (state >> FIELD_BITS).wrapping_sub(second) & FIELD_MASK <= 1;
            let count = state & FIELD_MASK;
            if is_current && state >> (2 * FIELD_BITS) == tag {
                (count < u64::from(limit).min(FIELD_MASK)).then(|| state + 1)
            } else if is_current && count > 1 {
                Some(state - 1)
            } else {
                Some(first)
            }
        };
        counter
            .try_update(Ordering::Relaxed, Ordering::Relaxed, update)
            .is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Returns a hash that selects the same counter for every key.
    fn colliding(key: u64) -> u64 {
        (key << 40) | 7
    }

    #[test]
    fn each_second_admits_the_limit() {
        let limiter = RateLimiter::default();
        let admitted = |second| {
            (0..50)
                .filter(|_| limiter.admit(u64::MAX, 10, second))
                .count()
        };
        assert_eq!(
            [0, 1, 0, 5, FIELD_MASK, FIELD_MASK + 1].map(admitted),
            [10, 10, 0, 10, 10, 10]
        );
    }

    #[test]
    fn rare_keys_do_not_reset_the_count_of_a_hot_key() {
        let limiter = RateLimiter::default();
        let mut admitted = 0;
        for rare in 2..7 {
            admitted += (0..200)
                .filter(|_| limiter.admit(colliding(1), 100, 9))
                .count();
            assert!(limiter.admit(colliding(rare), 100, 9));
        }
        assert_eq!(admitted, 104);
    }

    proptest! {
        #[test]
        fn key_below_its_limit_is_never_rejected(keys in prop::collection::vec(0_usize..3, 0..60), limit in 1_u32..8) {
            let (limiter, mut admitted) = (RateLimiter::default(), [0; 3]);
            for key in keys {
                if limiter.admit(colliding(key as u64), limit, 3) {
                    admitted[key] += 1;
                } else {
                    prop_assert!(admitted[key] >= limit);
                }
            }
        }
    }
}
