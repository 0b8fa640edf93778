//! The rules that a replica applies to the writes of change feeds.

use bytes::Bytes;
use quorate_data::{EncodedMutation, Mutation};
use quorate_engine::DiskAdmission;
use quorate_types::TableId;

/// Returns the disk space that a write to a table needs. A feed's log needs less, because publishing empties the outboxes.
#[inline]
pub(super) fn disk_admission(table: TableId, wanted: DiskAdmission) -> DiskAdmission {
    if table.is_feed_log() {
        wanted.min(DiskAdmission::Repairs)
    } else {
        wanted
    }
}

/// Returns whether the rows of a table's proposals take their timestamps from the ballot. Those of a feed's log do not.
#[inline]
pub(super) fn has_ballot_timestamps(table: TableId) -> bool {
    !table.is_feed_log()
}

/// Divides a write that is applied late into its encoded rows and its changes, if it has any. The changes must be queued
/// now, because the delay can outlast the time for which a feed recognizes a change as published.
pub(super) fn split_late_write(mutation: &EncodedMutation) -> (Bytes, Option<Mutation>) {
    if !mutation.has_changes() {
        return (mutation.bytes().clone(), None);
    }
    let mut rows = Mutation::clone(mutation);
    let changes = rows.detach_changes();
    (rows.encode(), Some(changes))
}
