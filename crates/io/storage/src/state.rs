//! The state that the engine's threads share: the database, the table map and the engine's health.
//!
//! `State` looks up, creates and flushes tables. `Health` determines whether writes are accepted.

use crate::corruption::CorruptFiles;
use crate::rocks::Shared;
use crate::signal::Signal;
use crate::table::Table;
use crate::truncation::Truncations;
use crate::{Counts, EngineConfig, error, rocks};
use quorate_commitlog::LogPosition;
use quorate_engine::{DiskAdmission, EngineError};
use quorate_types::TableId;
use quorate_types::sync::{IgnorePoison, lock};
use rocksdb::{DB, FlushOptions};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, RwLock};
use std::time::Instant;
use tokio::sync::SetOnce;

/// The maximum size of a write or read reply while memory is low.
const SMALL_BYTES_MAX: usize = 16 << 10;

/// One per engine, shared by its threads.
pub(crate) struct State {
    pub(crate) config: EngineConfig,
    pub(crate) db: DB,
    pub(crate) shared: Shared,
    pub(crate) tables: RwLock<BTreeMap<TableId, Arc<Table>>>,
    pub(crate) truncations: Truncations,
    pub(crate) health: Arc<Health>,
    pub(crate) log: LogState,
    pub(crate) counts: Arc<Counts>,
    /// One sweep at a time.
    pub(crate) sweep_lock: Mutex<()>,
    /// For the thread that builds and cleans indexes.
    pub(crate) indexer: Signal,
    /// The engine's incarnation, a random number: see [`quorate_engine::WriteMark`].
    pub(crate) incarnation: u64,
    /// See [`quorate_engine::Engine::limit_expiry`].
    pub(crate) expiry_limit_secs: AtomicU32,
}

/// The commit log's progress, which commit batches publish for other threads.
#[derive(Debug, Default)]
pub(crate) struct LogState {
    /// Bytes of the segments' files.
    pub(crate) bytes: AtomicU64,
    /// The oldest segment.
    pub(crate) oldest_segment: AtomicU64,
    /// See [`quorate_engine::Engine::log_position`].
    pub(crate) acknowledged: AtomicU64,
    /// Commit batches completed since the start.
    pub(crate) batches: AtomicU64,
    end: Mutex<Option<LogPosition>>,
    sync_began: Mutex<Option<Instant>>,
}

