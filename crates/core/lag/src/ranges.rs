//! Sets of tokens.

use quorate_types::{Token, TokenRange};
use std::sync::Arc;

/// Sorted token ranges that neither overlap nor touch. A clone shares the memory, so many tables can have the same set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RangeSet(Arc<[TokenRange]>);

/// Returns the smallest range that contains both ranges.
pub(crate) fn hull(one: TokenRange, other: TokenRange) -> TokenRange {
    TokenRange::new(one.start().min(other.start()), one.end().max(other.end()))
        .unwrap_or(TokenRange::FULL)
}

impl FromIterator<TokenRange> for RangeSet {
    fn from_iter<I: IntoIterator<Item = TokenRange>>(ranges: I) -> Self {
        let mut ranges: Vec<_> = ranges.into_iter().collect();
        ranges.sort_unstable_by_key(|range| range.start());
        ranges.dedup_by(|next, previous| {
            let touches = next.start() <= previous.end().value();
            if touches {
                *previous = hull(*previous, *next);
            }
            touches
        });
        Self(ranges.into())
    }
}

impl RangeSet {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = TokenRange> {
        self.0.iter().copied()
    }

    /// Returns the parts of `range` that are in the set.
    pub(crate) fn within(&self, range: TokenRange) -> impl Iterator<Item = TokenRange> {
        let before = self
            .0
            .partition_point(|own| own.end().value() <= range.start());
        self.0
            .iter()
            .skip(before)
            .map_while(move |own| own.intersection(range))
    }

    pub(crate) fn overlaps(&self, range: TokenRange) -> bool {
        self.within(range).next().is_some()
    }

    pub(crate) fn contains(&self, range: TokenRange) -> bool {
        self.within(range).next() == Some(range)
    }

    pub(crate) fn without(&self, other: &Self) -> Self {
        let mut left = Vec::new();
        for range in self.iter() {
            let mut start = range.start();
            for removed in other.within(range) {
                if start < removed.start() {
                    left.extend(TokenRange::new(start, Token::new(removed.start())));
                }
                start = removed.end().value();
            }
            left.extend(TokenRange::new(start, range.end()));
        }
        Self(left.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::range;
    use proptest::prelude::*;

    fn ranges() -> impl Strategy<Value = Vec<TokenRange>> {
        let one = (0..30_i64, 1..9_i64).prop_map(|(start, length)| range(start, start + length));
        proptest::collection::vec(one, 0..6)
    }

    proptest! {
        #[test]
        fn operations_agree_with_single_tokens(kept in ranges(), removed in ranges(), probes in ranges()) {
            let set = |ranges: &[TokenRange]| ranges.iter().copied().collect::<RangeSet>();
            let has = |ranges: &[TokenRange], token| ranges.iter().any(|range| range.contains(Token::new(token)));
            let expected = |token| has(&kept, token) && !has(&removed, token);
            let left = set(&kept).without(&set(&removed));
            for probe in probes {
                let mut tokens = probe.start() + 1..=probe.end().value();
                prop_assert_eq!(left.contains(probe), tokens.clone().all(expected));
                prop_assert_eq!(left.overlaps(probe), tokens.any(expected));
            }
        }
    }

    #[test]
    fn ends_of_the_ring_can_be_removed() {
        let ends = RangeSet::from_iter([Token::MIN, Token::MAX].map(TokenRange::only));
        let left = RangeSet::from_iter([TokenRange::FULL]).without(&ends);
        assert_eq!(*left.0, [range(i64::MIN + 1, i64::MAX - 1)]);
    }
}
