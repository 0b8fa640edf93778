//! The partitions that unfinished transactions hold.

use super::Partition;
use serde::{Deserialize, Serialize};

/// A partition with a lock or with commit records, as seen by the replica that has had them for the longest time.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HeldPartition {
    /// The partition.
    pub partition: Partition,
    /// The address of that replica.
    pub node: String,
    /// The time for which the replica has had the lock or the records.
    pub age_micros: u64,
    /// The lock, if there is one.
    pub lock: Option<LockReport>,
    /// The number of transactions that were committed here, and whose other partitions may not be written yet.
    pub commit_records: u64,
}

/// A transaction's lock on a partition.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LockReport {
    /// `read` or `write`.
    pub mode: String,
    /// The ID of the transaction's attempt, which all its locks share.
    pub attempt: String,
    /// The address of the node that coordinates the transaction.
    pub coordinator: String,
    /// The partition that decides the transaction. Its names are empty if its table has been dropped.
    pub primary: Partition,
}

impl HeldPartition {
    /// Keeps the entry of the replica that has held the partition for longer. A lock takes precedence over records.
    pub(super) fn keep_older(&mut self, other: &Self) {
        if other.rank() > self.rank() {
            self.clone_from(other);
        }
    }

    /// Returns a key that is highest for the oldest lock.
    pub(super) const fn rank(&self) -> (bool, u64) {
        (self.lock.is_some(), self.age_micros)
    }
}
