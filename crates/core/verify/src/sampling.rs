//! The selection of partitions for the sampled history, and the rate limit of work that no client asked for.

use quorate_types::Monotonic;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// The multiplier of Fibonacci hashing.
const GOLDEN_RATIO: u64 = 0x9E37_79B9_7F4A_7C15;

/// Returns whether a partition is among the one in `rate` that every node samples. A rate of 0 selects none.
///
/// Every request calls this, so it uses a cheaper hash than the token.
#[inline]
pub fn is_sampled(key: &[u8], rate: u32) -> bool {
    let mix = |hash: u64, word: u64| (hash.rotate_left(32) ^ word).wrapping_mul(GOLDEN_RATIO);
    let (words, rest) = key.as_chunks::<8>();
    let last = match (
        key.last_chunk::<8>(),
        rest.first_chunk::<4>(),
        rest.last_chunk::<4>(),
    ) {
        (Some(last), ..) => u64::from_le_bytes(*last),
        (_, Some(low), Some(high)) => {
            u64::from(u32::from_le_bytes(*low)) | (u64::from(u32::from_le_bytes(*high)) << 32)
        }
        _ => rest
            .iter()
            .fold(0, |word, byte| (word << 8) | u64::from(*byte)),
    };
    let hash = words.iter().fold(mix(GOLDEN_RATIO, last), |hash, word| {
        mix(hash, u64::from_le_bytes(*word))
    });
    mix(hash, 0).checked_mul(u64::from(rate)).is_some() && rate > 0
}

/// Admits `PER_SECOND` events in each second, without a lock.
#[derive(Debug, Default)]
pub struct RateLimit<const PER_SECOND: u64> {
    /// The next unused permit. Second `s` owns the permits from `s * PER_SECOND` on.
    next: AtomicU64,
}

impl<const PER_SECOND: u64> RateLimit<PER_SECOND> {
    /// Takes a permit, and returns whether there was one.
    pub fn admit(&self, now: Monotonic) -> bool {
        let first = now.0 / 1_000_000 * PER_SECOND;
        let take = |next: u64| (next < first + PER_SECOND).then_some(next.max(first) + 1);
        self.next.try_update(Relaxed, Relaxed, take).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequential_keys_are_sampled_at_the_rate() {
        let encodings: [fn(u32) -> Vec<u8>; 4] = [
            |key| key.to_be_bytes().to_vec(),
            |key| u64::from(key).to_be_bytes().to_vec(),
            |key| key.to_string().into_bytes(),
            |key| format!("customer-{key}@example.com").into_bytes(),
        ];
        for encode in encodings {
            let count = |rate| {
                (0..64_000)
                    .filter(|key| is_sampled(&encode(*key), rate))
                    .count()
            };
            assert_eq!((count(0), count(1)), (0, 64_000));
            assert!((850..1_150).contains(&count(64)), "{}", count(64));
        }
    }

    #[test]
    fn unused_permits_do_not_accumulate() {
        let limit = RateLimit::<3>::default();
        let admitted = |micros| (0..10).filter(|_| limit.admit(Monotonic(micros))).count();
        assert_eq!(
            [0, 999_999, 1_000_000, 60_000_000].map(admitted),
            [3, 0, 3, 3]
        );
    }
}
