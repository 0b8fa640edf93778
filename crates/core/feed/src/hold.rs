//! Keeps changes beyond their `ttl` for named consumers (`docs/decisions/0114-holding-changes.md`).
//!
//! The rows of the log expire by themselves. A change that a consumer has not acknowledged at half of its `ttl` is written
//! again with a later expiry. A [`Hold`] records how far that has come in a stream.

use crate::appender::GRACE_SECS;
use crate::log::RowName;
use crate::{Group, Place, Segment};
use bytes::Bytes;
use quorate_cluster::Retention;
use quorate_data::Entry;
use quorate_data::field::{ByteReader, DecodeError, Field, fields};

/// The default retention period of a consumer, as a multiple of the feed's `ttl`.
const RETENTION_TTLS: u32 = 7;
/// The longest retention period that an operator can set.
pub const RETENTION_SECS_MAX: u32 = 365 * 86_400;

/// Returns the age up to which a consumer's unacknowledged changes are kept.
pub fn retention_secs(group: &Group, ttl_secs: u32) -> u32 {
    let secs = group.retention_secs.unwrap_or(RETENTION_TTLS * ttl_secs);
    secs.max(ttl_secs)
}

/// Returns whether a change from this feed time must be kept now, if a consumer still needs it.
pub fn is_due(retention: Retention<'_>, time: u64, now_micros: u64) -> bool {
    now_micros.saturating_sub(time) >= u64::from(retention.shortest_since(time)) * 500_000
}

/// A consumer's unacknowledged changes in one stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backlog {
    /// It has acknowledged all of them.
    Empty,
    /// The first was published at this feed time.
    Since(u64),
    /// The first has expired.
    Expired,
}

impl Backlog {
    /// Classifies a position before the end of its stream, given the first stored segment after it.
    pub fn of(place: Place, next: Option<&Segment>) -> Self {
        match next {
            Some(segment) if segment.start.offset <= place.offset => segment
                .place_at(place.offset + 1)
                .map_or(Self::Expired, |first| Self::Since(first.time)),
            _ => Self::Expired,
        }
    }
}

/// The consecutive changes of a stream that have a later expiry than their `ttl` gives them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Hold {
    /// The position before the first.
    pub start: Place,
    /// The position after the last.
    pub end: Place,
    /// The age up to which they are kept.
    pub secs: u32,
}

fields! { Hold { start, end, secs } }

impl Hold {
    /// Returns the hold to extend for consumers that need the changes from `slowest` on, up to an age of `secs`.
    #[must_use]
    pub fn resume(self, slowest: Place, secs: u32) -> Self {
        if (self.start.offset..=self.end.offset).contains(&slowest.offset) && secs <= self.secs {
            return Self { secs, ..self };
        }
        Self {
            start: slowest,
            end: slowest,
            secs,
        }
    }

    /// Returns the row that records this hold.
    pub fn entry(self, stream: u8, now_micros: u64) -> Entry {
        RowName::Hold(stream).entry(self.to_bytes(), now_micros, None)
    }
}

/// The new expiry of one segment and its body.
#[derive(Debug, Clone, Copy)]
pub struct Renewal {
    timestamp: u64,
    ttl_secs: u32,
}

impl Renewal {
    /// Keeps a segment up to an age of `secs`. Returns `None` if it is older. `secs` must be at least its original `ttl`,
    /// because the new rows supersede the old ones.
    pub fn of(segment: &Segment, secs: u32, now_micros: u64) -> Option<Self> {
        let timestamp = now_micros.max(segment.end.time + 1);
        let age_secs = u32::try_from(timestamp / 1_000_000 - segment.end.time / 1_000_000).ok()?;
        Some(Self {
            timestamp,
            ttl_secs: secs.checked_sub(age_secs)? + GRACE_SECS,
        })
    }

    /// Returns the new row of the segment.
    pub fn segment(self, segment: &Segment) -> Entry {
        let ttl_secs = Some(self.ttl_secs);
        RowName::Segment(segment.end.time).entry(segment.to_bytes(), self.timestamp, ttl_secs)
    }

    /// Returns the new row of a part of its body, which outlives the segment.
    pub fn part(self, index: u32, value: Bytes) -> Entry {
        RowName::Part(index).entry(value, self.timestamp, Some(self.ttl_secs + GRACE_SECS))
    }
}
