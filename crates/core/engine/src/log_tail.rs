//! The records that the log archive reads from the commit log.

use bytes::Bytes;

/// A commit log record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogRecord {
    /// The following records were received in this second since 1970.
    Clock(u32),
    /// The bytes that were passed to [`LogTail::log_catalog`](crate::LogTail::log_catalog).
    Catalog(Bytes),
    /// An encoded mutation.
    Mutation(Bytes),
}

/// Consecutive durable records.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LogPage {
    /// The records, each with the position after it.
    pub records: Vec<(LogRecord, u64)>,
    /// Whether the page reaches the end of the log.
    pub is_last: bool,
}
