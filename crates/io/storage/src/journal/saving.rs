//! Saves buffers as files, merges small files, and limits the size of each journal.

use crate::apply::{ApplySink, run_on_writer};
use crate::journal_state::{JournalFile, Journals, Saved};
use crate::ownership::has_name;
use crate::state::State;
use crate::stats::table_stats;
use crate::table::Table;
use quorate_commitlog::{LogPosition, LogWriter};
use quorate_engine::journal::Record;
use quorate_engine::{DiskAdmission, EngineError};
use quorate_types::TableId;
use quorate_types::sync::lock;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::atomic::Ordering::Relaxed;
use std::{fs, io};

/// A journal keeps this fraction of its table's size, within these limits. With more changes, a scan is about as fast.
const TABLE_BYTES_PER_BYTE: u64 = 32;
const KEPT_BYTES_MIN: u64 = 1 << 20;
const KEPT_BYTES_MAX: u64 = 4 << 30;
/// All buffers together may keep this fraction of the memory for memtables.
const MEMTABLE_BYTES_PER_BYTE: u64 = 16;
/// The size of the largest file, and of all buffers, however much memory there is.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// The smallest number of files that are merged.
const MERGED_MIN: usize = 4;

/// Saves the buffers that use too much memory, or that need older log segments than their tables do. `flushed` has the
/// positions that the files of the dirty tables have reached.
pub(crate) fn save_due(
    state: &State,
    writer: &LogWriter<ApplySink>,
    flushed: &[(TableId, LogPosition)],
) -> Result<(), EngineError> {
    let journals = &*state.journals;
    let _saving = lock(&journals.saving);
    if journals.needed_from().segment != u64::MAX {
        let active = run_on_writer(state, writer, |context| Ok(context.position.segment))?;
        let flushed = flushed.iter().copied().collect();
        let has_saved = save_buffers(state, active, &flushed);
        update_manifest(state, active, &flushed, has_saved);
    }
    free_unlisted(state);
    Ok(())
}

fn memory_bytes(state: &State) -> u64 {
    (state.config.memory.write_buffer_bytes as u64 / MEMTABLE_BYTES_PER_BYTE).min(FILE_BYTES_MAX)
}

fn save_buffers(state: &State, active: u64, flushed: &BTreeMap<TableId, LogPosition>) -> bool {
    let tables = state.all_tables().into_iter();
    let mut buffers: Vec<_> = tables
        .filter_map(|table| Some((table.journal.unsaved()?, table)))
        .collect();
    buffers.sort_by_key(|((_, bytes), _)| *bytes);
    let (mut kept_bytes, mut has_saved) = (0, false);
    for ((first, bytes), table) in buffers {
        let first = LogPosition::from_ordinal(first);
        let is_flushed = first.segment < table.dirty_segment.load(Relaxed)
            || flushed.get(&table.id).is_some_and(|files| first < *files);
        if is_flushed && first.segment < active || kept_bytes + bytes as u64 > memory_bytes(state) {
            has_saved = true;
            if let Err(error) = save(state, &table) {
                tracing::warn!(table = %table.id, %error, "failed to store a change journal; the next repair and backup will read all rows");
                table.journal.stop();
            }
        } else {
            kept_bytes += bytes as u64;
        }
    }
    has_saved
}

fn save(state: &State, table: &Table) -> io::Result<()> {
    let journals = &*state.journals;
    let begun = {
        let manifest = lock(&journals.manifest);
        manifest
            .tables
            .get(&table.id)
            .cloned()
            .zip(table.journal.seal())
    };
    let Some((mut saved, chunks)) = begun else {
        return Ok(());
    };
    if state.health.disk_admission() < DiskAdmission::Everything {
        return Err(io::ErrorKind::StorageFull.into());
    }
    let kept_bytes = (table_stats(state, table).bytes_on_disk / TABLE_BYTES_PER_BYTE)
        .clamp(KEPT_BYTES_MIN, KEPT_BYTES_MAX);
    // A reader steps over the older records in the file that contains its cursor, so a file must be small.
    let file_bytes = (kept_bytes / 4).min(memory_bytes(state));
    let size = |record: &Record<'_>| record.bytes.len() as u64;
    let mut records: Vec<_> = chunks
        .iter()
        .flat_map(|chunk| Record::all(&chunk.records))
        .collect();
    if records.iter().map(size).sum::<u64>() > kept_bytes / 4 {
        // Many writes to a few rows must not displace the other records.
        let mut seen = HashSet::with_capacity(records.len());
        records.reverse();
        records.retain(|record| seen.insert(record.keys));
        records.reverse();
    }
    let (dropped, kept) = records.split_at(excess(records.iter().map(size), kept_bytes));
    if let Some(record) = dropped.last() {
        (saved.floor, saved.files) = (record.position, Vec::new());
    }
    let mut rest = kept;
    while !rest.is_empty() {
        let (group, later) =
            rest.split_at(rest.len() - excess(rest.iter().rev().map(size), file_bytes));
        saved
            .files
            .push(JournalFile::write(journals, group.to_vec())?);
        rest = later;
    }
    merge_newest(journals, &mut saved, file_bytes)?;
    let count = excess(saved.files.iter().map(|file| file.bytes), kept_bytes);
    if let Some(file) = saved.files.drain(..count).next_back() {
        saved.floor = file.last;
    }
    let mut manifest = lock(&journals.manifest);
    if let Some(listed) = manifest
        .tables
        .get_mut(&table.id)
        .filter(|listed| listed.id == saved.id)
    {
        table.journal.remove_through(saved.last());
        (listed.floor, listed.files) = (saved.floor, saved.files);
    }
    Ok(())
}

