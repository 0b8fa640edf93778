//! Measures how much a write would grow its rows, for the limit on the size of a row.
//!
//! The *size* of a row is that of its paths and values, plus a fixed amount for each cell. Unlike the length of the
//! encoding, it does not grow when a cell is deleted, or is overwritten with a value of the same length.

use crate::key::{header_suffix, partition_prefix, split_range_tombstone};
use crate::partition::{PairCursor, Pairs, ReadError};
use crate::reconcile::merge_fragments;
use crate::{
    Cell, CellRef, CellState, CellStateRef, ColumnId, CorruptFragment, DataReply, Entry, EntryKind,
    FragmentView, PartitionData, ReadCommand, Row, Tombstone,
};
use bytes::Bytes;
use quorate_types::Token;

/// The size of a cell apart from its path and value.
const CELL_BYTES: usize = 8;
/// The size of a single value that may always be written. A row has at most one for each column.
const EXEMPT_VALUE_BYTES: usize = 256;
/// For a smaller row, finding the range tombstones over it could cost more than reading it.
const COVERED_BYTES_MIN: usize = 64 << 10;
/// The shadowed data in a row that is being written, from which its partition is swept at once. Otherwise a row that
/// is emptied and filled repeatedly would keep all its earlier contents until tombstone GC reaches it.
pub const SHADOWED_BYTES_MAX: u64 = 4 << 20;

/// The sizes of one row on one replica, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RowGrowth {
    /// The size without the write.
    pub before: u64,
    /// The size with the write.
    pub after: u64,
    /// The size of the data that tombstone GC could remove now, and that the write does not replace: covered cells,
    /// expired values and purgeable tombstones. Until then, it is read with the row.
    pub shadowed: u64,
}

impl RowGrowth {
    /// Returns the sizes in a reply, one for each row and static row of the command.
    pub fn all_in(reply: &DataReply) -> impl Iterator<Item = Self> {
        let entries = reply.partitions.iter().flat_map(|one| &one.entries);
        entries.filter_map(|entry| Self::decode(&entry.fragment))
    }

    /// The encoding is a valid fragment, like that of any other entry of a reply.
    fn encode(self) -> Bytes {
        let sizes = [self.before, self.after, self.shadowed].map(u64::to_be_bytes);
        let cell = Cell {
            column: ColumnId(0),
            path: None,
            timestamp: 0,
            state: CellState::Live(Bytes::copy_from_slice(sizes.as_flattened())),
        };
        let row = Row {
            cells: vec![cell],
            ..Row::default()
        };
        row.encode()
    }

    fn decode(fragment: &[u8]) -> Option<Self> {
        let cell = FragmentView::parse(fragment).ok()?.cells().next()?;
        let ([before, after, shadowed], []) = value_of(&cell).as_chunks::<8>() else {
            return None;
        };
        Some(Self {
            before: u64::from_be_bytes(*before),
            after: u64::from_be_bytes(*after),
            shadowed: u64::from_be_bytes(*shadowed),
        })
    }
}

/// Returns the most that a written fragment can add to its row, not counting small single values.
pub fn added_bytes_max(fragment: &[u8]) -> u64 {
    let Ok(view) = FragmentView::parse(fragment) else {
        return 0;
    };
    view.cells()
        .filter(|cell| cell.path.is_some() || value_of(cell).len() > EXEMPT_VALUE_BYTES)
        .map(|cell| size_of_cell(&cell))
        .sum()
}

/// Returns whether an entry is a row or a static row.
pub fn is_row(entry: &Entry) -> bool {
    matches!(
        EntryKind::of_suffix(&entry.suffix),
        Some(EntryKind::Row | EntryKind::Static)
    )
}

const fn value_of<'a>(cell: &CellRef<'a>) -> &'a [u8] {
    match cell.state {
        CellStateRef::Live(value) | CellStateRef::Expiring(value, _) => value,
        CellStateRef::Tombstone { .. } => &[],
    }
}

fn size_of_cell(cell: &CellRef<'_>) -> u64 {
    (CELL_BYTES + cell.path.map_or(0, <[u8]>::len) + value_of(cell).len()) as u64
}

