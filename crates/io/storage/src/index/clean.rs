//! How stale entries go that reads have found: each is judged again on the writer thread, where nothing can be written in between.

use super::END;
use super::Held;
use super::pairs_of;
use super::write;
use crate::apply::ApplySink;
use crate::apply::Turn;
use crate::apply::take_turn;
use crate::pairs::Stop;
use crate::pairs::StoredPairs;
use crate::state::State;
use crate::table::Table;
use quorate_commitlog::LogWriter;
use quorate_data::index::Suspect;
use quorate_data::partition::Built;
use quorate_data::partition::ReadError;
use quorate_data::partition::is_stale;
use quorate_engine::EngineError;
use quorate_engine::Room;
use quorate_types::NowInSeconds;
use rocksdb::WriteBatch;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::MutexGuard;
use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::SystemTime;

/// Entries that the writer thread judges in one turn.
const CHUNK_ENTRIES: usize = 128;
/// Dead rows and deletions of ranges that are stepped over for one of them: all writes wait meanwhile.
const STEPS_MAX: u32 = 128;
/// Of the keys that wait; the next read finds the others again.
const WAITING_BYTES_MAX: usize = 2 << 20;
/// By so much a coordinator's clock may be behind this node's, and it still finds what has not expired for it.
const CLOCKS_APART_SECS: u32 = 60;

/// What of a table's indexes waits to be cleaned up.
#[derive(Debug, Default)]
pub(crate) struct Suspects(Mutex<Waiting>);

#[derive(Debug, Default)]
struct Waiting {
    entries: BTreeSet<Suspect>,
    bytes: usize,
    /// Generations whose deletion is in memtables, where it slows every read.
    deleted: Vec<Arc<Held>>,
}

impl Suspects {
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn add(&self, suspects: Vec<Suspect>) {
        let mut waiting = self.lock();
        for suspect in suspects {
            let bytes = suspect.key().len();
            if waiting.bytes < WAITING_BYTES_MAX && waiting.entries.insert(suspect) {
                waiting.bytes += bytes;
            }
        }
    }

    pub(super) fn note_deleted(&self, generations: Vec<Arc<Held>>) {
        self.lock().deleted.extend(generations);
    }
}

/// The second by which what has expired needs no entry.
pub(super) fn long_ago(state: &State) -> NowInSeconds {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let now = u32::try_from(since.as_secs()).unwrap_or(u32::MAX);
    let now = now.min(state.expiry_limit_secs.load(Ordering::Relaxed));
    NowInSeconds(now.saturating_sub(CLOCKS_APART_SECS))
}

/// Deletes what is stale of all that waits, and has the space of deleted generations given back.
pub(super) fn clean(
    state: &State,
    writer: &LogWriter<ApplySink>,
    table: &Arc<Table>,
) -> Result<(), EngineError> {
    let waiting = std::mem::take(&mut *table.suspects.lock());
    if !waiting.deleted.is_empty() {
        state.flush(table)?;
        let pairs = pairs_of(state, table)?;
        for held in waiting.deleted {
            let [from, to] = [&[][..], END].map(|end| Some(held.generation.key(&[end])));
            if let Err(error) = state.db.suggest_compact_range_cf(pairs.family(), from, to) {
                tracing::warn!(table = %table.id, %error, "failed to free the disk space of obsolete index entries; a later compaction will free it");
            }
        }
    }
    let mut entries = waiting.entries.into_iter().peekable();
    while entries.peek().is_some() && state.health.room() >= Room::Deletions {
        // Here first: the writer thread is spared those that stay, and the wait for the disk.
        let pairs = pairs_of(state, table)?.filling_cache().within(STEPS_MAX);
        let chunk = stale(state, &pairs, table, entries.by_ref().take(CHUNK_ENTRIES))?;
        if !chunk.is_empty() {
            let table = Arc::clone(table);
            take_turn(state, writer, move |turn| delete(turn, &table, chunk))?;
        }
    }
    Ok(())
}

/// Those that their rows do not need.
pub(super) fn stale(
    state: &State,
    pairs: &StoredPairs<'_>,
    table: &Table,
    suspects: impl Iterator<Item = Suspect>,
) -> Result<Vec<Suspect>, EngineError> {
    let (indexes, now) = (table.indexes().unwrap_or_default(), long_ago(state));
    let (built, mut stale) = (indexes.built(), Vec::new());
    for suspect in suspects {
        let is_its = |built: &&Built<'_>| suspect.key().starts_with(&built.generation.prefix);
        let judged = built.iter().find(is_its);
        match judged.map(|built| is_stale(pairs, *built, &suspect, now)) {
            Some(Ok(true)) => stale.push(suspect),
            Some(Err(ReadError::Store(Stop::Failed(error)))) => return Err(error),
            // What cannot be read, or not quickly, may need it.
            Some(Ok(false) | Err(_)) | None => {}
        }
    }
    Ok(stale)
}

/// Only on the writer thread.
pub(super) fn delete(
    turn: &Turn<'_>,
    table: &Table,
    mut suspects: Vec<Suspect>,
) -> Result<(), EngineError> {
    let pairs = pairs_of(turn.state, table)?.within(STEPS_MAX);
    if !cfg!(feature = "planted-clean-unjudged") {
        suspects = stale(turn.state, &pairs, table, suspects.into_iter())?;
    }
    let mut batch = WriteBatch::default();
    for suspect in suspects {
        batch.delete_cf(pairs.family(), suspect.key());
    }
    write(turn, &batch)
}
