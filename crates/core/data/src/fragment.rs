//! Row fragments: the binary encoding of a row, which the coordinator produces once and other nodes pass on unchanged.
//!
//! `Row` is the decoded form, and `FragmentView` reads a fragment in place. This module defines the encoding and
//! validates it. [`crate::reconcile`] merges fragments, and [`crate::key`] identifies the partition entry that a
//! fragment belongs to.
//!
//! # Invariants
//!
//! * **FR1** The encoding is canonical: equal content has equal bytes, and any other encoding of the same content is
//!   rejected.
//! * **FR2** A fragment contains no data that a tombstone in the same fragment covers.

pub(crate) mod codec;
pub(crate) mod reader;

use crate::reconcile::merge_rows;
use bytes::Bytes;
use codec::{ActiveTombstones, FragmentWriter, Head, ItemRef, Items};
use quorate_types::{NowInSeconds, buffers};

/// A column's number, unique for the life of its table: a dropped and re-added column gets a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ColumnId(pub u16);

/// A deletion marker. It covers everything written at or before `deleted_at`, so a deletion wins a tie.
///
/// Tombstones are ordered by `deleted_at`, then by `local_deletion_secs`. The greater supersedes the lesser.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Tombstone {
    /// The write timestamp of the deletion, in microseconds.
    pub deleted_at: i64,
    /// The coordinator's time of the deletion, in seconds. The `gc_grace` period starts here.
    pub local_deletion_secs: u32,
}

/// The row marker that INSERT writes and UPDATE does not. It keeps a row visible that has no live cell.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Liveness {
    /// Write timestamp, microseconds.
    pub timestamp: i64,
    /// The TTL and expiry time, if the INSERT had a TTL.
    pub expiring: Option<Expiring>,
}

/// A time to live (TTL) and its expiry time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Expiring {
    /// The TTL in seconds, as given in the statement. Never zero.
    pub ttl: u32,
    /// The time from which the data is expired, in seconds since 1970.
    pub expiry: u32,
}

/// One value of one column.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Cell {
    /// The cell's column.
    pub column: ColumnId,
    /// The element of a non-frozen collection or UDT, or `None` for a simple column.
    pub path: Option<Bytes>,
    /// Write timestamp, microseconds.
    pub timestamp: i64,
    /// Live, expiring or deleted.
    pub state: CellState,
}

/// The state of a cell: live, expiring or deleted.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum CellState {
    /// A value without a TTL.
    Live(Bytes),
    /// A value with a TTL. After its expiry the cell acts as a tombstone in every respect.
    Expiring(Bytes, Expiring),
    /// A cell tombstone.
    Tombstone {
        /// The coordinator's time of the deletion, in seconds since 1970.
        local_deletion_secs: u32,
    },
}

/// One row, or one part of it that a mutation writes. Also the static row, and (with nothing but
/// a deletion) a partition's header and its range tombstones.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Row {
    /// Set by INSERT.
    pub liveness: Option<Liveness>,
    /// The row's (partition's, range's) own deletion.
    pub deletion: Option<Tombstone>,
    /// Set in a partition header if the partition has range tombstones. Otherwise a point read need not look for them.
    pub has_range_tombstones: bool,
    /// Deletions of whole complex columns (collections), in column order.
    pub column_deletions: Vec<(ColumnId, Tombstone)>,
    /// The cells, sorted by column and then path.
    pub cells: Vec<Cell>,
}

/// The error for bytes that are not a valid row fragment: they are corrupt or in a newer format.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("row fragment is corrupt at byte {offset}: expected {what}")]
pub struct CorruptFragment {
    /// The byte offset at which decoding failed.
    pub offset: usize,
    /// A description of the expected content.
    pub what: &'static str,
}

impl Row {
    /// Returns the canonical encoding. Cells may be in any order; data covered by the row's own tombstones is omitted.
    pub fn encode(&self) -> Bytes {
        self.encode_in(Vec::with_capacity(self.encoded_bytes_estimate()))
    }

    /// Like [`Row::encode`], for a write. A large row borrows its buffer from the pool.
    pub(crate) fn encode_pooled(&self) -> Bytes {
        let bytes = self.encoded_bytes_estimate();
        if bytes < buffers::LARGE_BYTES_MIN {
            return self.encode_in(Vec::with_capacity(bytes));
        }
        buffers::recycled(self.encode_in(buffers::take(bytes)))
    }

    fn encoded_bytes_estimate(&self) -> usize {
        self.value_bytes() + 16 * (1 + self.cells.len())
    }