/// The conditions that determine whether writes are accepted.
#[derive(Debug, Default)]
pub(crate) struct Health {
    poisoned: SetOnce<String>,
    pub(crate) corrupt_files: CorruptFiles,
    closing: AtomicBool,
    stopped: AtomicBool,
    /// Whether RocksDB ran out of disk space. Resuming it is attempted periodically.
    pub(crate) disk_full: AtomicBool,
    /// The number of write classes that are rejected for lack of disk space.
    rejected_write_classes: AtomicU8,
    /// Whether the process is near its memory limit.
    pub(crate) memory_short: AtomicBool,
    /// Whether memory is low and the memtables also exceed their budget.
    pub(crate) memtables_full: AtomicBool,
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
        if let Some(indexes) = table.indexes() {
            table.set_indexes(Arc::new(indexes.emptied()));
            self.indexer.request();
        }
        table.replace_family(|| {
            self.db
                .drop_cf(&table.family)
                .map_err(|error| error::rocksdb("drop column family", &error))?;
            self.create_family(table)
        })
    }

    /// Writes a table's memtables to files and waits for it. A dropped table has none.
    pub(crate) fn flush(&self, table: &Table) -> Result<(), EngineError> {
        let Some(family) = table.handle(&self.db) else {
            return Ok(());
        };
        let mut options = FlushOptions::default();
        options.set_wait(true);
        // With little disk space, the compactions that the flush would wait for may never run.
        options.set_allow_write_stall(self.health.room() < DiskAdmission::Everything);
        match self.db.flush_cf_opt(&family, &options) {
            Err(error) if !table.is_dropped() => Err(self.health.rocksdb_failed("flush", &error)),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Returns the log position that the files of a table reach, or `None` if there are none or it is corrupt.
    pub(crate) fn durable_position(
        &self,
        table: &Table,
    ) -> Result<Option<LogPosition>, EngineError> {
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

    pub(crate) fn set_end(&self, end: LogPosition) {
        *lock(&self.end) = Some(end);
    }

    /// Returns the position before which all records have been applied.
    pub(crate) fn applied_to(&self) -> LogPosition {
        let end = *lock(&self.end);
        end.unwrap_or(LogPosition::START)
    }
}

impl Health {
    /// Checks that the engine currently accepts writes.
    pub(crate) fn check_writable(&self) -> Result<(), EngineError> {
        self.check_not_poisoned()?;
        if self.closing.load(Relaxed) {
            return Err(EngineError::Closed);
        }
        if self.disk_full.load(Relaxed) {
            return Err(EngineError::DiskFull(
                "memtables cannot be flushed".to_owned(),
            ));
        }
        if self.memtables_full.load(Relaxed) {
            return Err(EngineError::Overloaded(
                "too many memtables are waiting to be flushed",
            ));
        }
        self.room().check(DiskAdmission::Deletions)
    }

    /// Rejects large requests while memory is low. This also covers requests from peers, whose clients this node's
    /// admission control does not count.
    pub(crate) fn check_memory(&self, bytes: impl FnOnce() -> usize) -> Result<(), EngineError> {
        if self.memory_short.load(Relaxed) && bytes() > SMALL_BYTES_MAX {
            return Err(EngineError::Overloaded("the node is low on memory"));
        }
        Ok(())
    }

    /// Returns the admission level that the disk space monitor has set.
    pub(crate) fn room(&self) -> DiskAdmission {
        match self.rejected_write_classes.load(Relaxed) {
            0 => DiskAdmission::Everything,
            1 => DiskAdmission::Repairs,
            2 => DiskAdmission::Deletions,
            _ => DiskAdmission::Nothing,
        }
    }

    pub(crate) fn set_admission(&self, room: DiskAdmission) {
        self.rejected_write_classes
            .store(DiskAdmission::Everything as u8 - room as u8, Relaxed);
    }

    /// Checks that no failure has left the state on disk unknown.
    pub(crate) fn check_not_poisoned(&self) -> Result<(), EngineError> {
        match self.poisoned.get() {
            Some(reason) => Err(EngineError::Poisoned(reason.clone())),
            None => Ok(()),
        }
    }

    /// Returns the error for an accepted write that was dropped without a result.
    pub(crate) fn dropped_write_error(&self) -> EngineError {
        match self.poisoned.get() {
            Some(reason) => EngineError::Poisoned(reason.clone()),
            None => EngineError::Closed,
        }
    }

    /// Waits until the engine is poisoned, and returns the reason.
    pub(crate) async fn poisoned(&self) -> String {
        self.poisoned.wait().await.clone()
    }

    pub(crate) fn poison(&self, error: &EngineError) {
        let reason = match error {
            EngineError::Poisoned(reason) => reason.clone(),
            other => other.to_string(),
        };
        if self.poisoned.set(reason).is_ok() {
            tracing::error!("{}", self.dropped_write_error());
        }
    }

    /// Rejects writes from now on. Returns whether this is the first call.
    pub(crate) fn start_closing(&self) -> bool {
        !self.closing.swap(true, Relaxed)
    }

    /// Records that the commit log accepts no more items.
    pub(crate) fn mark_stopped(&self) {
        self.closing.store(true, Relaxed);
        self.stopped.store(true, Relaxed);
    }

    /// Checks that the commit log still accepts items.
    pub(crate) fn check_running(&self) -> Result<(), EngineError> {
        self.check_not_poisoned()?;
        if self.stopped.load(Relaxed) {
            return Err(EngineError::Closed);
        }
        Ok(())
    }

    /// Handles a failed RocksDB write. A full disk is recoverable; any other error poisons the engine.
    pub(crate) fn rocksdb_failed(&self, action: &str, error: &rocksdb::Error) -> EngineError {
        let error = error::rocksdb(action, error);
        if matches!(error, EngineError::DiskFull(_)) {
            if !self.disk_full.swap(true, Relaxed) {
                tracing::error!(%error, "the disk is full: rejecting writes until space is freed");
            }
            return error;
        }
        self.poison(&error);
        error
    }
}
