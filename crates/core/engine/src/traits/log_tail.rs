//! The trait [`LogTail`].

use crate::{EngineError, LogPage};
use bytes::Bytes;

/// The commit log, as the log archive reads it.
pub trait LogTail: Send + Sync + 'static {
    /// Keeps the commit log from a position on, as far as disk space allows, and logs a [`LogRecord::Clock`](crate::LogRecord::Clock) before the
    /// first record of each second. `None` ends both.
    fn hold_log(&self, from: Option<u64>);

    /// Durably logs a [`LogRecord::Clock`](crate::LogRecord::Clock) and a [`LogRecord::Catalog`](crate::LogRecord::Catalog). Returns the position before them.
    fn log_catalog(&self, catalog: Bytes) -> impl Future<Output = Result<u64, EngineError>> + Send;

    /// Logs the current second if necessary, and reads the records after a position. Returns `None` if they have been
    /// deleted or are corrupt.
    fn read_log(
        &self,
        from: u64,
    ) -> impl Future<Output = Result<Option<LogPage>, EngineError>> + Send;
}
