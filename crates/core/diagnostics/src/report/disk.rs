//! The use of a node's disk.

use serde::{Deserialize, Serialize};

/// The space that a node's files occupy on the file system of its data directory, as measured within a minute.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskUsage {
    /// The files of the tables and their indexes.
    pub tables_bytes: u64,
    /// The commit log.
    pub commit_log_bytes: u64,
    /// The hints.
    pub hints_bytes: u64,
    /// The files that only snapshots keep, and which dropping all snapshots would free.
    pub snapshots_bytes: u64,
    /// The corrupt files in `quarantine`.
    pub quarantine_bytes: u64,
    /// The change journals, the state files and the reserve.
    pub state_bytes: u64,
}

impl DiskUsage {
    /// Returns the space of all the node's files.
    pub const fn total_bytes(&self) -> u64 {
        self.tables_bytes
            + self.commit_log_bytes
            + self.hints_bytes
            + self.snapshots_bytes
            + self.quarantine_bytes
            + self.state_bytes
    }
}
