//! Gathers the garbage statistics of a table's files and memtables.

use super::files::{self, File};
use super::scan::failed;
use crate::garbage_cache::{CachedFile, CachedMemtables, GarbageCache};
use crate::pacer::Pacer;
use crate::pairs::{StoredPairs, Tier};
use crate::state::State;
use crate::table::Table;
use crate::{error, garbage_property};
use quorate_engine::{EngineError, FileGarbage, GarbageSummary, Samples, SummaryBuilder};
use quorate_types::Token;
use quorate_types::sync::lock;
use rocksdb::{ReadOptions, ReadTier};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The number of files that one survey may always probe for shadowed data.
const PROBED_FILES_MIN: usize = 16;
/// The number of surveys in which all files of a larger table are probed.
const PROBE_SURVEYS: usize = 72;

/// Returns the garbage in each file of a table, and in its memtables.
pub(crate) fn survey(state: &State, table: &Table) -> Result<Vec<FileGarbage>, EngineError> {
    table.has_current_floor.store(false, Relaxed);
    let mut guard = lock(&table.garbage);
    let cache = &mut *guard;
    let mut pacer = Pacer::new(&state.health);
    // The memtables come first, so that a concurrent flush cannot hide their entries.
    update_memtables(state, table, cache)?;
    let mut files = files::list(state, table)?;
    while !update_files(state, &files, cache, &mut pacer)? {
        let current = files::list(state, table)?;
        if current == files {
            // The file is missing although it is live.
            break;
        }
        files = current;
    }

    let mut deletions = cache.memtables.summary.deletions;
    let mut table_bytes = cache.memtables.summary.bytes;
    for summary in cache
        .files
        .values()
        .filter_map(|file| file.summary.as_ref())
    {
        deletions.include(summary.deletions);
        table_bytes += summary.bytes;
    }
    // The probes of a small table share most of their blocks. Those of a large one would displace the cache.
    let tier = Tier::Disk {
        fill_cache: files.len() <= PROBED_FILES_MIN,
    };
    let probe = |summary: &GarbageSummary, samples: &Samples| {
        let family = table.handle(&state.db)?;
        let pairs = StoredPairs::new(&state.db, table.id, family, tier, None);
        samples
            .probe(&pairs, summary, deletions, table_bytes)
            .unwrap_or_else(|stop| {
                report(state, &failed(stop).to_string());
                None
            })
    };

    let mut probes_left = PROBED_FILES_MIN.max(files.len() / PROBE_SURVEYS);
    files.sort_by_cached_key(|file| {
        cache
            .files
            .get(&file.number)
            .map(|cached| cached.probed_version)
    });
    let mut garbage = Vec::with_capacity(files.len() + 1);
    for file in &files {
        let Some(cached) = cache.files.get_mut(&file.number) else {
            continue;
        };
        let Some(tokens) = cached
            .summary
            .as_ref()
            .map_or(file.tokens, |summary| summary.tokens)
        else {
            continue;
        };
        if deletions
            .tokens
            .and_then(|deleted| deleted.intersection(tokens))
            .is_none()
        {
            cached.shadowed = None;
        } else if cached.summary.is_some()
            && cached.probed_version < cache.deletions_version
            && probes_left > 0
        {
            probes_left -= 1;
            cached.probed_version = cache.deletions_version;
            if let Ok(Some((summary, samples))) =
                garbage_property::read(&file.path(state), state.config.key.as_ref())
            {
                cached.shadowed = probe(&summary, &samples);
            }
            pacer.pause()?;
        }
        garbage.push(FileGarbage {
            tokens,
            bytes_on_disk: file.bytes,
            summary: cached.summary.clone(),
            shadowed: cached.shadowed,
        });
    }
    let memtables = &cache.memtables;
    garbage.extend(memtables.summary.tokens.map(|tokens| FileGarbage {
        tokens,
        bytes_on_disk: 0,
        summary: Some(Arc::clone(&memtables.summary)),
        shadowed: probe(&memtables.summary, &memtables.samples),
    }));
    Ok(garbage)
}

/// Summarizes the memtables if they have changed. Flushing them instead would cause compactions in every table.
fn update_memtables(
    state: &State,
    table: &Table,
    cache: &mut GarbageCache,
) -> Result<(), EngineError> {
    let family = table
        .handle(&state.db)
        .ok_or(EngineError::UnknownTable(table.id))?;
    let entries: u64 = [
        "rocksdb.num-entries-active-mem-table",
        "rocksdb.num-entries-imm-mem-tables",
    ]
    .into_iter()
    .filter_map(|name| state.db.property_int_value_cf(&family, name).ok()?)
    .sum();
    let contents = (table.written.last(), entries);
    if contents == cache.memtables.contents {
        return Ok(());
    }
    let mut options = ReadOptions::default();
    options.set_read_tier(ReadTier::Memtable);
    options.set_total_order_seek(true);
    let mut cursor = state.db.raw_iterator_cf_opt(&family, options);
    let mut builder = SummaryBuilder::default();
    cursor.seek(Token::MIN.to_sorted_bytes());
    while let Some((key, fragment)) = cursor.item() {
        builder.add(key, Some(fragment));
        cursor.next();
    }
    cursor
        .status()
        .map_err(|error| error::rocksdb("read", &error))?;
    let (summary, samples) = builder.finish();
    cache.deletions_version += u64::from(summary.deletions.tokens.is_some());
    cache.memtables = CachedMemtables {
        contents,
        summary: Arc::new(summary),
        samples,
    };
    Ok(())
}

/// Reads the summaries of new files, and drops those of deleted ones. An unreadable file is left out. Returns
/// whether all of `files` still existed.
fn update_files(
    state: &State,
    files: &[File],
    cache: &mut GarbageCache,
    pacer: &mut Pacer<'_>,
) -> Result<bool, EngineError> {
    let mut is_complete = true;
    let mut previous = std::mem::take(&mut cache.files);
    for file in files.iter().filter(|file| file.tokens.is_some()) {
        if let Some(cached) = previous.remove(&file.number) {
            cache.files.insert(file.number, cached);
            continue;
        }
        let path = file.path(state);
        match garbage_property::read(&path, state.config.key.as_ref()) {
            Ok(property) => {
                let summary = property.map(|(summary, _)| Arc::new(summary));
                let has_deletions = summary
                    .as_ref()
                    .is_some_and(|summary| summary.deletions.tokens.is_some());
                // A new file queues behind the others, or a busy table's old files would never be probed.
                let probed_version = cache.deletions_version.saturating_sub(1);
                cache.deletions_version += u64::from(has_deletions);
                cache.files.insert(
                    file.number,
                    CachedFile {
                        summary,
                        shadowed: None,
                        probed_version,
                    },
                );
            }
            Err(message) if path.exists() => report(state, &message),
            // A compaction has replaced the file. Without its successors, the garbage in others would seem to be a
            // larger share of the table.
            Err(_) => is_complete = false,
        }
        pacer.pause()?;
    }
    Ok(is_complete)
}

/// Reports an unreadable file. It must not keep the rest of its table from being collected.
fn report(state: &State, message: &str) {
    if !state.health.corrupt_files.report(message) {
        tracing::warn!(error = message, "failed to estimate the garbage in a file");
    }
}
