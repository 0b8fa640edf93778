//! Decodes the writes in a change feed under the current schema, with the masks that apply to the consumer. The cells of
//! dropped columns are omitted.

mod effects;
mod history;
mod log_rows;
mod lookup;
mod window;

pub use effects::{Effect, PendingEffects};
pub use history::{WriteHistory, WriteSummary};
pub use log_rows::LogLayout;
pub use lookup::{clipped_to_page, lacks, touched_slices};
pub use window::Window;

use crate::Budget;
use crate::authorize::of_table;
use crate::function::{Generic, GenericCall};
use crate::read::rows::{append_collection, field_of_path};
use bytes::Bytes;
use quorate_cluster::{Column, Metadata, TableSchema};
use quorate_data::key::split_range_tombstone;
use quorate_data::read::LiveCells;
use quorate_data::{
    Bound, CellRef, CellStateRef, ColumnId, Entry, EntryKind, Expiring, FragmentView, Liveness,
    spelling,
};
use quorate_types::{NowInSeconds, Permission, RequestError};
use quorate_value::ordered::{append_decoded, decode_component};
use quorate_value::{CqlType, partition_key_components};
use std::collections::BTreeMap;

/// Serialized values; `None` is null.
pub type Values = Vec<Option<Bytes>>;

/// A write to one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PartitionChange {
    /// The partition key columns.
    pub key: Values,
    /// The timestamp of a deletion of the partition.
    pub deleted_at: Option<i64>,
    /// The deleted ranges of rows.
    pub ranges: Vec<RangeDeletion>,
    /// The static row, and then the others in clustering order.
    pub rows: Vec<RowChange>,
}

/// A deletion of the rows between two bounds, in clustering order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RangeDeletion {
    /// The first bound.
    pub start: RangeBound,
    /// The last bound.
    pub end: RangeBound,
    /// The timestamp.
    pub deleted_at: i64,
}

/// One end of a [`RangeDeletion`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RangeBound {
    /// The first clustering columns. Without any, the range is open at this end.
    pub prefix: Values,
    /// Whether the rows with this prefix are deleted.
    pub is_inclusive: bool,
}

/// A write to one row.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RowChange {
    suffix: Bytes,
    /// The clustering columns, or `None` for the static row.
    pub clustering: Option<Values>,
    /// The timestamp of a deletion of the row.
    pub deleted_at: Option<i64>,
    /// The row marker of an INSERT.
    pub marker: Option<Liveness>,
    /// The cells. The deletion of a collection precedes its elements.
    pub cells: Vec<CellChange>,
    /// After [`ChangeDecoder::add_current`], the row's columns in `SELECT *` order if it exists. Only the static row has
    /// values for static columns.
    pub current: Option<Values>,
}

/// A write to one column, or to one element of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CellChange {
    /// The column's position in `SELECT *` order.
    pub column: usize,
    /// The part of the column.
    pub element: Element,
    /// The value, or `None` for a deletion. That of a set element is the element.
    pub value: Option<Bytes>,
    /// The write timestamp.
    pub timestamp: i64,
    /// The TTL, if any.
    pub expiring: Option<Expiring>,
}

/// The part of a column that a cell holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Element {
    /// The whole column. A collection that is not frozen has a value here only if it is masked.
    Whole,
    /// The key of a map, or the element of a set.
    Key(Bytes),
    /// The cell path of an element of a list. Paths sort as the elements do.
    Position(Bytes),
    /// The index of a field of a user-defined type.
    Field(usize),
}

/// Decodes the changes of one table for one role.
#[derive(Debug)]
pub struct ChangeDecoder<'t> {
    table: &'t TableSchema,
    columns: BTreeMap<ColumnId, (usize, &'t Column)>,
    hides_values: bool,
}

fn corrupt(error: impl std::fmt::Display) -> RequestError {
    RequestError::Server(format!("cannot decode a change: {error}"))
}

impl<'t> ChangeDecoder<'t> {
    /// Returns the decoder for a role, or for a cluster without authentication.
    pub fn new(metadata: &Metadata, table: &'t TableSchema, actor: Option<&str>) -> Self {
        let columns = table.columns().iter().enumerate();
        Self {
            table,
            columns: columns
                .map(|(position, column)| (column.id, (position, column)))
                .collect(),
            hides_values: actor.is_some_and(|actor| {
                metadata
                    .authorize(actor, Permission::Unmask, &of_table(table))
                    .is_err()
            }),
        }
    }

