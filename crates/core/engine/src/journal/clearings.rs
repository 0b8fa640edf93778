//! Invalidates cursors in the ranges whose rows were removed, and keeps them valid elsewhere.

use quorate_types::TokenRange;

/// The number of clearings that a cursor survives.
const SURVIVED_MAX: u64 = 1_024;

/// The ranges that were cleared during the life of a journal. Each clearing gives the journal the next ID.
#[derive(Debug, Clone, Default)]
pub struct Clearings {
    /// The number of clearings.
    pub count: u64,
    /// The ranges, each with the count after its last clearing.
    pub ranges: Vec<(TokenRange, u64)>,
}

impl Clearings {
    /// Records a clearing.
    pub fn add(&mut self, ranges: &[TokenRange]) {
        let mut merged = ranges.to_vec();
        merged.dedup_by(|next, last| {
            let joined = TokenRange::new(last.start(), next.end())
                .filter(|_| last.end().value() == next.start());
            *last = joined.unwrap_or(*last);
            joined.is_some()
        });
        self.count += 1;
        self.ranges.retain(|(old, _)| {
            !merged
                .iter()
                .any(|new| new.intersection(*old) == Some(*old))
        });
        self.ranges
            .extend(merged.into_iter().map(|range| (range, self.count)));
    }

    /// Returns the current ID of a journal that began with the ID `first`.
    pub const fn id(&self, first: u64) -> u64 {
        first.wrapping_add(self.count)
    }

    /// Returns the IDs that the journal has had since any part of a range was last cleared.
    pub fn valid_ids(&self, first: u64, range: TokenRange) -> impl Iterator<Item = u64> {
        let overlapping = self
            .ranges
            .iter()
            .filter(|(cleared, _)| cleared.intersection(range).is_some());
        let oldest = overlapping
            .map(|(_, count)| *count)
            .fold(self.count.saturating_sub(SURVIVED_MAX), u64::max);
        (oldest..=self.count)
            .rev()
            .map(move |count| first.wrapping_add(count))
    }
}
