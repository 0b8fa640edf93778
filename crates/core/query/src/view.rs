//! The pointers of materialized views: which one a write of the base needs, what one shows, and when it may go.
//!
//! A view holds no values. Where a row of the base belongs in it, there is a cell that names the row:
//!
//! ```text
//!   view's partition key · view's clustering ─▶ path:   the base's partition key · lifetime (4 bytes; 0: for ever)
//!                                               value:  the base's framed clustering
//! ```
//!
//! It is made of the write alone, without a read, so it may name a row that has moved on, or has not come yet. The row decides.
//! Knows nothing of replicas or levels: those are the node's (`app/node/src/views.rs`).
//!
//! # Invariants
//!
//! * **VP1** A pointer shows a row only if that row, as it was read, belongs at the pointer's place.
//! * **VP2** A pointer is not older than its write, nor more than [`LAG_MICROS`] older than the clock that made it. So deleting it at its own
//!   timestamp meets only writes that are no newer, and were made by then.
//! * **VP3** Of two pointers with one path, the one that wins does not expire earlier; none expires before its write does.

use crate::error::invalid;
use crate::error::of_value;
use bytes::Bytes;
use quorate_cluster::Column;
use quorate_cluster::Metadata;
use quorate_cluster::TableSchema;
use quorate_cluster::View;
use quorate_cluster::ViewCondition;
use quorate_data::Cell;
use quorate_data::CellState;
use quorate_data::ColumnId;
use quorate_data::DataReply;
use quorate_data::Entry;
use quorate_data::EntryKind;
use quorate_data::Expiring;
use quorate_data::Liveness;
use quorate_data::Mutation;
use quorate_data::PartitionData;
use quorate_data::Row;
use quorate_data::key::row_suffix;
use quorate_data::key::split_range_tombstone;
use quorate_data::read::live_rows;
use quorate_types::NowInSeconds;
use quorate_types::RequestError;
use quorate_types::TableId;
use quorate_value::ordered::decode_component;
use quorate_value::ordered::encode_component;
use quorate_value::partition_key;
use quorate_value::partition_key_components;
use std::cmp::Ordering;
use std::fmt::Display;

/// How far the timestamp of a write may be behind the clock and still be that of its pointer: clients' clocks are a little off.
pub const LAG_MICROS: i64 = 1_000_000;
/// Of pointers' cells: the first column of the base's partition key, which every view has, and no row as a cell.
const POINTER: ColumnId = ColumnId(0);
/// The longest clustering.
const CLUSTERING_BYTES_MAX: usize = 65_535;
/// What closes the framed clustering of a row.
const ROW_END: u8 = 0x38;

/// Where a row is in its table.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowKey {
    /// The partition key's bytes.
    pub key: Bytes,
    /// The framed clustering.
    pub clustering: Bytes,
}

/// What a view holds of one row of its base, at one place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pointer {
    /// The view.
    pub view: TableId,
    /// Where it is in the view.
    pub place: RowKey,
    /// The row that it names.
    pub target: RowKey,
    /// One for each lifetime.
    cells: Vec<Cell>,
}

/// What the row that a pointer names says of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Followed {
    /// The row belongs there: this is it, as the view shows it.
    Row(Entry),
    /// It does not. No write with a timestamp up to this one can bring it there any more.
    Stale(Option<i64>),
}

/// A view and its base.
#[derive(Debug, Clone, Copy)]
pub struct Pointing<'a> {
    table: &'a TableSchema,
    view: &'a View,
    base: &'a TableSchema,
    /// The column of the view's key that is none of the base's.
    moving: Option<ColumnId>,
}

impl<'a> Pointing<'a> {
    /// `None`: the table is no view, or gone.
    pub fn of(metadata: &'a Metadata, table: TableId) -> Option<Self> {
        let table = metadata.table_by_id(table)?;
        let view = table.view.as_deref()?;
        let base = metadata.table_by_id(view.base)?;
        let mut key = table.partition_key().iter().chain(table.clustering());
        let is_regular = |id| base.column_by_id(id).is_some_and(|of| !of.is_primary_key());
        Some(Self {
            moving: key.find(|one| is_regular(one.id)).map(|one| one.id),
            table,
            view,
            base,
        })
    }

