//! Tracks the partitions that are written during a sweep (tombstone GC), whose snapshot does not show those writes.
//! `apply` records the writes, and `sweep` checks them before it purges.

use crate::keys::PREFIX_BYTES;
use crate::table::Table;
use quorate_data::Mutation;
use quorate_data::reconcile::oldest_timestamp;
use quorate_types::{TableId, Token, TokenRange};
use std::collections::{HashMap, HashSet};
use std::hash::BuildHasher;

/// The maximum number of written partitions to track. Beyond it, all partitions count as written.
const WRITTEN_MAX: usize = 65_536;
/// The maximum number of written entries to track. From then on, all entries of written partitions count as written.
const ENTRIES_MAX: usize = 200_000;

/// The partitions of a table that were written since the current leg of a sweep (the scan of one snapshot)
/// began. They are tracked by token, so partitions with the same token all count as written.
#[derive(Debug)]
pub(crate) struct SweepWatch {
    table: TableId,
    range: TokenRange,
    bulk_changes: u64,
    /// The hashes of the written keys. A time series appends to the same partitions whose old rows are being purged.
    entries: HashSet<u64>,
    /// A buffer for storage keys.
    key: Vec<u8>,
    /// The oldest timestamp written to each token.
    written: HashMap<[u8; PREFIX_BYTES], i64>,
    overflowed: bool,
}

impl SweepWatch {
    /// Starts tracking the written partitions in a range of a table.
    pub(crate) fn new(table: &Table, range: TokenRange) -> Self {
        Self {
            table: table.id,
            range,
            bulk_changes: table.bulk_changes(),
            entries: HashSet::new(),
            key: Vec::new(),
            written: HashMap::new(),
            overflowed: false,
        }
    }

    /// Records a write to the partition with this prefix.
    pub(crate) fn note_write(&mut self, mutation: &Mutation, prefix: &[u8]) {
        if mutation.table != self.table || self.overflowed {
            return;
        }
        match prefix.first_chunk() {
            Some(token) if !self.range.contains(Token::from_sorted_bytes(*token)) => {}
            Some(token) if self.written.len() < WRITTEN_MAX => {
                let oldest = self.written.entry(*token).or_insert(i64::MAX);
                for entry in mutation.stored_entries() {
                    *oldest = oldest_timestamp(&entry.fragment)
                        .unwrap_or(i64::MIN)
                        .min(*oldest);
                    if self.entries.len() < ENTRIES_MAX {
                        prefix.clone_into(&mut self.key);
                        self.key.extend_from_slice(&entry.suffix);
                        let hash = self.entries.hasher().hash_one(self.key.as_slice());
                        self.entries.insert(hash);
                    }
                }
            }
            Some(_) | None => self.overflowed = true,
        }
    }

    /// Records a write to every partition of a table.
    pub(crate) fn note_all(&mut self, table: TableId) {
        self.overflowed |= table == self.table;
    }

    /// Returns whether an entry in the range certainly has the same value as when tracking began.
    pub(crate) fn is_unchanged(&self, table: &Table, key: &[u8]) -> bool {
        if table.id != self.table || self.overflowed || table.bulk_changes() != self.bulk_changes {
            return false;
        }
        self.oldest_write(table.id, key).is_none()
            || self.entries.len() < ENTRIES_MAX
                && !self.entries.contains(&self.entries.hasher().hash_one(key))
    }

    /// Returns a lower bound on the timestamps written to the partition of a storage key, or `None` if it was not
    /// written.
    pub(crate) fn oldest_write(&self, table: TableId, key: &[u8]) -> Option<i64> {
        match key.first_chunk() {
            Some(token) if table == self.table && !self.overflowed => {
                self.written.get(token).copied()
            }
            Some(_) | None => Some(i64::MIN),
        }
    }
}
