//! Decodes the live rows of a reply into the column values that the expressions of a SELECT read.

use super::Shape;
use crate::expr::{CellTimes, RowValues, SlotValue, Times};
use bytes::Bytes;
use quorate_cluster::{Column, ColumnKind};
use quorate_data::read::LiveCells;
use quorate_data::{
    CellRef, CellStateRef, CorruptFragment, Entry, EntryKind, PartitionData, counter,
};
use quorate_types::{NowInSeconds, RequestError};
use quorate_value::ordered::decode_component;
use quorate_value::{
    CorruptKey, CqlType, InvalidValue, Scalar, encode_parts, partition_key_components,
};

/// The byte that terminates the framed clustering of a row.
const ROW_END: u8 = 0x38;

pub(super) fn corrupt_fragment(error: &CorruptFragment) -> RequestError {
    RequestError::Server(format!("cannot decode a replica's response: {error}"))
}

fn corrupt_key(error: &CorruptKey) -> RequestError {
    RequestError::Server(format!("cannot decode a replica's response: {error}"))
}

fn corrupt_partition_key(error: &InvalidValue) -> RequestError {
    RequestError::Server(format!("cannot decode a replica's response: {error}"))
}

impl Shape {
    fn slots(&self) -> impl Iterator<Item = &Column> {
        let columns = self.table.columns();
        self.selected
            .slots
            .positions()
            .iter()
            .filter_map(|position| columns.get(*position))
    }

    /// Returns row values with only the partition key columns set.
    pub(super) fn partition_values(&self, key: &Bytes) -> Result<RowValues, RequestError> {
        let count = self.table.partition_key().len();
        let components =
            partition_key_components(key, count).map_err(|error| corrupt_partition_key(&error))?;
        let cells = self.slots().map(|column| SlotValue {
            value: match column.kind {
                ColumnKind::PartitionKey(index) => components.get(index).cloned(),
                ColumnKind::Clustering { .. } | ColumnKind::Static | ColumnKind::Regular => None,
            },
            ..SlotValue::default()
        });
        let mut values = RowValues {
            cells: Vec::with_capacity(self.selected.slots.positions().len()),
        };
        values.cells.extend(cells);
        Ok(values)
    }

    /// Adds the cells of a row, static or regular, to those of its partition.
    pub(super) fn add_cells(
        &self,
        row: &LiveCells<'_>,
        now: NowInSeconds,
        values: &mut RowValues,
    ) -> Result<(), RequestError> {
        for (column, slot) in self.slots().zip(&mut values.cells) {
            if column.is_primary_key() {
                continue;
            }
            if column.cql_type.is_multi_cell() {
                if let Some(whole) = collection(column, row)? {
                    slot.value = Some(whole);
                    if self.selected.element_times {
                        slot.times = element_times(column, row, now);
                    }
                }
                continue;
            }
            if column.cql_type == Scalar::Counter {
                if let Some((value, counted_at)) =
                    counter::total(row.of_column(column.id).iter().copied())
                {
                    let times = CellTimes {
                        timestamp: counted_at,
                        ttl: None,
                    };
                    *slot = SlotValue {
                        value: Some(Bytes::copy_from_slice(&value.to_be_bytes())),
                        times: Times::Cell(times),
                    };
                }
                continue;
            }
            if let Some(cell) = row.of_column(column.id).first() {
                slot.value = row.value(cell);
                slot.times = Times::Cell(times(cell, now));
            }
        }
        Ok(())
    }

    /// Adds the clustering columns of a row. Returns the encoded length of the first `prefix` components.
    pub(super) fn add_clustering(
        &self,
        framed: &[u8],
        prefix: usize,
        values: &mut RowValues,
    ) -> Result<usize, RequestError> {
        let mut rest = framed;
        let mut prefix_bytes = 0;
        for (index, column) in self.table.clustering().iter().enumerate() {
            if rest == [ROW_END] {
                // A row of a compact table may omit trailing clustering columns.
                break;
            }
            let value = decode_component(&column.cql_type, column.is_descending(), &mut rest)
                .map_err(|error| corrupt_key(&error))?;
            if index < prefix {
                prefix_bytes = framed.len() - rest.len();
            }
            let mut slots = self.slots().zip(&mut values.cells);
            if let Some((_, slot)) = slots.find(|(known, _)| known.id == column.id) {
                slot.value = Some(value);
            }
        }
        Ok(prefix_bytes)
    }

