//! The secondary indexes of a table on this node: tracks the generations that writes must maintain, and those that
//! reads may use.
//!
//! A generation is one complete set of an index's entries, and each rebuild creates a new one. Its entries and its
//! build state are stored in the table's own column family (`docs/formats/index-entry.md`). The files therefore hold a
//! consistent state up to one log position, from which replay continues. `quorate_data::index` defines the entries,
//! and `index_set` the state in memory.
//!
//! # Invariants
//!
//! * **IX4** From the control operation that creates a generation until the one that deletes it, every write includes
//!   its entries.
//! * **IX5** The set of generations changes only in control operations. In memory, a generation is removed before its
//!   entries are deleted, and becomes readable only after all its entries are written.

mod build;
mod cleanup;

pub(crate) use build::spawn_indexer;

use crate::apply::WriterContext;
use crate::error;
use crate::index_set::{END, Family, GenerationRecord, Indexes, LocalGeneration, LocalIndex};
use crate::keys::SPANS_START;
use crate::pairs::{ReadStop, StoredPairs, Tier};
use crate::rocks::write_options;
use crate::state::State;
use crate::table::Table;
use bytes::Bytes;
use quorate_data::index::{Generation, INDEXES_START};
use quorate_data::partition::{PairCursor, Pairs};
use quorate_data::vector::Centroids;
use quorate_engine::EngineError;
use rocksdb::WriteBatch;
use std::sync::Arc;

/// The smallest possible row key.
pub(crate) const ROWS_START: [u8; 8] = 1_u64.to_be_bytes();
/// The key suffix, after a generation's prefix, that stores its centroids. No term begins with this byte.
const CENTROIDS: &[u8] = &[0xFF];

pub(crate) fn failed(stop: ReadStop) -> EngineError {
    match stop {
        ReadStop::Failed(error) => error,
        ReadStop::WouldBlock => {
            EngineError::Io("internal error: an index read would have blocked".to_owned())
        }
    }
}

/// Returns a snapshot of a table.
pub(crate) fn pairs_of<'db>(
    state: &'db State,
    table: &Table,
) -> Result<StoredPairs<'db>, EngineError> {
    let family = table.handle(&state.db).filter(|_| !table.is_dropped());
    let family = family.ok_or(EngineError::UnknownTable(table.id))?;
    let (tier, snapshot) = (Tier::Disk { fill_cache: false }, state.db.snapshot());
    Ok(StoredPairs::new(
        &state.db,
        table.id,
        family,
        tier,
        Some(snapshot),
    ))
}

/// Loads the generations of a table's indexes before its writes are replayed. Generations of unknown indexes are
/// deleted, because they would miss these writes.
pub(crate) fn load_generations(state: &State, table: &Table) -> Result<(), EngineError> {
    let mut indexes = Indexes::default().with_schema(table.schema().as_deref());
    let pairs = pairs_of(state, table)?;
    let mut cursor = pairs.scan(&INDEXES_START, Some(&SPANS_START));
    cursor.seek(&INDEXES_START);
    let mut batch = WriteBatch::default();
    while let Some((key, value)) = cursor.item().map_err(failed)? {
        let prefix = key.get(..Generation::PREFIX_BYTES).unwrap_or(key).to_vec();
        let record = GenerationRecord::decode(value).filter(|_| key == prefix);
        let mut local = indexes.0.iter_mut();
        let local = local.find(|local| key.starts_with(&Generation::start_of(local.index.id)));
        let end = [&prefix, END].concat();
        if let (Some(local), Some(record), Some(number)) = (local, record, key.last_chunk()) {
            let centroids = pairs.get(&[&prefix, CENTROIDS].concat()).map_err(failed)?;
            let centroids = Centroids(centroids.unwrap_or_else(Bytes::new));
            let slot = if record.resume_key.is_empty() {
                &mut local.complete
            } else {
                &mut local.next
            };
            let number = u32::from_be_bytes(*number);
            *slot = Some(LocalGeneration::new(
                local.index.id,
                number,
                centroids,
                record,
            ));
        } else {
            batch.delete_range_cf(pairs.family(), &prefix, &end);
        }
        cursor.seek(&end);
    }
    table.set_indexes(Arc::new(indexes));
    if batch.is_empty() {
        return Ok(());
    }
    let written = state.db.write_opt(&batch, &write_options());
    written.map_err(|error| error::rocksdb("write", &error))
}

