//! Seeded random numbers for reproducible tests.

/// A splitmix64 generator. It is small and fast, and produces the same sequence on every machine.
#[derive(Debug, Clone)]
pub struct Random(u64);

impl Random {
    /// Returns a generator for `seed`.
    pub const fn new(seed: u64) -> Self {
        Self(seed)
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
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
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
}
