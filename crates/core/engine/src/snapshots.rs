//! The types with which a node asks its engine for snapshots.

use quorate_types::{Epoch, TableId};
use std::collections::BTreeMap;

/// A snapshot that the engine should hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotRequest {
    /// The epoch at which the snapshot was taken.
    pub epoch: Epoch,
    /// Whether the engine may delete the snapshot to free disk space.
    pub is_automatic: bool,
    /// Whether all its tables are being dropped. They can then no longer change, so the engine may export them later.
    pub are_tables_dropped: bool,
    /// The tables, each with the epoch of its last truncation before the snapshot.
    pub tables: Vec<(TableId, Epoch)>,
}

/// A snapshot that the engine holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredSnapshot {
    /// The epoch at which the snapshot was taken.
    pub epoch: Epoch,
    /// The exported tables, with the size of their files in bytes.
    pub tables: BTreeMap<TableId, u64>,
}
