//! Decodes the live rows of a reply, for building query results.

use crate::fragment::codec;
use crate::fragment::codec::{ItemRef, PLAIN_COLUMNS};
use crate::{
    CellRef, CellStateRef, ColumnId, CorruptFragment, EntryKind, PartitionData, Row, spelling,
};
use bytes::Bytes;
use quorate_types::NowInSeconds;
use smallvec::SmallVec;

/// The live data in one partition of a reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LivePartition {
    /// The partition key's bytes.
    pub key: Bytes,
    /// The static row, when anything in it is alive.
    pub static_row: Option<Row>,
    /// Framed clusterings and rows, in read order. Rows hold live data only: no deletions, no dead
    /// cells.
    pub rows: Vec<(Bytes, Row)>,
}

/// Decodes the live data of a partition. The reply must come from [`read`](crate::partition::read) or
/// [`merge_replies`](crate::read::merge_replies), which have already applied its tombstones.
///
/// The partition in which a reply stopped (see `stopped_at`) may have further rows. Whether it has only static content
/// is known only after it has been read to its end.
pub fn live_rows(
    data: &PartitionData,
    now: NowInSeconds,
) -> Result<LivePartition, CorruptFragment> {
    let mut partition = LivePartition {
        key: data.key.clone(),
        static_row: None,
        rows: Vec::with_capacity(data.entries.len()),
    };
    for entry in &data.entries {
        match EntryKind::of_suffix(&entry.suffix) {
            Some(EntryKind::Static) => {
                partition.static_row = live_part(&entry.fragment, now)?;
            }
            Some(EntryKind::Row) => {
                if let Some(row) = live_part(&entry.fragment, now)? {
                    partition.rows.push((entry.suffix.slice(1..), row));
                }
            }
            Some(
                EntryKind::Header
                | EntryKind::RangeTombstone
                | EntryKind::Change
                | EntryKind::PaxosState,
            )
            | None => {}
        }
    }
    Ok(partition)
}

fn live_part(fragment: &Bytes, now: NowInSeconds) -> Result<Option<Row>, CorruptFragment> {
    let mut row = Row::decode_shared(fragment)?;
    row.liveness = row.liveness.filter(|liveness| {
        let expiring = liveness.expiring;
        !expiring.is_some_and(|expiring| expiring.has_expired(now))
    });
    row.deletion = None;
    row.has_range_tombstones = false;
    row.column_deletions.clear();
    row.cells
        .retain(|cell| cell.as_ref().state.live_value(now).is_some());
    let has_data = row
        .cells
        .first()
        .is_some_and(|cell| cell.column != spelling::COLUMN);
    Ok((has_data || row.liveness.is_some()).then_some(row))
}

/// The live values of one row of a reply, which are found by column without a search.
#[derive(Debug)]
pub struct ColumnValues<'a> {
    /// For each column, an index into `plain`. It is left over from another row unless that element names the column.
    indexes: [u8; PLAIN_COLUMNS],
    plain: SmallVec<(ColumnId, &'a [u8]), 16>,
    others: LiveCells<'a>,
}

impl Default for ColumnValues<'_> {
    #[inline]
    fn default() -> Self {
        Self {
            indexes: [0; PLAIN_COLUMNS],
            plain: SmallVec::new(),
            others: LiveCells::default(),
        }
    }
}

impl<'a> ColumnValues<'a> {
    /// Replaces the contents with those of another row.
    #[inline]
    pub fn load(&mut self, fragment: &'a Bytes, now: NowInSeconds) -> Result<(), CorruptFragment> {
        self.plain.clear();
        self.others.cells.clear();
        let marker = codec::plain_row(fragment, |column, value| self.add_plain(column, value));
        self.others.has_liveness = marker.is_some_and(|marker| marker.is_live(now));
        if self.others.has_liveness {
            Ok(())
        } else {
            self.load_any(fragment, now)
        }
    }

