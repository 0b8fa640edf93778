//! The encoding of materialized view definitions.

use super::wire::{Coded, Reader, Writer, coded_struct};
use super::{CorruptMetadata, corrupt};
use crate::{Keyspaces, TableSchema, View, ViewCondition, ViewDefinition, ViewTest};
use quorate_types::TableId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The view tests in the order of their codes, starting at 1.
const TESTS: [ViewTest; 8] = [
    ViewTest::NotNull,
    ViewTest::Equal,
    ViewTest::In,
    ViewTest::NotIn,
    ViewTest::Less,
    ViewTest::LessOrEqual,
    ViewTest::Greater,
    ViewTest::GreaterOrEqual,
];

/// Writes the view section of a snapshot.
pub(super) fn write(keyspaces: &Keyspaces, out: &mut Writer) {
    let keyspaces = keyspaces.values();
    let tables = keyspaces.flat_map(|keyspace| keyspace.tables.values());
    let views = tables.filter_map(|table| Some((table.id, table.view.as_deref()?.clone())));
    views.collect::<BTreeMap<_, _>>().write(out);
}

/// Reads [`write`], and makes views of the tables that it names.
pub(super) fn read(
    keyspaces: &mut Keyspaces,
    reader: &mut Reader<'_>,
) -> Result<(), CorruptMetadata> {
    let mut views: BTreeMap<TableId, View> = Coded::read(reader)?;
    for keyspace in keyspaces.values_mut() {
        let tables = &mut Arc::make_mut(keyspace).tables;
        for table in tables.values_mut() {
            Arc::make_mut(table).view = views.remove(&table.id).map(Arc::new);
        }
        for table in tables.values() {
            if let Some(view) = &table.view
                && !tables
                    .get(&view.base_name)
                    .is_some_and(|base| is_view_of(table, view, base))
            {
                return corrupt(format!(
                    "view {} does not match its base table",
                    table.full_name()
                ));
            }
        }
    }
    match views.keys().next() {
        Some(id) => corrupt(format!("view {id} has no table definition")),
        None => Ok(()),
    }
}

/// Returns whether `table` is a valid view of `base` (**VW1**).
fn is_view_of(table: &TableSchema, view: &View, base: &TableSchema) -> bool {
    let mut columns = table.columns().iter();
    base.id == view.base
        && base.view.is_none()
        && columns.all(|column| base.column_by_id(column.id).is_some())
}

coded_struct!(View {
    base,
    base_name,
    created,
    has_all_columns,
    conditions,
    built_through,
});

coded_struct!(ViewCondition {
    columns,
    test,
    tuples,
});

coded_struct!(ViewDefinition {
    id,
    name,
    base,
    selected,
    conditions,
    partition_key,
    clustering,
    clustering_order,
    options,
});

impl Coded for ViewTest {
    fn write(&self, out: &mut Writer) {
        let coded = (1_u8..).zip(TESTS).find(|(_, test)| test == self);
        coded.expect("every test has a code").0.write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        let code = u8::read(reader)?;
        match (1_u8..).zip(TESTS).find(|(known, _)| *known == code) {
            Some((_, test)) => Ok(test),
            None => corrupt(format!("unknown view restriction {code}")),
        }
    }
}
