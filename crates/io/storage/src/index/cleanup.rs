//! Deletes the stale index entries that reads have found. Each entry is checked again on the writer thread, where no
//! write can intervene.

use super::{pairs_of, write};
use crate::apply::{ApplySink, WriterContext, run_on_writer};
use crate::index_set::END;
use crate::pairs::{ReadStop, StoredPairs};
use crate::state::State;
use crate::table::Table;
use quorate_commitlog::LogWriter;
use quorate_data::index::SuspectEntry;
use quorate_data::partition::{Built, ReadError, is_stale};
use quorate_engine::{DiskAdmission, EngineError};
use quorate_types::{NowInSeconds, ProtocolBug};
use rocksdb::WriteBatch;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::SystemTime;

/// The maximum number of entries that are checked in one control operation.
const CHUNK_ENTRIES: usize = 128;
/// The maximum number of dead rows and range tombstones to step over for one entry. All writes wait meanwhile.
const STEPS_MAX: u32 = 128;
/// The tolerated clock skew. A coordinator that is this far behind still finds the data that is live by its clock.
const CLOCK_SKEW_SECS: u32 = 60;

/// Returns the expiry cutoff: data that has expired by this time needs no index entry.
pub(super) fn expiry_cutoff(state: &State) -> NowInSeconds {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let now = u32::try_from(since.as_secs()).unwrap_or(u32::MAX);
    let now = now.min(state.expiry_limit_secs.load(Ordering::Relaxed));
    NowInSeconds(now.saturating_sub(CLOCK_SKEW_SECS))
}

/// Deletes the queued entries that are stale, and reclaims the space of deleted generations.
pub(super) fn clean(
    state: &State,
    writer: &LogWriter<ApplySink>,
    table: &Arc<Table>,
) -> Result<(), EngineError> {
    let pending = std::mem::take(&mut *table.suspects.lock());
    if !pending.deleted.is_empty() {
        state.flush(table)?;
        let pairs = pairs_of(state, table)?;
        for stored in pending.deleted {
            let [from, to] = [&[][..], END].map(|end| Some(stored.generation.key(&[end])));
            if let Err(error) = state.db.suggest_compact_range_cf(pairs.family(), from, to) {
                tracing::warn!(table = %table.id, %error, "failed to free the disk space of obsolete index entries; a later compaction will free it");
            }
        }
    }
    let mut entries = pending.entries.into_iter().peekable();
    while entries.peek().is_some() && state.health.disk_admission() >= DiskAdmission::Deletions {
        // Check on this thread first, which saves the writer thread the valid entries and the disk reads.
        let pairs = pairs_of(state, table)?.filling_cache().within(STEPS_MAX);
        let chunk = stale(state, &pairs, table, entries.by_ref().take(CHUNK_ENTRIES))?;
        if !chunk.is_empty() {
            let table = Arc::clone(table);
            run_on_writer(state, writer, move |context| delete(context, &table, chunk))?;
        }
    }
    Ok(())
}

/// Returns the entries that their rows no longer need.
pub(super) fn stale(
    state: &State,
    pairs: &StoredPairs<'_>,
    table: &Table,
    suspects: impl Iterator<Item = SuspectEntry>,
) -> Result<Vec<SuspectEntry>, EngineError> {
    let (indexes, now) = (table.indexes().unwrap_or_default(), expiry_cutoff(state));
    let (built, mut stale) = (indexes.built(), Vec::new());
    for suspect in suspects {
        let is_its = |built: &&Built<'_>| suspect.key().starts_with(&built.generation.prefix);
        let owner = built.iter().find(is_its);
        match owner.map(|built| is_stale(pairs, *built, &suspect, now)) {
            Some(Ok(true)) => stale.push(suspect),
            Some(Err(ReadError::Store(ReadStop::Failed(error)))) => return Err(error),
            // Keep the entry if its row is corrupt or too expensive to read.
            Some(Ok(false) | Err(_)) | None => {}
        }
    }
    Ok(stale)
}

/// Checks the entries again and deletes the stale ones. Must run on the writer thread.
pub(super) fn delete(
    context: &WriterContext<'_>,
    table: &Table,
    mut suspects: Vec<SuspectEntry>,
) -> Result<(), EngineError> {
    let pairs = pairs_of(context.state, table)?.within(STEPS_MAX);
    if !context
        .state
        .config
        .is_injected(ProtocolBug::CleanIndexUnchecked)
    {
        suspects = stale(context.state, &pairs, table, suspects.into_iter())?;
    }
    let mut batch = WriteBatch::default();
    for suspect in suspects {
        batch.delete_cf(pairs.family(), suspect.key());
    }
    write(context, &batch)
}
