//! Conversions that the snapshot, backup and restore commands share.

use crate::AdminError;
use quorate_cluster::Selection;
use quorate_proto::v1 as proto;

/// Validates a selection. An absent one selects all keyspaces.
pub(crate) fn selection_of(
    selection: Option<proto::TableSelection>,
) -> Result<Selection, AdminError> {
    let proto::TableSelection { keyspace, table } = selection.unwrap_or_default();
    if keyspace.is_empty() && !table.is_empty() {
        return Err(AdminError::NoKeyspace);
    }
    Ok(Selection { keyspace, table })
}

pub(crate) fn millis(secs: u32) -> u64 {
    u64::from(secs) * 1_000
}
