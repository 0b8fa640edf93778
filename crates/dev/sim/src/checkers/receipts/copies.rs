//! The ground truth of the receipt checker: the versions that each node holds, and those that it has ever stored.
//!
//! A replica may acknowledge a write and drop it before the client is answered, for example because its range has
//! moved. Claims about acknowledgements are therefore checked against everything that a node has ever stored.

use super::node_name;
use crate::checkers::full_scan;
use crate::checkers::lww::{State, Version};
use crate::disk::Disk;
use crate::history::{Register, integer};
use crate::plan::{COLUMNS, NodeIndex};
use bytes::Bytes;
use quorate_cluster::{ColumnKind, TableSchema};
use quorate_data::key::split_range_tombstone;
use quorate_data::memory::MemoryTable;
use quorate_data::{
    CellState, ColumnId, EntryKind, Mutation, ReadCommand, ReadTarget, Row, partition,
};
use quorate_types::sync::lock;
use quorate_types::{HostId, TableId, Token};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A table whose receipts are checked. Its keys are the integers `pk` and, optionally, `ck`.
struct Table {
    id: TableId,
    has_bigint_key: bool,
    /// Whether rows are in descending order, or `None` without a clustering column.
    descending: Option<bool>,
    /// The columns of [`COLUMNS`]. Without them, the contents of the table are not followed.
    columns: Option<Vec<ColumnId>>,
}

/// The place of a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    /// The node's tables as they are now.
    Disk,
    /// All mutations that the node has ever stored.
    Stored,
    /// All hints that were ever stored for the node.
    Hinted,
}

/// The copies of all nodes.
#[derive(Default)]
pub(crate) struct Copies {
    tables: BTreeMap<usize, Table>,
    disks: BTreeMap<NodeIndex, (HostId, Arc<Mutex<Disk>>)>,
    merged: BTreeMap<TableId, BTreeMap<(Source, HostId), MemoryTable>>,
    /// The time at which each node last stored a mutation of each partition.
    last_stored: BTreeMap<(TableId, Token), BTreeMap<HostId, u64>>,
    /// The timestamp of each value that has reached a table or a hint.
    values: BTreeMap<(TableId, i64), i64>,
}

/// The versions of one cell on all nodes.
#[derive(Default)]
pub(super) struct CellCopies(pub(super) Vec<(Source, HostId, Version)>);

impl CellCopies {
    /// Returns the nodes that have at least `version` in one of `sources`.
    pub(super) fn holders(&self, version: Version, sources: &[Source]) -> Vec<HostId> {
        let mut hosts = Vec::new();
        for (source, host, held) in &self.0 {
            if *held >= version && sources.contains(source) && !hosts.contains(host) {
                hosts.push(*host);
            }
        }
        hosts
    }
}

impl fmt::Display for CellCopies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("\n    copies:")?;
        for (source, host, Version { timestamp, state }) in &self.0 {
            write!(f, " {source:?} {} {state:?}@{timestamp};", node_name(*host))?;
        }
        Ok(())
    }
}

impl Copies {
    /// Follows a table, which cells name by `index`.
    pub(crate) fn watch(&mut self, index: usize, schema: &TableSchema) {
        let key = schema.column("pk");
        let columns = COLUMNS
            .iter()
            .map(|name| schema.column(name).map(|column| column.id));
        let table = Table {
            id: schema.id,
            has_bigint_key: key.is_some_and(|key| key.cql_type.to_string() == "bigint"),
            descending: schema.column("ck").map(|column| {
                matches!(
                    column.kind,
                    ColumnKind::Clustering {
                        descending: true,
                        ..
                    }
                )
            }),
            columns: columns.collect(),
        };
        if table.columns.is_some() {
            self.merged.entry(table.id).or_default();
        }
        self.tables.insert(index, table);
    }

    /// Records the disk with which a node starts.
    pub(crate) fn attach(&mut self, index: NodeIndex, host: HostId, disk: Arc<Mutex<Disk>>) {
        self.disks.insert(index, (host, disk));
    }

    /// Records that a node has stored a mutation.
    pub(crate) fn note_stored(&mut self, host: HostId, mutation: &Mutation, now: u64) {
        let partition = (mutation.table, mutation.token());
        self.last_stored
            .entry(partition)
            .or_default()
            .insert(host, now);
        self.merge((Source::Stored, host), mutation);
    }

    /// Records that a hint for `target` has been stored.
    pub(crate) fn note_hint(&mut self, target: HostId, mutation: &Mutation) {
        self.merge((Source::Hinted, target), mutation);
    }

    fn merge(&mut self, place: (Source, HostId), mutation: &Mutation) {
        let Some(copies) = self.merged.get_mut(&mutation.table) else {
            return;
        };
        copies.entry(place).or_default().apply(mutation);
        let entries = mutation.entries.iter();
        let rows =
            entries.filter(|entry| EntryKind::of_suffix(&entry.suffix) == Some(EntryKind::Row));
        for cell in rows
            .filter_map(|entry| Row::decode_shared(&entry.fragment).ok())
            .flat_map(|row| row.cells)
        {
            if let State::Value(value) = state_of(&cell.state) {
                self.values.insert((mutation.table, value), cell.timestamp);
            }
        }
    }

    /// Returns the table and the token of a cell.
    pub(crate) fn locate(&self, cell: Register) -> Option<(TableId, Token)> {
        let table = self.tables.get(&cell.table)?;
        Some((table.id, Token::of_key(&table.key(cell.partition))))
    }

    /// Returns whether a cell holds values that replace each other, unlike a counter.
    pub(super) fn has_versions(&self, cell: Register) -> bool {
        self.tables
            .get(&cell.table)
            .is_some_and(|table| table.columns.is_some())
    }

