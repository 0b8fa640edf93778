//! Builds an in-memory table from rows given as column names and values.
//!
//! # Invariants
//!
//! * **Y1** Each value is valid for its column's type.
//! * **Y2** Equal snapshots make equal tables: every write has the same timestamp.

use crate::selection::{self, Selection};
use bytes::Bytes;
use quorate_cluster::{Column, TableSchema};
use quorate_data::key::row_suffix;
use quorate_data::memory::MemoryTable;
use quorate_data::{Cell, CellState, Liveness, Mutation, ReadCommand, Row};
use quorate_value::ordered::encode_component;
use quorate_value::{encode_elements, encode_entries, partition_key};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use uuid::Uuid;

/// The write timestamp of every cell, as `writetime()` reports it.
const WRITE_TIMESTAMP: i64 = 0;
/// The byte that terminates the encoded clustering key of a row.
const ROW_END: u8 = 0x38;

/// A value's wire bytes, or null.
#[derive(Debug, Clone, Default)]
pub(crate) struct WireValue(Option<Bytes>);

/// A builder for the rows of one system table.
pub(crate) struct TableBuilder<'a> {
    table: &'a TableSchema,
    contents: MemoryTable,
    /// The reads that the rows are for, or `None` if all rows are needed.
    commands: Option<&'a [ReadCommand]>,
    /// The read that [`Self::partitions`] is serving.
    selection: Option<Selection<'a>>,
    is_partial: bool,
}

impl<'a> TableBuilder<'a> {
    /// Creates an empty builder for the rows of `table` that `commands` need, or for all.
    pub(crate) fn of(table: &'a TableSchema, commands: Option<&'a [ReadCommand]>) -> Self {
        Self {
            table,
            contents: MemoryTable::default(),
            commands,
            selection: None,
            is_partial: false,
        }
    }

    /// Returns whether rows may have been left out.
    pub(crate) const fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// Calls `fill` for the partitions that are needed. Each item has a distinct serialized partition key.
    pub(crate) fn partitions<K: AsRef<[u8]>, T>(
        &mut self,
        items: impl IntoIterator<Item = (K, T)>,
        mut fill: impl FnMut(&mut Self, &T),
    ) {
        let items: Vec<(K, T)> = items.into_iter().collect();
        let keys: Vec<&[u8]> = items.iter().map(|(key, _)| key.as_ref()).collect();
        self.visit_partitions(&keys, &mut |rows, index| {
            if let Some((_, item)) = items.get(index) {
                fill(rows, item);
            }
        });
    }

    fn visit_partitions(&mut self, keys: &[&[u8]], fill: &mut dyn FnMut(&mut Self, usize)) {
        let Some(commands) = self.commands else {
            for index in 0..keys.len() {
                fill(self, index);
            }
            return;
        };
        self.is_partial = true;
        for command in commands {
            self.selection = Some(Selection::new(command));
            for (token, key, index) in selection::partitions(command, keys) {
                let Some(selection) = self.selection.as_mut().filter(|open| !open.is_full()) else {
                    break;
                };
                if selection.enter(token, key) {
                    fill(self, index);
                }
            }
        }
        self.selection = None;
    }

    /// Calls `fill` for the groups of the current partition that are needed. A group has the rows whose clustering
    /// begins with the texts `parents` and the item's name. The names must be distinct and sorted.
    pub(crate) fn groups<'n, T>(
        &mut self,
        parents: &[&str],
        items: impl IntoIterator<Item = (&'n str, T)>,
        mut fill: impl FnMut(&mut Self, &T),
    ) {
        let (names, items): (Vec<&str>, Vec<T>) = items.into_iter().unzip();
        debug_assert!(names.is_sorted(), "Y6");
        let indexes: Box<dyn Iterator<Item = usize>> = match &self.selection {
            Some(selection) => selection.groups(parents, &names),
            None => Box::new(0..names.len()),
        };
        for item in indexes.filter_map(|index| items.get(index)) {
            if self
                .selection
                .as_ref()
                .is_some_and(Selection::has_finished_partition)
            {
                break;
            }
            fill(self, item);
        }
    }

