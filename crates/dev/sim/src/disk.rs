//! The durable state of a simulated node: merged rows, hints, truncations and small files. Everything here
//! survives a crash. The volatile state is in [`crate::engine`].
//!
//! The commit log is not modelled byte by byte. A synced write is applied directly to the tables, as a replay
//! would do. A separate copy holds the flushed data, which is all that remains if the log is lost.

mod exports;
mod held_log;
mod journals;
mod outboxes;

use crate::bugs::InjectedBug;
use bytes::Bytes;
use quorate_cluster::TableSchema;
use quorate_data::Mutation;
use quorate_data::memory::MemoryTable;
use quorate_engine::{EngineError, Hint};
use quorate_types::{Epoch, HostId, TableId, TokenRange};
use std::collections::BTreeMap;

/// One node's disk.
#[derive(Debug, Clone, Default)]
pub struct Disk {
    pub(crate) tables: BTreeMap<TableId, MemoryTable>,
    /// The flushed data of each table, which survives the loss of the commit log.
    flushed: BTreeMap<TableId, MemoryTable>,
    /// The epoch of each table's last truncation.
    pub(crate) truncated: BTreeMap<TableId, Epoch>,
    pub(crate) injected: Option<InjectedBug>,
    pub(crate) hints: BTreeMap<HostId, HintQueue>,
    pub(crate) blobs: BTreeMap<String, Bytes>,
    /// The number of writes in the commit log, including those that have been trimmed.
    pub(crate) log_position: u64,
    /// Whether the commit log was lost and has not been repaired since.
    pub(crate) has_lost_log: bool,
    /// The unreadable range of each table that has a corrupt file.
    pub(crate) corrupt: BTreeMap<TableId, TokenRange>,
    /// Whether the node has yet to read a corrupt block.
    pub(crate) is_corruption_latent: bool,
    /// Whether a corrupt file costs its whole table, although most of that is readable.
    pub(crate) loses_whole_tables: bool,
    exports: exports::Exports,
    pub(crate) held_log: held_log::HeldLog,
    pub(crate) journals: journals::Journals,
}

/// The hints for one target, by sequence number.
#[derive(Debug, Clone, Default)]
pub(crate) struct HintQueue {
    pub(crate) last_number: u64,
    pub(crate) hints: BTreeMap<u64, Hint>,
}

impl Disk {
    /// Merges a mutation into its table.
    pub(crate) fn apply(&mut self, mutation: &Mutation) -> Result<(), EngineError> {
        let id = mutation.table;
        let table = self.tables.get_mut(&id);
        let table = table.ok_or(EngineError::UnknownTable(id))?;
        if self.truncated.get(&id) > Some(&mutation.epoch)
            && self.injected != Some(InjectedBug::TakeOldPlans)
        {
            return Err(EngineError::Stale(id));
        }
        table.apply(mutation);
        table.outboxes.apply(mutation);
        if self.injected == Some(InjectedBug::ReleaseByTime) {
            outboxes::release_by_time(table, mutation);
        }
        self.journals.note(mutation);
        self.log_position += 1;
        Ok(())
    }

    /// Creates the table if it is missing, and durably empties it if the schema has a newer truncation.
    pub(crate) fn follow(&mut self, schema: &TableSchema) {
        let table = self.tables.entry(schema.id).or_default();
        if schema.truncated > self.truncated.get(&schema.id).copied().unwrap_or_default() {
            *table = MemoryTable::default();
            self.flushed.remove(&schema.id);
            self.journals.end(schema.id);
            self.corrupt.remove(&schema.id);
            self.truncated.insert(schema.id, schema.truncated);
        }
    }

    /// Fails as RocksDB does if a range touches a corrupt block.
    pub(crate) fn check_readable(
        &mut self,
        id: TableId,
        range: TokenRange,
    ) -> Result<(), EngineError> {
        match self
            .corrupt
            .get(&id)
            .and_then(|corrupt| corrupt.intersection(range))
        {
            Some(_) => {
                self.is_corruption_latent = false;
                Err(EngineError::Corrupt {
                    table: id,
                    key: Bytes::new(),
                    what: "Corruption: block checksum mismatch".to_owned(),
                    is_file: true,
                })
            }
            None => Ok(()),
        }
    }

    /// Durably deletes the rows of the given ranges.
    pub(crate) fn clear(&mut self, id: TableId, ranges: &[TokenRange]) {
        self.journals.invalidate(id, ranges);
        if self.injected == Some(InjectedBug::CleanupEmptiesOutbox) {
            self.drop_outboxes(id);
        }
        let tables = [self.tables.get_mut(&id), self.flushed.get_mut(&id)];
        for table in tables.into_iter().flatten() {
            for range in ranges {
                table.clear(*range);
            }
        }
    }

    /// Flushes one table, or all tables for `None`.
    pub(crate) fn flush(&mut self, table: Option<TableId>) {
        let tables = self.tables.iter();
        let wanted = tables.filter(|(id, _)| table.is_none_or(|table| table == **id));
        self.flushed
            .extend(wanted.map(|(id, table)| (*id, table.clone())));
    }

    /// Discards the commit log and all unflushed data. Returns true if any data was lost.
    pub(crate) fn lose_log(&mut self) -> bool {
        (self.log_position, self.has_lost_log) = (0, true);
        self.held_log.lose();
        self.journals.end_all();
        let before = self.tables.clone();
        for (id, table) in &mut self.tables {
            *table = self.flushed.get(id).cloned().unwrap_or_default();
        }
        self.tables != before
    }

    pub(crate) fn store_hint(&mut self, target: HostId, hint: Hint) {
        let queue = self.hints.entry(target).or_default();
        queue.last_number += 1;
        queue.hints.insert(queue.last_number, hint);
    }

    /// Returns true if this disk stores the given hint for `target`.
    pub(crate) fn keeps_hint(&self, target: HostId, wanted: &Hint) -> bool {
        let queue = self.hints.get(&target);
        queue.is_some_and(|queue| queue.hints.values().any(|hint| hint == wanted))
    }

    pub(crate) fn delete_hints(&mut self, target: HostId, up_to: u64) {
        if let Some(queue) = self.hints.get_mut(&target) {
            queue.hints = queue.hints.split_off(&(up_to + 1));
        }
    }
}