/// Deletes all index entries and stored changes of a table because some are unreadable, and has its indexes built again. Must run on the
/// writer thread, or before that starts.
pub(crate) fn drop_generations(state: &State, table: &Table) -> Result<(), EngineError> {
    let family = table.handle(&state.db).filter(|_| !table.is_dropped());
    let family = family.ok_or(EngineError::UnknownTable(table.id))?;
    let had_indexes = table.indexes().is_some();
    table.set_indexes(Arc::new(
        Indexes::default().with_schema(table.schema().as_deref()),
    ));
    if had_indexes {
        // A running build would otherwise complete a generation that has lost its first entries.
        table.advance_generation();
    }
    let mut batch = WriteBatch::default();
    batch.delete_range_cf(&family, INDEXES_START.as_slice(), ROWS_START.as_slice());
    // Writes no longer maintain the entries, so none may be accepted while the entries remain.
    let written = state.db.write_opt(&batch, &write_options());
    written
        .map_err(|error| error::rocksdb("write", &error))
        .inspect_err(|error| state.health.poison(error))?;
    table.outboxes.reset_stored();
    state.indexer.request();
    Ok(())
}

/// Changes a table's indexes or generations (**IX5**), and writes the accompanying batch. Returns the generations that
/// were deleted.
fn change(
    context: &WriterContext<'_>,
    table: &Table,
    edit: impl FnOnce(&mut Indexes, &Family<'_>, &mut WriteBatch),
) -> Result<Vec<Arc<LocalGeneration>>, EngineError> {
    let family = table
        .handle(&context.state.db)
        .filter(|_| !table.is_dropped());
    let family = family.ok_or(EngineError::UnknownTable(table.id))?;
    let before = table.indexes().unwrap_or_default();
    let (mut after, mut batch) = (Indexes::clone(&before), WriteBatch::default());
    edit(&mut after, &family, &mut batch);
    let stays = |stored: &Arc<LocalGeneration>| {
        let mut all = after.0.iter().flat_map(LocalIndex::generations);
        all.any(|other| Arc::ptr_eq(stored, other))
    };
    let gone = before.0.iter().flat_map(LocalIndex::generations);
    let gone: Vec<_> = gone.filter(|stored| !stays(stored)).cloned().collect();
    for stored in &gone {
        stored.delete(&family, &mut batch);
    }
    table.set_indexes(Arc::new(after));
    write(context, &batch).inspect_err(|_| table.set_indexes(before))?;
    Ok(gone)
}

fn write(context: &WriterContext<'_>, batch: &WriteBatch) -> Result<(), EngineError> {
    if batch.is_empty() {
        return Ok(());
    }
    let written = context.state.db.write_opt(batch, context.options);
    written.map_err(|error| context.state.health.rocksdb_failed("write", &error))
}

/// Returns whether the indexes in the table's schema, or their types, differ from those that writes maintain.
pub(crate) fn differs_from_schema(table: &Table) -> bool {
    let known = table.indexes().unwrap_or_default();
    let wanted = known.with_schema(table.schema().as_deref());
    let of = |local: &'_ LocalIndex| local.index.clone();
    !wanted.0.iter().map(of).eq(known.0.iter().map(of))
}

/// Applies the indexes of a table's schema. New indexes are built later; the entries of dropped ones are deleted now.
pub(crate) fn apply_schema(context: &WriterContext<'_>, table: &Table) -> Result<(), EngineError> {
    let schema = table.schema();
    let gone = change(context, table, |all, _, _| {
        *all = all.with_schema(schema.as_deref());
    })?;
    table.suspects.note_deleted(gone);
    context.state.indexer.request();
    Ok(())
}