    /// Loads an entry into `row`. Returns whether it has a liveness marker or a live cell of an existing column. Cells
    /// of dropped columns do not keep a row alive.
    pub(super) fn load_visible<'a>(
        &self,
        entry: &'a Entry,
        now: NowInSeconds,
        row: &mut LiveCells<'a>,
    ) -> Result<bool, RequestError> {
        row.load(&entry.fragment, now)
            .map_err(|error| corrupt_fragment(&error))?;
        Ok(row.has_liveness()
            || row
                .all()
                .iter()
                .any(|cell| self.table.column_by_id(cell.column).is_some()))
    }
}

/// Returns the entries of one kind, in read order.
pub(super) fn entries_of(data: &PartitionData, kind: EntryKind) -> impl Iterator<Item = &Entry> {
    data.entries
        .iter()
        .filter(move |entry| entry.suffix.first() == Some(&kind.byte()))
}

fn times(cell: &CellRef<'_>, now: NowInSeconds) -> CellTimes {
    let ttl = match &cell.state {
        CellStateRef::Expiring(_, expiring) => {
            let left = expiring.expiry.saturating_sub(now.0);
            Some(i32::try_from(left).unwrap_or(i32::MAX))
        }
        CellStateRef::Live(_) | CellStateRef::Tombstone { .. } => None,
    };
    CellTimes {
        timestamp: cell.timestamp,
        ttl,
    }
}

/// Returns the cell times of each collection element, or of each UDT field including absent ones.
fn element_times(column: &Column, row: &LiveCells<'_>, now: NowInSeconds) -> Times {
    let live = row.of_column(column.id).iter();
    let mut each = match &column.cql_type {
        CqlType::UserType(user_type) => vec![None; user_type.fields.len()],
        _ => return Times::Elements(live.map(|cell| Some(times(cell, now))).collect()),
    };
    for cell in live {
        let field = cell.path.and_then(field_of_path);
        if let Some(slot) = field.and_then(|field| each.get_mut(field)) {
            *slot = Some(times(cell, now));
        }
    }
    Times::Elements(each.into())
}

/// Returns the index of the UDT field that a cell path refers to.
fn field_of_path(path: &[u8]) -> Option<usize> {
    let index = path.try_into().ok()?;
    Some(usize::from(u16::from_be_bytes(index)))
}

/// Assembles a non-frozen collection or UDT from its cells, which are in element order. Without cells, it is
/// null. System tables store the whole value in one cell.
fn collection(column: &Column, row: &LiveCells<'_>) -> Result<Option<Bytes>, RequestError> {
    let of_path = |cql_type: &CqlType, path: &[u8]| {
        let element = decode_component(cql_type, false, &mut &path[..]);
        element.map(Some).map_err(|error| corrupt_key(&error))
    };
    let cells = row.of_column(column.id);
    let mut parts = Vec::with_capacity(2 * cells.len());
    if let CqlType::UserType(user_type) = &column.cql_type {
        parts.resize(user_type.fields.len(), None);
    }
    for cell in cells {
        let Some(value) = row.value(cell) else {
            continue;
        };
        let Some(path) = cell.path else {
            return Ok(Some(value));
        };
        match &column.cql_type {
            // The cell value holds the element as it was written, if the path normalizes it.
            CqlType::Set(_) if !value.is_empty() => parts.push(Some(value)),
            CqlType::Set(element) => parts.push(of_path(element, path)?),
            CqlType::UserType(_) => {
                if let Some(part) = field_of_path(path).and_then(|field| parts.get_mut(field)) {
                    *part = Some(value);
                }
            }
            CqlType::Map(key, _) => parts.extend([of_path(key, path)?, Some(value)]),
            _ => parts.push(Some(value)),
        }
    }
    Ok((parts.iter().any(Option::is_some)).then(|| encode_parts(&column.cql_type, &parts)))
}
