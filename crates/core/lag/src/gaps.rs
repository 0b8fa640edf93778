//! The gaps of one table on one replica.

use crate::ranges::RangeSet;
use quorate_types::{HostId, Monotonic, ProtocolBug, TokenRange};
use std::fmt;

/// The number of separate gaps in a table. Further ones are merged into the newest, so that the older ones can close.
const GAPS_MAX: usize = 4;
/// The number of small ranges above which a merged gap is widened to the whole table.
const FRAGMENTS_MAX: usize = 128;

/// The event that opened a gap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GapCause {
    /// The replica started without the state of a clean stop.
    UncleanRestart,
    /// The replica was fenced, and recovery finds only the writes that a quorum acknowledged.
    Fenced,
    /// A coordinator gave up a write, or restarted without knowing its pending writes.
    LostWrite,
    /// A coordinator left the cluster.
    NodeLeft,
    /// The replica gained the range, or ceased to be its only replica.
    RangeGained,
    /// The table was filled by a restore.
    Restored,
}

impl GapCause {
    /// Returns the code that is sent and stored.
    pub const fn code(self) -> u8 {
        self as u8
    }

    /// Reads the result of [`GapCause::code`].
    pub fn from_code(code: u8) -> Option<Self> {
        let all = [
            Self::UncleanRestart,
            Self::Fenced,
            Self::LostWrite,
            Self::NodeLeft,
            Self::RangeGained,
            Self::Restored,
        ];
        all.into_iter().find(|cause| cause.code() == code)
    }
}

impl fmt::Display for GapCause {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::UncleanRestart => "the replica restarted after a crash or an upgrade",
            Self::Fenced => "the replica was fenced",
            Self::LostWrite => "a coordinator crashed or gave up a write",
            Self::NodeLeft => "a node left the cluster",
            Self::RangeGained => "the range has moved",
            Self::Restored => "the table was restored",
        })
    }
}

/// The opening of a gap.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Opening {
    pub(crate) cause: GapCause,
    pub(crate) caused_by: HostId,
    /// The last watermark that is valid within the gap.
    pub(crate) watermark: Option<Monotonic>,
    pub(crate) at: Monotonic,
    /// Orders openings and repairs, even if they have the same time.
    pub(crate) sequence: u64,
}

/// The open gaps of a table, oldest first. None is empty.
#[derive(Debug, Default)]
pub(crate) struct Gaps(Vec<(Opening, RangeSet)>);

impl Gaps {
    /// Opens a gap in `ranges`, which are a subset of `whole`.
    pub(crate) fn open(&mut self, opening: Opening, ranges: RangeSet, whole: &RangeSet) {
        if ranges.is_empty() {
            return;
        }
        debug_assert!(
            self.0
                .iter()
                .all(|(older, _)| older.sequence <= opening.sequence),
            "DW4: an earlier repair could close {opening:?}"
        );
        let Some((newest, merged)) = self.0.get_mut(GAPS_MAX - 1) else {
            return self.0.push((opening, ranges));
        };
        *newest = Opening {
            watermark: newest.watermark.min(opening.watermark),
            ..opening
        };
        *merged = if ranges == *whole || merged.len() > whole.len() + FRAGMENTS_MAX {
            whole.clone()
        } else {
            merged.iter().chain(ranges.iter()).collect()
        };
    }

    /// Removes `closed` from the gaps that were opened up to `sequence`.
    pub(crate) fn close(&mut self, closed: &RangeSet, sequence: u64) {
        self.0.retain_mut(|(opening, ranges)| {
            if opening.sequence <= sequence || ProtocolBug::OldRepairClosesGap.is_injected() {
                *ranges = ranges.without(closed);
            }
            debug_assert!(
                !ranges.is_empty()
                    || opening.sequence <= sequence
                    || ProtocolBug::OldRepairClosesGap.is_injected(),
                "DW4: the repair at {sequence} closes {opening:?}"
            );
            !ranges.is_empty()
        });
    }

    /// Returns the gaps that overlap a range, oldest first.
    pub(crate) fn overlapping(
        &self,
        range: TokenRange,
    ) -> impl DoubleEndedIterator<Item = &Opening> {
        self.0
            .iter()
            .filter(move |(_, ranges)| ranges.overlaps(range))
            .map(|(opening, _)| opening)
    }

    pub(crate) fn union(&self) -> RangeSet {
        self.0
            .iter()
            .flat_map(|(_, ranges)| ranges.iter())
            .collect()
    }

    pub(crate) fn discard_watermarks(&mut self) {
        for (opening, _) in &mut self.0 {
            opening.watermark = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{host, range};

    #[test]
    fn merged_gaps_stay_bounded_and_never_understate_a_loss() {
        let (mut gaps, whole) = (Gaps::default(), RangeSet::from_iter([TokenRange::FULL]));
        let token = |sequence: u64| range(2 * sequence as i64, 2 * sequence as i64 + 1);
        for sequence in 1..=1_000 {
            let at = Monotonic(sequence);
            let opening = Opening {
                cause: GapCause::LostWrite,
                caused_by: host(1),
                watermark: Some(at),
                at,
                sequence,
            };
            gaps.open(opening, RangeSet::from_iter([token(sequence)]), &whole);
            assert!(gaps.0.len() <= GAPS_MAX && gaps.union().len() < 2 * FRAGMENTS_MAX);
        }
        gaps.close(&whole, 500);
        for sequence in 501..=1_000 {
            assert!(
                gaps.overlapping(token(sequence))
                    .any(|gap| gap.watermark <= Some(Monotonic(sequence)))
            );
        }
        gaps.close(&whole, 1_000);
        assert!(gaps.0.is_empty());
    }
}
