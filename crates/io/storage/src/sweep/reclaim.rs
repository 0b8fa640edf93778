//! Frees the space of the entries that background sweeps have purged.
//!
//! A file with many deletes makes RocksDB start a compaction of its own. Repeating that work would double the bytes
//! that tombstone GC writes, so nothing here forces the rewrite of a file that is already clean.

use super::{files, run_compaction};
use crate::error;
use crate::pacer::Pacer;
use crate::state::State;
use crate::table::Table;
use quorate_engine::{DiskAdmission, EngineError, extend_span};
use quorate_types::TokenRange;
use quorate_types::sync::lock;
use rocksdb::{BottommostLevelCompaction, CompactionOptions, ErrorKind};

/// Compacts a range that was surveyed and then swept, and pauses.
pub(crate) fn reclaim(state: &State, table: &Table, range: TokenRange) -> Result<(), EngineError> {
    let admission = state.health.disk_admission();
    admission.check(DiskAdmission::Deletions)?;
    if let Some(name) = table.corrupt_file() {
        return Err(EngineError::Io(format!(
            "cannot compact a table whose file {name} is corrupt"
        )));
    }
    let mut pacer = Pacer::new(&state.health);
    // Otherwise the compaction flushes. After a separate flush, it would merge the next few writes in a second pass.
    if admission < DiskAdmission::Everything {
        state.flush(table)?;
    }
    let mut unchanged = None;
    for file in files::list(state, table)? {
        if let Some(tokens) = file.tokens.and_then(|tokens| tokens.intersection(range))
            && lock(&table.garbage).files.contains_key(&file.number)
        {
            extend_span(&mut unchanged, tokens);
        }
    }
    run_compaction(
        state,
        table,
        unchanged.or(Some(range)),
        BottommostLevelCompaction::Skip,
    )?;
    pacer.pause()?;
    for file in files::list(state, table)? {
        if file
            .tokens
            .is_some_and(|tokens| tokens.intersection(range).is_some())
            && lock(&table.garbage)
                .files
                .get(&file.number)
                .is_some_and(|cached| cached.summary.is_none() || cached.shadowed.is_some())
        {
            rewrite(state, table, &file)?;
            pacer.pause()?;
        }
    }
    Ok(())
}

/// Rewrites a file that the compaction has left alone, although it lacks statistics or shadows its own entries.
fn rewrite(state: &State, table: &Table, file: &files::File) -> Result<(), EngineError> {
    let family = table
        .handle(&state.db)
        .ok_or(EngineError::UnknownTable(table.id))?;
    let mut options = CompactionOptions::default();
    options.set_output_file_size_limit(2 * state.shared.file_bytes());
    let name = format!("/{:06}.sst", file.number);
    match state
        .db
        .compact_files_cf(&family, &options, [name.as_str()], file.level)
    {
        Err(error) if matches!(error.kind(), ErrorKind::IOError | ErrorKind::Corruption) => {
            Err(error::rocksdb("compact", &error))
        }
        // Another compaction has taken the file or the space. The next survey shows whether work remains.
        Ok(_) | Err(_) => Ok(()),
    }
}