    /// The view as a table.
    pub const fn table(&self) -> &'a TableSchema {
        self.table
    }

    /// What makes it a view.
    pub const fn view(&self) -> &'a View {
        self.view
    }

    /// The table whose rows it shows.
    pub const fn base(&self) -> &'a TableSchema {
        self.base
    }

    /// The column of the view's key that is none of the base's.
    pub(crate) const fn moving(&self) -> Option<ColumnId> {
        self.moving
    }

    /// Under which partition key the pointers of one lie: what is a clustering column of the base is spelled as the base gives it back
    /// (1.5 for 1.50).
    pub(crate) fn stored_key(&self, key: &Bytes) -> Result<Bytes, RequestError> {
        let columns = self.table.partition_key();
        let mut values = partition_key_components(key, columns.len()).map_err(of_value)?;
        for (column, value) in columns.iter().zip(&mut values) {
            if self.base.clustering().iter().any(|one| one.id == column.id) {
                let mut framed = Vec::new();
                encode_component(&column.cql_type, value, false, &mut framed);
                let decoded = decode_component(&column.cql_type, false, &mut &framed[..]);
                *value = decoded.map_err(damaged)?;
            }
        }
        let values: Vec<&[u8]> = values.iter().map(|value| &value[..]).collect();
        partition_key(&values).map_err(of_value)
    }

    /// The pointers that a write of the base needs, row by row; an error for each whose values are too long for the view's key.
    pub fn pointers(
        self,
        written: &'a Mutation,
        now_micros: i64,
    ) -> impl Iterator<Item = Result<Pointer, RequestError>> + 'a {
        let is_row = |entry: &&Entry| EntryKind::of_suffix(&entry.suffix) == Some(EntryKind::Row);
        let pointer = move |entry: &Entry| {
            let target = RowKey {
                key: written.key.clone(),
                clustering: entry.suffix.slice(1..),
            };
            let row = Row::decode_shared(&entry.fragment).map_err(damaged)?;
            self.pointer(target, &row, now_micros)
        };
        let rows = written.entries.iter().filter(is_row);
        rows.filter_map(move |entry| pointer(entry).transpose())
    }

    /// The pointer of a row, or of what is written to one; `None`: that brings it to no place in the view.
    pub fn pointer(
        &self,
        target: RowKey,
        row: &Row,
        now_micros: i64,
    ) -> Result<Option<Pointer>, RequestError> {
        let Some(place) = self.place(&target, row)? else {
            return Ok(None);
        };
        let least = now_micros.saturating_sub(LAG_MICROS); // VP2
        let timestamp = self.lives(row).map(|life| life.timestamp).max();
        let timestamp = timestamp.map_or(least, |newest| newest.max(least));
        let mut ends = self.lives(row).map(|life| life.expiring);
        let last_end = ends.try_fold(0, |last, end| Some(end?.expiry.max(last)));
        let expiring = last_end.map(|expiry| lifetime(timestamp, expiry));
        let ttl = expiring.map_or(0, |expiring| expiring.ttl);
        let value = target.clustering.clone();
        let cell = Cell {
            column: POINTER,
            path: Some([&target.key[..], &ttl.to_be_bytes()].concat().into()),
            timestamp,
            state: match expiring {
                Some(expiring) => CellState::Expiring(value, expiring),
                None => CellState::Live(value),
            },
        };
        Ok(Some(Pointer {
            view: self.table.id,
            place,
            target,
            cells: vec![cell],
        }))
    }

    /// The pointers in a reply of the view, in its order.
    pub fn found(
        &self,
        reply: &DataReply,
        now: NowInSeconds,
    ) -> Result<Vec<Pointer>, RequestError> {
        let mut found: Vec<Pointer> = Vec::new();
        for partition in &reply.partitions {
            for (clustering, row) in live_rows(partition, now).map_err(damaged)?.rows {
                let key = partition.key.clone();
                let place = RowKey { key, clustering };
                for cell in row.cells {
                    let target = target_of(&cell).ok_or_else(|| damaged("invalid view entry"))?;
                    match found.last_mut() {
                        Some(last) if last.place == place && last.target == target => {
                            last.cells.push(cell);
                        }
                        _ => found.push(Pointer {
                            view: self.table.id,
                            place: place.clone(),
                            target,
                            cells: vec![cell],
                        }),
                    }
                }
            }
        }
        Ok(found)
    }

    /// Judges a pointer by the reply to a read of just the row that it names (**VP1**).
    pub fn follow(
        &self,
        pointer: &Pointer,
        reply: &DataReply,
        now: NowInSeconds,
    ) -> Result<Followed, RequestError> {
        let Some(partition) = reply.partitions.first() else {
            return Ok(Followed::Stale(None));
        };
        let live = live_rows(partition, now).map_err(damaged)?.rows.pop();
        // What is too long for a key has no place.
        let belongs = |row: &Row| {
            let place = self.place(&pointer.target, row);
            place.is_ok_and(|place| place.as_ref() == Some(&pointer.place))
        };
        let Some(mut row) = live.map(|(_, row)| row).filter(belongs) else {
            let closed = self.closed_until(partition, &pointer.target.clustering)?;
            return Ok(Followed::Stale(closed));
        };
        // It is there, though all that keeps it alive may be in columns that the view lacks.
        let life = self.lives(&row).next();
        row.liveness = life;
        let is_shown = |cell: &Cell| self.table.column_by_id(cell.column).is_some();
        row.cells.retain(is_shown);
        Ok(Followed::Row(Entry {
            suffix: row_suffix(&pointer.place.clustering),
            fragment: row.encode(),
        }))
    }

    /// What of a row brings it into the view, and until when: the cell that says where it belongs; if there is no such column, all
    /// that keeps it alive.
    fn lives<'r>(&'r self, row: &'r Row) -> impl Iterator<Item = Liveness> + 'r {
        let counts = |cell: &&Cell| match self.moving {
            Some(moving) => cell.column == moving,
            None => self.base.column_by_id(cell.column).is_some(),
        };
        let cells = row.cells.iter().filter(counts).filter_map(|cell| {
            let expiring = match cell.state {
                CellState::Live(_) => None,
                CellState::Expiring(_, expiring) => Some(expiring),
                CellState::Tombstone { .. } => return None,
            };
            Some(Liveness {
                timestamp: cell.timestamp,
                expiring,
            })
        });
        cells.chain(row.liveness.filter(|_| self.moving.is_none()))
    }

    /// Where a row belongs in the view, if anywhere.
    fn place(&self, target: &RowKey, row: &Row) -> Result<Option<RowKey>, RequestError> {
        if self.lives(row).next().is_none() {
            return Ok(None);
        }
        let values = self.values(target, row)?;
        let value = |column: &Column| value_of(&values, column.id);
        let key = self.table.partition_key().iter().map(value);
        let clustering = self.table.clustering().iter().map(value);
        let key: Option<Vec<&[u8]>> = key.collect();
        let clustering: Option<Vec<&[u8]>> = clustering.collect();
        let mut conditions = self.view.conditions.iter();
        let is_wanted = conditions.all(|condition| self.holds(condition, &values));
        let Some((key, clustering)) = key.zip(clustering).filter(|_| is_wanted) else {
            return Ok(None);
        };
        let refused = |why: &dyn Display| {
            let view = self.table.full_name();
            invalid(format!("{why} in materialized view {view}"))
        };
        let key = match key[..] {
            // No statement can name this partition, but a scan shows it.
            [[]] => Bytes::new(),
            _ => partition_key(&key).map_err(|why| refused(&why))?,
        };
        let bytes: usize = clustering.iter().map(|value| value.len()).sum();
        if bytes > CLUSTERING_BYTES_MAX {
            return Err(refused(&format_args!(
                "The sum of all clustering columns is too long ({bytes} > {CLUSTERING_BYTES_MAX})"
            )));
        }
        let mut framed = Vec::new();
        for (column, value) in self.table.clustering().iter().zip(clustering) {
            encode_component(&column.cql_type, value, column.is_descending(), &mut framed);
        }
        framed.push(ROW_END);
        let clustering = framed.into();
        Ok(Some(RowKey { key, clustering }))
    }

    /// What a row has in the columns of the view's key.
    fn values(&self, target: &RowKey, row: &Row) -> Result<Vec<(ColumnId, Bytes)>, RequestError> {
        let key = self.base.partition_key();
        let components = partition_key_components(&target.key, key.len()).map_err(of_value)?;
        let mut values: Vec<_> = key.iter().map(|one| one.id).zip(components).collect();
        let mut rest = &target.clustering[..];
        for column in self.base.clustering() {
            if rest == [ROW_END] {
                // A row of a compact table that leaves the other columns open.
                break;
            }
            let value = decode_component(&column.cql_type, column.is_descending(), &mut rest);
            values.push((column.id, value.map_err(damaged)?));
        }
        if let Some(cell) = row.cells.iter().find(|one| Some(one.column) == self.moving)
            && let CellState::Live(value) | CellState::Expiring(value, _) = &cell.state
        {
            values.push((cell.column, value.clone()));
        }
        Ok(values)
    }

    fn holds(&self, condition: &ViewCondition, values: &[(ColumnId, Bytes)]) -> bool {
        let compare = |(id, other): (&ColumnId, &Bytes)| {
            let cql_type = &self.base.column_by_id(*id)?.cql_type;
            Some(cql_type.compare(value_of(values, *id)?, other))
        };
        let order = |tuple: &Vec<Bytes>| {
            let orders = condition.columns.iter().zip(tuple).filter_map(compare);
            orders.fold(Ordering::Equal, Ordering::then)
        };
        condition.test.holds(condition.tuples.iter().map(order))
    }

    /// The timestamp up to which every write that could bring a row into the view loses against what is there: a deletion of the row
    /// wins a tie, a cell may not.
    fn closed_until(
        &self,
        partition: &PartitionData,
        clustering: &[u8],
    ) -> Result<Option<i64>, RequestError> {
        let mut until = None;
        for entry in &partition.entries {
            let is_about_it = match EntryKind::of_suffix(&entry.suffix) {
                Some(EntryKind::Header) => true,
                Some(EntryKind::RangeTombstone) => {
                    let range = split_range_tombstone(&entry.suffix).map_err(damaged)?;
                    range.contains(clustering)
                }
                Some(EntryKind::Row) => entry.suffix.get(1..) == Some(clustering),
                Some(EntryKind::Static | EntryKind::Register) | None => false,
            };
            if is_about_it {
                let row = Row::decode_shared(&entry.fragment).map_err(damaged)?;
                let cell = row.cells.iter().find(|one| Some(one.column) == self.moving);
                until = until
                    .max(row.deletion.map(|deletion| deletion.deleted_at))
                    .max(cell.map(|cell| cell.timestamp.saturating_sub(1)));
            }
        }
        Ok(until)
    }
}

