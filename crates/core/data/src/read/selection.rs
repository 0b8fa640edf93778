//! The reads of a Paxos round, each with the part of its rows that the round needs.

use super::CorruptReadMessage;
use crate::fragment::codec::{self, ItemRef};
use crate::fragment::reader::{ByteReader, put_sized};
use crate::key::partition_prefix;
use crate::{
    CellRef, CellStateRef, ColumnId, CorruptFragment, DataReply, Liveness, ReadCommand, ReadTarget,
    RowWriter, spelling,
};
use bytes::Bytes;
use quorate_types::{NowInSeconds, Token};

/// The first byte of a read that has a selection. No command has this version.
const SELECTED: u8 = 0x80;
const TIMESTAMP: u8 = 1;
const COLUMNS: u8 = 2;

/// A read of one partition in the prepare phase of a Paxos round.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoundRead {
    /// The rows to read.
    pub command: ReadCommand,
    /// The part of them that is needed.
    pub selection: Selection,
}

/// The part of its rows that a [`RoundRead`] needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Selection {
    /// Whole rows with their tombstones. This is the only selection before format level 6.
    Whole,
    /// Only the newest timestamp, so that a write can supersede the rows. Such a read is a *probe*.
    Timestamp,
    /// The live values of some columns, and which rows exist.
    Columns(ColumnFilter),
}

/// The columns whose values a read needs. It lists the omitted ones, so a column that is added later is always read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ColumnFilter {
    omitted: ColumnBits,
    /// The omitted columns that do not even keep a row alive.
    dropped: ColumnBits,
}

/// A set of columns, with one bit for each ID.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct ColumnBits(Vec<u8>);

/// The result of applying a [`ColumnFilter`] to a row.
#[derive(Debug)]
pub(super) struct FilteredRow {
    /// The live, selected data, or `None` if a query does not show the row.
    pub(super) fragment: Option<Bytes>,
    /// Whether the row counts against the limits of a command, as it does even if only dropped columns have values.
    pub(super) is_live: bool,
}

impl ColumnBits {
    fn position(column: ColumnId) -> (usize, u8) {
        (usize::from(column.0 / 8), 1 << (column.0 % 8))
    }

    fn contains(&self, column: ColumnId) -> bool {
        let (index, bit) = Self::position(column);
        self.0.get(index).is_some_and(|byte| byte & bit != 0)
    }

    fn insert(&mut self, column: ColumnId) {
        let (index, bit) = Self::position(column);
        self.0.resize(self.0.len().max(index + 1), 0);
        if let Some(byte) = self.0.get_mut(index) {
            *byte |= bit;
        }
    }

    fn remove(&mut self, column: ColumnId) {
        let (index, bit) = Self::position(column);
        if let Some(byte) = self.0.get_mut(index) {
            *byte &= !bit;
        }
    }
}

impl ColumnFilter {
    /// Returns the filter that omits the `existing` and the `dropped` columns of a table.
    pub fn omitting(
        existing: impl IntoIterator<Item = ColumnId>,
        dropped: impl IntoIterator<Item = ColumnId>,
    ) -> Self {
        let mut filter = Self::default();
        for column in existing {
            filter.omitted.insert(column);
        }
        for column in dropped {
            filter.omitted.insert(column);
            filter.dropped.insert(column);
        }
        filter
    }

    /// Selects these columns too.
    pub fn select(&mut self, columns: impl IntoIterator<Item = ColumnId>) {
        for column in columns {
            self.omitted.remove(column);
        }
    }

    /// Returns the memory of the filter.
    pub const fn bytes(&self) -> usize {
        size_of::<Self>() + self.omitted.0.len() + self.dropped.0.len()
    }

    /// Returns the deleted rows and the dead cells of selected columns in a reply, apart from purgeable ones.
    pub fn tombstones_in(
        &self,
        reply: &DataReply,
        now: NowInSeconds,
        purge_before_secs: u32,
    ) -> Result<u32, CorruptFragment> {
        let mut count = 0_u32;
        let mut note = |secs: u32| count += u32::from(secs >= purge_before_secs);
        let partitions = reply.partitions.iter();
        for entry in partitions.flat_map(|partition| &partition.entries) {
            let (head, mut items) = codec::open(&entry.fragment)?;
            if let Some(deletion) = head.deletion {
                note(deletion.local_deletion_secs);
            }
            while let Some(item) = items.next()? {
                let cell = match item {
                    ItemRef::Cell(cell) if !self.omitted.contains(cell.column) => cell,
                    _ => continue,
                };
                match cell.state {
                    CellStateRef::Tombstone {
                        local_deletion_secs,
                    } => note(local_deletion_secs),
                    CellStateRef::Expiring(_, expiring) if expiring.has_expired(now) => {
                        note(expiring.written_secs());
                    }
                    CellStateRef::Live(_) | CellStateRef::Expiring(..) => {}
                }
            }
        }
        Ok(count)
    }

