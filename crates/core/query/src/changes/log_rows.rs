//! Converts a change into the rows of a log table, in the form that ScyllaDB's client libraries read.
//!
//! The libraries ignore write timestamps. The rows are therefore ordered by timestamp, with deletions after the writes that
//! they cover, so that applying them in order has the effect of the change.

use super::{CellChange, Element, PartitionChange, RangeBound, RowChange, Values, corrupt};
use bytes::Bytes;
use quorate_cluster::{Column, TableSchema, log_table};
use quorate_data::{ColumnId, Expiring};
use quorate_types::RequestError;
use quorate_value::ordered::decode_component;
use quorate_value::{CqlType, Scalar, encode_elements, encode_parts, iter_parts};
use std::collections::BTreeMap;
use uuid::{Timestamp, Uuid};

const TRUE: Bytes = Bytes::from_static(&[1]);

/// The values of `cdc$operation`.
#[derive(Debug, Clone, Copy)]
enum Operation {
    Update = 1,
    Insert = 2,
    DeleteRow = 3,
    DeletePartition = 4,
    LowerInclusive = 5,
    LowerExclusive = 6,
    UpperInclusive = 7,
    UpperExclusive = 8,
}

/// A row of a log table, without its primary key.
#[derive(Debug)]
pub(super) struct LogRow {
    pub(super) timestamp: i64,
    is_deletion: bool,
    pub(super) values: Vec<(ColumnId, Bytes)>,
}

impl LogRow {
    fn set(&mut self, column: Option<&Column>, value: Bytes) {
        self.values.extend(column.map(|column| (column.id, value)));
    }
}

/// The log columns of one base column.
#[derive(Debug)]
struct LogColumns<'t> {
    base_type: &'t CqlType,
    value: Option<&'t Column>,
    deleted: Option<&'t Column>,
    deleted_elements: Option<&'t Column>,
}

/// The timestamp and TTL that the cells of one log row share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct WriteTime {
    timestamp: i64,
    ttl: Option<u32>,
}

impl WriteTime {
    fn new(timestamp: i64, expiring: Option<Expiring>) -> Self {
        Self {
            timestamp,
            ttl: expiring.map(|expiring| expiring.ttl),
        }
    }
}

/// Maps the columns of a base table to those of its log.
#[derive(Debug)]
pub struct LogLayout<'t> {
    base: &'t TableSchema,
    /// In the order of the base columns.
    columns: Vec<LogColumns<'t>>,
    operation: Option<&'t Column>,
    ttl: Option<&'t Column>,
    end_of_batch: Option<&'t Column>,
}

impl<'t> LogLayout<'t> {
    /// Returns the layout of a table's log.
    pub fn new(base: &'t TableSchema, log: &'t TableSchema) -> Self {
        let columns = base.columns().iter().map(|column| LogColumns {
            base_type: &column.cql_type,
            value: log.column(&column.name),
            deleted: log.column(&format!("{}{}", log_table::DELETED, column.name)),
            deleted_elements: log.column(&format!(
                "{}{}",
                log_table::DELETED_ELEMENTS,
                column.name
            )),
        });
        Self {
            base,
            columns: columns.collect(),
            operation: log.column(log_table::OPERATION),
            ttl: log.column(log_table::TTL),
            end_of_batch: log.column(log_table::END_OF_BATCH),
        }
    }

    /// Returns the rows of a change in order.
    pub(super) fn rows(&self, change: &PartitionChange) -> Result<Vec<LogRow>, RequestError> {
        let key = &change.key;
        let mut rows = Vec::new();
        for row in &change.rows {
            self.add_row(key, row, &mut rows)?;
        }
        for range in &change.ranges {
            let (lower, upper) = self.in_value_order(&range.start, &range.end);
            for (bound, inclusive, exclusive) in [
                (lower, Operation::LowerInclusive, Operation::LowerExclusive),
                (upper, Operation::UpperInclusive, Operation::UpperExclusive),
            ] {
                let operation = if bound.is_inclusive {
                    inclusive
                } else {
                    exclusive
                };
                rows.push(self.new_row(operation, range.deleted_at, key, &bound.prefix));
            }
        }
        if let Some(timestamp) = change.deleted_at {
            rows.push(self.new_row(Operation::DeletePartition, timestamp, key, &[]));
        }
        // The sort is stable, which keeps the two bounds of a range together.
        rows.sort_by_key(|row| (row.timestamp, row.is_deletion));
        if let Some(last) = rows.last_mut() {
            last.set(self.end_of_batch, TRUE);
        }
        Ok(rows)
    }