impl Pointer {
    /// About what it takes in a mutation.
    pub fn bytes(&self) -> usize {
        let of_key = |row: &RowKey| row.key.len() + row.clustering.len();
        of_key(&self.place) + of_key(&self.target) + size_of::<Self>()
    }

    /// What deletes its cells that have timestamps up to `until`, each at its own (**VP2**); `None`: it has no such cell.
    pub fn deleted(&self, until: i64, now: NowInSeconds) -> Option<Self> {
        let old = self.cells.iter().filter(|cell| cell.timestamp <= until);
        let cells = old.map(|cell| Cell {
            state: CellState::Tombstone {
                local_deletion_secs: now.0,
            },
            ..cell.clone()
        });
        let cells: Vec<Cell> = cells.collect();
        (!cells.is_empty()).then(|| Self {
            cells,
            ..self.clone()
        })
    }
}

/// Pointers as mutations of their views, one for each partition.
pub fn mutations(metadata: &Metadata, mut pointers: Vec<Pointer>) -> Vec<Mutation> {
    pointers.sort_by(|a, b| (a.view, &a.place).cmp(&(b.view, &b.place)));
    let mut mutations: Vec<Mutation> = Vec::new();
    for pointer in pointers {
        let RowKey { key, clustering } = pointer.place;
        let is_other = |last: &Mutation| last.table != pointer.view || last.key != key;
        if mutations.last().is_none_or(is_other) {
            mutations.push(Mutation::new(pointer.view, metadata.epoch, key));
        }
        let row = Row {
            cells: pointer.cells,
            ..Row::default()
        };
        if let Some(last) = mutations.last_mut() {
            last.insert(row_suffix(&clustering), &row);
        }
    }
    mutations
}

