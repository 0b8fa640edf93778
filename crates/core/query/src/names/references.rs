//! Resolves the references of a transaction, such as `a.v`, to the rows that its LET statements name.

use crate::error::invalid;
use crate::spec::ColumnSpec;
use quorate_cluster::TableSchema;
use quorate_types::RequestError;
use quorate_value::CqlType;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The value that a reference stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Referenced {
    /// The index of the LET.
    pub(crate) row: usize,
    /// The position in the selection of the LET, or `None` for the row itself.
    pub(crate) column: Option<usize>,
}

#[derive(Debug)]
struct NamedRow {
    index: usize,
    table: Arc<TableSchema>,
    columns: Arc<[ColumnSpec]>,
}

/// The rows that a transaction has named, and the values that its terms use.
#[derive(Debug, Default)]
pub(crate) struct References {
    rows: BTreeMap<String, NamedRow>,
    slots: BTreeMap<Referenced, usize>,
}

impl References {
    /// Adds the next LET.
    pub(crate) fn define(
        &mut self,
        name: &str,
        table: &Arc<TableSchema>,
        columns: &Arc<[ColumnSpec]>,
    ) -> Result<(), RequestError> {
        let row = NamedRow {
            index: self.rows.len(),
            table: Arc::clone(table),
            columns: Arc::clone(columns),
        };
        match self.rows.insert(name.to_owned(), row) {
            None => Ok(()),
            Some(_) => Err(invalid(format!(
                "The name '{name}' has already been used by a LET assignment."
            ))),
        }
    }

    /// Returns the table of a named row.
    pub(crate) fn table(&self, row: &str) -> Result<Arc<TableSchema>, RequestError> {
        self.row(row).map(|row| Arc::clone(&row.table))
    }

    /// Returns the slot of a whole row. Its value is null if the row does not exist.
    pub(crate) fn row_slot(&mut self, row: &str) -> Result<usize, RequestError> {
        let row = self.row(row)?.index;
        Ok(self.slot(Referenced { row, column: None }))
    }

    /// Returns the slot and the type of a column of a named row.
    pub(crate) fn column_slot(
        &mut self,
        row: &str,
        column: Option<&str>,
    ) -> Result<(usize, CqlType), RequestError> {
        let named = self.row(row)?;
        let Some(column) = column else {
            return Err(invalid(format!(
                "Row reference ({row}) can only be used with IS NULL/IS NOT NULL conditions"
            )));
        };
        let mut selected = named.columns.iter().enumerate();
        let Some((position, spec)) = selected.find(|(_, spec)| spec.name == column) else {
            return Err(invalid(if named.table.column(column).is_some() {
                format!("{row}.{column} references a column not included in the select")
            } else {
                format!("Column '{column}' does not exist in tuple '{row}'.")
            }));
        };
        let (row, column, cql_type) = (named.index, Some(position), spec.cql_type.clone());
        Ok((self.slot(Referenced { row, column }), cql_type))
    }

    /// Returns the values that have been referenced so far, by slot.
    pub(crate) fn used(&self) -> Vec<Referenced> {
        let mut used: Vec<Referenced> = self.slots.keys().copied().collect();
        used.sort_by_cached_key(|referenced| self.slots.get(referenced).copied());
        used
    }

    fn row(&self, name: &str) -> Result<&NamedRow, RequestError> {
        let row = self.rows.get(name);
        row.ok_or_else(|| invalid(format!("Cannot resolve reference to tuple '{name}'.")))
    }

    fn slot(&mut self, referenced: Referenced) -> usize {
        let next = self.slots.len();
        *self.slots.entry(referenced).or_insert(next)
    }
}