/// Answers a read of [`ReadTarget::Growth`](crate::ReadTarget::Growth).
pub(crate) fn measure<P: Pairs>(
    pairs: &P,
    command: &ReadCommand,
    key: &Bytes,
    written: &[Entry],
) -> Result<DataReply, ReadError<P::Error>> {
    let prefix = partition_prefix(Token::of_key(key), key);
    let storage_key = |suffix: &[u8]| [prefix.as_slice(), suffix].concat();
    let header = pairs
        .get(&storage_key(&header_suffix()))
        .map_err(ReadError::Store)?;
    let header = header
        .as_deref()
        .and_then(|it| FragmentView::parse(it).ok());
    let deletions: Vec<&Entry> = written.iter().filter(|entry| !is_row(entry)).collect();
    let mut entries = Vec::new();
    for entry in written.iter().filter(|entry| is_row(entry)) {
        let row_key = storage_key(&entry.suffix);
        let stored = pairs.get(&row_key).map_err(ReadError::Store)?;
        let stored = stored.unwrap_or_else(|| Row::default().encode());
        let mut covering = header.as_ref().and_then(FragmentView::deletion);
        if stored.len() >= COVERED_BYTES_MIN
            && header
                .as_ref()
                .is_some_and(FragmentView::has_range_tombstones)
        {
            covering = covering.max(stored_range_over(pairs, &prefix, &entry.suffix)?);
        }
        let own_covering = deletions
            .iter()
            .filter_map(|other| deletion_over(&other.suffix, &other.fragment, &entry.suffix))
            .max();
        let growth = growth_of(command, &stored, covering, &entry.fragment, own_covering);
        let growth = growth.map_err(|source| ReadError::CorruptFragment {
            key: row_key.into(),
            source,
        })?;
        entries.push(Entry {
            suffix: entry.suffix.clone(),
            fragment: growth.encode(),
        });
    }
    let key = key.clone();
    Ok(DataReply {
        partitions: vec![PartitionData { key, entries }],
        ..DataReply::default()
    })
}

/// Returns the greatest stored range tombstone over the row with this suffix.
fn stored_range_over<P: Pairs>(
    pairs: &P,
    prefix: &[u8],
    row: &[u8],
) -> Result<Option<Tombstone>, ReadError<P::Error>> {
    let kind = EntryKind::RangeTombstone.byte();
    let [lower, upper] = [kind, kind + 1].map(|byte| [prefix, &[byte][..]].concat());
    let mut cursor = pairs.cursor(&lower, Some(&upper));
    cursor.seek(&lower);
    let mut greatest = None;
    while let Some((storage_key, fragment)) = cursor.item().map_err(ReadError::Store)? {
        let suffix = storage_key.get(prefix.len()..).unwrap_or_default();
        greatest = greatest.max(deletion_over(suffix, fragment, row));
        cursor.next();
    }
    Ok(greatest)
}

/// Returns the tombstone of an entry, if the entry is a header or a range tombstone over the row with the suffix `row`.
fn deletion_over(suffix: &[u8], fragment: &[u8], row: &[u8]) -> Option<Tombstone> {
    let is_over = match EntryKind::of_suffix(suffix)? {
        EntryKind::Header => true,
        EntryKind::RangeTombstone => {
            let clustering = row.strip_prefix(&[EntryKind::Row.byte()])?;
            split_range_tombstone(suffix).ok()?.contains(clustering)
        }
        _ => false,
    };
    if !is_over {
        return None;
    }
    FragmentView::parse(fragment).ok()?.deletion()
}

/// `covering` is the stored tombstone over the row, and `own_covering` that of the write.
fn growth_of(
    command: &ReadCommand,
    stored: &[u8],
    covering: Option<Tombstone>,
    written: &[u8],
    own_covering: Option<Tombstone>,
) -> Result<RowGrowth, CorruptFragment> {
    let (before, shadowed) = sizes(command, stored, covering)?;
    let covering = covering.max(own_covering);
    let view = FragmentView::parse(written)?;
    let (after, left) = if view.is_without_columns() {
        sizes(command, stored, covering.max(view.deletion()))?
    } else {
        let mut merged = Vec::new();
        merge_fragments(stored, written, &mut merged)?;
        sizes(command, &merged, covering)?
    };
    Ok(RowGrowth {
        before,
        after,
        shadowed: shadowed.min(left),
    })
}

/// Returns the size that tombstone GC would keep of a fragment under a tombstone, and the size that it would remove.
fn sizes(
    command: &ReadCommand,
    fragment: &[u8],
    covering: Option<Tombstone>,
) -> Result<(u64, u64), CorruptFragment> {
    let mut visible = 0;
    let mut shadowed = 0;
    for cell in FragmentView::parse(fragment)?.cells() {
        let kept = if covering.is_none_or(|over| cell.timestamp > over.deleted_at) {
            size_after_gc(command, &cell)
        } else {
            0
        };
        visible += kept;
        shadowed += size_of_cell(&cell) - kept;
    }
    Ok((visible, shadowed))
}

