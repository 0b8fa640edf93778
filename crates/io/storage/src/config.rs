//! The storage engine's settings, and the layout of its directory.

use quorate_commitlog::LogConfig;
use quorate_encryption::NodeKey;
use quorate_types::ProtocolBug;
use std::path::PathBuf;
use std::time::Duration;

pub use quorate_commitlog::{CorruptionPolicy, SyncMode};

/// The engine's location and settings. [`EngineConfig::new`] returns defaults for a small machine: an idle engine stays
/// far below 100 MB. [`EngineConfig::fit`] adapts them to a larger one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineConfig {
    /// The engine's own directory; created when absent.
    pub directory: PathBuf,
    /// The key that encrypts the files. It must be the same whenever the directory is opened.
    pub key: Option<NodeKey>,
    /// The commit log.
    pub log: LogSettings,
    /// Memory of RocksDB.
    pub memory: MemorySettings,
    /// The size limit of one memtable. `None` derives it from the memory of all memtables.
    pub memtable_bytes_max: Option<usize>,
    /// The size of the files that compactions write. `None` derives it from the disk's size.
    pub sstable_bytes: Option<u64>,
    /// The maximum number of threads for short reads that miss the cache.
    pub read_threads: usize,
    /// The maximum number of threads for the long reads of clients.
    pub scan_threads: usize,
    /// The maximum number of threads for the reads of streaming, repair and backups.
    pub bulk_read_threads: usize,
    /// The maximum number of concurrent flushes and compactions.
    pub background_threads: usize,
    /// The maximum number of threads that share a manual compaction or one of level 0.
    pub subcompactions_max: usize,
    /// Hints for other nodes.
    pub hints: HintSettings,
    /// The maximum number of open SST files.
    pub table_files_max: i32,
    /// New rows are rejected while less disk space than this is free. `None` derives the value from the disk's size.
    pub disk_free_bytes_min: Option<u64>,
    /// Whether disk space is claimed in advance, for commit log segments and for the reserve file.
    pub preallocates: bool,
    /// The time after which closing the engine flushes no further table. The next start replays the others.
    pub close_flush_time: Duration,
    /// The bytes of a table's files that could be fetched for the cost of one more damaged range.
    pub damaged_range_cost_bytes: u64,
    /// The bug that a test injected on the thread that created this value. It applies to all threads of the engine.
    injected: Option<ProtocolBug>,
}

/// The commit log's durability and size settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogSettings {
    /// Determines when writes are synced and acknowledged.
    pub sync_mode: SyncMode,
    /// Size of a segment's file. A mutation may take half of it.
    pub segment_bytes: u32,
    /// The action to take on opening if the log has corruption that a crash cannot explain.
    pub corruption_policy: CorruptionPolicy,
    /// The log size above which memtables are flushed so that old segments can be deleted. It also roughly bounds the
    /// replay after a crash.
    pub bytes_max: u64,
    /// Whether the whole log is held for the archive until [`quorate_engine::LogTail::hold_log`] is called.
    pub is_held: bool,
}

/// The engine's memory limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemorySettings {
    /// Uncompressed blocks, indexes and filters of all tables.
    pub block_cache_bytes: usize,
    /// Memtables of all tables together.
    pub write_buffer_bytes: usize,
    /// The maximum size of the writes queued for the commit log. The hint queue has the same limit.
    pub queue_bytes: usize,
    /// The memory of the replies to reads, until their callers drop them. Bulk reads have a second pool of this size.
    pub reply_bytes: usize,
}

/// The settings for hint files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HintSettings {
    /// The size at which a new hint file is started.
    pub file_bytes_max: u64,
}

