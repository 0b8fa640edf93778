//! Cell selections, by which a replica returns only some cells of a large row. Smaller rows are always returned whole.
//!
//! # Invariants
//!
//! * **CE1** The merge of all parts of a row is the row. Each part has the row's marker and its row and column
//!   deletions, so it can be stored alone.
//! * **CE2** A row that is reduced to some columns is live exactly if the whole row is. It may contain cells without
//!   their values, so it must never be stored, nor merged with a row that differs from it.

use crate::fragment::codec::{self, FragmentWriter, ItemRef, Items};
use crate::fragment::reader::{ByteReader, DecodeError, put_sized, put_varint};
use crate::{
    CellRef, CellStateRef, ColumnId, CorruptFragment, Position, ReadCommand, Tombstone, spelling,
};
use bytes::Bytes;
use quorate_types::{NowInSeconds, murmur3_h1};
use std::sync::Arc;

/// The number of parts of a row. A replica reads the whole row for each, so a fixed number keeps the cost linear.
const PARTS: u8 = 8;
/// The size above which a row is reduced to the columns of a query.
pub(crate) const REDUCED_BYTES_MIN: usize = 64 << 10;
/// The stored bytes of a reduced row that count as one byte of its reply.
const SCANNED_PER_REPLY_BYTE: usize = 16;

const KIND_PART: u8 = 0;
const KIND_COLUMNS: u8 = 1;

/// The cells that a read returns of a large row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CellSelection {
    /// One of the parts into which a hash of their columns and paths divides the cells (**CE1**).
    Part {
        /// The number of the part.
        index: u8,
        /// The size up to which a row is returned whole.
        whole_bytes_max: u32,
    },
    /// The cells that a query needs (**CE2**). Both lists are sorted.
    Columns {
        /// The columns that are returned with all their cells.
        whole: Vec<ColumnId>,
        /// The columns and paths of single elements.
        elements: Vec<(ColumnId, Bytes)>,
    },
}

impl CellSelection {
    /// Returns the selection with which a page is read first. See [`PageParts`].
    pub fn first_part(whole_bytes_max: usize) -> Arc<Self> {
        Arc::new(Self::Part {
            index: 0,
            whole_bytes_max: u32::try_from(whole_bytes_max).unwrap_or(u32::MAX),
        })
    }

    /// Returns the part after the last, which has no cells. It serves a reader that has no use for a large row.
    pub fn empty_part(whole_bytes_max: usize) -> Arc<Self> {
        Arc::new(Self::Part {
            index: PARTS,
            whole_bytes_max: u32::try_from(whole_bytes_max).unwrap_or(u32::MAX),
        })
    }

    /// Returns a selection of columns and elements, which may be given in any order.
    pub fn of_columns(mut whole: Vec<ColumnId>, mut elements: Vec<(ColumnId, Bytes)>) -> Self {
        whole.sort_unstable();
        elements.sort_unstable();
        Self::Columns { whole, elements }
    }

    /// Returns whether a stored fragment is large enough for the selection to apply.
    #[inline]
    pub(crate) const fn applies_to(&self, fragment: &[u8]) -> bool {
        match self {
            Self::Part {
                whole_bytes_max, ..
            } => fragment.len() > *whole_bytes_max as usize,
            Self::Columns { .. } => fragment.len() > REDUCED_BYTES_MIN,
        }
    }

    /// Returns the bytes for which such a fragment counts against the limit of a reply, so that one reply does not
    /// scan any number of large rows. Rounding lets replicas with different amounts of garbage stop at the same row.
    pub(crate) const fn charged_bytes(&self, fragment: &[u8]) -> usize {
        match self {
            Self::Part { .. } => fragment.len(),
            Self::Columns { .. } => fragment.len().next_power_of_two() / SCANNED_PER_REPLY_BYTE,
        }
    }

