//! The engine's health: the failures and shortages that determine whether writes are accepted.

use crate::ownership::has_name;
use crate::{encrypted_env, error};
use quorate_encryption::NodeKey;
use quorate_engine::{DiskAdmission, EngineError, FLUSHES_BEHIND, MEMORY_LOW};
use quorate_types::TableId;
use quorate_types::sync::lock;
use rust_librocksdb_sys::file_keys::FileKeys;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU8};
use std::sync::{Mutex, OnceLock};
use tokio::sync::SetOnce;

/// The maximum size of a write or read reply while memory is low.
const SMALL_BYTES_MAX: usize = 16 << 10;

/// The conditions that determine whether writes are accepted.
#[derive(Debug, Default)]
pub(crate) struct Health {
    poisoned: SetOnce<String>,
    pub(crate) corrupt_files: CorruptFiles,
    /// The error of the last failed compaction of each table.
    pub(crate) compaction_failures: Mutex<BTreeMap<TableId, EngineError>>,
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
    /// Whether any table may use only a share of the commit log's queue.
    pub(crate) has_limited_tables: AtomicBool,
}

impl Health {
    /// Checks that the engine currently accepts writes.
    pub(crate) fn check_writable(&self) -> Result<(), EngineError> {
        self.check_not_poisoned()?;
        if self.is_closing() {
            return Err(EngineError::Closed);
        }
        if self.disk_full.load(Relaxed) {
            return Err(EngineError::DiskFull(
                "memtables cannot be flushed".to_owned(),
            ));
        }
        if self.memtables_full.load(Relaxed) {
            return Err(EngineError::Overloaded(FLUSHES_BEHIND));
        }
        self.disk_admission().check(DiskAdmission::Deletions)
    }

    /// Rejects large requests while memory is low. This also covers requests from peers, whose clients this node's
    /// admission control does not count.
    pub(crate) fn check_memory(&self, bytes: impl FnOnce() -> usize) -> Result<(), EngineError> {
        if self.memory_short.load(Relaxed) && bytes() > SMALL_BYTES_MAX {
            return Err(EngineError::Overloaded(MEMORY_LOW));
        }
        Ok(())
    }

    /// Returns the admission level that the disk space monitor has set.
    pub(crate) fn disk_admission(&self) -> DiskAdmission {
        match self.rejected_write_classes.load(Relaxed) {
            0 => DiskAdmission::Everything,
            1 => DiskAdmission::Repairs,
            2 => DiskAdmission::Deletions,
            _ => DiskAdmission::Nothing,
        }
    }

    pub(crate) fn set_admission(&self, admission: DiskAdmission) {
        self.rejected_write_classes
            .store(DiskAdmission::Everything as u8 - admission as u8, Relaxed);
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

    pub(crate) fn is_closing(&self) -> bool {
        self.closing.load(Relaxed)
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

/// RocksDB's error messages by the name of the corrupt file, until `corruption::isolate`
/// assigns them to tables.
#[derive(Debug, Default)]
pub(crate) struct CorruptFiles {
    reports: Mutex<BTreeMap<String, String>>,
    /// An error that names no file, but that [`Self::report_unnamed`] has traced to some.
    unnamed: OnceLock<String>,
}

impl CorruptFiles {
    /// Records an error message if it is about a corrupt SST file, and returns whether it is.
    pub(crate) fn report(&self, message: &str) -> bool {
        let Some(name) = corrupt_file_name(message) else {
            return self
                .unnamed
                .get()
                .is_some_and(|known| message.contains(known));
        };
        let mut reports = lock(&self.reports);
        reports.insert(name, message.to_owned());
        true
    }

    /// Attributes an error that names no SST file to those that cannot be opened, and returns whether there are any.
    /// RocksDB parses a file's properties before it verifies their checksum, and the parser does not know the name.
    pub(crate) fn report_unnamed(
        &self,
        message: &str,
        directory: &Path,
        key: Option<&NodeKey>,
    ) -> bool {
        // RocksDB appends a sentence that blames the manifest.
        let message = message.split("  The file ").next().unwrap_or(message);
        let environment = encrypted_env::of(key);
        let mut reports = lock(&self.reports);
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            if has_name(&entry.path(), &["#.sst"])
                && FileKeys::open(&entry.path(), environment).is_none()
            {
                let name = entry.file_name().to_string_lossy().into_owned();
                reports.insert(
                    name,
                    self.unnamed.get_or_init(|| message.to_owned()).clone(),
                );
            }
        }
        self.unnamed.get().is_some()
    }

    pub(crate) fn take(&self) -> BTreeMap<String, String> {
        std::mem::take(&mut lock(&self.reports))
    }
}

/// Returns the SST file that failed a check or that the disk could not read. A bad sector fails the read, and so does a
/// flipped bit on ZFS and Btrfs. RocksDB identifies the file only in the text of its error.
pub(crate) fn corrupt_file_name(message: &str) -> Option<String> {
    let (_, detail) = message
        .split_once("Corruption")
        .or_else(|| message.split_once("While pread"))?;
    let (path, _) = detail.rsplit_once(".sst")?;
    let (_, number) = path.rsplit_once('/')?;
    Some(format!("{number}.sst"))
}
