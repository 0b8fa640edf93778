//! Weighted distributions of durations.

use std::collections::BTreeMap;

/// The distribution of a duration over sampled requests. It may include [`NEVER`](crate::NEVER).
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Durations {
    weights: BTreeMap<u32, f64>,
    samples: u64,
    total_weight: f64,
    squared_weights: f64,
    has_assumptions: bool,
}

impl Durations {
    /// Adds the duration of one sample.
    pub(crate) fn add(&mut self, duration: u32, weight: f64) {
        self.add_alternatives(&[(duration, 1.0)], weight);
    }

    /// Adds one sample that has several possible durations, each with a relative frequency.
    pub(crate) fn add_alternatives(&mut self, alternatives: &[(u32, f64)], weight: f64) {
        let total: f64 = alternatives.iter().map(|(_, frequency)| frequency).sum();
        for (duration, frequency) in alternatives {
            *self.weights.entry(*duration).or_default() += weight * frequency / total;
        }
        self.samples += 1;
        self.total_weight += weight;
        self.squared_weights += weight * weight;
    }

    /// Records whether a sample was completed with values that were not observed in it.
    pub(crate) const fn mark_assumed(&mut self, is_assumed: bool) {
        self.has_assumptions |= is_assumed;
    }

    /// Returns whether the distribution depends only on values that were observed.
    pub const fn is_measured(&self) -> bool {
        !self.has_assumptions
    }

    /// Returns the number of samples.
    pub const fn samples(&self) -> u64 {
        self.samples
    }

    /// Returns the duration that the given share of the requests did not exceed, or `None` without samples.
    pub fn quantile(&self, share: f64) -> Option<u32> {
        let mut remaining = share * self.total_weight;
        let reached = self.weights.iter().find(|(_, weight)| {
            remaining -= **weight;
            remaining <= 0.0
        });
        // Rounding can leave a remainder after the last duration.
        reached
            .or_else(|| self.weights.last_key_value())
            .map(|(duration, _)| *duration)
    }

    /// Returns the share of the requests that exceeded `duration`, or `None` without samples.
    pub fn share_above(&self, duration: u32) -> Option<f64> {
        let above = self
            .weights
            .iter()
            .rev()
            .take_while(|(longer, _)| **longer > duration);
        let weight = above.fold(0.0_f64, |sum, (_, weight)| sum + weight);
        (self.samples > 0).then(|| (weight / self.total_weight).min(1.0))
    }

    /// Returns the upper bound, at 95% confidence, for the probability of an event that occurred in no sample.
    ///
    /// The bound is 3/n. Unequal weights make n smaller than the number of samples (Kish's effective sample size).
    pub(crate) fn detection_limit(&self) -> f64 {
        if self.samples == 0 {
            return 1.0;
        }
        (3.0 * self.squared_weights / self.total_weight.powi(2)).min(1.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::assert_near;

    #[test]
    fn quantiles_and_shares_follow_the_weights() {
        let mut durations = Durations::default();
        assert_eq!(
            (durations.quantile(0.5), durations.share_above(0)),
            (None, None)
        );
        for _ in 0..100 {
            durations.add(10, 1.0);
        }
        assert_near(durations.detection_limit(), 0.03, 1e-12);
        durations.add(20, 300.0);
        assert_eq!(
            [0.25, 0.5, 1.0].map(|share| durations.quantile(share).unwrap()),
            [10, 20, 20]
        );
        assert_near(durations.share_above(10).unwrap(), 0.75, 1e-12);
        assert_near(durations.detection_limit(), 1.0, 1e-12);
    }
}
