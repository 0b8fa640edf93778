//! The errors of reading, writing and applying the metadata log.

use crate::context::world::BlobError;
use quorate_cluster::{CorruptMetadata, Level, Refused};
use quorate_paxos::{DecodeError, RecoverError};
use quorate_types::{ClusterId, Epoch};

/// The reason why a node's stored metadata cannot be loaded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// The files are intact, but this build is too old to read them.
    #[error(transparent)]
    NewerFormat(#[from] NewerFormat),
    /// The files must be replaced with the state of the other nodes.
    #[error("{0}; start once with --renew-metadata to fetch the metadata log from the other nodes")]
    Corrupt(CorruptLog),
}

/// The data directory belongs to a cluster that was finalized, or founded, by a newer release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the data directory was written in a newer format (level {level}), and this build reads levels up to {newest}; \
     the data is intact and was not changed: start this node with a release of level {level} or later",
    newest = Level::NEWEST
)]
pub struct NewerFormat {
    pub(super) level: Level,
}

/// A defect in the files of the metadata log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CorruptLog {
    /// A file cannot be read.
    #[error(transparent)]
    Unreadable(#[from] BlobError),
    /// The snapshot cannot be decoded.
    #[error(transparent)]
    Snapshot(#[from] CorruptMetadata),
    /// The log file ends in the middle of a record or of its header.
    #[error("the metadata log file is truncated")]
    Truncated,
    /// A record cannot be decoded.
    #[error(transparent)]
    Record(#[from] DecodeError),
    /// The records do not form a log.
    #[error(transparent)]
    Inconsistent(#[from] RecoverError),
    /// A decided entry cannot be applied.
    #[error(transparent)]
    Entry(#[from] EntryError),
    /// Entries between the snapshot and the end of the log are missing.
    #[error(
        "the metadata log is incomplete: it can be replayed only to epoch {replayed}, but ends at epoch {last}"
    )]
    Incomplete {
        /// The epoch that replay reached.
        replayed: Epoch,
        /// The last epoch in the log.
        last: Epoch,
    },
}

/// An entry that cannot be applied (**ML3**).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot apply entry {epoch} of the metadata log: {reason}")]
pub struct EntryError {
    /// The slot of the entry.
    pub epoch: Epoch,
    /// The defect of the entry.
    pub reason: InvalidEntry,
}

/// The reason why an entry cannot be applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidEntry {
    /// The entry is shorter than its header.
    #[error("the entry is truncated")]
    Truncated,
    /// The header names another cluster.
    #[error("it belongs to another cluster, {0}")]
    OtherCluster(ClusterId),
    /// The entry was proposed for another state with the same epoch.
    #[error("the cluster metadata has forked, and it belongs to another history")]
    OtherHistory,
    /// The transformation cannot be decoded.
    #[error(transparent)]
    Corrupt(#[from] CorruptMetadata),
    /// The transformation is invalid in the preceding state.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The resulting state does not have the entry's epoch and cluster id.
    #[error("it has no effect or changes the cluster ID")]
    WrongResult,
}

/// The reason why a record or a snapshot was not written to this node's disk.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LogWriteError {
    /// The write failed.
    #[error(transparent)]
    Blob(#[from] BlobError),
    /// The snapshot to install cannot be decoded.
    #[error(transparent)]
    Snapshot(#[from] CorruptMetadata),
    /// The task that writes the log was cancelled.
    #[error("the node is shutting down")]
    ShuttingDown,
}
