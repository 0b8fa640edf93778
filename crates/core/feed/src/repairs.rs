//! Decides whether a rescan can still find the deletions that an absent replica alone had.
//!
//! A rescan corrects a sink through tombstones. Those that the first read missed can be older than that read, but not older
//! than the last repair of all replicas before it.

use bytes::Bytes;
use quorate_data::field::{ByteReader, DecodeError, Field, fields};

/// The repairs of some ranges of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Repairs {
    /// The earliest start of a range's last repair, in seconds since 1970. All replicas have the deletions from before it.
    pub repaired_secs: u64,
    /// The highest repair watermark. Tombstones from before it may have been purged.
    pub purge_before_secs: u64,
}

fields! {
    Repairs { repaired_secs, purge_before_secs }
}

impl Repairs {
    /// The value for no ranges.
    pub const NONE: Self = Self {
        repaired_secs: u64::MAX,
        purge_before_secs: 0,
    };

    /// Returns the value for the ranges of both.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        Self {
            repaired_secs: self.repaired_secs.min(other.repaired_secs),
            purge_before_secs: self.purge_before_secs.max(other.purge_before_secs),
        }
    }

    /// Returns the highest watermark that spares the tombstones which a read has just missed. It is never zero.
    pub fn watermark_max(self, now_secs: u64, grace_secs: u64) -> u64 {
        // Only a later repair can cover those tombstones, and its watermark is at least the lower bound.
        self.repaired_secs
            .clamp(now_secs.saturating_sub(grace_secs), now_secs)
            .max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rescan_needs_the_tombstones_since_the_last_repair() {
        let repaired_at = |secs: u64| Repairs {
            repaired_secs: secs,
            purge_before_secs: secs - 100,
        };
        let repairs = repaired_at(990).merge(repaired_at(950));
        assert_eq!(repairs.purge_before_secs, 890);
        assert_eq!(repairs.watermark_max(1_000, 100), 950);
        // The watermark that another range already has does not end the rescan.
        let repairs = repairs.merge(repaired_at(500));
        assert_eq!(repairs.watermark_max(1_000, 100), 900);
        assert_eq!(Repairs::NONE.watermark_max(1_000, 100), 1_000);
    }
}
