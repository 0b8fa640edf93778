//! What can go wrong in an engine, variant by variant, and what state each leaves behind.

use bytes::Bytes;
use quorate_types::FailureReason;
use quorate_types::TableId;
use quorate_types::Token;

/// Why the engine refused or failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EngineError {
    /// No such table here (yet, or any more). Nothing was done.
    #[error("table {0} is unknown to this node")]
    UnknownTable(TableId),
    /// The mutation was planned before its table was truncated. Nothing was done.
    #[error("table {0} was truncated after the write began")]
    Stale(TableId),
    /// What is stored cannot be read; other replicas have it. Nothing was changed.
    #[error("table {table} contains a corrupt entry: {what} (storage key 0x{key:x})")]
    Corrupt {
        /// In which table.
        table: TableId,
        /// Under which storage key; empty when RocksDB did not say.
        key: Bytes,
        /// What is wrong.
        what: String,
    },
    /// A read met more tombstones than it may.
    #[error("read {tombstones} tombstones and {live_rows} live rows of table {table}")]
    TooManyTombstones {
        /// Of which table.
        table: TableId,
        /// Tombstones seen when it was refused.
        tombstones: u32,
        /// Live rows seen till then.
        live_rows: u32,
        /// The token of the partition it was in.
        token: Token,
        /// The key of the partition it was in.
        partition: Bytes,
    },
    /// The mutation does not fit in the log. Nothing was done.
    #[error(
        "the mutation is {bytes} bytes, which exceeds the commit log's limit of {bytes_max} bytes"
    )]
    TooLarge {
        /// Its bytes.
        bytes: usize,
        /// What may be.
        bytes_max: usize,
    },
    /// Too much waits already. Nothing was done.
    #[error("{0}")]
    Overloaded(&'static str),
    /// No room on the disk. Nothing was acknowledged; writes are taken again when there is room.
    #[error("the disk is full: {0}")]
    DiskFull(String),
    /// The engine is closed or closing. Nothing was done.
    #[error("the storage engine is shut down")]
    Closed,
    /// An earlier failure left the state on disk unknown: every write is refused until the engine
    /// is opened again.
    #[error("the storage engine has failed and rejects writes until the node is restarted: {0}")]
    Poisoned(String),
    /// A file could not be read or written.
    #[error("{0}")]
    Io(String),
    /// The commit log or its settings prevent the start. Nothing was changed.
    #[error("{0}")]
    Log(String),
}

impl EngineError {
    /// As the protocol's failure codes say it.
    pub const fn reason(&self) -> FailureReason {
        match self {
            Self::UnknownTable(_) => FailureReason::IncompatibleSchema,
            Self::TooManyTombstones { .. } => FailureReason::ReadTooManyTombstones,
            Self::Closed => FailureReason::NodeDown,
            Self::DiskFull(_) => FailureReason::DiskFull,
            Self::Stale(_)
            | Self::Corrupt { .. }
            | Self::TooLarge { .. }
            | Self::Overloaded(_)
            | Self::Poisoned(_)
            | Self::Io(_)
            | Self::Log(_) => FailureReason::Unknown,
        }
    }

    /// Whether nothing was done because there was too much to do.
    pub const fn is_overloaded(&self) -> bool {
        matches!(self, Self::Overloaded(_))
    }
}
