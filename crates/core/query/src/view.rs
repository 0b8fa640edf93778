//! Maps base table rows to materialized view entries: the entries that a write needs, the row that an entry
//! yields, and when a stale entry may be deleted.
//!
//! A view stores no column values. At the view key of a base row, it stores a view entry (`ViewEntry`), which is
//! a cell that holds the base row's key:
//!
//! ```text
//!   view's partition key · view's clustering ─▶ path:   the base's partition key · lifetime (4 bytes; 0: for ever)
//!                                               value:  the base's framed clustering
//! ```
//!
//! An entry is derived from the write alone, without a read. It may therefore refer to a row whose view key
//! has changed, or that has not arrived yet; the base row is authoritative. Replicas and consistency levels
//! are handled by the node (`app/node/src/services/views.rs`).
//!
//! # Invariants
//!
//! * **VP1** An entry yields a row only if the base row, as it was read, maps to the entry's view key.
//! * **VP2** An entry is not older than its write, nor more than [`LAG_MICROS`] older than the clock that
//!   created it. Deleting it at its own timestamp therefore affects only writes that are no newer and had been
//!   made by then.
//! * **VP3** Of two entries with the same path, the winner does not expire earlier. No entry expires before
//!   its write.

use crate::error::{invalid, of_value};
use bytes::Bytes;
use quorate_cluster::{Column, Metadata, TableSchema, View, ViewCondition};
use quorate_data::key::{row_suffix, split_range_tombstone};
use quorate_data::read::live_rows;
use quorate_data::spelling::{KeySpelling, Origin};
use quorate_data::{
    Cell, CellState, ColumnId, DataReply, Entry, EntryKind, Expiring, Liveness, Mutation,
    PartitionData, Row, spelling,
};
use quorate_types::{NowInSeconds, RequestError, TableId};
use quorate_value::ordered::{decode_component, encode_component, may_lose_bytes, normal_form};
use quorate_value::{CqlType, partition_key, partition_key_components};
use std::cmp::Ordering;
use std::fmt::Display;

/// The clock skew allowed for clients: a write whose timestamp lags the clock by at most this much passes that
/// timestamp on to its view entry.
pub const LAG_MICROS: i64 = 1_000_000;
/// The column id of entry cells. It is the first column of the base's partition key, which every view has and
/// no row stores as a cell.
const ENTRY_COLUMN: ColumnId = ColumnId(0);
/// The maximum size of a clustering key.
const CLUSTERING_BYTES_MAX: usize = 65_535;
/// The byte that terminates the framed clustering of a row.
const ROW_END: u8 = 0x38;

/// The primary key of a row.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowKey {
    /// The partition key's bytes.
    pub key: Bytes,
    /// The framed clustering.
    pub clustering: Bytes,
}

/// A view entry: a reference from one view key to one base row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ViewEntry {
    /// The view.
    pub view: TableId,
    /// The entry's key in the view.
    pub place: RowKey,
    /// The key of the base row.
    pub target: RowKey,
    /// One cell for each distinct TTL.
    cells: Vec<Cell>,
}

/// The result of looking up the base row of a view entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ViewLookup {
    /// The entry is current. Holds the row as the view presents it.
    Row(Entry),
    /// The entry is stale. No write with a timestamp up to this one can make it current again.
    Stale(Option<i64>),
}

/// The mapping between a view and its base table.
#[derive(Debug, Clone, Copy)]
pub struct ViewMapping<'a> {
    table: &'a TableSchema,
    view: &'a View,
    base: &'a TableSchema,
    /// The view key column that is a regular column in the base table, if there is one.
    regular_key_column: Option<ColumnId>,
}

impl<'a> ViewMapping<'a> {
    /// Returns the mapping for a view, or `None` if the table does not exist or is not a view.
    pub fn of(metadata: &'a Metadata, table: TableId) -> Option<Self> {
        let table = metadata.table_by_id(table)?;
        let view = table.view.as_deref()?;
        let base = metadata.table_by_id(view.base)?;
        let mut key = table.partition_key().iter().chain(table.clustering());
        let is_regular = |id| base.column_by_id(id).is_some_and(|of| !of.is_primary_key());
        Some(Self {
            regular_key_column: key.find(|one| is_regular(one.id)).map(|one| one.id),
            table,
            view,
            base,
        })
    }