    fn load_any(&mut self, fragment: &'a Bytes, now: NowInSeconds) -> Result<(), CorruptFragment> {
        let (head, mut items) = codec::open(fragment)?;
        self.plain.clear();
        self.others.fragment = Some(fragment);
        self.others.has_liveness = head.is_live(now);
        loop {
            items.visit_plain(|column, value| self.add_plain(column, value));
            match items.next()? {
                Some(ItemRef::Cell(cell)) if cell.state.live_value(now).is_some() => {
                    self.others.cells.push(cell);
                }
                Some(_) => {}
                None => return Ok(()),
            }
        }
    }

    #[inline]
    fn add_plain(&mut self, column: ColumnId, value: &'a [u8]) {
        if let Some(index) = self.indexes.get_mut(usize::from(column.0)) {
            *index = self.plain.len() as u8;
        }
        self.plain.push((column, value));
    }

    /// Returns whether the row has a live marker, or a value in a column for which `exists` holds.
    #[inline]
    pub fn is_visible(&self, exists: impl Fn(ColumnId) -> bool) -> bool {
        self.others.has_liveness
            || self.plain.iter().any(|(column, _)| exists(*column))
            || self.others.cells.iter().any(|cell| exists(cell.column))
    }

    /// Returns the value of a column that has a plain cell. Other columns are in [`Self::others`].
    #[inline]
    pub fn plain(&self, column: ColumnId) -> Option<&'a [u8]> {
        let index = *self.indexes.get(usize::from(column.0))?;
        let (found, value) = self.plain.get(usize::from(index))?;
        (*found == column).then_some(value)
    }

    /// Returns the remaining live cells, which include all elements of collections and all spellings.
    pub const fn others(&self) -> &LiveCells<'a> {
        &self.others
    }
}

/// The live cells of one row of a reply, read in place. Unlike [`live_rows`], it needs no allocation for each row.
#[derive(Debug, Default)]
pub struct LiveCells<'a> {
    fragment: Option<&'a Bytes>,
    has_liveness: bool,
    cells: SmallVec<CellRef<'a>, 16>,
}

impl<'a> LiveCells<'a> {
    /// Replaces the contents with those of another row, and returns whether that row is live.
    pub fn load(
        &mut self,
        fragment: &'a Bytes,
        now: NowInSeconds,
    ) -> Result<bool, CorruptFragment> {
        let (head, mut items) = codec::open(fragment)?;
        self.fragment = Some(fragment);
        self.has_liveness = head.liveness.is_some_and(|liveness| {
            !liveness
                .expiring
                .is_some_and(|expiring| expiring.has_expired(now))
        });
        self.cells.clear();
        while let Some(item) = items.next()? {
            if let ItemRef::Cell(cell) = item
                && cell.state.live_value(now).is_some()
            {
                self.cells.push(cell);
            }
        }
        Ok(self.has_liveness
            || self
                .cells
                .first()
                .is_some_and(|cell| cell.column != spelling::COLUMN))
    }

    /// Returns whether the row has a live row marker.
    pub const fn has_liveness(&self) -> bool {
        self.has_liveness
    }

    /// Returns all cells, sorted by column and then path.
    #[inline]
    pub fn all(&self) -> &[CellRef<'a>] {
        &self.cells
    }

    /// Returns the row's [`spelling`] cells.
    #[inline]
    pub fn spellings(&self) -> &[CellRef<'a>] {
        match self.cells.last() {
            Some(last) if last.column == spelling::COLUMN => self.of_column(spelling::COLUMN),
            _ => &[],
        }
    }

    /// Returns the cells of one column.
    #[inline]
    pub fn of_column(&self, column: ColumnId) -> &[CellRef<'a>] {
        let (_, rest) = self
            .cells
            .split_at(self.cells.partition_point(|cell| cell.column < column));
        rest.split_at(rest.iter().take_while(|cell| cell.column == column).count())
            .0
    }

    /// Returns the value of one of this row's cells, without copying it.
    #[inline]
    pub fn value(&self, cell: &CellRef<'a>) -> Option<Bytes> {
        let (CellStateRef::Live(value) | CellStateRef::Expiring(value, _)) = cell.state else {
            return None;
        };
        Some(self.fragment?.slice_ref(value))
    }
}
