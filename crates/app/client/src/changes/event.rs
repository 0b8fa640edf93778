//! The pages and events of a change feed.

use crate::from_row::{Cells, positions};
use crate::{
    ClientError, ColumnKind, ColumnSpec, CqlType, FromRow, FromValue, HostId, Row, RowRef, Value,
};
use bytes::Bytes;
use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;
use uuid::Uuid;

/// Some events of a change feed, with the position after them.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct ChangePage {
    /// The events, in the order in which to apply them.
    pub events: Vec<ChangeEvent>,
    /// The position for [`Changes::resume`](crate::Changes::resume). To process each event exactly once, store it
    /// atomically with the effects of the events.
    pub cursor: String,
    /// Whether the node knows of no further event.
    pub is_caught_up: bool,
    /// A time before which the feed is complete: this page and the earlier ones have every write that was acknowledged at
    /// `LOCAL_QUORUM` or above. On an idle feed, it advances only with
    /// [`Changes::resolved_every`](crate::Changes::resolved_every).
    pub resolved: Option<SystemTime>,
    /// The schema under which the events were decoded.
    pub schema: Arc<ChangeSchema>,
}

/// The columns of a table with a change feed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChangeSchema {
    /// The columns, in the order of `SELECT *`.
    pub columns: Arc<[ColumnSpec]>,
    /// The kind of each column.
    pub kinds: Vec<ColumnKind>,
    /// The names of the clustering columns that have a descending order.
    pub descending: Vec<String>,
    /// The number of streams of the feed.
    pub streams: u32,
    /// When a column was last dropped, in microseconds since 1970. It may have been added again.
    pub column_dropped_at: Option<i64>,
    /// Whether the feed has the setting `preimage`, which fills [`RowChange::before`].
    pub has_before_images: bool,
    /// Whether the feed has the setting `postimage`, which fills [`RowChange::after`].
    pub has_after_images: bool,
    /// Whether a mask hides a part of the primary key, so that different rows can show the same key.
    pub has_masked_key: bool,
}

/// An event of a change feed.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum ChangeEvent {
    /// A write.
    Change(Change),
    /// Stored data, from the initial scan, from a rescan, or after a change with [`Change::has_more_rows`].
    Stored(PartitionChange),
    /// The initial scan has ended.
    ScanFinished,
    /// All rows of the streams that are being read were removed.
    Truncate,
    /// The table has been altered; see [`ChangePage::schema`].
    Schema,
    /// This node may have lost changes before they were published.
    ReplicaLost(HostId),
}

impl ChangeEvent {
    /// Returns the data of a `Change` or `Stored` event. A mirror treats both alike.
    pub const fn partition(&self) -> Option<&PartitionChange> {
        match self {
            Self::Change(Change { partition, .. }) | Self::Stored(partition) => Some(partition),
            _ => None,
        }
    }
}

/// The ID of a change, which is unique in its feed. It is displayed as 32 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct ChangeId(pub [u8; 16]);

impl fmt::Display for ChangeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Uuid::from_bytes(self.0).simple().fmt(f)
    }
}

/// One write to one partition.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Change {
    /// The ID.
    pub id: ChangeId,
    /// The stream, which depends only on the partition key.
    pub stream: u32,
    /// The number of earlier changes in the stream.
    pub offset: u64,
    /// The time of publication.
    pub time: SystemTime,
    /// The data.
    pub partition: PartitionChange,
    /// The transaction that made the write, if any.
    pub transaction: Option<ChangeTransaction>,
    /// Whether the current rows continue in [`ChangeEvent::Stored`] events.
    pub has_more_rows: bool,
}

/// The tag that all changes of a transaction carry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChangeTransaction {
    /// The transaction's ID, which is the same in all tables.
    pub id: Uuid,
    /// The number of its changes in this table.
    pub changes: u32,
}

/// The deletions and rows of one partition. Timestamps are microseconds since 1970.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct PartitionChange {
    /// The partition key columns.
    pub key: Row,
    /// The timestamp of a deletion of the partition.
    pub deleted_at: Option<i64>,
    /// The deleted ranges of rows.
    pub ranges: Vec<RangeDeletion>,
    /// The static row, and then the others in clustering order.
    pub rows: Vec<RowChange>,
    /// Whether the feed has images, but this change lacks some or all of them. It may then not list all rows that it
    /// deletes.
    pub images_incomplete: bool,
}

/// A deletion of the rows between two bounds, in clustering order.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct RangeDeletion {
    /// The first bound, or `None` for the start of the partition.
    pub start: Option<RangeBound>,
    /// The last bound, or `None` for the end of the partition.
    pub end: Option<RangeBound>,
    /// The timestamp.
    pub deleted_at: i64,
}