    /// Returns all nodes that have started.
    pub(super) fn hosts(&self) -> impl Iterator<Item = HostId> {
        self.disks.values().map(|(host, _)| *host)
    }

    /// Returns whether any node has a corrupt file.
    pub(super) fn has_corruption(&self) -> bool {
        self.disks
            .values()
            .any(|(_, disk)| !lock(disk).corrupt.is_empty())
    }

    /// Returns the timestamp with which a value was stored, or `None` if it has reached no table and no hint.
    pub(super) fn timestamp_of(&self, cell: Register, value: i64) -> Option<i64> {
        self.values
            .get(&(self.tables.get(&cell.table)?.id, value))
            .copied()
    }

    /// Returns the nodes that have stored any mutation of a cell's partition since a time.
    pub(super) fn stored_since(&self, cell: Register, since: u64) -> Vec<HostId> {
        let times = self
            .locate(cell)
            .and_then(|partition| self.last_stored.get(&partition));
        let recent = times.into_iter().flatten().filter(|(_, at)| **at >= since);
        recent.map(|(host, _)| *host).collect()
    }

    /// Returns the versions that one node's disk has of some cells of one partition.
    pub(super) fn on_disk(&self, node: NodeIndex, cells: &[Register]) -> Vec<Option<Version>> {
        let read = || {
            let table = self.tables.get(&cells.first()?.table)?;
            let disk = lock(&self.disks.get(&node)?.1);
            Some(table.versions(disk.tables.get(&table.id)?, cells))
        };
        read().unwrap_or_else(|| vec![None; cells.len()])
    }

    /// Returns all copies of each cell.
    pub(super) fn of(&self, cells: &[Register]) -> Vec<CellCopies> {
        cells
            .chunk_by(is_same_partition)
            .flat_map(|cells| self.of_partition(cells))
            .collect()
    }

    fn of_partition(&self, cells: &[Register]) -> Vec<CellCopies> {
        let mut all: Vec<CellCopies> = cells.iter().map(|_| CellCopies::default()).collect();
        let mut add = |source: Source, host: HostId, versions: Vec<Option<Version>>| {
            for (copies, version) in all.iter_mut().zip(versions) {
                copies
                    .0
                    .extend(version.map(|version| (source, host, version)));
            }
        };
        if let Some(table) = cells.first().and_then(|cell| self.tables.get(&cell.table))
            && let Some(merged) = self.merged.get(&table.id)
        {
            for (node, (host, _)) in &self.disks {
                add(Source::Disk, *host, self.on_disk(*node, cells));
            }
            for ((source, host), data) in merged {
                add(*source, *host, table.versions(data, cells));
            }
        }
        all
    }
}

pub(super) const fn is_same_partition(one: &Register, other: &Register) -> bool {
    one.table == other.table && one.partition == other.partition
}

impl Table {
    fn key(&self, partition: i64) -> Bytes {
        if self.has_bigint_key {
            Bytes::copy_from_slice(&partition.to_be_bytes())
        } else {
            Bytes::copy_from_slice(&(partition as i32).to_be_bytes())
        }
    }

    /// Returns a framed clustering key, as in `docs/formats/storage-key.md`.
    fn clustering(&self, row: i64) -> Vec<u8> {
        let Some(descending) = self.descending else {
            return vec![0x38];
        };
        let sorted = (row as u32) ^ if descending { 0x7fff_ffff } else { 0x8000_0000 };
        [0x40]
            .into_iter()
            .chain(sorted.to_be_bytes())
            .chain([0x38])
            .collect()
    }

    /// Returns the winning version of some cells of one partition, taking every kind of tombstone into account.
    fn versions(&self, data: &MemoryTable, cells: &[Register]) -> Vec<Option<Version>> {
        let command = ReadCommand {
            target: ReadTarget::Partition(self.key(cells.first().map_or(0, |cell| cell.partition))),
            ..full_scan(self.id, 0, Duration::ZERO)
        };
        let partitions = partition::read(data, &command)
            .unwrap_or_default()
            .partitions;
        let rows: Vec<(Bytes, Row)> = partitions
            .into_iter()
            .flat_map(|partition| partition.entries)
            .filter_map(|entry| Some((entry.suffix, Row::decode_shared(&entry.fragment).ok()?)))
            .collect();
        cells
            .iter()
            .map(|cell| self.version(&rows, *cell))
            .collect()
    }

    fn version(&self, rows: &[(Bytes, Row)], cell: Register) -> Option<Version> {
        let column = *self.columns.as_ref()?.get(cell.column)?;
        let clustering = self.clustering(cell.row);
        let covering = rows
            .iter()
            .filter(|(suffix, _)| match EntryKind::of_suffix(suffix) {
                Some(EntryKind::Header) => true,
                Some(EntryKind::RangeTombstone) => {
                    split_range_tombstone(suffix).is_ok_and(|slice| slice.contains(&clustering))
                }
                Some(EntryKind::Row) => suffix.get(1..) == Some(clustering.as_slice()),
                _ => false,
            });
        let versions = covering.filter_map(|(_, row)| {
            let deleted = row.deletion.map(|deletion| Version {
                timestamp: deletion.deleted_at,
                state: State::Deleted,
            });
            let written = row.cells.iter().find(|one| one.column == column);
            deleted.max(written.map(|one| Version {
                timestamp: one.timestamp,
                state: state_of(&one.state),
            }))
        });
        versions.max()
    }
}

fn state_of(state: &CellState) -> State {
    match state {
        CellState::Live(value) | CellState::Expiring(value, _) => {
            State::Value(integer(value).unwrap_or_default())
        }
        CellState::Tombstone { .. } => State::Deleted,
    }
}