    /// Filters a row to which its covering tombstones have been applied. The result has a row marker that lasts as long
    /// as the omitted cells would have kept the row alive.
    pub(super) fn apply(
        &self,
        fragment: &[u8],
        now: NowInSeconds,
    ) -> Result<FilteredRow, CorruptFragment> {
        let lifetime = |marker: Liveness| marker.expiring.map_or(u64::MAX, |ttl| ttl.expiry.into());
        let (head, mut items) = codec::open(fragment)?;
        let mut marker = head.liveness.filter(|marker| marker.is_live(now));
        let mut cells: Vec<CellRef<'_>> = Vec::new();
        let mut has_value = false;
        let mut has_dropped_value = false;
        while let Some(item) = items.next()? {
            let cell = match item {
                ItemRef::Cell(cell) if cell.state.live_value(now).is_some() => cell,
                _ => continue,
            };
            if cell.column == spelling::COLUMN {
                if spelling::owner(&cell).is_none_or(|(owner, _)| !self.omitted.contains(owner)) {
                    cells.push(cell);
                }
            } else if !self.omitted.contains(cell.column) {
                has_value = true;
                cells.push(cell);
            } else if self.dropped.contains(cell.column) {
                has_dropped_value = true;
            } else {
                let substitute = Liveness {
                    timestamp: cell.timestamp,
                    expiring: match cell.state {
                        CellStateRef::Expiring(_, expiring) => Some(expiring),
                        CellStateRef::Live(_) | CellStateRef::Tombstone { .. } => None,
                    },
                };
                if marker.is_none_or(|marker| lifetime(marker) < lifetime(substitute)) {
                    marker = Some(substitute);
                }
            }
        }
        let is_visible = has_value || marker.is_some();
        let fragment = is_visible.then(|| {
            let mut out = Vec::new();
            let mut writer = RowWriter::new(marker, &mut out);
            for cell in &cells {
                writer.cell(cell);
            }
            Bytes::from(out)
        });
        Ok(FilteredRow {
            fragment,
            is_live: is_visible || has_dropped_value,
        })
    }
}

impl RoundRead {
    /// Returns the read of whole rows.
    pub const fn whole(command: ReadCommand) -> Self {
        Self {
            command,
            selection: Selection::Whole,
        }
    }

    /// Returns the probe of the rows of a command. It has no tombstone limit, because its statement reads nothing.
    pub const fn probe(mut command: ReadCommand) -> Self {
        command.limits.tombstones = u32::MAX;
        Self {
            command,
            selection: Selection::Timestamp,
        }
    }

    /// Returns the storage keys of the rows, if the command names single rows of a partition.
    pub fn row_keys(&self) -> Option<Vec<Vec<u8>>> {
        let ReadTarget::Partition(key) = &self.command.target else {
            return None;
        };
        let prefix = partition_prefix(Token::of_key(key), key);
        let slices = self.command.slices.iter();
        slices.map(|slice| slice.point_key(&prefix)).collect()
    }

    /// Returns the wire encoding. That of whole rows is the encoding of the command.
    pub fn encode(&self) -> Bytes {
        let command = self.command.encode();
        let mut out = match &self.selection {
            Selection::Whole => return command,
            Selection::Timestamp => vec![SELECTED, TIMESTAMP],
            Selection::Columns(filter) => {
                let mut out = Vec::with_capacity(filter.bytes() + command.len());
                out.extend([SELECTED, COLUMNS]);
                put_sized(&filter.omitted.0, &mut out);
                put_sized(&filter.dropped.0, &mut out);
                out
            }
        };
        out.extend_from_slice(&command);
        Bytes::from(out)
    }

    /// Reads [`RoundRead::encode`].
    pub fn decode(bytes: Bytes) -> Result<Self, CorruptReadMessage> {
        if bytes.first() != Some(&SELECTED) {
            return ReadCommand::decode(bytes).map(Self::whole);
        }
        let mut input = ByteReader::new(&bytes);
        input.byte("a version")?;
        let error = input.error("a selection");
        let selection = match input.byte("a selection")? {
            TIMESTAMP => Selection::Timestamp,
            COLUMNS => Selection::Columns(ColumnFilter {
                omitted: ColumnBits(input.sized("the omitted columns")?.to_vec()),
                dropped: ColumnBits(input.sized("the dropped columns")?.to_vec()),
            }),
            _ => return Err(error.into()),
        };
        Ok(Self {
            command: ReadCommand::decode(bytes.slice(input.offset()..))?,
            selection,
        })
    }
}
