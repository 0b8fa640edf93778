//! Tracks the partitions that are written during a sweep (tombstone GC), whose snapshot does not show those writes.
//! `apply` records the writes, and `sweep` checks them before it purges.

use crate::rocks::PREFIX_BYTES;
use quorate_data::Mutation;
use quorate_data::reconcile::oldest_timestamp;
use quorate_types::TableId;
use std::collections::HashMap;

/// The maximum number of written partitions to track. Beyond it, all partitions count as written.
const WRITTEN_MAX: usize = 65_536;

/// The partitions of a table that were written since the current leg of a sweep (the scan of one snapshot)
/// began. They are tracked by token, so partitions with the same token all count as written.
#[derive(Debug)]
pub(crate) struct SweepWatch {
    table: TableId,
    /// The oldest timestamp written to each token.
    written: HashMap<[u8; PREFIX_BYTES], i64>,
    overflowed: bool,
}

impl SweepWatch {
    /// Starts tracking the written partitions of a table.
    pub(crate) fn new(table: TableId) -> Self {
        Self {
            table,
            written: HashMap::new(),
            overflowed: false,
        }
    }

    /// Records a write to the partition of a storage key.
    pub(crate) fn note_write(&mut self, mutation: &Mutation, key: &[u8]) {
        if mutation.table != self.table || self.overflowed {
            return;
        }
        match key.first_chunk() {
            Some(token) if self.written.len() < WRITTEN_MAX => {
                let oldest = self.written.entry(*token).or_insert(i64::MAX);
                for entry in &mutation.entries {
                    *oldest = oldest_timestamp(&entry.fragment)
                        .unwrap_or(i64::MIN)
                        .min(*oldest);
                }
            }
            Some(_) | None => self.overflowed = true,
        }
    }

    /// Records a write to every partition of a table.
    pub(crate) fn note_all(&mut self, table: TableId) {
        self.overflowed |= table == self.table;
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
