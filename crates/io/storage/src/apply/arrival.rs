//! Classifies each entry of an arriving write by the table's version summaries, without reading.

use crate::table::AllVersions;
use quorate_data::Entry;
use quorate_data::key::{EntryKind, ONLY_ROW_SUFFIX};
use quorate_data::reconcile::{Version, newest_timestamp, oldest_timestamp};

/// The properties of an entry that do not depend on the stored data.
pub(super) struct ParsedEntry {
    hash: u32,
    version: Option<Version>,
}

impl ParsedEntry {
    pub(super) fn new(storage_key: &[u8], entry: &Entry) -> Self {
        Self {
            hash: crc32fast::hash(storage_key),
            version: Version::of(&entry.fragment).ok(),
        }
    }
}

/// The relation of an entry to the stored data.
pub(super) struct Arrival {
    /// Whether the entry replaces all earlier versions, so that it needs no merge.
    pub(super) overwrites: bool,
    /// Whether the table may hold newer data for the entry's row.
    pub(super) may_lose: bool,
}

impl AllVersions {
    /// Returns a time that no timestamp of the row with this storage key exceeds.
    pub(crate) fn row_bound(&self, storage_key: &[u8]) -> i64 {
        self.rows.newest_of(crc32fast::hash(storage_key))
    }

    /// Records an entry, given its partition prefix.
    #[inline]
    pub(super) fn arrive(&mut self, prefix: &[u8], entry: &Entry, parsed: &ParsedEntry) -> Arrival {
        let kind = entry.suffix.first().copied();
        if kind == Some(EntryKind::Row.byte()) {
            let noted = self.rows.record(prefix, parsed.hash, parsed.version);
            Arrival {
                overwrites: noted.overwrites,
                may_lose: noted.oldest < noted.previous.max(self.newest_deletion),
            }
        } else if kind == Some(EntryKind::PaxosState.byte()) {
            Arrival {
                overwrites: self.paxos_states.note_paxos_state(
                    parsed.hash,
                    &entry.fragment,
                    parsed.version,
                ),
                may_lose: false,
            }
        } else {
            Arrival {
                overwrites: false,
                may_lose: self.note_non_row(prefix, entry),
            }
        }
    }

    /// Records a static row, or a partition or range tombstone. Returns whether it may lose.
    fn note_non_row(&mut self, prefix: &[u8], entry: &Entry) -> bool {
        let newest = newest_timestamp(&entry.fragment).unwrap_or(i64::MAX);
        if EntryKind::of_suffix(&entry.suffix) == Some(EntryKind::Static) {
            let rival = self.newest_static.max(self.newest_deletion);
            self.newest_static = self.newest_static.max(newest);
            return oldest_timestamp(&entry.fragment).is_ok_and(|oldest| oldest < rival);
        }
        self.newest_deletion = self.newest_deletion.max(newest);
        // A header without a timestamp only announces range tombstones.
        if newest == i64::MIN || newest >= self.rows.newest() {
            return false;
        }
        // In a table without clustering columns, a partition deletion competes with the only row.
        let mut row = crc32fast::Hasher::new();
        row.update(prefix);
        row.update(&ONLY_ROW_SUFFIX);
        newest < self.rows.newest_of(row.finalize())
    }
}