impl EngineConfig {
    /// The defaults: group commit, segments of 32 MiB, at most 256 MiB of log, 64 MiB of block
    /// cache, 64 MiB of memtables, hint files of 16 MiB.
    pub fn new(directory: impl Into<PathBuf>) -> Self {
        Self {
            directory: directory.into(),
            key: None,
            log: LogSettings {
                sync_mode: SyncMode::Group,
                segment_bytes: 32 << 20,
                corruption_policy: CorruptionPolicy::Refuse,
                bytes_max: 256 << 20,
                is_held: false,
            },
            memory: MemorySettings {
                block_cache_bytes: 64 << 20,
                write_buffer_bytes: 64 << 20,
                queue_bytes: 64 << 20,
                reply_bytes: 256 << 20,
            },
            memtable_bytes_max: None,
            sstable_bytes: None,
            read_threads: 2,
            scan_threads: 4,
            bulk_read_threads: 1,
            background_threads: 2,
            subcompactions_max: 1,
            hints: HintSettings {
                file_bytes_max: 16 << 20,
            },
            table_files_max: 512,
            disk_free_bytes_min: None,
            preallocates: true,
            // The supplied service and manifests allow two minutes for the whole shutdown.
            close_flush_time: Duration::from_secs(45),
            // A range takes several round trips and a sync, while the table is fenced.
            damaged_range_cost_bytes: 32 << 10,
            injected: ProtocolBug::injected(),
        }
    }

    /// Returns the size of the largest mutation that fits into the commit log.
    pub fn mutation_bytes_max(&self) -> usize {
        self.log_config().record_bytes_max() as usize
    }

    /// Returns whether a test has injected `bug`. This is the constant `false` outside this crate's unit tests.
    pub(crate) fn is_injected(&self, bug: ProtocolBug) -> bool {
        cfg!(test) && self.injected == Some(bug)
    }

    pub(crate) fn log_config(&self) -> LogConfig {
        let mut config = LogConfig::new(self.directory.join("commitlog"));
        config.segment_bytes = self.log.segment_bytes;
        config.preallocates = self.preallocates;
        config.key.clone_from(&self.key);
        config.sync_mode = self.log.sync_mode;
        if self.is_injected(ProtocolBug::AckBeforeSync) {
            config.sync_mode = SyncMode::Periodic {
                interval: Duration::from_hours(1),
            };
        }
        config.corruption_policy = self.log.corruption_policy;
        config
    }

    /// Returns whether the directory contains the table files of a previously opened engine.
    pub fn has_tables(&self) -> bool {
        self.rocksdb_directory().join("CURRENT").exists()
    }

    pub(crate) fn rocksdb_directory(&self) -> PathBuf {
        self.directory.join("rocksdb")
    }

    pub(crate) fn replay_floors_file(&self) -> PathBuf {
        self.rocksdb_directory().join("replay-floors")
    }

    pub(crate) fn journal_directory(&self) -> PathBuf {
        self.directory.join("journal")
    }

    pub(crate) fn hints_directory(&self) -> PathBuf {
        self.directory.join("hints")
    }

    pub(crate) fn snapshots_directory(&self) -> PathBuf {
        self.directory.join("snapshots")
    }

    pub(crate) fn quarantine_directory(&self) -> PathBuf {
        self.directory.join("quarantine")
    }

    pub(crate) fn lost_writes_file(&self) -> PathBuf {
        self.directory.join("lost-writes")
    }

    pub(crate) fn reserve_file(&self) -> PathBuf {
        self.directory.join("spare")
    }

    pub(crate) fn truncations_file(&self) -> PathBuf {
        self.directory.join("truncations")
    }
}

/// Describes the durability guarantee of a sync mode, as a sentence for the log.
pub(crate) fn guarantee(mode: SyncMode) -> String {
    match mode {
        SyncMode::Group => "acknowledged writes survive power loss: group commit".to_owned(),
        SyncMode::Batch => {
            "acknowledged writes survive power loss: one sync for each write".to_owned()
        }
        SyncMode::Periodic { interval } => {
            let window = interval + interval / 2;
            format!(
                "periodic: up to {} ms of acknowledged writes may be lost when the power of this node fails",
                window.as_millis()
            )
        }
    }
}
