//! A consumer's choice of columns.

use crate::{Refused, TableSchema};
use std::collections::BTreeSet;

/// The names of the columns that a consumer wants besides the primary key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChosenColumns(pub BTreeSet<String>);

impl ChosenColumns {
    /// Returns a table's schema with only its primary key and these columns.
    ///
    /// The name of a dropped column is ignored. Otherwise a consumer that has chosen it could not resume after the drop.
    pub fn apply(&self, table: &TableSchema) -> Result<TableSchema, Refused> {
        let dropped: BTreeSet<&str> = table
            .dropped_columns
            .iter()
            .map(|column| column.name.as_str())
            .collect();
        let mut undropped = self
            .0
            .iter()
            .filter(|name| !dropped.contains(name.as_str()));
        if let Some(name) = undropped.find(|name| table.column(name).is_none()) {
            return Err(Refused::Invalid(format!(
                "Undefined column name {name} in table {}",
                table.full_name()
            )));
        }
        let columns = table
            .columns()
            .iter()
            .filter(|column| column.is_primary_key() || self.0.contains(&column.name));
        Ok(TableSchema::new(table.head(), columns.cloned().collect()))
    }
}
