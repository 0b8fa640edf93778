//! The change journals of the tables. [`quorate_engine::journal`] has their contract.
//!
//! A commit batch appends a record to the table's `buffer`. The trimmer saves the buffer as a sorted `file`, and lists
//! that in the `manifest`. A journal is only an optimization, so any failure ends it.
//!
//! # Invariants
//!
//! * **CJ2** The commit log has every record that the stored manifest does not cover, so replay restores the buffers.

mod buffer;
mod cost;
mod file;
mod manifest;
mod recovery;
mod saving;

pub(crate) use buffer::TableJournal;
pub(crate) use cost::is_scan_cheaper;
pub(crate) use recovery::{load, resume};
pub(crate) use saving::save_due;

use crate::apply::{ApplySink, run_on_writer};
use crate::blob::{sync_directory, write_checked};
use crate::health::Health;
use crate::state::State;
use crate::table::Table;
use manifest::{Manifest, Saved};
use quorate_commitlog::{LogPosition, LogWriter};
use quorate_engine::journal::{ChangePage, ChangeSet, Cursor, Visit};
use quorate_engine::{DiskAdmission, EngineError};
use quorate_types::sync::{IgnorePoison, lock};
use quorate_types::{TableId, TokenRange};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, RwLock};
use std::{fs, io};

const MANIFEST: &str = "manifest";
/// The number of cleared ranges in the manifest above which a clearing ends its journal.
const CLEARED_RANGES_MAX: usize = 8_192;

/// The saved parts of all journals.
#[derive(Debug)]
pub(crate) struct Journals {
    directory: PathBuf,
    health: Arc<Health>,
    /// Locked before any buffer, and never while its holder waits for the writer thread.
    manifest: Mutex<Manifest>,
    /// The oldest segment that **CJ2** needs, or `u64::MAX`.
    needed_segment: AtomicU64,
    /// Held for reading while files are read, and for writing while they are deleted.
    readers: RwLock<()>,
    /// Held while buffers are saved.
    saving: Mutex<()>,
}

fn random_id() -> u64 {
    RandomState::new().build_hasher().finish()
}

impl Journals {
    pub(crate) fn new(directory: PathBuf, health: &Arc<Health>) -> Arc<Self> {
        Arc::new(Self {
            directory,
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

    fn path_of(&self, file: u64) -> PathBuf {
        self.directory.join(format!("{file}.keys"))
    }

    /// Stores the manifest, or else ends all journals, which needs no disk space.
    fn persist(&self, manifest: &mut Manifest) {
        let path = self.directory.join(MANIFEST);
        if !manifest.tables.is_empty() {
            let written = fs::create_dir_all(&self.directory)
                .and_then(|()| write_checked(&path, &manifest.encode()));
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

/// See [`quorate_engine::Engine::journal_cursors`].
pub(crate) fn cursors(
    state: &State,
    writer: &LogWriter<ApplySink>,
    tables: Vec<TableId>,
) -> Result<Vec<(TableId, Cursor)>, EngineError> {
    // Between commit batches, every recorded write is visible and synced.
    let (cursors, has_started) = run_on_writer(state, writer, move |context| {
        let (state, mut cursors, mut has_started) = (context.state, Vec::new(), false);
        let mut manifest = lock(&state.journals.manifest);
        for table in tables.into_iter().filter_map(|id| state.table(id).ok()) {
            if manifest.current(&table).is_none()
                && state.health.disk_admission() == DiskAdmission::Everything
            {
                let segment = context.position.segment;
                manifest.needed_segment = state
                    .journals
                    .needed_segment
                    .fetch_min(segment, SeqCst)
                    .min(segment);
                let saved = Saved::new(random_id(), state.log.acknowledged.load(SeqCst));
                table.journal.start(&state.journals, &saved);
                manifest.tables.insert(table.id, saved);
                has_started = true;
            }
            if let Some((saved, last)) = manifest.current(&table) {
                cursors.push((
                    table.id,
                    manifest.runs.cursor(saved.clearings.id(saved.id), last),
                ));
            }
        }
        Ok((cursors, has_started))
    })?;
    if has_started {
        state.journals.persist(&mut lock(&state.journals.manifest));
    }
    Ok(cursors)
}

/// See [`quorate_engine::Engine::changes`].
pub(crate) fn changes(
    journals: &Journals,
    table: &Table,
    range: TokenRange,
    visit: Visit,
) -> Option<ChangePage> {
    let _reading = journals.readers.read().ignore_poison();
    let since = visit.before.position;
    let (files, chunks) = {
        let manifest = lock(&journals.manifest);
        let (saved, last) = manifest.current(table)?;
        if !saved
            .clearings
            .valid_ids(saved.id, range)
            .any(|id| manifest.runs.includes(id, (saved.floor, last), visit))
        {
            return None;
        }
        (saved.files.clone(), table.journal.chunks_after(since)?)
    };
    let mut changes = ChangeSet::new(range);
    for file in files.iter().filter(|file| file.last > since) {
        if let Err(error) = file.add_to(journals, &mut changes, since) {
            tracing::warn!(table = %table.id, %error, "failed to read a change journal; the next repair and backup will read all rows");
            journals.end(|id| id == table.id);
            return None;
        }
    }
    for chunk in chunks {
        changes.add_records(&chunk.records, since);
    }
    Some(changes.finish())
}
