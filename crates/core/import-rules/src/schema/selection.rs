//! Selects the objects to import by name.

use super::Catalog;

/// The tables of `system_schema` whose objects can be excluded, each with the column that holds the name.
const EXCLUDABLE: [(&str, &str); 7] = [
    ("tables", "table_name"),
    ("views", "view_name"),
    ("indexes", "index_name"),
    ("types", "type_name"),
    ("functions", "function_name"),
    ("aggregates", "aggregate_name"),
    ("triggers", "trigger_name"),
];

/// The objects to import. Each name is `NAME` or `KEYSPACE.NAME`, case-sensitive and without quotes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Selection<'a> {
    /// The only tables to import; all tables if empty.
    pub tables: &'a [String],
    /// The objects to leave out.
    pub excluded: &'a [String],
}

fn is_match(given: &str, keyspace: &str, name: &str) -> bool {
    given == name || given.split_once('.') == Some((keyspace, name))
}

impl Selection<'_> {
    pub(super) fn excludes(&self, keyspace: &str, name: &str) -> bool {
        self.excluded
            .iter()
            .any(|given| is_match(given, keyspace, name))
    }

    /// Returns whether a table is imported.
    pub fn includes_table(&self, keyspace: &str, name: &str) -> bool {
        let is_named = self
            .tables
            .iter()
            .any(|given| is_match(given, keyspace, name));
        (is_named || self.tables.is_empty()) && !self.excludes(keyspace, name)
    }

    /// Rejects a name that matches nothing, because it is probably misspelled.
    pub(super) fn validate(&self, catalogs: &[Catalog]) -> Result<(), String> {
        let exists = |given: &str, (system_table, column): (&str, &str)| {
            catalogs.iter().any(|catalog| {
                let rows = catalog.all(system_table);
                rows.iter()
                    .any(|row| is_match(given, &catalog.keyspace, row.text(column)))
            })
        };
        for name in self.tables {
            if !exists(name, ("tables", "table_name")) {
                return Err(format!(
                    "--table {name}: no such table in the selected keyspaces of the source (names are case-sensitive, and a view is imported with its base table)"
                ));
            }
        }
        for name in self.excluded {
            if !EXCLUDABLE.iter().any(|kind| exists(name, *kind)) {
                return Err(format!(
                    "--exclude {name}: no such object in the selected keyspaces of the source"
                ));
            }
        }
        Ok(())
    }
}