/// One end of a [`RangeDeletion`].
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct RangeBound {
    /// The first clustering columns.
    pub prefix: Row,
    /// Whether the rows with this prefix are deleted.
    pub is_inclusive: bool,
}

/// A write to one row.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct RowChange {
    /// The clustering columns, or `None` for the static row.
    pub clustering: Option<Row>,
    /// The timestamp of a deletion of the row.
    pub deleted_at: Option<i64>,
    /// The timestamp of an `INSERT`, which keeps the row in existence without any cell.
    pub inserted_at: Option<i64>,
    /// The expiry time of that `INSERT`, in seconds since 1970.
    pub expires_at: Option<u32>,
    /// The cells, grouped by column. Columns that were not written are absent.
    pub cells: Vec<CellChange>,
    /// With [`Changes::with_rows`](crate::Changes::with_rows), the whole row at the time of delivery, if it exists. Only
    /// the static row has values for static columns. A row that survives the deletion of its partition or range is listed too.
    pub current: Option<Row>,
    /// With [`Changes::with_rows_once`](crate::Changes::with_rows_once), whether [`Self::current`] is `None` only because a
    /// later change in this page has it. A mirror may ignore this, or skip the row.
    pub current_follows: bool,
    /// With [`Changes::with_rows_once`](crate::Changes::with_rows_once), a number that all changes of a large row in this
    /// page share. The last of them has [`Self::current`].
    pub current_id: Option<u32>,
    /// The expiry of [`Self::current`], if it has a TTL.
    pub current_expiry: Option<RowExpiry>,
    /// The row before the change, if the feed has `preimage`. `None` means that it is unknown. With images, the rows that
    /// the deletion of a range or a partition covers are listed too, without cells.
    pub before: Option<RowImage>,
    /// The row after the change, if the feed has `postimage`. `None` means that it is unknown.
    pub after: Option<RowImage>,
}

/// The state of a row on one side of a change.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct RowImage {
    /// The whole row, or `None` if it does not exist. Only the static row has values for static columns.
    pub row: Option<Row>,
    /// Its expiry, if it has a TTL.
    pub expiry: Option<RowExpiry>,
}

impl RowImage {
    /// Reads [`Self::row`] as a tuple or a struct.
    ///
    /// # Errors
    /// A column is missing, null or of another type.
    pub fn row_as<T: FromRow>(&self) -> Result<Option<T>, ClientError> {
        self.row.as_ref().map(read_row).transpose()
    }
}

/// The times at which a row changes without an event, in seconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct RowExpiry {
    /// The first time at which one of its values or the whole row expires.
    pub first: u32,
    /// The time at which the row ceases to exist, or `None` if a part of it has no TTL.
    pub row: Option<u32>,
}

fn read_row<T: FromRow>(row: &Row) -> Result<T, ClientError> {
    T::from_row(&RowRef {
        columns: &row.columns,
        positions: &positions(T::FIELDS, &row.columns)?,
        cells: Cells::Decoded(row.values()),
    })
}

impl RowChange {
    /// Reads [`Self::current`] as a tuple or a struct.
    ///
    /// # Errors
    /// A column is missing, null or of another type.
    pub fn current_as<T: FromRow>(&self) -> Result<Option<T>, ClientError> {
        self.current.as_ref().map(read_row).transpose()
    }

    /// Returns the write to a whole column, if there is one.
    pub fn cell(&self, column: &str) -> Option<&CellChange> {
        self.cells
            .iter()
            .find(|cell| cell.element.is_none() && cell.column.name == column)
    }
}

/// A write to one column, or to one element of it.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct CellChange {
    /// The column.
    pub column: Arc<ColumnSpec>,
    /// The part of a collection or user-defined type that is not frozen. An assignment to such a column deletes the whole
    /// column, and then writes each part.
    pub element: Option<CellElement>,
    /// The value, or null for a deletion. For a set, this is the element.
    pub value: Value,
    /// The type of the value.
    pub value_type: CqlType,
    /// The write timestamp, in microseconds since 1970.
    pub timestamp: i64,
    /// The expiry time, in seconds since 1970.
    pub expires_at: Option<u32>,
}

impl CellChange {
    /// Reads the value. Use an `Option` to allow for a deletion.
    ///
    /// # Errors
    /// The value is null or of another type.
    pub fn get<T: FromValue>(&self) -> Result<T, ClientError> {
        T::from_value(&self.value, &self.value_type).map_err(|error| {
            ClientError::InvalidArgument(format!("column '{}': {error}", self.column.name))
        })
    }
}

/// The part of a column that a [`CellChange`] writes.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum CellElement {
    /// The key of a map or the element of a set, with its type.
    Key(Value, CqlType),
    /// The position of an element in a list. Positions sort as the elements do.
    Position(Bytes),
    /// The name of a field.
    Field(String),
}
