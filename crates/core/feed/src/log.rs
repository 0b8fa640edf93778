//! The rows of a feed's log table (`docs/formats/feed.md`). They are hidden rows, which are purged as soon as they expire.

use crate::ChangeId;
use bytes::Bytes;
use quorate_data::change::Change;
use quorate_data::field::{ByteReader, DecodeError, Field, fields};
use quorate_data::key::{header_suffix, hidden_clustering, row_suffix};
use quorate_data::{Cell, CellState, ColumnId, DataReply, Entry, Expiring, Row, Slice, Tombstone};
use quorate_types::{Epoch, TableId};

/// A horizon that is further ahead than this comes from a wrong clock.
const HORIZON_AHEAD_MAX_MICROS: u64 = 5_000_000;

/// A position in a stream, between two changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Place {
    /// The number of changes before it.
    pub offset: u64,
    /// The feed time of the last of them, in microseconds since 1970.
    pub time: u64,
}

/// The last TRUNCATE of the base table that a stream has passed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Truncation {
    /// Its epoch.
    pub epoch: Epoch,
    /// The feed time at which the stream passed it.
    pub time: u64,
}

/// The state of a stream after its last append.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Head {
    /// The end of the stream.
    pub end: Place,
    /// All future changes get a later feed time (**CF6**).
    pub time: u64,
    /// The stream has every change that a quorum held before this time (**CF4**).
    pub horizon: u64,
    /// The latest time in the ID of any of its changes.
    pub newest_id_micros: u64,
    /// The last TRUNCATE.
    pub truncation: Truncation,
}

/// Consecutive changes of a stream. Their feed times are consecutive microseconds.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Segment {
    /// The position before the first change.
    pub start: Place,
    /// The position after the last change.
    pub end: Place,
    /// The last TRUNCATE before the changes.
    pub truncation: Truncation,
    /// An epoch whose schema has all columns that the changes write, unless they were dropped.
    pub epoch: Epoch,
    /// The size of the changes before compression.
    pub bytes: u32,
    /// The number of rows that hold the body, or zero if the body is inline.
    pub parts: u32,
    /// The compressed changes, or the key of the partition that has them.
    pub body: Bytes,
}

fields! {
    Place { offset, time }
    Truncation { epoch, time }
    Head { end, time, horizon, newest_id_micros, truncation }
    Segment { start, end, truncation, epoch, bytes, parts, body }
}

/// A change in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The position after it.
    pub end: Place,
    /// Its ID.
    pub id: ChangeId,
    /// The write.
    pub change: Change,
}

impl Segment {
    /// Returns the position with an offset, if it is in the segment or at one of its ends.
    pub fn place_at(&self, offset: u64) -> Option<Place> {
        if offset <= self.start.offset {
            return (offset == self.start.offset).then_some(self.start);
        }
        let time = self
            .end
            .time
            .checked_sub(self.end.offset.checked_sub(offset)?)?;
        Some(Place { offset, time })
    }

    /// Returns the position before the first of its changes whose feed time is at least `time`.
    pub fn place_before(&self, time: u64) -> Place {
        let later_changes = self.end.time.saturating_add(1).saturating_sub(time);
        self.place_at(self.end.offset.saturating_sub(later_changes))
            .unwrap_or(self.start)
    }

    /// Returns whether no earlier segment has a change from this feed time on.
    pub const fn reaches_back_to(&self, time: u64) -> bool {
        self.start.offset == 0 || self.start.time < time
    }

    /// Decodes the changes from an offset on, given the whole body. Returns `None` if it is corrupt.
    pub fn records(&self, body: &[u8], from_offset: u64) -> Option<Vec<Record>> {
        // One byte of an LZ4 block yields at most 255.
        if self.bytes as usize > body.len().saturating_mul(255) {
            return None;
        }
        let bytes = Bytes::from(lz4_flex::block::decompress(body, self.bytes as usize).ok()?);
        let changes = Vec::<(ChangeId, Bytes)>::parse(&bytes)?;
        if self.start.offset.checked_add(changes.len() as u64)? != self.end.offset {
            return None;
        }
        (self.start.offset..self.end.offset)
            .zip(changes)
            .filter(|(offset, _)| *offset >= from_offset)
            .map(|(offset, (id, change))| {
                Some(Record {
                    end: self.place_at(offset + 1)?,
                    id,
                    change: Change::parse(&change)?,
                })
            })
            .collect()
    }
}

