//! The result set of EXPLAIN CONSISTENCY: one name and value per row.

use crate::spec::ColumnSpec;
use crate::{EncodedRows, ResultSet};
use bytes::Bytes;
use quorate_value::Scalar;
use std::sync::Arc;

/// Returns the result columns, which are known at planning time.
pub(crate) fn columns() -> Arc<[ColumnSpec]> {
    let column = |name: &str| ColumnSpec {
        keyspace: "system".to_owned(),
        table: "explanation".to_owned(),
        name: name.to_owned(),
        cql_type: Scalar::Text.into(),
    };
    ["name", "value"].iter().map(|name| column(name)).collect()
}

/// Returns a result set with one row for each name and value.
pub fn explanation(lines: impl IntoIterator<Item = (&'static str, String)>) -> ResultSet {
    let row = |(name, value): (&'static str, String)| {
        let name = Bytes::from_static(name.as_bytes());
        vec![Some(name), Some(Bytes::from(value))]
    };
    ResultSet {
        encoded_rows: EncodedRows::default(),
        columns: columns(),
        rows: lines.into_iter().map(row).collect(),
        paging_state: None,
        warnings: Vec::new(),
    }
}
