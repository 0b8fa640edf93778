//! A commit log that is synced periodically, so that a power failure loses acknowledged writes.
//!
//! Only the tuned and feed tables lose writes, because the checkers of the other tables assume that an
//! acknowledged write is durable.

use super::write_queues::Effect;
use crate::disk::Disk;
use crate::history::feeds::FeedTable;
use crate::workload::tuned::KEYSPACE;
use quorate_cluster::TableSchema;
use quorate_data::memory::MemoryTable;
use quorate_types::TableId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The time after which a write is synced.
const PERIOD_MICROS: u64 = 2_000_000;

pub(crate) fn loses_unsynced_writes(table: &TableSchema) -> bool {
    table.keyspace == KEYSPACE
        || table.keyspace == "ks" && table.name.starts_with(FeedTable::PREFIX)
}

/// The writes that have not been synced yet.
#[derive(Default)]
pub(super) struct PeriodicSync {
    tables: Vec<TableId>,
    /// The contents of the changed tables at the last sync.
    synced: BTreeMap<TableId, MemoryTable>,
    next_sync: u64,
}

impl PeriodicSync {
    pub(super) fn set_tables(&mut self, tables: &[Arc<TableSchema>]) {
        let affected = tables.iter().filter(|table| loses_unsynced_writes(table));
        self.tables = affected.map(|table| table.id).collect();
    }

    /// Must be called before each change that goes through the log.
    pub(super) fn before(&mut self, effect: &Effect, disk: &Disk, now: u64) {
        if self.synced.is_empty() || now >= self.next_sync {
            self.synced.clear();
            self.next_sync = now + PERIOD_MICROS;
        }
        match effect {
            Effect::Write(mutation) if !self.tables.contains(&mutation.table) => {}
            Effect::Write(mutation) if !mutation.must_sync() => {
                if let Some(table) = disk.tables.get(&mutation.table) {
                    self.synced
                        .entry(mutation.table)
                        .or_insert_with(|| table.clone());
                }
            }
            // Paxos state, flushes and the like are synced in every mode.
            _ => self.sync(),
        }
    }

    /// Makes all earlier writes durable.
    pub(super) fn sync(&mut self) {
        self.synced.clear();
    }

    /// Undoes the unsynced writes, and returns whether there were any.
    pub(super) fn lose_power(&mut self, disk: &mut Disk, now: u64) -> bool {
        let loses = now < self.next_sync && !self.synced.is_empty();
        if loses {
            disk.tables.append(&mut self.synced);
        }
        loses
    }
}
