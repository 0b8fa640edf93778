//! The rows of a bulk load. All keys and values are in the encoding of the CQL native protocol, and all timestamps are
//! microseconds since 1970.

use bytes::Bytes;
use quorate_types::RequestError;

/// A longer reason is truncated, so that the response to a request of invalid rows stays small.
const REASON_CHARS_MAX: usize = 512;

/// A row, or a partition's static cells, with the original timestamps and expiry times.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LoadRow {
    /// The partition key columns, followed by the clustering columns. Without the clustering columns, the key
    /// identifies the partition, and only static cells and a deletion are allowed.
    pub key: Vec<Bytes>,
    /// The row marker that INSERT writes.
    pub marker: Option<LoadMarker>,
    /// The timestamp of a deletion of the row or partition that `key` identifies.
    pub deleted_at: Option<i64>,
    /// The regular and static cells, in any order.
    pub cells: Vec<LoadCell>,
}

/// A row marker, which keeps a row visible when it has no live cell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LoadMarker {
    /// The write timestamp.
    pub timestamp: i64,
    /// The expiry time, in seconds since 1970.
    pub expires_at: Option<u32>,
}

/// A change to one column, or to one element of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadCell {
    /// An index into the column names of the load.
    pub column: u32,
    /// The part of the column that changes.
    pub element: LoadElement,
    /// The new value, or `None` for a deletion.
    pub value: Option<Bytes>,
    /// The write timestamp. Counter tables use the node's clock instead.
    pub timestamp: i64,
    /// The expiry time, in seconds since 1970. The table's default TTL does not apply.
    pub expires_at: Option<u32>,
}

/// The part of a column that a [`LoadCell`] changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoadElement {
    /// The whole column. As in UPDATE, a value replaces all older elements of a non-frozen collection or UDT. A counter
    /// is set to the value, whatever its current value is.
    Whole,
    /// A key of a non-frozen map, or an element of a non-frozen set. The value of a set element is empty.
    Key(Bytes),
    /// A field of a non-frozen UDT or a position in a non-frozen list, counted from zero. Positions sort after
    /// prepended elements and before appended ones, and refer only to elements that were loaded by position.
    Index(u32),
    /// A counter, provided that its current value is this one, where `None` is null. Otherwise the row is rejected,
    /// unless the counter already has the new value.
    CounterIf(Option<i64>),
}

/// A row that was not written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RejectedRow {
    /// The index of the row in the request.
    pub row: usize,
    /// The reason, for people to read.
    pub reason: String,
    /// Whether the row is valid, but a counter does not have the value that [`LoadElement::CounterIf`] expects.
    pub counter_changed: bool,
}

impl RejectedRow {
    /// Rejects the row at an index because of an error.
    pub fn invalid(row: usize, error: &RequestError) -> Self {
        Self {
            row,
            reason: error.to_string().chars().take(REASON_CHARS_MAX).collect(),
            counter_changed: false,
        }
    }
}

impl LoadCell {
    /// Returns the cell's part of [`LoadRow::bytes`].
    pub fn bytes(&self) -> usize {
        let key = match &self.element {
            LoadElement::Key(key) => key.len(),
            LoadElement::Whole | LoadElement::Index(_) | LoadElement::CounterIf(_) => 0,
        };
        size_of::<Self>() + key + self.value.as_ref().map_or(0, Bytes::len)
    }
}

impl LoadRow {
    /// Returns the approximate size of the row in memory, which is at least its size in a request.
    pub fn bytes(&self) -> usize {
        let key = self.key.iter().map(|part| size_of::<Bytes>() + part.len());
        let cells = self.cells.iter().map(LoadCell::bytes);
        size_of::<Self>() + key.chain(cells).sum::<usize>()
    }
}