/// How long a pointer lives that must be there until `expiry` (**VP3**). Lifetimes are rounded up, by less than a quarter, so that a row
/// has few of them; each counts from the pointer's timestamp, so that the newer of two ends later.
fn lifetime(timestamp: i64, expiry: u32) -> Expiring {
    let begun = u32::try_from(timestamp.max(0) / 1_000_000).unwrap_or(u32::MAX);
    let wanted = expiry.saturating_sub(begun).max(1);
    let step = 1 << wanted.ilog2().saturating_sub(2);
    let ttl = wanted.checked_next_multiple_of(step).unwrap_or(u32::MAX);
    Expiring {
        ttl,
        expiry: begun.saturating_add(ttl),
    }
}

fn target_of(cell: &Cell) -> Option<RowKey> {
    let (CellState::Live(clustering) | CellState::Expiring(clustering, _)) = &cell.state else {
        return None;
    };
    let path = cell.path.as_ref()?;
    Some(RowKey {
        key: path.slice(..path.len().checked_sub(size_of::<u32>())?),
        clustering: clustering.clone(),
    })
}

fn value_of(values: &[(ColumnId, Bytes)], column: ColumnId) -> Option<&[u8]> {
    let found = values.iter().find(|(id, _)| *id == column);
    found.map(|(_, value)| &value[..])
}

fn damaged(what: impl Display) -> RequestError {
    RequestError::Server(format!(
        "a row of a materialized view or its base table is corrupt: {what}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// **VP3**.
        #[test]
        fn a_pointer_outlives_its_write_and_those_that_it_wins_against(
            timestamp in 0_i64..1 << 52,
            later_by in 0_i64..1 << 24,
            expiry: u32,
            other in -(1_i32 << 20)..1 << 20,
        ) {
            let older = lifetime(timestamp, expiry);
            let newer = lifetime(timestamp + later_by, expiry.saturating_add_signed(other));
            prop_assert!(older.expiry >= expiry);
            prop_assert!(older.ttl != newer.ttl || newer.expiry >= older.expiry);
        }
    }
}
