//! Chooses the token ranges that a node fetches again when parts of a table are unreadable.

use quorate_types::{Token, TokenRange};

/// The maximum number of ranges for one table. Each costs several repair sessions. The partitions of a few blocks must fit.
const RANGES_MAX: usize = 2_048;
/// The part of the ring above which the whole table is discarded, which frees its space at once.
const FRACTION_MAX: f64 = 0.9;

/// Returns a few sorted, disjoint ranges that contain all the `lost` ones.
pub fn damaged_ranges(lost: impl IntoIterator<Item = TokenRange>) -> Vec<TokenRange> {
    join(lost, RANGES_MAX)
}

/// Like [`damaged_ranges`], but never joins ranges that have tokens between them, unless they cover most of the ring.
pub fn lost_ranges(lost: impl IntoIterator<Item = TokenRange>) -> Vec<TokenRange> {
    join(lost, usize::MAX)
}

fn join(lost: impl IntoIterator<Item = TokenRange>, count_max: usize) -> Vec<TokenRange> {
    let mut ranges: Vec<TokenRange> = lost.into_iter().collect();
    ranges.sort_unstable_by_key(|range| range.start());
    let mut gap = 0;
    while gap == 0 || ranges.len() > count_max {
        ranges.dedup_by(|next, range| {
            let is_near = next.start() <= range.end().value().saturating_add(gap);
            let joined =
                TokenRange::new(range.start(), range.end().max(next.end())).filter(|_| is_near);
            *range = joined.unwrap_or(*range);
            joined.is_some()
        });
        gap += gap / 4 + 1;
    }
    if ranges.iter().map(|range| range.fraction()).sum::<f64>() > FRACTION_MAX {
        return vec![TokenRange::FULL];
    }
    ranges
}

/// Splits a range into at most `count` parts of equal width.
pub fn equal_parts(range: TokenRange, count: usize) -> impl Iterator<Item = TokenRange> {
    let width = i128::from(range.end().value()) - i128::from(range.start());
    let count = (count as i128).clamp(1, width);
    let bound = move |part: i128| (i128::from(range.start()) + width * part / count) as i64;
    (0..count).filter_map(move |part| TokenRange::new(bound(part), Token::new(bound(part + 1))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(start: i64, end: i64) -> TokenRange {
        TokenRange::new(start, Token::new(end)).unwrap()
    }

    #[test]
    fn ranges_are_joined_if_they_touch_or_are_too_many() {
        let few = [range(10, 11), range(0, 5), range(1, 2), range(5, 9)];
        assert_eq!(damaged_ranges(few), [range(0, 9), range(10, 11)]);
        let many = (0..3_000)
            .map(|n| range(n * 10, n * 10 + 1))
            .chain([range(50_000, 50_001)]);
        assert_eq!(lost_ranges(many.clone()).len(), 3_001);
        assert_eq!(
            damaged_ranges(many),
            [range(0, 29_991), range(50_000, 50_001)]
        );
        assert_eq!(
            damaged_ranges([range(i64::MIN + 9, i64::MAX)]),
            [TokenRange::FULL]
        );
    }

    #[test]
    fn parts_add_up_to_their_range() {
        for (whole, count) in [(range(i64::MIN, 7), 3), (range(i64::MIN, i64::MIN + 2), 2)] {
            assert_eq!(equal_parts(whole, 3).count(), count);
            assert_eq!(damaged_ranges(equal_parts(whole, 3)), [whole]);
        }
    }
}
