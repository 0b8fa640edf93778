//! The result set of a statement.

use crate::spec::ColumnSpec;
use bytes::Bytes;
use std::sync::Arc;

/// The rows of a result, or of one page of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResultSet {
    /// The result columns.
    pub columns: Arc<[ColumnSpec]>,
    /// The rows that precede `rows`. Empty unless [`crate::SelectExecution::allow_encoded_rows`] was called.
    pub encoded_rows: EncodedRows,
    /// The serialized values of each row; `None` is null.
    pub rows: Vec<Vec<Option<Bytes>>>,
    /// The paging state for the next page; `None` on the last page.
    pub paging_state: Option<Bytes>,
    /// Warnings for the client.
    pub warnings: Vec<String>,
}

/// Rows in the encoding of the native protocol: each value follows its length in four bytes, which is -1 for null.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EncodedRows {
    /// The number of rows.
    pub count: usize,
    /// Their values.
    pub bytes: Vec<u8>,
}
