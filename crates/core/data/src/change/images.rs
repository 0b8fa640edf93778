//! The stored form of a change's images. Only the rows from before the write are stored, because a reader can derive the
//! later ones.

use crate::Entry;
use crate::field::{ByteReader, DecodeError, Field, Trailing, fields};
use bytes::Bytes;
use quorate_types::NowInSeconds;

/// An upper bound for the lengths in the encoding of an entry.
const ENTRY_OVERHEAD_BYTES: usize = 8;

/// The rows that a write affects, as they were before it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Images {
    /// The time at which they were read.
    pub now: NowInSeconds,
    /// Their entries in storage order, with the tombstones that may cover the write.
    pub before: Vec<Entry>,
    /// If some rows are omitted, the suffix after which they begin.
    pub until: Option<Bytes>,
}

fields! {
    Images { now, before, until }
}

const fn entry_bytes(entry: &Entry) -> usize {
    entry.suffix.len() + entry.fragment.len() + ENTRY_OVERHEAD_BYTES
}

impl Images {
    /// Returns whether the earlier state of the row with this suffix is known.
    pub fn covers(&self, suffix: &Bytes) -> bool {
        self.until.as_ref().is_none_or(|until| suffix <= until)
    }

    /// Returns an upper bound for the encoded size of the entries.
    pub fn bytes(&self) -> usize {
        self.before.iter().map(entry_bytes).sum()
    }

    /// Omits the rows after a suffix.
    pub fn end_at(&mut self, suffix: &Bytes) {
        if self.covers(suffix) {
            self.before.retain(|entry| entry.suffix <= *suffix);
            self.until = Some(suffix.clone());
        }
    }

    /// Omits the last rows, so that [`Self::bytes`] is at most `bytes_max`. Tombstones sort first, so no row remains
    /// without those that cover it.
    pub fn limit(&mut self, bytes_max: usize) {
        let mut bytes = 0;
        let excess = self.before.iter().position(|entry| {
            bytes += entry_bytes(entry);
            bytes > bytes_max
        });
        if let Some(index) = excess {
            self.before.truncate(index);
            let last = self.before.last().map(|entry| entry.suffix.clone());
            self.until = Some(last.unwrap_or_default());
        }
    }

    /// Adds the images to an entry that has an encoded [`Change`](super::Change) without any.
    pub fn attach_to(self, entry: &mut Entry) {
        debug_assert!(
            entry.is_change() && !entry.fragment.is_empty(),
            "images need a change with a copy of its rows"
        );
        let mut change = Vec::with_capacity(entry.fragment.len() + self.bytes() + 16);
        change.extend_from_slice(&entry.fragment);
        Trailing(Some(self)).put(&mut change);
        entry.fragment = change.into();
    }
}
