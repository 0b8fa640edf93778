//! The state that the engine's threads share: the database, the table map and the engine's health.
//!
//! `State` looks up, creates and flushes tables.

use crate::health::Health;
use crate::journal_state::Journals;
use crate::log_hold_state::LogHold;
use crate::outbox_state::Allowance;
use crate::replay_floor_file::ReplayFloors;
use crate::rocks::Shared;
use crate::signal::Signal;
use crate::skip_memory::SkipMemory;
use crate::snapshot_catalog::Catalog;
use crate::table::Table;
use crate::truncation_file::Truncations;
use crate::work_queue::Backlog;
use crate::{Counts, EngineConfig, error, rocks};
use quorate_commitlog::LogPosition;
use quorate_engine::{DiskAdmission, EngineError};
use quorate_types::TableId;
use quorate_types::sync::{IgnorePoison, lock};
use rocksdb::{DB, FlushOptions};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, RwLock};
use std::time::{Duration, Instant};

/// One per engine, shared by its threads.
pub(crate) struct State {
    pub(crate) config: EngineConfig,
    pub(crate) db: DB,
    pub(crate) shared: Shared,
    pub(crate) tables: RwLock<BTreeMap<TableId, Arc<Table>>>,
    /// The dropped tables whose column families have not been deleted yet.
    pub(crate) dropped: Mutex<BTreeSet<TableId>>,
    pub(crate) truncations: Truncations,
    pub(crate) replay_floors: ReplayFloors,
    pub(crate) snapshots: Catalog,
    pub(crate) health: Arc<Health>,
    pub(crate) log: LogState,
    pub(crate) log_hold: LogHold,
    pub(crate) journals: Arc<Journals>,
    pub(crate) outbox_allowance: Allowance,
    pub(crate) counts: Arc<Counts>,
    /// One sweep at a time.
    pub(crate) sweep_lock: Mutex<()>,
    /// For the thread that builds and cleans indexes.
    pub(crate) indexer: Signal,
    pub(crate) stepwise: Stepwise,
    pub(crate) backlog: Backlog,
    pub(crate) skip_memory: SkipMemory,
    /// The engine's incarnation, a random number: see [`quorate_engine::WriteMark`].
    pub(crate) incarnation: u64,
    /// See [`quorate_engine::Maintenance::limit_expiry`].
    pub(crate) expiry_limit_secs: AtomicU32,
}

/// The commit log's progress, which commit batches publish for other threads.
#[derive(Debug, Default)]
pub(crate) struct LogState {
    /// Bytes of the segments' files.
    pub(crate) bytes: AtomicU64,
    /// The oldest segment.
    pub(crate) oldest_segment: AtomicU64,
    /// See [`quorate_engine::Health::log_position`].
    pub(crate) acknowledged: AtomicU64,
    /// Commit batches completed since the start.
    pub(crate) batches: AtomicU64,
    /// Whether the apply thread has a batch. The next batch then waits outside the queue.
    pub(crate) is_pipelining: AtomicBool,

    sync_began: Mutex<Option<Instant>>,
}

impl State {
    /// Returns a table that is in the schema.
    pub(crate) fn table(&self, id: TableId) -> Result<Arc<Table>, EngineError> {
        self.stored_table(id)
            .filter(|table| table.is_known())
            .ok_or(EngineError::UnknownTable(id))
    }

    /// Returns a stored table, even if it is not in the schema.
    pub(crate) fn stored_table(&self, id: TableId) -> Option<Arc<Table>> {
        self.tables.read().ignore_poison().get(&id).cloned()
    }

    pub(crate) fn all_tables(&self) -> Vec<Arc<Table>> {
        self.tables
            .read()
            .ignore_poison()
            .values()
            .cloned()
            .collect()
    }

    pub(crate) fn insert_table(&self, table: Table) -> Arc<Table> {
        let table = Arc::new(table);
        self.tables
            .write()
            .ignore_poison()
            .insert(table.id, Arc::clone(&table));
        table
    }

    /// Makes the column family of a table.
    pub(crate) fn create_family(&self, table: &Table) -> Result<(), EngineError> {
        let schema = table.schema();
        let options = self.shared.family_options(schema.as_deref());
        self.db
            .create_cf(&table.family, &options)
            .map_err(|error| error::rocksdb("create column family", &error))
    }

