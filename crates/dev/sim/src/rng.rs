//! Seeded random numbers in independent streams, so that extra draws from one stream do not affect another.

use quorate_random::Random;

/// One stream of random numbers, with the distributions that the simulator uses.
#[derive(Debug, Clone)]
pub struct Rng(Random);

impl Rng {
    /// Returns the stream with this name and number for a seed.
    pub fn stream(seed: u64, name: &str, number: u64) -> Self {
        Self(Random::stream(seed, name, number))
    }

    /// Returns 64 random bits.
    pub fn draw(&mut self) -> u64 {
        self.0.number()
    }

    /// Returns a number below `bound`, or 0 if `bound` is 0. It scales the draw, whereas [`Random::below`]
    /// takes a remainder, so the two return different numbers.
    pub fn below(&mut self, bound: u64) -> u64 {
        let wide = u128::from(self.draw()) * u128::from(bound);
        (wide >> 64) as u64
    }

    /// Returns a number from `low` to `high` inclusive.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low) + 1)
    }

    /// Returns an index into a list of this length, or 0 for an empty list.
    pub fn index(&mut self, length: usize) -> usize {
        self.below(length as u64) as usize
    }

    /// Returns a number from 0 up to but excluding 1.
    pub fn unit(&mut self) -> f64 {
        (self.draw() >> 11) as f64 / (1_u64 << 53) as f64
    }

    /// Returns true with the given probability.
    pub fn chance(&mut self, probability: f64) -> bool {
        self.unit() < probability
    }

    /// Returns a log-uniformly distributed number between `low` and `high`.
    pub fn log_uniform(&mut self, low: f64, high: f64) -> f64 {
        (low.ln() + self.unit() * (high.ln() - low.ln())).exp()
    }

    /// Returns an exponentially distributed number with the given mean.
    pub fn exponential(&mut self, mean: f64) -> f64 {
        -mean * (1.0 - self.unit()).ln()
    }

    /// Returns a random element, or `None` if the list is empty.
    pub fn pick<'a, T>(&mut self, list: &'a [T]) -> Option<&'a T> {
        list.get(self.index(list.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_repeat_and_differ_by_seed_name_and_number() {
        let first = |seed, name, number| Rng::stream(seed, name, number).draw();
        assert_eq!(first(1, "network", 0), first(1, "network", 0));
        assert_ne!(first(1, "network", 0), first(2, "network", 0));
        assert_ne!(first(1, "network", 0), first(1, "faults", 0));
        assert_ne!(first(1, "network", 0), first(1, "network", 1));
    }

    #[test]
    fn draws_stay_inside_their_bounds() {
        let mut rng = Rng::stream(7, "bounds", 0);
        for _ in 0..1_000 {
            assert!((3..=5).contains(&rng.between(3, 5)));
            assert!(rng.below(2) < 2);
            assert!((0.0..1.0).contains(&rng.unit()));
            assert!((0.5..=2.0).contains(&rng.log_uniform(0.5, 2.0)));
        }
        assert_eq!(rng.pick::<u8>(&[]), None);
    }
}