    /// Swaps the bounds of a range over a descending column, because clients compare with `>` and then `<`.
    fn in_value_order<'b>(
        &self,
        start: &'b RangeBound,
        end: &'b RangeBound,
    ) -> (&'b RangeBound, &'b RangeBound) {
        let shared = start
            .prefix
            .iter()
            .zip(&end.prefix)
            .take_while(|(a, b)| a == b)
            .count();
        match self.base.clustering().get(shared) {
            Some(column) if column.is_descending() => (end, start),
            _ => (start, end),
        }
    }

    fn new_row(
        &self,
        operation: Operation,
        timestamp: i64,
        key: &Values,
        clustering: &[Option<Bytes>],
    ) -> LogRow {
        let mut row = LogRow {
            timestamp,
            is_deletion: !matches!(operation, Operation::Update | Operation::Insert),
            values: Vec::new(),
        };
        row.set(self.operation, Bytes::copy_from_slice(&[operation as u8]));
        for (columns, value) in self.columns.iter().zip(key.iter().chain(clustering)) {
            if let Some(value) = value {
                row.set(columns.value, value.clone());
            }
        }
        row
    }

    fn add_row(
        &self,
        key: &Values,
        change: &RowChange,
        rows: &mut Vec<LogRow>,
    ) -> Result<(), RequestError> {
        let clustering = change.clustering.as_deref().unwrap_or_default();
        let marker = change
            .marker
            .map(|marker| WriteTime::new(marker.timestamp, marker.expiring));
        for (time, mut cells) in self.group_cells(marker, &change.cells) {
            let operation = if marker == Some(time) {
                Operation::Insert
            } else {
                Operation::Update
            };
            let mut row = self.new_row(operation, time.timestamp, key, clustering);
            if let Some(ttl) = time.ttl {
                row.set(
                    self.ttl,
                    Bytes::copy_from_slice(&i64::from(ttl).to_be_bytes()),
                );
            }
            cells.sort_by_key(|cell| cell.column);
            for run in cells.chunk_by(|a, b| a.column == b.column) {
                if let Some(columns) = run.first().and_then(|cell| self.columns.get(cell.column)) {
                    columns.fill(run, &mut row)?;
                }
            }
            rows.push(row);
        }
        if let Some(timestamp) = change.deleted_at {
            rows.push(self.new_row(Operation::DeleteRow, timestamp, key, clustering));
        }
        Ok(())
    }

    /// Groups cells by timestamp and TTL. A deletion has no TTL, and joins the first group with its timestamp.
    fn group_cells<'c>(
        &self,
        marker: Option<WriteTime>,
        cells: &'c [CellChange],
    ) -> BTreeMap<WriteTime, Vec<&'c CellChange>> {
        let mut groups: BTreeMap<WriteTime, Vec<_>> =
            marker.map(|time| (time, Vec::new())).into_iter().collect();
        let clears_collection = |cell: &CellChange| {
            cell.element == Element::Whole
                && self
                    .columns
                    .get(cell.column)
                    .is_some_and(|columns| columns.base_type.is_multi_cell())
        };
        let mut deletions = Vec::new();
        for cell in cells {
            if cell.value.is_some() {
                groups
                    .entry(WriteTime::new(cell.timestamp, cell.expiring))
                    .or_default()
                    .push(cell);
            } else {
                deletions.push(cell);
            }
        }
        deletions.sort_by_key(|cell| clears_collection(cell));
        for cell in deletions {
            let own = WriteTime::new(cell.timestamp, None);
            // An assignment deletes the old elements one microsecond before it writes the new ones.
            let latest = cell
                .timestamp
                .saturating_add(clears_collection(cell).into());
            let time = match groups.range(own..).next() {
                Some((time, _)) if time.timestamp <= latest => *time,
                _ => own,
            };
            groups.entry(time).or_default().push(cell);
        }
        groups
    }
}

impl LogColumns<'_> {
    /// Sets the log columns from the cells of their base column.
    fn fill(&self, cells: &[&CellChange], row: &mut LogRow) -> Result<(), RequestError> {
        let mut parts = Values::new();
        let mut deleted_keys = Vec::new();
        for cell in cells {
            let key = match &cell.element {
                Element::Whole => {
                    self.fill_whole(cell.value.as_ref(), row)?;
                    continue;
                }
                Element::Key(key) => key.clone(),
                Element::Position(path) => {
                    decode_component(&Scalar::Timeuuid.into(), false, &mut &path[..])
                        .map_err(corrupt)?
                }
                Element::Field(index) => Bytes::copy_from_slice(&(*index as u16).to_be_bytes()),
            };
            match (self.base_type, &cell.element) {
                _ if cell.value.is_none() => deleted_keys.push(key),
                (CqlType::UserType(user_type), Element::Field(index)) => {
                    parts.resize(user_type.fields.len(), None);
                    if let Some(field) = parts.get_mut(*index) {
                        field.clone_from(&cell.value);
                    }
                }
                (CqlType::Set(_), _) => parts.push(Some(key)),
                _ => parts.extend([Some(key), cell.value.clone()]),
            }
        }
        self.set_parts(&parts, row);
        if !deleted_keys.is_empty() {
            row.set(self.deleted_elements, encode_elements(&deleted_keys));
        }
        Ok(())
    }

    fn fill_whole(&self, value: Option<&Bytes>, row: &mut LogRow) -> Result<(), RequestError> {
        if value.is_none() || self.base_type.is_multi_cell() {
            row.set(self.deleted, TRUE);
        }
        match (value, self.base_type) {
            // The elements of a masked list have no paths, so they are numbered.
            (Some(list), CqlType::List(_)) => {
                let mut parts = Values::new();
                for (ticks, (_, element)) in
                    (0..).zip(iter_parts(self.base_type, list).map_err(corrupt)?)
                {
                    let key = Uuid::new_v1(Timestamp::from_gregorian_time(ticks, 0), &[0; 6]);
                    parts.push(Some(Bytes::copy_from_slice(key.as_bytes())));
                    parts.push(element.map(Bytes::copy_from_slice));
                }
                self.set_parts(&parts, row);
            }
            (Some(value), _) => row.set(self.value, value.clone()),
            (None, _) => {}
        }
        Ok(())
    }

    fn set_parts(&self, parts: &Values, row: &mut LogRow) {
        if let Some(column) = self.value
            && !parts.is_empty()
        {
            row.set(self.value, encode_parts(&column.cql_type, parts));
        }
    }
}