    #[inline]
    fn encode_in(&self, mut buffer: Vec<u8>) -> Bytes {
        self.encode_into(&mut buffer);
        Bytes::from(buffer)
    }

    /// Appends the result of [`Row::encode`] to `out`.
    pub fn encode_into(&self, out: &mut Vec<u8>) {
        if self.is_canonical() {
            self.write(out);
        } else {
            merge_rows(self, &Self::default()).write(out);
        }
    }

    /// Decodes the result of [`Row::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self, CorruptFragment> {
        Self::read(bytes, Bytes::copy_from_slice)
    }

    /// As [`Row::decode`]; paths and values are slices of `bytes`, not copies.
    pub fn decode_shared(bytes: &Bytes) -> Result<Self, CorruptFragment> {
        Self::read(bytes, |part| bytes.slice_ref(part))
    }

    /// Returns the total size of the cell values and paths, in bytes.
    pub fn value_bytes(&self) -> usize {
        let of_cell = |cell: &Cell| {
            let value = match &cell.state {
                CellState::Live(value) | CellState::Expiring(value, _) => value.len(),
                CellState::Tombstone { .. } => 0,
            };
            value + cell.path.as_ref().map_or(0, Bytes::len)
        };
        self.cells.iter().map(of_cell).sum()
    }

    /// Returns whether the row has no liveness, deletion, range tombstone flag or cell.
    pub fn is_empty(&self) -> bool {
        self.head().is_empty() && self.column_deletions.is_empty() && self.cells.is_empty()
    }

    pub(crate) const fn head(&self) -> Head {
        Head {
            liveness: self.liveness,
            deletion: self.deletion,
            has_range_tombstones: self.has_range_tombstones,
        }
    }

    fn read(bytes: &[u8], own: impl Fn(&[u8]) -> Bytes) -> Result<Self, CorruptFragment> {
        let (head, mut items) = codec::open(bytes)?;
        let mut row = Self {
            liveness: head.liveness,
            deletion: head.deletion,
            has_range_tombstones: head.has_range_tombstones,
            ..Self::default()
        };
        while let Some(item) = items.next()? {
            match item {
                ItemRef::ColumnDeletion(column, tombstone) => {
                    row.column_deletions.push((column, tombstone));
                }
                ItemRef::Cell(cell) => row.cells.push(Cell {
                    column: cell.column,
                    path: cell.path.map(&own),
                    timestamp: cell.timestamp,
                    state: match cell.state {
                        CellStateRef::Live(value) => CellState::Live(own(value)),
                        CellStateRef::Expiring(value, expiring) => {
                            CellState::Expiring(own(value), expiring)
                        }
                        CellStateRef::Tombstone {
                            local_deletion_secs,
                        } => CellState::Tombstone {
                            local_deletion_secs,
                        },
                    },
                }),
            }
        }
        Ok(row)
    }

    /// Returns column deletions and cells interleaved in encoding order, provided that both lists are sorted.
    fn items(&self) -> impl Iterator<Item = ItemRef<'_>> {
        let mut deletions = self.column_deletions.iter().peekable();
        let mut cells = self.cells.iter().peekable();
        std::iter::from_fn(move || {
            let next_column = cells.peek().map(|cell| cell.column);
            let deletion = deletions
                .next_if(|(column, _)| next_column.is_none_or(|next_column| *column <= next_column))
                .map(|&(column, tombstone)| ItemRef::ColumnDeletion(column, tombstone));
            deletion.or_else(|| cells.next().map(|cell| ItemRef::Cell(cell.as_ref())))
        })
    }

    fn is_canonical(&self) -> bool {
        let covered =
            |(liveness, deletion): (Liveness, Tombstone)| liveness.timestamp <= deletion.deleted_at;
        if self.liveness.zip(self.deletion).is_some_and(covered) {
            return false;
        }
        let mut active = ActiveTombstones::new(self.deletion);
        let mut previous = None;
        self.items().all(|item| {
            let ascends = previous.is_none_or(|previous| previous < item.key());
            previous = Some(item.key());
            ascends && active.survives(&item)
        })
    }

    fn write(&self, out: &mut Vec<u8>) {
        let mut writer = FragmentWriter::new(&self.head(), out);
        for item in self.items() {
            writer.item(&item);
        }
    }
}

impl Cell {
    /// Returns a borrowed view of the cell.
    pub fn as_ref(&self) -> CellRef<'_> {
        CellRef {
            column: self.column,
            path: self.path.as_deref(),
            timestamp: self.timestamp,
            state: match &self.state {
                CellState::Live(value) => CellStateRef::Live(value),
                CellState::Expiring(value, expiring) => CellStateRef::Expiring(value, *expiring),
                CellState::Tombstone {
                    local_deletion_secs,
                } => CellStateRef::Tombstone {
                    local_deletion_secs: *local_deletion_secs,
                },
            },
        }
    }
}

