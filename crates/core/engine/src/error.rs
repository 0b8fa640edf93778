//! Storage engine errors, and the state that each leaves behind.

use bytes::Bytes;
use quorate_types::{FailureReason, TableId, Token};

/// The text of [`EngineError::LogQueueFull`], by which a coordinator recognizes it in a peer's reply.
pub const LOG_QUEUE_FULL: &str = "too many writes are waiting for the commit log";

/// A cause of [`EngineError::Overloaded`] that a coordinator recognizes in a peer's reply.
pub const FLUSHES_BEHIND: &str = "too many memtables are waiting to be flushed";

/// Like [`FLUSHES_BEHIND`], for compactions.
pub const COMPACTIONS_BEHIND: &str = "the table's compactions are too far behind";

/// Like [`FLUSHES_BEHIND`], for memory.
pub const MEMORY_LOW: &str = "the node is low on memory";

/// The text of [`EngineError::BecameTransactional`], by which a coordinator recognizes it in a peer's reply.
pub const BECAME_TRANSACTIONAL: &str = "a table of the batch has become transactional";

/// The reason why the commit log cannot be opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFault {
    /// It has corruption that a crash cannot explain.
    Corrupt,
    /// The disk fails to read it.
    Unreadable,
    /// Any other reason, such as a wrong setting.
    Other,
}

/// The reason that the engine rejected or failed an operation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EngineError {
    /// The table does not exist on this node yet, or was dropped. Nothing was done.
    #[error("table {0} is unknown to this node")]
    UnknownTable(TableId),
    /// The mutation was planned before its table was truncated. Nothing was done.
    #[error("table {0} was truncated after the write began")]
    Stale(TableId),
    /// Stored data is corrupt on this replica. Other replicas can still serve it. Nothing was changed.
    #[error("table {table} contains a corrupt entry: {what}")]
    Corrupt {
        /// The affected table.
        table: TableId,
        /// The storage key, or empty if RocksDB did not report it.
        key: Bytes,
        /// A description of the corruption.
        what: String,
        /// Whether a file has failed a check, so that the table will be rebuilt. Otherwise the file is intact, but
        /// an entry cannot be decoded.
        is_file: bool,
    },
    /// RocksDB has met a corrupt file outside the read of a table, for example while it opened or compacted.
    #[error("{0}")]
    CorruptStore(String),
    /// The batch log refuses a batch that would bypass the locks of transactions. Nothing was done.
    #[error("{BECAME_TRANSACTIONAL}")]
    BecameTransactional,
    /// A read exceeded its tombstone limit.
    #[error("read {tombstones} tombstones and {live_rows} live rows of table {table}")]
    TooManyTombstones {
        /// The affected table.
        table: TableId,
        /// The number of tombstones read when the limit was exceeded.
        tombstones: u32,
        /// The number of live rows read until then.
        live_rows: u32,
        /// The token of the partition being read.
        token: Token,
        /// The key of the partition being read.
        partition: Bytes,
    },
    /// The mutation does not fit in the log. Nothing was done.
    #[error(
        "the mutation is {bytes} bytes, which exceeds the commit log's limit of {bytes_max} bytes"
    )]
    TooLarge {
        /// The size of the mutation.
        bytes: usize,
        /// The maximum size.
        bytes_max: usize,
    },
    /// The write does not fit into the commit log's queue. Nothing was done, and it may be repeated after a pause.
    #[error("{LOG_QUEUE_FULL}")]
    LogQueueFull,
    /// Another queue is full, or memory is low. Nothing was done.
    #[error("{0}")]
    Overloaded(&'static str),
    /// The disk is full. Nothing was acknowledged. Writes are accepted again when space is available.
    #[error("the disk is full: {0}")]
    DiskFull(String),
    /// The engine is closed or closing. Nothing was done.
    #[error("the storage engine is shut down")]
    Closed,
    /// An operator cancelled the operation. The work that was already done remains.
    #[error("the task was cancelled")]
    Cancelled,
    /// An earlier failure left the state on disk unknown: every write is refused until the engine
    /// is opened again.
    #[error("the storage engine has failed and rejects writes until the node is restarted: {0}")]
    Poisoned(String),
    /// The disk reported an I/O error, or returned a small file whose checksum does not match.
    #[error("{0}")]
    DiskFault(String),
    /// A file could not be read or written for another reason.
    #[error("{0}")]
    Io(String),
    /// The commit log or its settings prevent the start. Nothing was changed.
    #[error("{1}")]
    Log(LogFault, String),
}

impl EngineError {
    /// Returns the native protocol's failure code for this error.
    pub const fn reason(&self) -> FailureReason {
        match self {
            Self::UnknownTable(_) => FailureReason::IncompatibleSchema,
            Self::TooManyTombstones { .. } => FailureReason::ReadTooManyTombstones,
            Self::Closed => FailureReason::NodeDown,
            Self::DiskFull(_) => FailureReason::DiskFull,
            Self::Stale(_)
            | Self::Cancelled
            | Self::Corrupt { .. }
            | Self::TooLarge { .. }
            | Self::LogQueueFull
            | Self::Overloaded(_)
            | Self::Poisoned(_)
            | Self::DiskFault(_)
            | Self::Io(_)
            | Self::CorruptStore(_)
            | Self::BecameTransactional
            | Self::Log(..) => FailureReason::Unknown,
        }
    }

    /// Returns whether a table file or another of RocksDB's files is corrupt.
    pub const fn is_corrupt_file(&self) -> bool {
        matches!(
            self,
            Self::Corrupt { is_file: true, .. } | Self::CorruptStore(_)
        )
    }

    /// Returns whether the disk has failed, in a way for which no more specific error exists.
    pub const fn is_disk_fault(&self) -> bool {
        matches!(self, Self::DiskFault(_))
    }

    /// Returns whether the operation was rejected, without any effect, because of overload.
    pub const fn is_overloaded(&self) -> bool {
        matches!(self, Self::LogQueueFull | Self::Overloaded(_))
    }
}
