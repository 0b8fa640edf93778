//! Decodes the live rows of a reply into the column values that the expressions of a SELECT read.

use super::Shape;
use crate::expr::{CellTimes, RowValues, SlotValue, Times};
use bytes::Bytes;
use quorate_cluster::{Column, ColumnKind};
use quorate_data::read::LiveCells;
use quorate_data::{
    CellRef, CellStateRef, CorruptFragment, Entry, EntryKind, PartitionData, counter, spelling,
};
use quorate_types::{NowInSeconds, RequestError};
use quorate_value::ordered::{append_decoded, decode_component};
use quorate_value::{
    CorruptKey, CqlType, InvalidValue, Scalar, encode_parts, partition_key_components,
};

/// The byte that terminates the framed clustering of a row.
pub(super) const ROW_END: u8 = 0x38;

pub(super) fn corrupt_fragment(error: &CorruptFragment) -> RequestError {
    RequestError::Server(format!("cannot decode a replica's response: {error}"))
}

pub(super) fn corrupt_key(error: &CorruptKey) -> RequestError {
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

    /// Adds the cells of a row, static or regular, to those of its partition, and replaces key values with their
    /// spellings.
    pub(super) fn add_cells(
        &self,
        row: &LiveCells<'_>,
        now: NowInSeconds,
        values: &mut RowValues,
    ) -> Result<(), RequestError> {
        let key_spelling = spelling::of_key(row.spellings().iter().copied());
        for (column, slot) in self.slots().zip(&mut values.cells) {
            if column.is_primary_key() {
                if let Some(wire) =
                    key_spelling.and_then(|form| spelling::of_key_column(form, column.id))
                {
                    slot.value = Some(Bytes::copy_from_slice(wire));
                }
                continue;
            }
            if column.cql_type.is_multi_cell() {
                let mut whole = Vec::new();
                if append_collection(column, row, now, &mut whole)? {
                    slot.value = Some(whole.into());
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
pub(crate) fn field_of_path(path: &[u8]) -> Option<usize> {
    let index = path.try_into().ok()?;
    Some(usize::from(u16::from_be_bytes(index)))
}

/// Appends a length in four bytes, and the value that `append` writes. If that returns `false`, it must have written
/// nothing, and the value is null. Returns the length of the value.
#[inline]
pub(super) fn append_sized(
    out: &mut Vec<u8>,
    append: impl FnOnce(&mut Vec<u8>) -> Result<bool, RequestError>,
) -> Result<usize, RequestError> {
    out.extend_from_slice(&(-1_i32).to_be_bytes());
    let start = out.len();
    let is_present = append(out)?;
    let (before, value) = out.split_at_mut(start);
    if is_present && let Some(length) = before.last_chunk_mut() {
        *length = (value.len() as u32).to_be_bytes();
    }
    Ok(value.len())
}

/// Assembles a non-frozen collection or UDT from its cells, which are in element order. Returns `false` if it has none,
/// and is therefore null. System tables store the whole value in one cell.
pub(crate) fn append_collection<'a>(
    column: &Column,
    row: &LiveCells<'a>,
    now: NowInSeconds,
    out: &mut Vec<u8>,
) -> Result<bool, RequestError> {
    let value_of = |cell: &CellRef<'a>| cell.state.live_value(now).unwrap_or_default();
    let cells = row.of_column(column.id);
    let Some(first) = cells.first() else {
        return Ok(false);
    };
    if first.path.is_none() {
        out.extend_from_slice(value_of(first));
        return Ok(true);
    }
    if let CqlType::UserType(user_type) = &column.cql_type {
        let mut fields = vec![None; user_type.fields.len()];
        for cell in cells {
            if let Some(field) = cell
                .path
                .and_then(field_of_path)
                .and_then(|field| fields.get_mut(field))
            {
                *field = row.value(cell);
            }
        }
        let has_fields = fields.iter().any(Option::is_some);
        if has_fields {
            out.extend_from_slice(&encode_parts(&column.cql_type, &fields));
        }
        return Ok(has_fields);
    }
    let sizes = cells
        .iter()
        .map(|cell| 8 + cell.path.map_or(0, <[u8]>::len) + value_of(cell).len());
    out.reserve(4 + sizes.sum::<usize>());
    out.extend_from_slice(&(cells.len() as u32).to_be_bytes());
    let spellings = row.spellings();
    for cell in cells {
        let value = value_of(cell);
        let (path_type, has_value) = match &column.cql_type {
            // The cell value holds the element as it was written, if the path normalizes it.
            CqlType::Set(element) if value.is_empty() => (Some(element), false),
            CqlType::Map(key, _) => (Some(key), true),
            _ => (None, true),
        };
        if !spellings.is_empty()
            && let Some(key) = spelling::of_element(spellings, cell)
        {
            out.extend_from_slice(&(key.len() as u32).to_be_bytes());
            out.extend_from_slice(key);
        } else if let Some(path_type) = path_type {
            append_sized(out, |out| {
                append_decoded(path_type, false, &mut cell.path.unwrap_or_default(), out)
                    .map_err(|error| corrupt_key(&error))?;
                Ok(true)
            })?;
        }
        if has_value {
            out.extend_from_slice(&(value.len() as u32).to_be_bytes());
            out.extend_from_slice(value);
        }
    }
    Ok(true)
}
