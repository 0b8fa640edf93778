//! A consumer's choice of columns.

use crate::{Refused, TableSchema};
use std::collections::BTreeSet;

/// Returns a table's schema with only its primary key and the named columns.
///
/// The name of a dropped column is ignored. Otherwise a consumer that has chosen it could not resume after the drop.
pub fn with_chosen_columns(table: &TableSchema, names: &[String]) -> Result<TableSchema, Refused> {
    let names: BTreeSet<&str> = names.iter().map(String::as_str).collect();
    let dropped: BTreeSet<&str> = table
        .dropped_columns
        .iter()
        .map(|column| column.name.as_str())
        .collect();
    let mut undropped = names.difference(&dropped);
    if let Some(name) = undropped.find(|name| table.column(name).is_none()) {
        return Err(Refused::Invalid(format!(
            "Undefined column name {name} in table {}",
            table.full_name()
        )));
    }
    let columns = table
        .columns()
        .iter()
        .filter(|column| column.is_primary_key() || names.contains(column.name.as_str()));
    Ok(TableSchema::new(table.head(), columns.cloned().collect()))
}
