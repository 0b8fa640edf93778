//! Lets a replica leave deleted and expired rows out of its reply, and send their digest instead
//! (`docs/decisions/0092-dead-rows.md`).
//!
//! A row is *dead* if nothing in it is live, and no partition or range tombstone shadows all of it.
//!
//! # Invariants
//!
//! * **OM1** Apart from the omitted rows, a reply is the same as without omission. So are its counts and its errors.
//! * **OM2** Replies are merged only if they omit the same rows. Otherwise an omitted tombstone could cover a row of
//!   another reply, or a replica could lack it and not be repaired.

use super::digest::{murmur3, put_content};
use super::{CellSelection, ReadCommand, ReadTarget};
use crate::fragment::reader::{ByteReader, DecodeError, put_sized, put_varint};
use quorate_types::NowInSeconds;

/// The number of omitted rows that replicas return after a digest mismatch. The last ones are the most likely to
/// differ, because a queue's consumers are deleting there.
const RECENT_ROWS: u32 = if cfg!(test) { 2 } else { 64 };

/// The dead rows that a reply omits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OmittedRows {
    /// Their number.
    pub count: u32,
    /// The sum of the hashes of their contents. Unlike a hash of all of them, it can be computed from those of any
    /// spans.
    pub digest: u64,
}

impl OmittedRows {
    /// No rows.
    pub const NONE: Self = Self {
        count: 0,
        digest: 0,
    };

    /// Summarizes one normalized row. `content` is scratch space.
    pub(crate) fn of_row(
        suffix: &[u8],
        fragment: &[u8],
        now: NowInSeconds,
        content: &mut Vec<u8>,
    ) -> Self {
        content.clear();
        put_sized(suffix, content);
        put_content(fragment, now, content);
        Self {
            count: 1,
            digest: murmur3(content) as u64,
        }
    }

    /// Returns the union with other rows.
    pub(crate) const fn and(self, other: Self) -> Self {
        Self {
            count: self.count.saturating_add(other.count),
            digest: self.digest.wrapping_add(other.digest),
        }
    }

    /// Appends the encoding, which is empty if there are no rows.
    #[inline]
    pub(super) fn put(self, out: &mut Vec<u8>) {
        if self.count > 0 {
            put_varint(u64::from(self.count), out);
            out.extend_from_slice(&self.digest.to_be_bytes());
        }
    }

    pub(super) fn read(input: &mut ByteReader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            count: Self::read_count(input)?,
            digest: u64::from_be_bytes(input.array("a digest")?),
        })
    }

    pub(super) fn read_count(input: &mut ByteReader<'_>) -> Result<u32, DecodeError> {
        let error = input.error("a positive count of omitted rows");
        match input.varint_u32("a count of omitted rows")? {
            0 => Err(error),
            count => Ok(count),
        }
    }
}

impl ReadCommand {
    /// Returns whether a replica omits dead rows from its reply.
    #[inline]
    pub(crate) fn omits_dead_rows(&self) -> bool {
        self.omitted_rows_max > 0
            && self.choice.is_none()
            && matches!(self.target, ReadTarget::Partition(_))
            && !matches!(self.cells.as_deref(), Some(CellSelection::Part { .. }))
    }

    /// Makes replicas return the last of the rows that one of them has omitted, and all later ones.
    pub const fn return_recent_dead_rows(&mut self, omitted: OmittedRows) {
        self.omitted_rows_max = omitted.count.saturating_sub(RECENT_ROWS);
    }
}
