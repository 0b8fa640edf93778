//! Rows for index definitions and for the progress of index builds on this node.

use super::schema::{each_table, replicated};
use crate::rows::{TableBuilder, bigint, boolean, double, text, text_map};
use crate::{IndexView, Snapshot};

pub(super) fn definitions(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    each_table(rows, replicated(snapshot.metadata), |rows, table| {
        for index in &table.indexes {
            let mut options = index.options.clone();
            options.insert("target".to_owned(), index.target_cql(table));
            options.extend(index.class.clone().map(|it| ("class_name".to_owned(), it)));
            let kind = match index.class {
                Some(_) => "CUSTOM",
                None if table.is_compact => "KEYS",
                None => "COMPOSITES",
            };
            rows.put(&[
                ("keyspace_name", text(&table.keyspace)),
                ("table_name", text(&table.name)),
                ("index_name", text(&index.name)),
                ("kind", text(kind)),
                ("options", text_map(&options)),
            ]);
        }
    });
}

/// Returns each index with its keyspace and name.
fn named(indexes: &[IndexView]) -> impl Iterator<Item = (&str, &str, &IndexView)> {
    indexes
        .iter()
        .map(|index| (index.keyspace.as_str(), index.name.as_str(), index))
}

/// Fills `system.IndexInfo`. As in Cassandra, its `table_name` column holds the keyspace.
pub(super) fn built(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    let indexes = named(&snapshot.indexes).filter(|(.., index)| index.is_built);
    rows.grouped(indexes, |rows, index| {
        rows.put(&[
            ("table_name", text(&index.keyspace)),
            ("index_name", text(&index.name)),
        ]);
    });
}

pub(super) fn states(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    rows.grouped(named(&snapshot.indexes), |rows, index| {
        rows.put(&[
            ("keyspace_name", text(&index.keyspace)),
            ("index_name", text(&index.name)),
            ("table_name", text(&index.table)),
            ("column_name", text(&index.column)),
            ("is_queryable", boolean(index.is_built)),
            ("is_building", boolean(index.building.is_some())),
            ("progress", double(index.building.unwrap_or(1.0))),
            ("entries_written", bigint(index.entries_written)),
        ]);
    });
}

pub(super) fn sai_states(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    rows.grouped(named(&snapshot.indexes), |rows, index| {
        rows.put(&[
            ("keyspace_name", text(&index.keyspace)),
            ("index_name", text(&index.name)),
            ("table_name", text(&index.table)),
            ("column_name", text(&index.column)),
            ("is_queryable", boolean(index.is_built)),
            ("is_building", boolean(index.building.is_some())),
        ]);
    });
}
