//! The result set of a statement.

use crate::spec::ColumnSpec;
use bytes::Bytes;
use std::sync::Arc;

/// The rows of a result, or of one page of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResultSet {
    /// The result columns.
    pub columns: Arc<[ColumnSpec]>,
    /// The serialized values of each row; `None` is null.
    pub rows: Vec<Vec<Option<Bytes>>>,
    /// The paging state for the next page; `None` on the last page.
    pub paging_state: Option<Bytes>,
    /// Warnings for the client.
    pub warnings: Vec<String>,
}