/// Returns the number of leading items without which the others, at least one, still have `bytes`.
fn excess(sizes: impl DoubleEndedIterator<Item = u64>, bytes: u64) -> usize {
    let mut total = 0;
    let rest = sizes.rev().skip_while(|size| {
        total += size;
        total < bytes
    });
    rest.skip(1).count()
}

/// Merges the newest files if the result is at least twice as large as the oldest of them.
fn merge_newest(journals: &Journals, saved: &mut Saved, file_bytes: u64) -> io::Result<()> {
    let (mut total, mut first) = (0, None);
    for (index, file) in saved.files.iter().enumerate().rev() {
        total += file.bytes;
        if (2 * file.bytes..=file_bytes).contains(&total) && saved.files.len() - index >= MERGED_MIN
        {
            first = Some(index);
        }
    }
    if let Some(first) = first {
        let mut records = Vec::new();
        for file in saved.files.drain(first..) {
            file.read_into(journals, &mut records)?;
        }
        saved.files.push(JournalFile::write(
            journals,
            Record::all(&records).collect(),
        )?);
    }
    Ok(())
}

/// Removes the journals that have ended, and releases the log segments before `active` that no buffer needs.
fn update_manifest(
    state: &State,
    active: u64,
    flushed: &BTreeMap<TableId, LogPosition>,
    mut has_changed: bool,
) {
    let (mut manifest, mut needed) = (lock(&state.journals.manifest), active);
    manifest.tables.retain(|id, saved| {
        let table = state.stored_table(*id);
        // Read this first, because a buffer that has just overflowed seems to need nothing.
        let unsaved = table.as_ref().and_then(|table| table.journal.unsaved());
        if table.is_none_or(|table| table.journal.last().is_none()) {
            has_changed = true;
            return false;
        }
        if let Some((first, _)) = unsaved {
            needed = needed.min(LogPosition::from_ordinal(first).segment);
        }
        if let Some(files) = flushed
            .get(id)
            .filter(|files| files.ordinal() > saved.flushed)
        {
            (saved.flushed, has_changed) = (files.ordinal(), true);
        }
        true
    });
    if has_changed || needed > manifest.needed_segment {
        manifest.needed_segment = needed.max(manifest.needed_segment);
        state.journals.persist(&mut manifest);
    }
}

/// Frees the buffers and files that the manifest does not list.
fn free_unlisted(state: &State) {
    let journals = &*state.journals;
    let tables = state.all_tables();
    let manifest = lock(&journals.manifest);
    for table in tables
        .iter()
        .filter(|table| !manifest.tables.contains_key(&table.id))
    {
        table.journal.stop();
    }
    let files = manifest.tables.values().flat_map(|saved| &saved.files);
    let listed: BTreeSet<_> = files.map(|file| journals.path_of(file.id)).collect();
    drop(manifest);
    let Ok(_deleting) = journals.readers.try_write() else {
        return;
    };
    for entry in fs::read_dir(&journals.directory)
        .into_iter()
        .flatten()
        .flatten()
    {
        let path = entry.path();
        if !listed.contains(&path)
            && has_name(&path, &["#.keys"])
            && let Err(error) = fs::remove_file(&path)
        {
            tracing::warn!(%error, "failed to delete an old file of a change journal; will retry");
        }
    }
}
