//! Seeded random numbers for tests, benchmarks and the simulator. Product code must not use this crate.
//!
//! [`Random`] is the generator for new code. Every sequence here is fixed: a change would give each seed
//! a different run, so that a recorded seed would no longer reproduce its failure.

/// 2^128 divided by the golden ratio, rounded to an odd number.
const GOLDEN_128: u128 = 0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835;
/// 2^64 divided by the golden ratio.
const GOLDEN: u64 = (GOLDEN_128 >> 64) as u64;

/// A SplitMix64 generator. It is small and fast, and produces the same sequence on every machine.
#[derive(Debug, Clone)]
pub struct Random(u64);

impl Random {
    /// Returns a generator for `seed`.
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns the stream with this name and number for a seed. Streams are independent, so extra draws
    /// from one do not affect another.
    pub fn stream(seed: u64, name: &str, number: u64) -> Self {
        let mut state = mix(seed.wrapping_add(GOLDEN));
        for byte in name.bytes() {
            state = mix(state ^ u64::from(byte)).wrapping_add(GOLDEN);
        }
        Self(mix(state ^ number.wrapping_mul(GOLDEN)))
    }

    /// Returns the seed of this test run, `QUORATE_SEED` or 0, and prints it.
    ///
    /// # Panics
    /// If the variable is set to something other than a number.
    pub fn seed() -> u64 {
        let seed = std::env::var("QUORATE_SEED").map_or(0, |seed| {
            seed.parse().expect("QUORATE_SEED must be a number")
        });
        eprintln!("QUORATE_SEED={seed}");
        seed
    }

    /// Returns the next random number.
    pub const fn number(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(GOLDEN);
        mix(self.0)
    }

    /// Returns a number below `end`, which must not be 0.
    pub const fn below(&mut self, end: u64) -> u64 {
        self.number() % end
    }

    /// Returns true with probability 1/`of`.
    pub const fn one_in(&mut self, of: u64) -> bool {
        self.below(of) == 0
    }

    /// Returns a random element, or `None` if `choices` is empty.
    pub fn choice<'a, T>(&mut self, choices: &'a [T]) -> Option<&'a T> {
        let count = u64::try_from(choices.len())
            .ok()
            .filter(|count| *count > 0)?;
        choices.get(usize::try_from(self.below(count)).ok()?)
    }

    /// Returns incompressible bytes.
    pub fn bytes(&mut self, count: usize) -> Vec<u8> {
        let mut bytes = vec![0; count.next_multiple_of(8)];
        for word in bytes.as_chunks_mut().0 {
            *word = self.number().to_le_bytes();
        }
        bytes.truncate(count);
        bytes
    }
}

/// The output function of SplitMix64.
const fn mix(mut z: u64) -> u64 {
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Returns a xorshift64* generator. The seeds of the gossip and Paxos tests refer to its sequence.
pub fn xorshift(seed: u64) -> impl FnMut() -> u64 {
    let mut state = fibonacci_hash(seed) | 1;
    move || {
        state ^= state >> 12;
        state ^= state << 25;
        state ^= state >> 27;
        state.wrapping_mul(0x2545_f491_4f6c_dd1d)
    }
}

/// Spreads consecutive numbers evenly over all 64-bit values, for callers that have a counter or a key
/// instead of a generator.
pub const fn fibonacci_hash(number: u64) -> u64 {
    number.wrapping_mul(GOLDEN)
}

/// Like [`fibonacci_hash`], for 128 bits.
pub const fn fibonacci_hash_128(number: u128) -> u128 {
    number.wrapping_mul(GOLDEN_128)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splitmix_produces_the_reference_sequence() {
        let mut random = Random::new(0);
        assert_eq!(random.number(), 0xe220_a839_7b1d_cdaf);
        assert_eq!(random.number(), 0x6e78_9e6a_a1b9_65f4);
    }

    #[test]
    fn derived_sequences_are_fixed() {
        assert_eq!(Random::new(0).below(1_000), 535);
        assert_eq!(Random::new(0).bytes(3), [0xaf, 0xcd, 0x1d]);
        assert_eq!(
            Random::stream(1, "network", 2).number(),
            0x122f_65f5_cca3_f95c
        );
        assert_eq!(xorshift(7)(), 0x671e_db9d_e9e9_afb7);
        assert_eq!(fibonacci_hash(1), 0x9e37_79b9_7f4a_7c15);
    }
}
