//! Measures mutations as Cassandra does for its batch size thresholds.
//!
//! The measure counts clustering values, collection keys and cell values, and fixed sizes for timestamps. It does not
//! count partition keys.

use quorate_cluster::TableSchema;
use quorate_data::key::split_range_tombstone;
use quorate_data::{Cell, CellState, Entry, EntryKind, Mutation, Row};
use quorate_value::CqlType;
use quorate_value::ordered::decode_component;
use std::collections::BTreeSet;

/// Includes the static row, whether or not it has cells.
const PARTITION_BYTES: usize = 8 + ROW_BYTES;
const ROW_BYTES: usize = 21;
const EXPIRING_ROW_BYTES: usize = 12;
const CELL_BYTES: usize = 20;
const COLLECTION_BYTES: usize = 12;
const LIST_PATH_BYTES: usize = 16;
const FIELD_PATH_BYTES: usize = 2;
const RANGE_LIST_BYTES: usize = 4;
const RANGE_BYTES: usize = 12;

/// Returns the size that Cassandra attributes to a mutation of `table`, or `None` if the mutation is malformed.
pub fn cassandra_size(table: &TableSchema, mutation: &Mutation) -> Option<usize> {
    let entries = mutation
        .entries
        .iter()
        .map(|entry| entry_size(table, entry));
    Some(PARTITION_BYTES + entries.sum::<Option<usize>>()?)
}

fn entry_size(table: &TableSchema, entry: &Entry) -> Option<usize> {
    let row = Row::decode_shared(&entry.fragment).ok()?;
    Some(match EntryKind::of_suffix(&entry.suffix)? {
        EntryKind::Header if row.has_range_tombstones => RANGE_LIST_BYTES,
        EntryKind::Header | EntryKind::Change | EntryKind::PaxosState => 0,
        EntryKind::RangeTombstone => {
            let range = split_range_tombstone(&entry.suffix).ok()?;
            RANGE_BYTES
                + clustering_size(table, &range.start.0)
                + clustering_size(table, &range.end.0)
        }
        EntryKind::Static => contents_size(table, &row),
        EntryKind::Row => {
            ROW_BYTES + clustering_size(table, entry.suffix.get(1..)?) + contents_size(table, &row)
        }
    })
}

/// Returns the size of the values in a framed clustering key or bound.
fn clustering_size(table: &TableSchema, mut framed: &[u8]) -> usize {
    table
        .clustering()
        .iter()
        .map_while(|column| {
            decode_component(&column.cql_type, column.is_descending(), &mut framed).ok()
        })
        .map(|value| value.len())
        .sum()
}

fn contents_size(table: &TableSchema, row: &Row) -> usize {
    let mut collections: BTreeSet<_> = row
        .column_deletions
        .iter()
        .map(|(column, _)| *column)
        .collect();
    let mut bytes = 0;
    if row
        .liveness
        .is_some_and(|liveness| liveness.expiring.is_some())
    {
        bytes += EXPIRING_ROW_BYTES;
    }
    for cell in &row.cells {
        // The cells of reserved columns have no counterpart in Cassandra.
        if let Some(column) = table.column_by_id(cell.column) {
            bytes += CELL_BYTES + cell_size(&column.cql_type, cell);
            if cell.path.is_some() {
                collections.insert(cell.column);
            }
        }
    }
    bytes + COLLECTION_BYTES * collections.len()
}

fn cell_size(cql_type: &CqlType, cell: &Cell) -> usize {
    let value = match &cell.state {
        CellState::Live(value) | CellState::Expiring(value, _) => value.len(),
        CellState::Tombstone { .. } => 0,
    };
    let Some(mut path) = cell.path.as_deref() else {
        return value;
    };
    let mut key_size = |key_type: &CqlType| {
        decode_component(key_type, false, &mut path).map_or(0, |key| key.len())
    };
    match cql_type {
        CqlType::Set(element) => key_size(element),
        CqlType::Map(key, _) => key_size(key) + value,
        CqlType::List(_) => LIST_PATH_BYTES + value,
        _ => FIELD_PATH_BYTES + value,
    }
}
