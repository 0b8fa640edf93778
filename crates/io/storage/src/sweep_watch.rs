//! Tracks the partitions that are written during a sweep (tombstone GC), whose snapshot does not show those writes.
//! `apply` records the writes, and `sweep` checks them before it purges.

use crate::rocks::PREFIX_BYTES;
use quorate_types::TableId;
use std::collections::HashSet;

/// The maximum number of written partitions to track. Beyond it, all partitions count as written.
const WRITTEN_MAX: usize = 65_536;

/// The partitions of a table that were written since the current leg of a sweep (the scan of one snapshot)
/// began. They are tracked by token, so partitions with the same token all count as written.
#[derive(Debug)]
pub(crate) struct SweepWatch {
    table: TableId,
    written: HashSet<[u8; PREFIX_BYTES]>,
    overflowed: bool,
}

impl SweepWatch {
    /// Starts tracking the written partitions of a table.
    pub(crate) fn new(table: TableId) -> Self {
        Self {
            table,
            written: HashSet::new(),
            overflowed: false,
        }
    }

    /// Records a write to the partition of a storage key.
    pub(crate) fn note_write(&mut self, table: TableId, key: &[u8]) {
        if table != self.table || self.overflowed {
            return;
        }
        match key.first_chunk() {
            Some(token) if self.written.len() < WRITTEN_MAX => {
                self.written.insert(*token);
            }
            Some(_) | None => self.overflowed = true,
        }
    }

    /// Records a write to every partition of a table.
    pub(crate) fn note_all(&mut self, table: TableId) {
        self.overflowed |= table == self.table;
    }

    /// Returns whether the partition of a storage key may have been written.
    pub(crate) fn is_written(&self, table: TableId, key: &[u8]) -> bool {
        let noted = |token: &[u8; PREFIX_BYTES]| self.written.contains(token);
        table != self.table || self.overflowed || key.first_chunk().is_none_or(noted)
    }
}