    /// Returns the selected part of a fragment. `covering` is the partition or range tombstone over the row.
    #[cold]
    pub(crate) fn apply(
        &self,
        fragment: &[u8],
        covering: Option<Tombstone>,
        now: NowInSeconds,
    ) -> Result<Vec<u8>, CorruptFragment> {
        self.apply_with(fragment, covering, now, |item, items| {
            self.skip_unselected(item, items);
        })
    }

    /// Implements [`Self::apply`]. `skip` may pass over unselected cells of the column whose item was read last.
    fn apply_with(
        &self,
        fragment: &[u8],
        covering: Option<Tombstone>,
        now: NowInSeconds,
        skip: impl Fn(&ItemRef<'_>, &mut Items<'_>),
    ) -> Result<Vec<u8>, CorruptFragment> {
        let (head, mut items) = codec::open(fragment)?;
        let is_visible = |timestamp: i64| covering.is_none_or(|over| timestamp > over.deleted_at);
        let is_live = |cell: &CellRef<'_>| {
            cell.column != spelling::COLUMN
                && is_visible(cell.timestamp)
                && cell.state.live_value(now).is_some()
        };
        let has_marker = head
            .liveness
            .is_some_and(|marker| marker.is_live(now) && is_visible(marker.timestamp));
        // CE2: if nothing that is selected keeps the row alive, one cell of each column stands for the others. A
        // single cell would not do, because the replica does not know which columns have been dropped.
        let mut needs_witnesses = matches!(self, Self::Columns { .. }) && !has_marker;
        let mut ahead = items.clone();
        while needs_witnesses && let Some(item) = ahead.next()? {
            needs_witnesses =
                !matches!(item, ItemRef::Cell(cell) if self.includes(&cell) && is_live(&cell));
            if needs_witnesses {
                skip(&item, &mut ahead);
            }
        }
        let mut out = Vec::new();
        let mut writer = FragmentWriter::new(&head, &mut out);
        let mut witnessed = None;
        while let Some(item) = items.next()? {
            match item {
                ItemRef::ColumnDeletion(column, _) if needs_witnesses || self.touches(column) => {
                    writer.item(&item);
                }
                ItemRef::Cell(cell) if self.includes(&cell) => writer.item(&item),
                ItemRef::Cell(cell)
                    if needs_witnesses && witnessed != Some(cell.column) && is_live(&cell) =>
                {
                    witnessed = Some(cell.column);
                    writer.item(&ItemRef::Cell(without_value(cell)));
                }
                ItemRef::ColumnDeletion(..) | ItemRef::Cell(_) => {}
            }
            if !needs_witnesses || witnessed == Some(item.key().0) {
                skip(&item, &mut items);
            }
        }
        Ok(out)
    }

    /// After an element, skips to the next selected element of its column, or to the end of that column.
    fn skip_unselected(&self, item: &ItemRef<'_>, items: &mut Items<'_>) {
        if let Self::Columns { whole, elements } = self
            && let ItemRef::Cell(cell) = item
            && let Some(path) = cell.path
            && cell.column != spelling::COLUMN
            && whole.binary_search(&cell.column).is_err()
        {
            let index = elements.partition_point(|(id, own)| (*id, &**own) <= (cell.column, path));
            let next = elements.get(index).filter(|(id, _)| *id == cell.column);
            items.skip_elements(next.map(|(_, own)| &**own));
        }
    }

    fn includes(&self, cell: &CellRef<'_>) -> bool {
        // A read drops the spelling of an element that it does not return, so the two must stay together.
        let (column, path) = match spelling::owner(cell) {
            Some((column, path)) => (column, Some(path)),
            None if cell.column == spelling::COLUMN => return true,
            None => (cell.column, cell.path),
        };
        match self {
            Self::Part { index, .. } => {
                let hash = path.map_or(0, murmur3_h1).cast_unsigned();
                hash.wrapping_add(u64::from(column.0)) % u64::from(PARTS) == u64::from(*index)
            }
            Self::Columns { whole, elements } => {
                let is_element = |path: &[u8]| {
                    elements
                        .binary_search_by(|(id, own)| (*id, &**own).cmp(&(column, path)))
                        .is_ok()
                };
                whole.binary_search(&column).is_ok() || path.is_some_and(is_element)
            }
        }
    }

    /// Returns whether the selection can include a cell of this column.
    fn touches(&self, column: ColumnId) -> bool {
        match self {
            Self::Part { .. } => true,
            Self::Columns { whole, elements } => {
                whole.binary_search(&column).is_ok() || elements.iter().any(|(id, _)| *id == column)
            }
        }
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Part {
                index,
                whole_bytes_max,
            } => {
                out.extend_from_slice(&[KIND_PART, *index]);
                put_varint(u64::from(*whole_bytes_max), out);
            }
            Self::Columns { whole, elements } => {
                out.push(KIND_COLUMNS);
                put_varint(whole.len() as u64, out);
                for column in whole {
                    put_varint(u64::from(column.0), out);
                }
                put_varint(elements.len() as u64, out);
                for (column, path) in elements {
                    put_varint(u64::from(column.0), out);
                    put_sized(path, out);
                }
            }
        }
    }

    pub(super) fn read(input: &mut ByteReader<'_>, bytes: &Bytes) -> Result<Self, DecodeError> {
        let error = input.error("a selection of cells");
        match input.byte("a selection of cells")? {
            KIND_PART => Ok(Self::Part {
                index: input.byte("the number of a part")?,
                whole_bytes_max: input.varint_u32("the size of a whole row")?,
            }),
            KIND_COLUMNS => {
                let mut whole = Vec::new();
                for _ in 0..input.count("a count of columns")? {
                    whole.push(ColumnId(input.varint_u16("a column")?));
                }
                let mut elements = Vec::new();
                for _ in 0..input.count("a count of elements")? {
                    let column = ColumnId(input.varint_u16("a column")?);
                    elements.push((column, input.sized_shared(bytes, "a path")?));
                }
                if !whole.is_sorted() || !elements.is_sorted() {
                    return Err(error);
                }
                Ok(Self::Columns { whole, elements })
            }
            _ => Err(error),
        }
    }
}