/// Returns the size of a cell once it has lost an expired value, or has been purged.
fn size_after_gc(command: &ReadCommand, cell: &CellRef<'_>) -> u64 {
    let deleted_secs = match cell.state {
        CellStateRef::Expiring(_, expiring) if expiring.has_expired(command.now) => {
            expiring.written_secs()
        }
        CellStateRef::Tombstone {
            local_deletion_secs,
        } => local_deletion_secs,
        CellStateRef::Live(_) | CellStateRef::Expiring(..) => return size_of_cell(cell),
    };
    if deleted_secs < command.purge_before_secs {
        0
    } else {
        size_of_cell(cell) - value_of(cell).len() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::row_suffix;
    use crate::memory::MemoryTable;
    use crate::partition::read;
    use crate::{Expiring, Mutation, ReadTarget, Slice};
    use quorate_types::{Epoch, NowInSeconds, TableId};
    use uuid::Uuid;

    const VALUE_BYTES: usize = 70_000;
    const CELL: u64 = (CELL_BYTES + VALUE_BYTES) as u64;

    fn write(column: u16, timestamp: i64) -> Mutation {
        let cell = Cell {
            column: ColumnId(column),
            path: None,
            timestamp,
            state: CellState::Live(vec![0; VALUE_BYTES].into()),
        };
        let row = Row {
            cells: vec![cell],
            ..Row::default()
        };
        let mut mutation = Mutation::new(TableId(Uuid::nil()), Epoch(1), Bytes::from("key"));
        mutation.insert(row_suffix(&[0x40, 1, 0x38]), &row);
        mutation
    }

    /// Returns the sizes before and after a write, and the shadowed size, in cells.
    fn cells(table: &MemoryTable, write: &Mutation) -> [u64; 3] {
        let target = ReadTarget::Growth(write.key.clone(), write.entries.clone());
        let command = ReadCommand::all_of((write.table, write.epoch), target, NowInSeconds(0), 0);
        let reply = read(table, &ReadCommand::decode(command.encode()).unwrap()).unwrap();
        let reply = DataReply::decode(reply.encode()).unwrap();
        let growth = RowGrowth::all_in(&reply).next().unwrap();
        [growth.before, growth.after, growth.shadowed].map(|bytes| bytes / CELL)
    }

    #[test]
    fn expired_values_and_purgeable_tombstones_are_shadowed() {
        let expiring = Expiring {
            ttl: 10,
            expiry: 20,
        };
        let cell = |column, state| Cell {
            column: ColumnId(column),
            path: None,
            timestamp: 1,
            state,
        };
        let deleted = CellState::Tombstone {
            local_deletion_secs: 15,
        };
        let row = Row {
            cells: vec![
                cell(1, CellState::Expiring(vec![0; 100].into(), expiring)),
                cell(2, deleted),
            ],
            ..Row::default()
        };
        for (now, purge_before_secs, expected) in [
            (19, 15, (116, 0)),
            (20, 10, (16, 100)),
            (20, 15, (8, 108)),
            (20, 16, (0, 116)),
        ] {
            let plan = (TableId(Uuid::nil()), Epoch(1));
            let target = ReadTarget::Partition(Bytes::from("key"));
            let command = ReadCommand {
                purge_before_secs,
                ..ReadCommand::all_of(plan, target, NowInSeconds(now), 0)
            };
            assert_eq!(sizes(&command, &row.encode(), None).unwrap(), expected);
        }
    }

    #[test]
    fn growth_counts_neither_overwritten_nor_deleted_cells() {
        let mut table = MemoryTable::default();
        assert_eq!(cells(&table, &write(1, 1)), [0, 1, 0]);
        table.apply(&write(1, 1));
        table.apply(&write(2, 1));
        assert_eq!(cells(&table, &write(3, 2)), [2, 3, 0]);
        assert_eq!(cells(&table, &write(2, 2)), [2, 2, 0]);
        let mut replacing = write(3, 5);
        let tombstone = Tombstone {
            deleted_at: 4,
            local_deletion_secs: 0,
        };
        replacing.insert_range_tombstone(&Slice::everything(), tombstone);
        assert_eq!(cells(&table, &replacing), [2, 1, 0]);
        table.apply(&replacing);
        assert_eq!(cells(&table, &write(4, 6)), [1, 2, 2]);
        assert_eq!(cells(&table, &write(1, 6)), [1, 2, 1]);
    }
}