    /// Empties a table by replacing its column family. Must run on the writer thread, or before that starts. Reads in
    /// progress still see the old contents.
    pub(crate) fn replace_family(&self, table: &Table) -> Result<(), EngineError> {
        // Dropping and creating each rewrite the options of all tables.
        let is_blank = self.is_blank(table);
        if let Some(indexes) = table.indexes() {
            table.set_indexes(Arc::new(indexes.emptied()));
            self.indexer.request();
        }
        table.replace_family(None, || {
            if is_blank {
                return Ok(());
            }
            self.db
                .drop_cf(&table.family)
                .map_err(|error| error::rocksdb("drop column family", &error))?;
            self.create_family(table)
        })
    }

    /// Returns whether a table certainly has no keys at all.
    pub(crate) fn is_blank(&self, table: &Table) -> bool {
        // Follow the order in which rows move, so that a concurrent flush cannot hide them.
        let names = [
            "rocksdb.num-entries-active-mem-table",
            "rocksdb.num-entries-imm-mem-tables",
            "rocksdb.live-sst-files-size",
        ];
        table.handle(&self.db).is_some_and(|family| {
            names
                .into_iter()
                .all(|name| self.db.property_int_value_cf(&family, name) == Ok(Some(0)))
        })
    }

    /// Writes a table's memtables to files and waits for it. A dropped table has none.
    pub(crate) fn flush(&self, table: &Table) -> Result<(), EngineError> {
        let generation = table.generation();
        let Some(family) = table.handle(&self.db) else {
            return Ok(());
        };
        let mut options = FlushOptions::default();
        options.set_wait(true);
        // With little disk space, the compactions that the flush would wait for may never run. A shutdown has no
        // time for them.
        options.set_allow_write_stall(
            self.health.disk_admission() < DiskAdmission::Everything || self.health.is_closing(),
        );
        // Getting the handle waits for a concurrent truncation, which makes the flush fail but also unnecessary.
        let is_same = || table.handle(&self.db).is_some() && table.generation() == generation;
        match self.db.flush_cf_opt(&family, &options) {
            Err(error) if !table.is_dropped() && is_same() => {
                // Stopping the engine cancels flushes.
                self.health.check_running()?;
                Err(self.health.rocksdb_failed("flush", &error))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    pub(crate) fn has_unreadable_position(&self, table: &Table) -> bool {
        let family = table.handle(&self.db);
        family.is_some_and(|family| rocks::durable_position(&self.db, &family).is_err())
    }

    /// Returns the log position that the files of a table reach, or `None` if there are none or it is corrupt.
    pub(crate) fn durable_position(
        &self,
        table: &Table,
    ) -> Result<Option<LogPosition>, EngineError> {
        Ok(self.durable_positions(table)?.map(|durable| durable.rows))
    }

    /// Like [`Self::durable_position`], with the position of the outboxes.
    pub(crate) fn durable_positions(
        &self,
        table: &Table,
    ) -> Result<Option<rocks::DurablePosition>, EngineError> {
        let Some(family) = table.handle(&self.db) else {
            return Ok(None);
        };
        match rocks::durable_position(&self.db, &family) {
            Err(error) if self.health.corrupt_files.report(error.as_ref()) => Ok(None),
            position => position.map_err(|error| error::rocksdb("read", &error)),
        }
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("State")
            .field("directory", &self.config.directory)
            .field("health", &self.health)
            .field("log", &self.log)
            .finish_non_exhaustive()
    }
}

impl LogState {
    /// Locks the start time of the sync that is in progress, if any.
    pub(crate) fn sync_began(&self) -> MutexGuard<'_, Option<Instant>> {
        lock(&self.sync_began)
    }
}

/// The interval between attempts to resume RocksDB.
pub(crate) const RESUME_PERIOD: Duration = Duration::from_secs(1);

/// Tries to resume RocksDB if it has stopped for lack of disk space.
pub(crate) fn resume_after_full_disk(state: &State) {
    if state.health.disk_full.load(Relaxed) && state.db.resume().is_ok() {
        state.health.disk_full.store(false, Relaxed);
        tracing::info!("memtables can be flushed again");
    }
}

/// The state of stepwise compaction.
#[derive(Debug, Default)]
pub(crate) struct Stepwise {
    /// Wakes the thread while disk space is short.
    pub(crate) signal: Signal,
    /// Held during a step, because each counts on the free space.
    pub(crate) running: Mutex<()>,
}