    /// Like [`Self::partitions`] and [`Self::groups`], for items in any order. Each has a partition key and a name
    /// that is distinct within its partition.
    pub(crate) fn grouped<'n, T>(
        &mut self,
        items: impl IntoIterator<Item = (&'n str, &'n str, T)>,
        mut fill: impl FnMut(&mut Self, &T),
    ) {
        let mut partitions = BTreeMap::<&str, Vec<(&str, T)>>::new();
        for (key, name, item) in items {
            partitions.entry(key).or_default().push((name, item));
        }
        self.partitions(partitions, |rows, members| {
            let mut members: Vec<(&str, &T)> =
                members.iter().map(|(name, item)| (*name, item)).collect();
            members.sort_by_key(|(name, _)| *name);
            rows.groups(&[], members, |rows, item| fill(rows, item));
        });
    }

    /// Inserts a row, given as values by column name; other columns are null. A row whose key is
    /// null, empty or too long is invalid and is skipped.
    pub(crate) fn put(&mut self, values: &[(&str, WireValue)]) {
        for (name, _) in values {
            assert!(self.table.column(name).is_some(), "Y1: no column {name}");
        }
        let value_of = |column: &Column| {
            let value = values.iter().find(|(name, _)| *name == column.name);
            let value = value.and_then(|(_, wire)| wire.0.as_ref());
            let problem = value.and_then(|wire| column.cql_type.validate(wire).err());
            assert_eq!(problem, None, "Y1: {}", column.name);
            value
        };
        // A null component leaves the list empty, which `partition_key` rejects.
        let components = self.table.partition_key().iter().map(value_of);
        let components: Option<Vec<&Bytes>> = components.collect();
        let components: Vec<&[u8]> = components.iter().flatten().map(|wire| &wire[..]).collect();
        let Ok(key) = partition_key(&components) else {
            return;
        };
        let mut framed = Vec::new();
        for column in self.table.clustering() {
            let Some(wire) = value_of(column) else {
                return;
            };
            encode_component(&column.cql_type, wire, column.is_descending(), &mut framed);
        }
        framed.push(ROW_END);
        if let Some(selection) = &mut self.selection {
            if !selection.contains(&framed) {
                return;
            }
            let regulars = self.table.regulars().iter().filter_map(value_of);
            selection.count(
                &framed,
                framed.len() + regulars.map(Bytes::len).sum::<usize>(),
            );
        }
        let cells = self.table.regulars().iter().filter_map(|column| {
            Some(Cell {
                column: column.id,
                path: None,
                timestamp: WRITE_TIMESTAMP,
                state: CellState::Live(value_of(column)?.clone()),
            })
        });
        let row = Row {
            liveness: Some(Liveness {
                timestamp: WRITE_TIMESTAMP,
                expiring: None,
            }),
            cells: cells.collect(),
            ..Row::default()
        };
        let mut mutation = Mutation::new(self.table.id, self.table.epoch, key);
        mutation.insert(row_suffix(&framed), &row);
        self.contents.apply(&mutation);
    }

    /// Returns the finished table.
    pub(crate) fn finish(self) -> MemoryTable {
        self.contents
    }
}

/// Returns the partition key of a table that has one partition for each table or view.
pub(crate) fn table_key(keyspace: &str, table: &str) -> Bytes {
    partition_key(&[keyspace.as_bytes(), table.as_bytes()]).unwrap_or_default()
}

pub(crate) fn text(text: &str) -> WireValue {
    blob(text.as_bytes())
}

pub(crate) fn text_or_null(value: Option<&String>) -> WireValue {
    value.map_or_default(|value| text(value))
}

pub(crate) fn blob(bytes: &[u8]) -> WireValue {
    WireValue(Some(Bytes::copy_from_slice(bytes)))
}

pub(crate) fn int(number: i32) -> WireValue {
    blob(&number.to_be_bytes())
}

/// Encodes a bigint or a timestamp. A number that does not fit becomes `i64::MAX`.
pub(crate) fn bigint(number: impl TryInto<i64>) -> WireValue {
    blob(&number.try_into().unwrap_or(i64::MAX).to_be_bytes())
}

pub(crate) fn double(number: f64) -> WireValue {
    blob(&number.to_be_bytes())
}

pub(crate) fn float(number: f64) -> WireValue {
    blob(&(number as f32).to_be_bytes())
}

/// Encodes a count as an int. A count that does not fit becomes `i32::MAX`.
pub(crate) fn count(number: impl TryInto<i32>) -> WireValue {
    int(number.try_into().unwrap_or(i32::MAX))
}

/// Encodes microseconds as a double of milliseconds.
pub(crate) fn millis(micros: u64) -> WireValue {
    double(micros as f64 / 1_000.0)
}

pub(crate) fn or_null<T>(value: Option<T>, encode: impl FnOnce(T) -> WireValue) -> WireValue {
    value.map_or_default(encode)
}

pub(crate) fn boolean(truth: bool) -> WireValue {
    blob(&[u8::from(truth)])
}

pub(crate) fn uuid(uuid: Uuid) -> WireValue {
    blob(uuid.as_bytes())
}

pub(crate) fn inet(address: IpAddr) -> WireValue {
    blob(&octets(address))
}

pub(crate) fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

pub(crate) fn port(port: u16) -> WireValue {
    int(port.into())
}

pub(crate) fn text_list<T: AsRef<[u8]>>(texts: impl IntoIterator<Item = T>) -> WireValue {
    WireValue(Some(encode_elements(&Vec::from_iter(texts))))
}

pub(crate) fn text_set<T: AsRef<[u8]> + Ord>(texts: impl IntoIterator<Item = T>) -> WireValue {
    let sorted: BTreeSet<T> = texts.into_iter().collect();
    WireValue(Some(encode_elements(&Vec::from_iter(sorted))))
}

/// A map of texts to texts or blobs.
pub(crate) fn text_map<V: AsRef<[u8]>>(entries: &BTreeMap<String, V>) -> WireValue {
    let entries: Vec<(&str, &[u8])> = entries
        .iter()
        .map(|(key, value)| (key.as_str(), value.as_ref()))
        .collect();
    WireValue(Some(encode_entries(&entries)))
}