/// A cell inside encoded bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CellRef<'a> {
    /// The cell's column.
    pub column: ColumnId,
    /// The element of a non-frozen collection or UDT, or `None` for a simple column.
    pub path: Option<&'a [u8]>,
    /// Write timestamp, microseconds.
    pub timestamp: i64,
    /// Live, expiring or deleted.
    pub state: CellStateRef<'a>,
}

/// As [`CellState`], borrowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CellStateRef<'a> {
    /// A value without a TTL.
    Live(&'a [u8]),
    /// A value with a TTL.
    Expiring(&'a [u8], Expiring),
    /// A cell tombstone.
    Tombstone {
        /// The coordinator's time of the deletion, in seconds since 1970.
        local_deletion_secs: u32,
    },
}

impl<'a> CellStateRef<'a> {
    /// Returns the value, unless the cell is deleted or has expired.
    #[inline]
    pub const fn live_value(self, now: NowInSeconds) -> Option<&'a [u8]> {
        match self {
            Self::Live(value) => Some(value),
            Self::Expiring(value, expiring) if !expiring.has_expired(now) => Some(value),
            Self::Expiring(..) | Self::Tombstone { .. } => None,
        }
    }
}

/// Encodes a row from borrowed values. Items must ascend by column and path, and no deletion may cover a cell.
#[derive(Debug)]
pub struct RowWriter<'o>(FragmentWriter<'o>);

impl<'o> RowWriter<'o> {
    /// Starts a fragment at the end of `out`.
    #[inline]
    pub fn new(liveness: Option<Liveness>, out: &'o mut Vec<u8>) -> Self {
        Self(FragmentWriter::new(
            &Head {
                liveness,
                ..Head::default()
            },
            out,
        ))
    }

    /// Appends the deletion of a collection, which must precede its cells.
    pub fn delete_column(&mut self, column: ColumnId, tombstone: Tombstone) {
        self.0.item(&ItemRef::ColumnDeletion(column, tombstone));
    }

    /// Appends a cell.
    #[inline]
    pub fn cell(&mut self, cell: &CellRef<'_>) {
        self.0.cell(cell);
    }
}

/// A row fragment read in place.
#[derive(Debug, Clone)]
pub struct FragmentView<'a> {
    head: Head,
    items: Items<'a>,
}

impl<'a> FragmentView<'a> {
    /// Validates the whole fragment once: lengths, order and canonical encoding.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, CorruptFragment> {
        let (head, items) = codec::open(bytes)?;
        let mut checked = items.clone();
        checked.visit_plain(|_, _| {});
        while checked.next()?.is_some() {}
        Ok(Self { head, items })
    }

    /// Returns the row marker that INSERT writes.
    pub const fn liveness(&self) -> Option<Liveness> {
        self.head.liveness
    }

    /// Returns the tombstone of the row, partition or range itself.
    pub const fn deletion(&self) -> Option<Tombstone> {
        self.head.deletion
    }

    /// Returns whether this partition header announces range tombstones.
    pub const fn has_range_tombstones(&self) -> bool {
        self.head.has_range_tombstones
    }

    /// Returns whether the fragment has neither cells nor column deletions.
    pub const fn is_without_columns(&self) -> bool {
        self.items.is_at_end()
    }

    /// Returns the deletions of whole complex columns, in column order.
    pub fn column_deletions(&self) -> impl Iterator<Item = (ColumnId, Tombstone)> + use<'a> {
        self.items().filter_map(|item| match item {
            ItemRef::ColumnDeletion(column, tombstone) => Some((column, tombstone)),
            ItemRef::Cell(_) => None,
        })
    }

    /// Returns the cells, sorted by column and then path.
    #[inline]
    pub fn cells(&self) -> impl Iterator<Item = CellRef<'a>> + use<'a> {
        self.items().filter_map(|item| match item {
            ItemRef::ColumnDeletion(..) => None,
            ItemRef::Cell(cell) => Some(cell),
        })
    }

    fn items(&self) -> impl Iterator<Item = ItemRef<'a>> + use<'a> {
        let mut items = self.items.clone();
        // `parse` has validated the items, so no error can occur.
        std::iter::from_fn(move || items.next().ok().flatten())
    }
}

#[cfg(test)]
pub(crate) mod samples;
#[cfg(test)]
pub(crate) mod tests;