const fn without_value(cell: CellRef<'_>) -> CellRef<'_> {
    let state = match cell.state {
        CellStateRef::Live(_) => CellStateRef::Live(&[]),
        CellStateRef::Expiring(_, expiring) => CellStateRef::Expiring(&[], expiring),
        CellStateRef::Tombstone { .. } => cell.state,
    };
    CellRef { state, ..cell }
}

/// The progress through a page whose first reply was [partial](crate::DataReply::is_partial). The page is read once for each
/// further part, from the same position.
#[derive(Debug)]
pub struct PageParts {
    command: ReadCommand,
    end: Option<Position>,
}

impl PageParts {
    /// Starts after the first part, which `command` has read up to `stopped_at`.
    pub fn new(command: &ReadCommand, stopped_at: Option<Position>) -> Self {
        Self {
            command: command.clone(),
            end: stopped_at,
        }
    }

    /// Returns the command for the next part, or `None` after the last.
    pub fn next_command(&mut self) -> Option<ReadCommand> {
        let CellSelection::Part {
            index,
            whole_bytes_max,
        } = **self.command.cells.as_ref()?
        else {
            return None;
        };
        let index = index.checked_add(1).filter(|next| *next < PARTS)?;
        self.command.cells = Some(Arc::new(CellSelection::Part {
            index,
            whole_bytes_max,
        }));
        Some(self.command.clone())
    }

    /// Records the position at which the read of a part has stopped.
    pub fn on_part(&mut self, stopped_at: Option<Position>) {
        self.end = self.end.take().into_iter().chain(stopped_at).min();
    }

    /// Returns the position up to which all parts have been read, or `None` if that is the end of the target.
    pub fn end(self) -> Option<Position> {
        self.end
    }
}

#[cfg(test)]
mod tests;
