//! The contents of the change journals: each table's `buffer`, and the `manifest` that lists every saved `file`.
//! `journal` starts, saves, restores and reads them.

mod buffer;
mod file;
mod manifest;
mod storage;

pub(crate) use buffer::TableJournal;
pub(crate) use file::JournalFile;
pub(crate) use manifest::{Manifest, Saved};

use crate::blob::{seal, sync_directory, write_checked};
use crate::health::Health;
use quorate_commitlog::LogPosition;
use quorate_encryption::NodeKey;
use quorate_engine::EngineError;
use quorate_types::sync::lock;
use quorate_types::{TableId, TokenRange};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, RwLock};
use std::{fs, io};

pub(crate) const MANIFEST: &str = "manifest";
/// The number of cleared ranges in the manifest above which a clearing ends its journal.
const CLEARED_RANGES_MAX: usize = 8_192;

/// The saved parts of all journals.
#[derive(Debug)]
pub(crate) struct Journals {
    pub(crate) directory: PathBuf,
    /// The key that encrypts the files, and seals the manifest, whose ranges can be single tokens.
    pub(crate) key: Option<NodeKey>,
    health: Arc<Health>,
    /// Locked before any buffer, and never while its holder waits for the writer thread.
    pub(crate) manifest: Mutex<Manifest>,
    /// The oldest segment that **CJ2** needs, or `u64::MAX`.
    pub(crate) needed_segment: AtomicU64,
    /// Held for reading while files are read, and for writing while they are deleted.
    pub(crate) readers: RwLock<()>,
    /// Held while buffers are saved.
    pub(crate) saving: Mutex<()>,
}

pub(crate) fn random_id() -> u64 {
    RandomState::new().build_hasher().finish()
}

impl Journals {
    pub(crate) fn new(directory: PathBuf, key: Option<NodeKey>, health: &Arc<Health>) -> Arc<Self> {
        Arc::new(Self {
            directory,
            key,
            health: Arc::clone(health),
            manifest: Mutex::default(),
            needed_segment: AtomicU64::new(u64::MAX),
            readers: RwLock::default(),
            saving: Mutex::default(),
        })
    }

    /// Returns the position from which the commit log must be kept.
    pub(crate) fn needed_from(&self) -> LogPosition {
        LogPosition {
            segment: self.needed_segment.load(SeqCst),
            offset: 0,
        }
    }

    pub(crate) fn path_of(&self, file: u64) -> PathBuf {
        self.directory.join(format!("{file}.keys"))
    }

    /// Stores the manifest, or else ends all journals, which needs no disk space.
    pub(crate) fn persist(&self, manifest: &mut Manifest) {
        let path = self.directory.join(MANIFEST);
        if !manifest.tables.is_empty() {
            let encoded = manifest.encode();
            let stored = seal(self.key.as_ref(), MANIFEST, &encoded);
            let written =
                fs::create_dir_all(&self.directory).and_then(|()| write_checked(&path, &stored));
            match written {
                Ok(()) => return self.needed_segment.store(manifest.needed_segment, SeqCst),
                Err(error) => {
                    tracing::warn!(%error, "failed to store the change journals; the next repair and backup will read all rows");
                    manifest.tables.clear();
                }
            }
        }
        match fs::remove_file(&path).and_then(|()| sync_directory(&self.directory)) {
            Err(error)
                if !matches!(
                    error.kind(),
                    io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
                ) =>
            {
                self.health.poison(&EngineError::Poisoned(format!(
                    "failed to remove {}: {error}",
                    path.display()
                )));
            }
            _ => self.needed_segment.store(u64::MAX, SeqCst),
        }
    }

    fn invalidate(&self, table: TableId, ranges: &[TokenRange]) {
        let mut manifest = lock(&self.manifest);
        let Some(saved) = manifest.tables.get_mut(&table) else {
            return;
        };
        saved.clearings.add(ranges);
        let count: usize = manifest
            .tables
            .values()
            .map(|saved| saved.clearings.ranges.len())
            .sum();
        if count > CLEARED_RANGES_MAX || ranges.contains(&TokenRange::FULL) {
            manifest.tables.remove(&table);
        }
        self.persist(&mut manifest);
    }

    /// Durably ends the journals of the selected tables.
    pub(crate) fn end(&self, is_selected: impl Fn(TableId) -> bool) {
        let mut manifest = lock(&self.manifest);
        let count = manifest.tables.len();
        manifest.tables.retain(|table, _| !is_selected(*table));
        if manifest.tables.len() < count {
            self.persist(&mut manifest);
        }
    }
}
