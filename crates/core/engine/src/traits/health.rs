//! The trait [`Health`] and the types in its signatures.

use crate::EngineError;
use quorate_types::{TableId, TokenRange};
use std::time::Duration;

/// The state of the disk: free space, stalls, lost writes and corrupt files. Also the end of the engine.
pub trait Health: Send + Sync + 'static {
    /// Returns the classes of writes that the free disk space allows.
    fn disk_admission(&self) -> DiskAdmission;

    /// Returns a number that grows with every acknowledged write, also across restarts. It decreases only if
    /// writes were lost.
    fn log_position(&self) -> u64;

    /// Returns the reason if opening found that acknowledged writes may be missing. Every later opening reports
    /// it too, until [`Health::clear_lost_writes`] is called.
    fn lost_writes(&self) -> Option<String>;

    /// Records that the lost writes have been repaired.
    fn clear_lost_writes(&self) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Returns the number of completed commit batches if writes are queued. The disk is stalled while the
    /// result stays the same.
    fn batches_if_waiting(&self) -> Option<u64>;

    /// Returns how long the commit log's current sync has been running, or zero if there is none.
    fn current_sync_duration(&self) -> Duration;

    /// Returns the tables in which a corrupt file was found since the engine was opened.
    fn corrupt_tables(&self) -> Vec<TableId>;

    /// Saves what is readable in a table's corrupt files, and returns the [`damaged_ranges`](crate::damaged_ranges) that hold the other rows.
    /// No read changes its result. Each file is read only in the first call after it was found.
    fn confine_damage(
        &self,
        table: TableId,
    ) -> impl Future<Output = Result<Vec<TokenRange>, EngineError>> + Send;

    /// Durably removes the corrupt files whose damage has been confined to these ranges, and every partition that their
    /// unreadable parts may have held. Other rows in the ranges may remain. If a file cannot be removed,
    /// [`Health::confine_damage`] returns the whole ring from then on.
    fn discard_damage(
        &self,
        table: TableId,
        ranges: Vec<TokenRange>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Durably removes all rows of a table without reading its files, so that it can be fetched again.
    fn discard(&self, table: TableId) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Completes, with the reason, when a failure has left the state on disk unknown. The engine then rejects all
    /// writes until it is reopened.
    fn poisoned(&self) -> impl Future<Output = String> + Send;

    /// Shuts down cleanly: rejects new writes, completes the accepted ones and makes everything durable. The next start
    /// replays nothing.
    fn close(&self) -> impl Future<Output = Result<(), EngineError>> + Send;
}

/// The disk admission level: the writes that the free space allows. Each level includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskAdmission {
    /// No writes. Tables can still be dropped or truncated.
    Nothing,
    /// Writes that only delete.
    Deletions,
    /// Repair writes, which reads may be waiting for.
    Repairs,
    /// All writes, including new rows, hints and streamed ranges.
    Everything,
}

impl DiskAdmission {
    /// Checks that this level allows writes of the class `wanted`.
    ///
    /// # Errors
    /// [`EngineError::DiskFull`].
    #[inline]
    pub fn check(self, wanted: Self) -> Result<(), EngineError> {
        if self >= wanted {
            return Ok(());
        }
        let why = "writes are rejected until disk space is freed";
        Err(EngineError::DiskFull(why.to_owned()))
    }
}