/// Returns the key of the partition that has the head, the segments and the change IDs of a stream.
pub fn stream_key(log: TableId, stream: u8) -> Bytes {
    (log, stream).to_bytes()
}

/// Identifies a row within its partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowName {
    /// The [`Head`].
    Head,
    /// The [`Segment`] that ends at this feed time.
    Segment(u64),
    /// The IDs of one second that one append has published.
    Ids {
        /// The second in the IDs.
        second: u64,
        /// The feed time of the append.
        time: u64,
    },
    /// A part of a body.
    Part(u32),
    /// The slot of a named consumer.
    Consumer(u8),
    /// The hold of a stream.
    Hold(u8),
}

impl RowName {
    fn clustering(self) -> Bytes {
        let (kind, high, low): (u128, u64, u64) = match self {
            Self::Head => (0, 0, 0),
            Self::Segment(time) => (1, 0, time),
            Self::Ids { second, time } => (2, second, time),
            Self::Part(index) => (3, 0, index.into()),
            Self::Consumer(slot) => (4, 0, slot.into()),
            Self::Hold(stream) => (5, 0, stream.into()),
        };
        hidden_clustering(&(kind << 120 | u128::from(high) << 64 | u128::from(low)).to_be_bytes())
    }

    /// Returns the slice from this row through `last`.
    pub fn through(self, last: Self) -> Slice {
        Slice {
            start: Slice::point(&self.clustering()).start,
            end: Slice::point(&last.clustering()).end,
        }
    }

    /// Returns the row with a value that is written at a feed time, and kept for `ttl_secs` or forever.
    pub(crate) fn entry(self, value: Bytes, time: u64, ttl_secs: Option<u32>) -> Entry {
        let state = match ttl_secs {
            Some(ttl) => {
                let expiry = u32::try_from(time / 1_000_000 + u64::from(ttl)).unwrap_or(u32::MAX);
                CellState::Expiring(value, Expiring { ttl, expiry })
            }
            None => CellState::Live(value),
        };
        let cell = Cell {
            column: ColumnId(0),
            path: None,
            timestamp: i64::try_from(time).unwrap_or(i64::MAX),
            state,
        };
        Entry {
            suffix: row_suffix(&self.clustering()),
            fragment: Row {
                cells: vec![cell],
                ..Row::default()
            }
            .encode(),
        }
    }
}

/// Returns the partition tombstone that deletes the rows of a stream from before a feed time. It must be written with a new
/// head, which it would otherwise delete too.
pub(crate) fn deletion_before(time: u64, now_micros: u64) -> Entry {
    let row = Row {
        deletion: Some(Tombstone {
            deleted_at: time.cast_signed() - 1,
            local_deletion_secs: u32::try_from(now_micros / 1_000_000).unwrap_or(u32::MAX),
        }),
        ..Row::default()
    };
    Entry {
        suffix: header_suffix(),
        fragment: row.encode(),
    }
}

impl Head {
    /// Returns the head without a horizon in the future, which would claim that later writes are already published.
    #[must_use]
    pub const fn as_of(mut self, now_micros: u64) -> Self {
        if self.horizon > now_micros.saturating_add(HORIZON_AHEAD_MAX_MICROS) {
            self.horizon = 0;
        }
        self
    }

    /// Returns the stored row. Its fragment is empty for a stream without appends.
    pub(crate) fn entry(&self) -> Entry {
        let mut entry = RowName::Head.entry(self.to_bytes(), self.time, None);
        if *self == Self::default() {
            entry.fragment.clear();
        }
        entry
    }
}

/// Returns the values of the rows in a reply from a log table, or `None` if one is corrupt.
pub fn values_in(reply: &DataReply) -> Option<Vec<Bytes>> {
    let mut values = Vec::new();
    for entry in reply
        .partitions
        .iter()
        .flat_map(|partition| &partition.entries)
    {
        for cell in Row::decode_shared(&entry.fragment).ok()?.cells {
            if let CellState::Live(value) | CellState::Expiring(value, _) = cell.state {
                values.push(value);
            }
        }
    }
    Some(values)
}
