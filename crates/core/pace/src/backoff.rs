//! The delay between the attempts of a request.

use std::time::Duration;

/// Returns the delay after this number of failed attempts, which doubles up to `max`. `seed` adds jitter.
pub fn backoff(attempt: u32, seed: u64, max: Duration) -> Duration {
    let base = 50_u64 << attempt.min(7);
    let spread = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 56;
    Duration::from_millis(base / 2 + base * spread / 256).min(max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_grows_to_a_limit() {
        let max = Duration::from_secs(5);
        for seed in 0..1_000 {
            assert!(backoff(0, seed, max) >= Duration::from_millis(25));
            assert!(backoff(0, seed, max) < Duration::from_millis(76));
            assert!(backoff(40, seed, max) <= max);
            assert!(backoff(40, seed, max) >= Duration::from_secs(3));
        }
    }
}
