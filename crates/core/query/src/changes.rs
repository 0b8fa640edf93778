//! Decodes the writes in a change feed under the current schema, with the masks that apply to the consumer. The cells of
//! dropped columns are omitted.

mod capture;
mod effects;
mod history;
mod images;
mod log_rows;
mod lookup;
mod page;
mod raw;
mod rows;
mod window;

pub use capture::{ImageRead, RoundImages, add_round_images};
pub use effects::{Effect, PendingEffects};
pub use history::{WriteHistory, WriteSummary};
pub use log_rows::{LogLayout, LogRows};
pub use lookup::{Lookup, clipped_to_page, lacks, position_at};
pub use page::{Fit, PagePlan};
pub use raw::{RawImages, RawPartition, RawRow, RawRows, merged_entries};
pub use rows::Cells;
pub use window::Window;

use crate::Budget;
use crate::authorize::of_table;
use crate::function::{Generic, GenericCall};
use bytes::Bytes;
use quorate_cluster::{Column, Metadata, TableSchema};
use quorate_data::key::split_range_tombstone;
use quorate_data::{Bound, ColumnId, Entry, Expiring, Liveness};
use quorate_types::{Permission, RequestError};
use quorate_value::ordered::decode_component;
use quorate_value::partition_key_components;
use std::collections::{BTreeMap, BTreeSet};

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
    /// Whether the table has images, but this change lacks some or all of them.
    pub lacks_images: bool,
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
    /// The clustering columns, or `None` for the static row.
    pub clustering: Option<Values>,
    /// The timestamp of a deletion of the row.
    pub deleted_at: Option<i64>,
    /// The row marker of an INSERT.
    pub marker: Option<Liveness>,
    /// The cells. The deletion of a collection precedes its elements.
    pub cells: Vec<CellChange>,
    /// With [current rows](RawPartition::with_current), the row's columns in `SELECT *` order if it exists. Only the static
    /// row has values for static columns.
    pub current: Option<Values>,
    /// Whether `current` is absent only because a later event of the page has it.
    pub current_follows: bool,
    /// For a row that the page has only once, a number that all its changes in the page share.
    pub current_id: Option<u32>,
    /// The expiry of `current`.
    pub current_expiry: Option<RowExpiry>,
    /// The row before the change, if that is known.
    pub before: Option<RowImage>,
    /// The row after the change, if that is known.
    pub after: Option<RowImage>,
}

/// The state of a row on one side of a change.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RowImage {
    /// The columns as in [`RowChange::current`], or `None` if the row does not exist.
    pub values: Option<Values>,
    /// Their expiry.
    pub expiry: Option<RowExpiry>,
}

/// The times at which a row that has a TTL changes without a write, in seconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowExpiry {
    /// The first time at which a value or the whole row expires.
    pub first: u32,
    /// The time at which the row ceases to exist, if it does.
    pub row: Option<u32>,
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
    /// The columns that the table has, but the consumer has not chosen.
    omitted: BTreeSet<ColumnId>,
    hides_values: bool,
}

fn corrupt(error: impl std::fmt::Display) -> RequestError {
    RequestError::Server(format!("cannot decode a change: {error}"))
}

impl<'t> ChangeDecoder<'t> {
    /// Returns the decoder for a role, or for a cluster without authentication.
    pub fn new(metadata: &Metadata, table: &'t TableSchema, actor: Option<&str>) -> Self {
        let hides_values = actor.is_some_and(|actor| {
            metadata
                .roles
                .authorize(actor, Permission::Unmask, &of_table(table))
                .is_err()
        });
        Self::with_masks(table, hides_values)
    }

    /// Returns a decoder that applies the table's masks if `hides_values` is set.
    pub fn with_masks(table: &'t TableSchema, hides_values: bool) -> Self {
        let columns = table.columns().iter().enumerate();
        Self {
            table,
            columns: columns
                .map(|(position, column)| (column.id, (position, column)))
                .collect(),
            omitted: BTreeSet::new(),
            hides_values,
        }
    }

    /// Returns a decoder for [some columns](quorate_cluster::ChosenColumns) of the same table.
    #[must_use]
    pub fn choosing(self, chosen: &'t TableSchema) -> Self {
        let mut decoder = Self::with_masks(chosen, self.hides_values);
        let all = self.columns.into_keys();
        decoder.omitted = all.filter(|id| !decoder.columns.contains_key(id)).collect();
        decoder
    }

    /// Returns whether masks apply.
    pub const fn hides_values(&self) -> bool {
        self.hides_values
    }

    /// Decodes a partition at once.
    pub fn decode(&self, raw: &RawPartition) -> Result<PartitionChange, RequestError> {
        let mut change = PartitionChange {
            key: self.key(&raw.key)?,
            deleted_at: raw.deleted_at()?,
            lacks_images: raw.lacks_images,
            ..PartitionChange::default()
        };
        for entry in raw.ranges() {
            change.ranges.extend(self.range(entry)?);
        }
        for row in raw.rows() {
            change.rows.push(self.row(row, &mut change.key)?);
        }
        Ok(change)
    }

    /// Decodes a partition key.
    pub fn key(&self, key: &Bytes) -> Result<Values, RequestError> {
        let columns = self.table.partition_key();
        let components = partition_key_components(key, columns.len()).map_err(corrupt)?;
        columns
            .iter()
            .zip(components)
            .map(|(column, value)| self.masked(column, Some(value)))
            .collect()
    }

    /// Decodes one of [`RawPartition::ranges`].
    pub fn range(&self, entry: &Entry) -> Result<Option<RangeDeletion>, RequestError> {
        let Some(deleted_at) = raw::deleted_at(entry)? else {
            return Ok(None);
        };
        let slice = split_range_tombstone(&entry.suffix).map_err(corrupt)?;
        Ok(Some(RangeDeletion {
            start: self.bound(&slice.start, true)?,
            end: self.bound(&slice.end, false)?,
            deleted_at,
        }))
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
}
