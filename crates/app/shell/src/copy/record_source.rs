//! The interface through which COPY FROM reads the records of any kind of input.

use super::record::Record;
use super::values::Notation;

/// The records of an input.
pub(super) trait RecordSource: Send {
    /// Returns the next record. After an error, no more records can be read.
    fn next(&mut self) -> Result<Option<Record>, String>;

    /// Skips the first `count` records if that is possible without reading them. Returns the index of
    /// the next record.
    fn skip(&mut self, _count: u64) -> u64 {
        0
    }

    /// Returns a warning that has not been returned before.
    fn take_warning(&mut self) -> Option<String>;

    /// Returns the notation of the last record's file, once for each of several files.
    fn take_notation(&mut self) -> Option<Notation> {
        None
    }
}
