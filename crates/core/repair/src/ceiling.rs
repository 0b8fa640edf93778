//! Lowers the timestamps of plain writes that no transaction has seen, so that they override no transactional write.
//!
//! A Paxos round writes after every timestamp that a majority has. It cannot see a write with a future timestamp that
//! only an absent node held when the table became transactional.

use quorate_data::reconcile::newest_timestamp;
use quorate_data::{CorruptFragment, Entry, EntryKind, Row};

/// Returns whether an entry is a row or a tombstone.
fn is_data(entry: &Entry) -> bool {
    !matches!(
        EntryKind::of_suffix(&entry.suffix),
        Some(EntryKind::Change | EntryKind::PaxosState) | None
    )
}

/// Returns the newest timestamp of the rows and tombstones among `entries`, if it is after `time`.
pub fn newest_after(entries: &[Entry], time: i64) -> Option<i64> {
    entries
        .iter()
        .filter(|entry| is_data(entry))
        .filter_map(|entry| newest_timestamp(&entry.fragment).ok())
        .max()
        .filter(|newest| *newest > time)
}

/// Lowers every timestamp after `ceiling` to it. Deletions are placed just before it, so that a write that replaces a
/// collection keeps its new elements.
pub fn lower_to_ceiling(entries: &mut [Entry], ceiling: i64) -> Result<(), CorruptFragment> {
    for entry in entries.iter_mut().filter(|entry| is_data(entry)) {
        if newest_timestamp(&entry.fragment)? <= ceiling {
            continue;
        }
        let mut row = Row::decode_shared(&entry.fragment)?;
        let columns = row
            .column_deletions
            .iter_mut()
            .map(|(_, deletion)| deletion);
        for deletion in row.deletion.iter_mut().chain(columns) {
            deletion.deleted_at = deletion.deleted_at.min(ceiling.saturating_sub(1));
        }
        if let Some(liveness) = &mut row.liveness {
            liveness.timestamp = liveness.timestamp.min(ceiling);
        }
        for cell in &mut row.cells {
            cell.timestamp = cell.timestamp.min(ceiling);
        }
        entry.fragment = row.encode();
    }
    Ok(())
}
