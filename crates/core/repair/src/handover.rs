//! Decides which writes a recovering replica hands over before it empties a range whose watermark it has missed.
//!
//! Write timestamps alone cannot decide this. Clients choose them, so a row in an old copy of a data directory can
//! have a timestamp after the watermark although its tombstone has been purged.

use crate::WatermarkReport;
use std::ops::RangeInclusive;

/// A replica records that it takes part in repairs at most once in this many seconds.
pub const PARTICIPATION_INTERVAL_SECS: u32 = 10;
/// The allowance for differences between the clocks of nodes and clients.
const SKEW_SECS: u32 = 10;

/// The past of a data directory. Times are in seconds since 1970.
#[derive(Debug, Clone)]
pub struct DirectoryHistory {
    /// The last recorded part in a repair or range movement, or `None` if the cluster does not record these yet.
    pub participated_at: Option<u32>,
    /// The starts of earlier runs.
    pub earlier_starts: Vec<u32>,
    /// The start of this run, unless it has never served clients.
    pub serving_since: Option<u32>,
}

impl DirectoryHistory {
    /// Returns the write timestamps to hand over, or `None` if the other replicas need nothing.
    pub fn timestamps_to_hand_over(
        &self,
        missed: WatermarkReport,
        grace_secs: u32,
    ) -> Option<RangeInclusive<i64>> {
        let micros = |secs: u32| i64::from(secs) * 1_000_000;
        let cutoff = missed.purge_before_secs;
        let latest = micros(missed.clock_secs.saturating_add(SKEW_SECS));
        let Some(participated_at) = self.participated_at else {
            return Some(micros(cutoff)..=latest);
        };
        // The grace period may have been raised since, but the repair began before its watermark arrived.
        let repaired_at = cutoff
            .saturating_add(grace_secs)
            .min(missed.clock_secs.saturating_sub(missed.age_secs))
            .saturating_sub(SKEW_SECS);
        if participated_at.saturating_add(PARTICIPATION_INTERVAL_SECS) >= repaired_at {
            // Only the watermark is missing. The directory has the tombstones, and any write since may be the last copy.
            return Some(micros(cutoff)..=i64::MAX);
        }
        // The directory was copied before the repair, which gave the others all that it held. Only the writes since
        // its restore are new.
        let starts = self
            .earlier_starts
            .iter()
            .copied()
            .filter(|start| *start >= repaired_at);
        let restored_at = starts.chain(self.serving_since).min()?;
        Some(micros(restored_at.saturating_sub(SKEW_SECS).max(cutoff))..=latest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_copy_hands_over_only_the_writes_since_its_restore() {
        // The repair began at 2,000.
        let missed = WatermarkReport {
            purge_before_secs: 1_000,
            age_secs: 2_900,
            clock_secs: 5_000,
        };
        let seconds = |participated_at, starts: &[u32], serving_since| {
            let history = DirectoryHistory {
                participated_at,
                earlier_starts: starts.to_vec(),
                serving_since,
            };
            let range = history.timestamps_to_hand_over(missed, 1_000)?;
            Some((range.start() / 1_000_000, range.end() / 1_000_000))
        };
        assert_eq!(seconds(Some(1_500), &[1_200], None), None);
        assert_eq!(seconds(Some(0), &[100], Some(4_000)), Some((3_990, 5_010)));
        assert_eq!(seconds(Some(0), &[100, 3_000], None), Some((2_990, 5_010)));
        assert_eq!(
            seconds(Some(1_995), &[100], None),
            Some((1_000, i64::MAX / 1_000_000))
        );
        assert_eq!(seconds(None, &[100], None), Some((1_000, 5_010)));
    }
}
