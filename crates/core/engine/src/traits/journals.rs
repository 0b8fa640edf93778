//! The trait [`Journals`] and the types in its signatures.

use crate::EngineError;
use crate::journal::{ChangePage, Cursor, Visit};
use quorate_types::{TableId, TokenRange};

/// The records of what was written, which let repairs and backups skip the rest.
pub trait Journals: Send + Sync + 'static {
    /// Makes all acknowledged writes durable, and returns a cursor after them for each table that can have a journal.
    /// Starts the missing journals, which requires format level 5.
    fn journal_cursors(
        &self,
        tables: Vec<TableId>,
    ) -> impl Future<Output = Result<Vec<(TableId, Cursor)>, EngineError>> + Send;

    /// Returns the first page of the changes since the start of a visit, or `None` if either cursor is invalid (**CJ1**).
    fn changes(
        &self,
        table: TableId,
        range: TokenRange,
        since: Visit,
    ) -> impl Future<Output = Result<Option<ChangePage>, EngineError>> + Send;

    /// Durably invalidates all cursors.
    fn end_journals(&self) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Returns a mark that stays the same until the table is written to in this token range. All writes acknowledged
    /// before the call are then durable, regardless of the sync mode.
    fn write_mark(
        &self,
        table: TableId,
        range: TokenRange,
    ) -> impl Future<Output = Result<WriteMark, EngineError>> + Send;
}

/// See [`Journals::write_mark`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriteMark {
    /// The engine's incarnation: a random number chosen at each opening. Write numbers are not persistent, so marks
    /// from different incarnations never compare equal.
    pub incarnation: u64,
    /// The sequence number of the last write in this incarnation.
    pub write: u64,
}