    /// Decodes the entries of a partition.
    pub fn decode(&self, key: &Bytes, entries: &[Entry]) -> Result<PartitionChange, RequestError> {
        let columns = self.table.partition_key();
        let components = partition_key_components(key, columns.len()).map_err(corrupt)?;
        let values = columns
            .iter()
            .zip(components)
            .map(|(column, value)| self.masked(column, Some(value)));
        let mut change = PartitionChange {
            key: values.collect::<Result<_, _>>()?,
            ..PartitionChange::default()
        };
        for entry in entries {
            let view = FragmentView::parse(&entry.fragment).map_err(corrupt)?;
            let deleted_at = view.deletion().map(|tombstone| tombstone.deleted_at);
            match (EntryKind::of_suffix(&entry.suffix), deleted_at) {
                (Some(EntryKind::Header), _) => change.deleted_at = deleted_at,
                (Some(EntryKind::RangeTombstone), Some(deleted_at)) => {
                    let slice = split_range_tombstone(&entry.suffix).map_err(corrupt)?;
                    change.ranges.push(RangeDeletion {
                        start: self.bound(&slice.start, true)?,
                        end: self.bound(&slice.end, false)?,
                        deleted_at,
                    });
                }
                (Some(EntryKind::Static | EntryKind::Row), _) => {
                    change.rows.push(self.row(entry, &view, &mut change.key)?);
                }
                _ => {}
            }
        }
        Ok(change)
    }

    fn row(
        &self,
        entry: &Entry,
        view: &FragmentView<'_>,
        key: &mut Values,
    ) -> Result<RowChange, RequestError> {
        let (spellings, written): (Vec<_>, Vec<_>) = view
            .cells()
            .partition(|cell| cell.column == spelling::COLUMN);
        let mut row = self.empty_row(entry, &spellings)?;
        self.respell(self.table.partition_key(), key, &spellings)?;
        row.deleted_at = view.deletion().map(|tombstone| tombstone.deleted_at);
        row.marker = view.liveness();
        row.cells.reserve_exact(written.len());
        for (id, tombstone) in view.column_deletions() {
            if let Some(&(column, _)) = self.columns.get(&id) {
                row.cells.push(CellChange {
                    column,
                    element: Element::Whole,
                    value: None,
                    timestamp: tombstone.deleted_at,
                    expiring: None,
                });
            }
        }
        for cell in &written {
            if let Some(&(position, column)) = self.columns.get(&cell.column) {
                row.cells.push(decode_cell(
                    position,
                    column,
                    cell,
                    &spellings,
                    &entry.fragment,
                )?);
            }
        }
        row.cells.sort_by_key(|cell| cell.column);
        if self.hides_values {
            self.mask_cells(&mut row.cells, entry)?;
        }
        Ok(row)
    }

