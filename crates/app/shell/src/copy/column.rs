//! The name, type and kind of a column that COPY FROM loads.

use quorate_client::{ColumnKind, CqlType};
use quorate_value::Scalar;

/// A column of the table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) cql_type: CqlType,
    pub(super) kind: ColumnKind,
}

impl Column {
    pub(super) fn is_counter(&self) -> bool {
        self.cql_type == Scalar::Counter
    }

    /// Returns whether the column has one value for the whole partition.
    pub(super) const fn is_per_partition(&self) -> bool {
        matches!(self.kind, ColumnKind::PartitionKey | ColumnKind::Static)
    }
}