    /// Returns the view's table schema.
    pub const fn table(&self) -> &'a TableSchema {
        self.table
    }

    /// Returns the view's definition.
    pub const fn view(&self) -> &'a View {
        self.view
    }

    /// Returns the base table.
    pub const fn base(&self) -> &'a TableSchema {
        self.base
    }

    /// Returns the view key column that is a regular column in the base table, if there is one.
    pub(crate) const fn regular_key_column(&self) -> Option<ColumnId> {
        self.regular_key_column
    }

    /// Yields, for each column of the view's partition key, its type if it is a clustering column of the base. Entries
    /// are stored under the normal form of such a column (1.5 for 1.50), because all forms name the same base row.
    pub(crate) fn normalized_key_types(&self) -> impl Iterator<Item = Option<&CqlType>> {
        self.table.partition_key().iter().map(|column| {
            let is_clustering = self
                .base
                .clustering()
                .iter()
                .any(|base| base.id == column.id);
            is_clustering.then_some(&column.cql_type)
        })
    }

    /// Returns the partition key under which the entries for `key` are stored.
    pub(crate) fn stored_key(&self, key: &Bytes) -> Result<Bytes, RequestError> {
        let columns = self.table.partition_key();
        let mut values = partition_key_components(key, columns.len()).map_err(of_value)?;
        for (cql_type, value) in self.normalized_key_types().zip(&mut values) {
            if let Some(cql_type) = cql_type {
                *value = normal_form(cql_type, value);
            }
        }
        let values: Vec<&[u8]> = values.iter().map(|value| &value[..]).collect();
        partition_key(&values).map_err(of_value)
    }

    /// Returns the view entries for the rows of a base mutation. Yields an error for each row whose values are
    /// too long for the view's key.
    pub fn view_entries(
        self,
        written: &'a Mutation,
        now_micros: i64,
    ) -> impl Iterator<Item = Result<ViewEntry, RequestError>> + 'a {
        let is_row = |entry: &&Entry| EntryKind::of_suffix(&entry.suffix) == Some(EntryKind::Row);
        let view_entry = move |entry: &Entry| {
            let target = RowKey {
                key: written.key.clone(),
                clustering: entry.suffix.slice(1..),
            };
            let row = Row::decode_shared(&entry.fragment).map_err(corrupt)?;
            self.view_entry(target, &row, now_micros)
        };
        let rows = written.entries.iter().filter(is_row);
        rows.filter_map(move |entry| view_entry(entry).transpose())
    }

    /// Returns the view entry for a row or a write to a row, or `None` if it maps to no view key.
    pub fn view_entry(
        &self,
        target: RowKey,
        row: &Row,
        now_micros: i64,
    ) -> Result<Option<ViewEntry>, RequestError> {
        let Some(place) = self.place(&target, row)? else {
            return Ok(None);
        };
        let least = now_micros.saturating_sub(LAG_MICROS); // VP2
        let timestamp = self
            .liveness_sources(row)
            .map(|liveness| liveness.timestamp)
            .max();
        let timestamp = timestamp.map_or(least, |newest| newest.max(least));
        debug_assert!(
            now_micros.saturating_sub(timestamp) <= LAG_MICROS,
            "VP2: an entry gets the timestamp {timestamp} at {now_micros}"
        );
        let mut ends = self.liveness_sources(row).map(|liveness| liveness.expiring);
        let last_end = ends.try_fold(0, |last, end| Some(end?.expiry.max(last)));
        let expiring = last_end.map(|expiry| lifetime(timestamp, expiry));
        let ttl = expiring.map_or(0, |expiring| expiring.ttl);
        let value = target.clustering.clone();
        let cell = Cell {
            column: ENTRY_COLUMN,
            path: Some([&target.key[..], &ttl.to_be_bytes()].concat().into()),
            timestamp,
            state: match expiring {
                Some(expiring) => CellState::Expiring(value, expiring),
                None => CellState::Live(value),
            },
        };
        Ok(Some(ViewEntry {
            view: self.table.id,
            place,
            target,
            cells: vec![cell],
        }))
    }

    /// Returns the entries in a reply from the view, in reply order.
    pub fn found(
        &self,
        reply: &DataReply,
        now: NowInSeconds,
    ) -> Result<Vec<ViewEntry>, RequestError> {
        let mut found: Vec<ViewEntry> = Vec::new();
        for partition in &reply.partitions {
            for (clustering, row) in live_rows(partition, now).map_err(corrupt)?.rows {
                let key = partition.key.clone();
                let place = RowKey { key, clustering };
                for cell in row.cells {
                    let target = target_of(&cell).ok_or_else(|| corrupt("invalid view entry"))?;
                    match found.last_mut() {
                        Some(last) if last.place == place && last.target == target => {
                            last.cells.push(cell);
                        }
                        _ => found.push(ViewEntry {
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

    /// Checks a view entry against the reply to a read of only its base row (**VP1**).
    pub fn follow(
        &self,
        view_entry: &ViewEntry,
        reply: &DataReply,
        now: NowInSeconds,
    ) -> Result<ViewLookup, RequestError> {
        let Some(partition) = reply.partitions.first() else {
            return Ok(ViewLookup::Stale(None));
        };
        let live = live_rows(partition, now).map_err(corrupt)?.rows.pop();
        // A row whose values are too long for a key is not in the view.
        let belongs = |row: &Row| {
            let place = self.place(&view_entry.target, row);
            place.is_ok_and(|place| place.as_ref() == Some(&view_entry.place))
        };
        let Some(mut row) = live.map(|(_, row)| row).filter(belongs) else {
            let superseded = self.superseded_until(partition, &view_entry.target.clustering)?;
            return Ok(ViewLookup::Stale(superseded));
        };
        // The row is live, even if only through columns that the view does not select.
        let liveness = self.liveness_sources(&row).next();
        row.liveness = liveness;
        let key_spelling = self.key_spelling(&view_entry.target, &row)?;
        row.cells.retain(|cell| {
            let column = spelling::owner(&cell.as_ref()).map_or(cell.column, |(column, _)| column);
            self.table.column_by_id(column).is_some()
        });
        if let Some(key_spelling) = key_spelling {
            key_spelling.add_to(&mut row, Origin::Copy);
        }
        Ok(ViewLookup::Row(Entry {
            suffix: row_suffix(&view_entry.place.clustering),
            fragment: row.encode(),
        }))
    }

    /// Returns the values of the view's key as the base row shows them, unless the view's key loses nothing.
    fn key_spelling(
        &self,
        target: &RowKey,
        row: &Row,
    ) -> Result<Option<KeySpelling>, RequestError> {
        let spellings = row
            .cells
            .iter()
            .filter(|cell| cell.column == spelling::COLUMN);
        let of_base = spelling::of_key(spellings.map(Cell::as_ref));
        let mut key_spelling: Option<KeySpelling> = None;
        for (id, value) in self.values(target, row)? {
            let wire = of_base
                .and_then(|form| spelling::of_key_column(form, id))
                .unwrap_or(&value);
            if self
                .base
                .column_by_id(id)
                .is_some_and(|column| may_lose_bytes(&column.cql_type, wire))
            {
                key_spelling.get_or_insert_default().push(id, wire);
            }
        }
        Ok(key_spelling)
    }

    /// Returns the timestamps and expiries that keep a row in the view: those of the regular key column's cell
    /// or, if the view has no such column, of all live cells and the row's liveness marker.
    fn liveness_sources<'r>(&'r self, row: &'r Row) -> impl Iterator<Item = Liveness> + 'r {
        let counts = |cell: &&Cell| match self.regular_key_column {
            Some(regular_key_column) => cell.column == regular_key_column,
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
        cells.chain(row.liveness.filter(|_| self.regular_key_column.is_none()))
    }

    /// Returns the view key of a row, or `None` if the row is not in the view.
    fn place(&self, target: &RowKey, row: &Row) -> Result<Option<RowKey>, RequestError> {
        if self.liveness_sources(row).next().is_none() {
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
        let refused = |reason: &dyn Display| {
            let view = self.table.full_name();
            invalid(format!("{reason} in materialized view {view}"))
        };
        let key = match key[..] {
            // No statement can select the empty partition key, but a scan returns its rows.
            [[]] => Bytes::new(),
            _ => partition_key(&key).map_err(|reason| refused(&reason))?,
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

    /// Returns a base row's values for the columns of the view's key.
    fn values(&self, target: &RowKey, row: &Row) -> Result<Vec<(ColumnId, Bytes)>, RequestError> {
        let key = self.base.partition_key();
        let components = partition_key_components(&target.key, key.len()).map_err(of_value)?;
        let mut values: Vec<_> = key.iter().map(|one| one.id).zip(components).collect();
        let mut rest = &target.clustering[..];
        for column in self.base.clustering() {
            if rest == [ROW_END] {
                // A row of a compact table may omit trailing clustering columns.
                break;
            }
            let value = decode_component(&column.cql_type, column.is_descending(), &mut rest);
            values.push((column.id, value.map_err(corrupt)?));
        }
        if let Some(cell) = row
            .cells
            .iter()
            .find(|one| Some(one.column) == self.regular_key_column)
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

    /// Returns the timestamp up to which every write that could add the row to the view is superseded by the
    /// stored data. A row deletion wins a timestamp tie, but a cell may not.
    fn superseded_until(
        &self,
        partition: &PartitionData,
        clustering: &[u8],
    ) -> Result<Option<i64>, RequestError> {
        let mut until = None;
        for entry in &partition.entries {
            let covers_row = match EntryKind::of_suffix(&entry.suffix) {
                Some(EntryKind::Header) => true,
                Some(EntryKind::RangeTombstone) => {
                    let range = split_range_tombstone(&entry.suffix).map_err(corrupt)?;
                    range.contains(clustering)
                }
                Some(EntryKind::Row) => entry.suffix.get(1..) == Some(clustering),
                Some(EntryKind::Static | EntryKind::Change | EntryKind::PaxosState) | None => false,
            };
            if covers_row {
                let row = Row::decode_shared(&entry.fragment).map_err(corrupt)?;
                let cell = row
                    .cells
                    .iter()
                    .find(|one| Some(one.column) == self.regular_key_column);
                until = until
                    .max(row.deletion.map(|deletion| deletion.deleted_at))
                    .max(cell.map(|cell| cell.timestamp.saturating_sub(1)));
            }
        }
        Ok(until)
    }
}

impl ViewEntry {
    /// Returns the approximate size of the entry in a mutation.
    pub fn bytes(&self) -> usize {
        let of_key = |row: &RowKey| row.key.len() + row.clustering.len();
        of_key(&self.place) + of_key(&self.target) + size_of::<Self>()
    }

    /// Returns tombstones for the entry's cells with timestamps up to `until`, each at the cell's own
    /// timestamp (**VP2**). Returns `None` if there is no such cell.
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

/// Groups view entries into mutations, one for each view partition.
pub fn mutations(metadata: &Metadata, mut view_entries: Vec<ViewEntry>) -> Vec<Mutation> {
    view_entries.sort_by(|a, b| (a.view, &a.place).cmp(&(b.view, &b.place)));
    let mut mutations: Vec<Mutation> = Vec::new();
    for view_entry in view_entries {
        let RowKey { key, clustering } = view_entry.place;
        let is_other = |last: &Mutation| last.table != view_entry.view || last.key != key;
        if mutations.last().is_none_or(is_other) {
            mutations.push(Mutation::new(view_entry.view, metadata.epoch, key));
        }
        let row = Row {
            cells: view_entry.cells,
            ..Row::default()
        };
        if let Some(last) = mutations.last_mut() {
            last.insert(row_suffix(&clustering), &row);
        }
    }
    mutations
}

/// Returns the TTL and expiry of an entry that must live until `expiry` (**VP3**). TTLs are rounded up by less
/// than a quarter, so that a row has few distinct ones. Each counts from the entry's timestamp, so that the
/// newer of two entries expires later.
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

fn corrupt(what: impl Display) -> RequestError {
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
        fn view_entry_outlives_its_write_and_the_entries_it_supersedes(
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