    fn empty_row(
        &self,
        entry: &Entry,
        spellings: &[CellRef<'_>],
    ) -> Result<RowChange, RequestError> {
        let framed = entry.suffix.strip_prefix(&[EntryKind::Row.byte()]);
        let mut clustering = framed.map(|framed| self.clustering(framed)).transpose()?;
        if let Some(values) = &mut clustering {
            // A row of a compact table may omit trailing columns.
            values.resize(self.table.clustering().len(), None);
            self.respell(self.table.clustering(), values, spellings)?;
        }
        Ok(RowChange {
            suffix: entry.suffix.clone(),
            clustering,
            ..RowChange::default()
        })
    }

    /// Replaces the values of key columns with the forms in which they were written.
    fn respell(
        &self,
        columns: &[Column],
        values: &mut Values,
        spellings: &[CellRef<'_>],
    ) -> Result<(), RequestError> {
        if let Some(form) = spelling::of_key(spellings.iter().copied()) {
            for (column, value) in columns.iter().zip(values) {
                if let Some(wire) = spelling::of_key_column(form, column.id) {
                    *value = self.masked(column, Some(Bytes::copy_from_slice(wire)))?;
                }
            }
        }
        Ok(())
    }

    /// Decodes the components of a framed clustering or of a bound.
    fn clustering(&self, mut framed: &[u8]) -> Result<Values, RequestError> {
        let mut values = Vec::new();
        for column in self.table.clustering() {
            if framed.len() <= 1 {
                break;
            }
            let value = decode_component(&column.cql_type, column.is_descending(), &mut framed)
                .map_err(corrupt)?;
            values.push(self.masked(column, Some(value))?);
        }
        Ok(values)
    }

    fn bound(&self, bound: &Bound, is_start: bool) -> Result<RangeBound, RequestError> {
        let precedes_rows = bound.0 < quorate_data::key::as_clustering(&bound.0);
        Ok(RangeBound {
            prefix: self.clustering(&bound.0)?,
            is_inclusive: precedes_rows == is_start,
        })
    }

    /// Leaves one cell for each masked column. Elements and deletions would reveal what the mask hides.
    fn mask_cells(&self, cells: &mut Vec<CellChange>, entry: &Entry) -> Result<(), RequestError> {
        let masked_column = |cell: &CellChange| {
            self.table
                .columns()
                .get(cell.column)
                .filter(|column| column.mask.is_some())
        };
        cells.dedup_by(|next, kept| {
            let is_merged = next.column == kept.column && masked_column(next).is_some();
            if is_merged && next.timestamp > kept.timestamp {
                std::mem::swap(next, kept);
            }
            is_merged
        });
        for cell in cells {
            if let Some(column) = masked_column(cell) {
                let mut live = LiveCells::default();
                live.load(&entry.fragment, NowInSeconds(0))
                    .map_err(corrupt)?;
                cell.element = Element::Whole;
                cell.value = self.value_in(column, &live, NowInSeconds(0))?;
            }
        }
        Ok(())
    }

    fn value_in(
        &self,
        column: &Column,
        row: &LiveCells<'_>,
        now: NowInSeconds,
    ) -> Result<Option<Bytes>, RequestError> {
        let value = if column.cql_type.is_multi_cell() {
            let mut whole = Vec::new();
            append_collection(column, row, now, &mut whole)?.then(|| whole.into())
        } else {
            row.of_column(column.id)
                .first()
                .and_then(|cell| row.value(cell))
        };
        self.masked(column, value)
    }

    fn masked(&self, column: &Column, value: Option<Bytes>) -> Result<Option<Bytes>, RequestError> {
        let mask = match &column.mask {
            Some(mask) if self.hides_values => mask,
            _ => return Ok(value),
        };
        let others = mask
            .typed_arguments(&column.cql_type)
            .into_iter()
            .map(|(cql_type, value)| (cql_type, value.cloned()));
        let (arguments, values): (Vec<_>, Vec<_>) = [(column.cql_type.clone(), value)]
            .into_iter()
            .chain(others)
            .unzip();
        let call = GenericCall {
            function: Generic::from_name(&mask.function)
                .ok_or_else(|| corrupt("a column has an unknown mask"))?,
            arguments,
            returns: column.cql_type.clone(),
        };
        call.call(&mask.function, &values, &Budget::default())
    }

    /// Adds the rows that a read of the partition has returned. Those that the change does not write get no cells.
    pub fn add_current(
        &self,
        change: &mut PartitionChange,
        entries: &[Entry],
        now: NowInSeconds,
    ) -> Result<(), RequestError> {
        let mut live = LiveCells::default();
        for entry in entries {
            let kind = EntryKind::of_suffix(&entry.suffix);
            let position = change
                .rows
                .binary_search_by(|row| row.suffix.cmp(&entry.suffix));
            // Every read returns the static row.
            let is_affected = position.is_ok() || change.deleted_at.is_some();
            if !(kind == Some(EntryKind::Row) || kind == Some(EntryKind::Static) && is_affected) {
                continue;
            }
            live.load(&entry.fragment, now).map_err(corrupt)?;
            if !live.has_liveness()
                && !live
                    .all()
                    .iter()
                    .any(|cell| self.columns.contains_key(&cell.column))
            {
                continue;
            }
            let row = self.empty_row(entry, live.spellings())?;
            let mut values = change.key.clone();
            self.respell(self.table.partition_key(), &mut values, live.spellings())?;
            values.extend(row.clustering.iter().flatten().cloned());
            for column in self.table.columns().iter().skip(values.len()) {
                let is_own = column.is_static() == row.clustering.is_none();
                values.push(if is_own {
                    self.value_in(column, &live, now)?
                } else {
                    None
                });
            }
            let position = position.unwrap_or_else(|position| {
                change.rows.insert(position, row);
                position
            });
            if let Some(row) = change.rows.get_mut(position) {
                row.current = Some(values);
            }
        }
        Ok(())
    }
}

fn decode_cell<'a>(
    position: usize,
    column: &Column,
    cell: &CellRef<'a>,
    spellings: &[CellRef<'a>],
    fragment: &Bytes,
) -> Result<CellChange, RequestError> {
    let (mut value, expiring) = match cell.state {
        CellStateRef::Live(value) => (Some(fragment.slice_ref(value)), None),
        CellStateRef::Expiring(value, expiring) => {
            (Some(fragment.slice_ref(value)), Some(expiring))
        }
        CellStateRef::Tombstone { .. } => (None, None),
    };
    let key_of = |key_type: &CqlType, mut path: &[u8]| -> Result<Bytes, RequestError> {
        if let Some(written) = spelling::of_element(spellings, cell) {
            return Ok(fragment.slice_ref(written));
        }
        let mut key = Vec::new();
        append_decoded(key_type, false, &mut path, &mut key).map_err(corrupt)?;
        Ok(key.into())
    };
    let element = match (cell.path, &column.cql_type) {
        (None, _) => Element::Whole,
        (Some(path), CqlType::Map(key_type, _)) => Element::Key(key_of(key_type, path)?),
        (Some(path), CqlType::Set(element_type)) => {
            // The cell's value is the element as it was written, if the path normalizes it.
            let element = match &value {
                Some(written) if !written.is_empty() => written.clone(),
                _ => key_of(element_type, path)?,
            };
            value = value.and(Some(element.clone()));
            Element::Key(element)
        }
        (Some(path), CqlType::UserType(user_type)) => {
            let index = field_of_path(path).filter(|index| *index < user_type.fields.len());
            Element::Field(index.ok_or_else(|| {
                RequestError::Overloaded(format!("type {} is being altered; retry", user_type.name))
            })?)
        }
        (Some(path), CqlType::List(_)) => Element::Position(fragment.slice_ref(path)),
        (Some(_), _) => return Err(corrupt("a simple column has an element")),
    };
    Ok(CellChange {
        column: position,
        element,
        value,
        timestamp: cell.timestamp,
        expiring,
    })
}
