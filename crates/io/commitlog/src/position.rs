//! Positions in the log.
//!
//! Defines their order and their twelve-byte encoding.

use crate::frame::RECORD_OVERHEAD;
use std::fmt;

/// A position in the log: the segment's id, then the offset of a record's start within it.
///
/// Ordered as the log is: a record appended later has a greater position. The bytes of
/// [`LogPosition::to_bytes`] sort the same way.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogPosition {
    /// The segment's id.
    pub segment: u64,
    /// Offset in bytes of a record's start within the segment's file.
    pub offset: u32,
}

impl LogPosition {
    /// Before every record of every log.
    pub const START: Self = Self {
        segment: 0,
        offset: 0,
    };

    /// Encodes the segment id and then the offset, big endian.
    pub fn to_bytes(self) -> [u8; 12] {
        let mut bytes = [0; 12];
        let (segment, offset) = bytes.split_at_mut(8);
        segment.copy_from_slice(&self.segment.to_be_bytes());
        offset.copy_from_slice(&self.offset.to_be_bytes());
        bytes
    }

    /// Returns the position of the next record of a group, given the payload of the one at this position.
    #[must_use]
    pub const fn next_in_group(self, payload: &[u8]) -> Self {
        Self {
            segment: self.segment,
            offset: self.offset + payload.len() as u32 + RECORD_OVERHEAD,
        }
    }

    /// Returns a number that sorts like the position, for the first 2^32 segments.
    pub const fn ordinal(self) -> u64 {
        self.segment << 32 | self.offset as u64
    }

    /// The inverse of [`LogPosition::ordinal`].
    pub const fn from_ordinal(ordinal: u64) -> Self {
        Self {
            segment: ordinal >> 32,
            offset: ordinal as u32,
        }
    }

    /// The inverse of [`LogPosition::to_bytes`].
    pub fn from_bytes(bytes: [u8; 12]) -> Self {
        let number = bytes
            .iter()
            .fold(0u128, |sum, byte| sum << 8 | u128::from(*byte));
        Self {
            segment: (number >> 32) as u64,
            offset: number as u32,
        }
    }
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.segment, self.offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn bytes_round_trip_and_sort_like_positions(
            a in any::<(u64, u32)>(), b in any::<(u64, u32)>()
        ) {
            let a = LogPosition { segment: a.0, offset: a.1 };
            let b = LogPosition { segment: b.0, offset: b.1 };
            prop_assert_eq!(LogPosition::from_bytes(a.to_bytes()), a);
            prop_assert_eq!(a.to_bytes().cmp(&b.to_bytes()), a.cmp(&b));
            prop_assert!(LogPosition::START <= a);
        }
    }
}
