//! Metadata of result columns and bind markers, as reported to clients.

use quorate_cluster::TableSchema;
use quorate_cql::ast::BindMarker;
use quorate_value::CqlType;
use std::sync::Arc;

/// The name and type of a result column or bind marker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnSpec {
    /// The keyspace of the table it belongs to.
    pub keyspace: String,
    /// The table it belongs to.
    pub table: String,
    /// Its name: the column's, the alias, the expression as written, or the marker's.
    pub name: String,
    /// Its type.
    pub cql_type: CqlType,
}

impl ColumnSpec {
    /// Creates the specification of a column of `table`.
    pub(crate) fn new(table: &TableSchema, name: impl Into<String>, cql_type: CqlType) -> Self {
        Self {
            keyspace: table.keyspace.clone(),
            table: table.name.clone(),
            name: name.into(),
            cql_type,
        }
    }
}

/// Collects the bind markers of one statement. Its clauses may be compiled in any order.
#[derive(Debug, Default)]
pub(crate) struct Markers {
    specs: Vec<Option<ColumnSpec>>,
}

impl Markers {
    /// Records a marker and its type. A named marker keeps its own name; otherwise `name` is used.
    pub(crate) fn add(
        &mut self,
        marker: &BindMarker,
        table: &TableSchema,
        name: &str,
        cql_type: CqlType,
    ) {
        if self.specs.len() <= marker.index {
            self.specs.resize(marker.index + 1, None);
        }
        let name = marker.name.as_deref().unwrap_or(name);
        if let Some(spec) = self.specs.get_mut(marker.index) {
            *spec = Some(ColumnSpec::new(table, name, cql_type));
        }
    }

    /// Returns the markers in order.
    pub(crate) fn finish(self) -> Arc<[ColumnSpec]> {
        // Every marker has a type by now, because each clause compiles all of its terms.
        self.specs.into_iter().flatten().collect()
    }
}
