//! The snapshots and backups from which a workload restores.

/// A snapshot or backup that can be restored.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    /// A manual snapshot of the keyspace, by name.
    Snapshot(String),
    /// An automatic snapshot of the truncated table, by name.
    Truncation(String),
    /// A backup of the keyspace, by ID.
    Backup(String),
    /// A backup and the archived writes before this second since 1970.
    PointInTime(String, u32),
}
