//! The encoding of indexes. The indexes of all tables form one section, after the data of earlier format levels.

use super::wire::{Coded, Reader, Writer, coded_struct};
use super::{CorruptMetadata, corrupt};
use crate::{IndexDefinition, IndexSchema, IndexTarget, Keyspaces};
use quorate_types::TableId;
use std::collections::BTreeMap;
use std::sync::Arc;

type ByTable = BTreeMap<TableId, Vec<IndexSchema>>;

pub(super) fn write(keyspaces: &Keyspaces, out: &mut Writer) {
    let tables = keyspaces.values().flat_map(|of| of.tables.values());
    let indexed = tables.filter(|table| !table.indexes.is_empty());
    let all: ByTable = indexed
        .map(|table| (table.id, table.indexes.clone()))
        .collect();
    all.write(out);
}

/// Reads the index section and attaches the indexes to their tables.
pub(super) fn read(
    keyspaces: &mut Keyspaces,
    reader: &mut Reader<'_>,
) -> Result<(), CorruptMetadata> {
    let mut all = ByTable::read(reader)?;
    let keyspaces = keyspaces.values_mut();
    for table in keyspaces.flat_map(|keyspace| Arc::make_mut(keyspace).tables.values_mut()) {
        let Some(indexes) = all.remove(&table.id) else {
            continue;
        };
        let has_column = |index: &IndexSchema| table.column_by_id(index.column).is_some();
        let ascend = indexes.is_sorted_by(|one, next| one.id < next.id);
        if indexes.is_empty() || !ascend || !indexes.iter().all(has_column) {
            return corrupt(format!("invalid indexes on table {}", table.full_name()));
        }
        Arc::make_mut(table).indexes = indexes;
    }
    match all.keys().next() {
        Some(table) => corrupt(format!("indexes refer to unknown table {table}")),
        None => Ok(()),
    }
}

coded_struct!(IndexSchema {
    id,
    name,
    column,
    target,
    class,
    options,
});

coded_struct!(IndexDefinition {
    keyspace,
    table,
    name,
    column,
    target,
    class,
    options,
});

impl Coded for IndexTarget {
    fn write(&self, out: &mut Writer) {
        (*self as u8).write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        let code = u8::read(reader)?;
        let found = Self::EVERY.into_iter().find(|one| *one as u8 == code);
        found.map_or_else(|| corrupt(format!("unknown index target {code}")), Ok)
    }
}
