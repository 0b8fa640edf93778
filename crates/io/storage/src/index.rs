//! The secondary indexes of a table on this node: tracks the generations that writes must maintain, and those that
//! reads may use.
//!
//! A generation is one complete set of an index's entries, and each rebuild creates a new one. Its entries and its
//! build state are stored in the table's own column family (`docs/formats/index-entry.md`). The files therefore hold a
//! consistent state up to one log position, from which replay continues. `quorate_data::index` defines the entries.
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
pub(crate) use cleanup::CleanupQueue;

use crate::apply::WriterContext;
use crate::error;
use crate::pairs::{ReadStop, StoredPairs, Tier};
use crate::rocks::write_options;
use crate::state::State;
use crate::table::Table;
use bytes::Bytes;
use quorate_cluster::TableSchema;
use quorate_data::Mutation;
use quorate_data::index::{Entries, Generation, INDEXES_START, Index, IndexedRow};
use quorate_data::partition::{Built, PairCursor, Pairs};
use quorate_data::vector::Centroids;
use quorate_engine::{EngineError, IndexState};
use quorate_types::sync::lock;
use quorate_types::{Epoch, NowInSeconds};
use rocksdb::{BoundColumnFamily, WriteBatch};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard};

/// The smallest possible row key.
const ROWS_START: [u8; 8] = 1_u64.to_be_bytes();
/// The key suffix, after a generation's prefix, that stores its centroids. No term begins with this byte.
const CENTROIDS: &[u8] = &[0xFF];
/// A key suffix that sorts after all keys of a generation.
const END: &[u8] = &[0xFF, 0];

type Family<'db> = Arc<BoundColumnFamily<'db>>;

/// The indexes of a table at one moment.
#[derive(Debug, Clone, Default)]
pub(crate) struct Indexes(Vec<LocalIndex>);

/// An index of the schema, with its local generations.
#[derive(Debug, Clone)]
struct LocalIndex {
    index: Index,
    /// The complete generation, which reads use.
    complete: Option<Arc<LocalGeneration>>,
    /// The generation that is being built.
    next: Option<Arc<LocalGeneration>>,
}

/// The in-memory state of a generation.
#[derive(Debug)]
struct LocalGeneration {
    number: u32,
    generation: Generation,
    /// The number of entries written, including those that already existed.
    written: AtomicU64,
    record: Mutex<GenerationRecord>,
}

/// The persistent state of a generation, stored with its prefix as the key.
#[derive(Debug, Clone, Default)]
struct GenerationRecord {
    /// The number of entries written.
    written: u64,
    /// The value of `written` at which to check whether a rebuild is worthwhile.
    rebuild_check_at: u64,
    /// The number of vectors for which the centroids were trained.
    trained: u64,
    /// The first key that the build has not read yet. Empty if the build is complete.
    resume_key: Vec<u8>,
}

/// The index entries derived from a mutation.
pub(crate) struct Derived {
    of: Arc<Indexes>,
    pub(crate) entries: Entries,
}

impl GenerationRecord {
    fn encode(&self) -> Vec<u8> {
        let numbers = [self.written, self.rebuild_check_at, self.trained].map(u64::to_be_bytes);
        [numbers.as_flattened(), &self.resume_key].concat()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (numbers, resume_key) = bytes.split_at_checked(24)?;
        let numbers = <[[u8; 8]; 3]>::try_from(numbers.as_chunks().0).ok()?;
        let [written, rebuild_check_at, trained] = numbers.map(u64::from_be_bytes);
        Some(Self {
            written,
            rebuild_check_at,
            trained,
            resume_key: resume_key.to_vec(),
        })
    }
}

impl LocalGeneration {
    fn new(index: Epoch, number: u32, centroids: Centroids, record: GenerationRecord) -> Arc<Self> {
        Arc::new(Self {
            number,
            generation: Generation::new(index, number, centroids),
            written: AtomicU64::new(record.written),
            record: Mutex::new(record),
        })
    }

    fn record(&self) -> MutexGuard<'_, GenerationRecord> {
        lock(&self.record)
    }

    fn written(&self) -> u64 {
        self.written.load(Relaxed)
    }

    fn is_due(&self) -> bool {
        self.written() >= self.record().rebuild_check_at
    }

    fn delete(&self, family: &Family<'_>, batch: &mut WriteBatch) {
        let generation = &self.generation;
        batch.delete_range_cf(family, generation.key(&[]), generation.key(&[END]));
    }
}

impl LocalIndex {
    fn generations(&self) -> impl Iterator<Item = &Arc<LocalGeneration>> {
        self.complete.iter().chain(&self.next)
    }

    fn built(&self) -> Option<Built<'_>> {
        self.complete.as_ref().map(|stored| Built {
            index: &self.index,
            generation: &stored.generation,
            entries: stored.written(),
        })
    }
}

impl Indexes {
    /// Returns the indexes of a schema, keeping their existing generations.
    fn with_schema(&self, schema: Option<&TableSchema>) -> Self {
        let indexes = schema.into_iter().flat_map(|table| {
            let indexes = table.indexes.iter();
            indexes.filter_map(move |index| index.held(table))
        });
        let local = indexes.map(|index| {
            let known = self.find(index.id);
            LocalIndex {
                complete: known.and_then(|known| known.complete.clone()),
                next: known.and_then(|known| known.next.clone()),
                index,
            }
        });
        Self(local.collect())
    }

    fn find(&self, id: Epoch) -> Option<&LocalIndex> {
        self.0.iter().find(|local| local.index.id == id)
    }

    fn find_mut(&mut self, id: Epoch) -> Option<&mut LocalIndex> {
        self.0.iter_mut().find(|local| local.index.id == id)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the fully built indexes.
    pub(crate) fn built(&self) -> Vec<Built<'_>> {
        self.0.iter().filter_map(LocalIndex::built).collect()
    }

    /// Returns the number of generations, which approximates the number of index entries per row.
    pub(crate) fn generation_count(&self) -> usize {
        self.0.iter().flat_map(LocalIndex::generations).count()
    }

    /// Returns the same indexes without generations, for a new column family.
    pub(crate) fn emptied(&self) -> Self {
        let unbuilt = |local: &LocalIndex| LocalIndex {
            index: local.index.clone(),
            complete: None,
            next: None,
        };
        Self(self.0.iter().map(unbuilt).collect())
    }

    pub(crate) fn state(&self, id: Epoch) -> IndexState {
        let Some(local) = self.find(id) else {
            return IndexState::default();
        };
        let reached = local.next.as_ref().map(|next| {
            let token = next.record().resume_key.first_chunk().copied();
            token.map_or(u64::MAX, u64::from_be_bytes) as f64 / u64::MAX as f64
        });
        let waits = local
            .complete
            .as_ref()
            .is_none_or(|complete| complete.is_due());
        IndexState {
            is_built: local.complete.is_some(),
            building: reached.or(waits.then_some(0.0)),
            entries_written: local.generations().last().map_or(0, |it| it.written()),
        }
    }
}

impl Derived {
    /// Derives the index entries of a mutation. Returns `None` if the table has no index.
    pub(crate) fn of(table: &Table, prefix: &[u8], mutation: &Mutation) -> Option<Box<Self>> {
        let (of, mut entries) = (table.indexes()?, Entries::default());
        for local in &of.0 {
            for stored in local.generations() {
                let before = entries.count();
                for entry in &mutation.entries {
                    let row = IndexedRow {
                        key: &mutation.key,
                        prefix,
                        suffix: &entry.suffix,
                        fragment: &entry.fragment,
                    };
                    // Ignore expiry: data that has expired by this node's clock may still be live by a reader's.
                    let index = &local.index;
                    index.add_entries(&stored.generation, row, NowInSeconds(0), &mut entries);
                }
                let count = (entries.count() - before) as u64;
                stored.written.fetch_add(count, Relaxed);
            }
        }
        Some(Box::new(Self { of, entries }))
    }

    /// Returns whether the entries were derived for the table's current indexes.
    pub(crate) fn is_current(&self, table: &Table) -> bool {
        table.has_indexes(&self.of)
    }
}

pub(crate) fn put_all(entries: &Entries, family: &Family<'_>, batch: &mut WriteBatch) {
    for (key, value) in entries.iter() {
        batch.put_cf(family, key, value);
    }
}

fn failed(stop: ReadStop) -> EngineError {
    match stop {
        ReadStop::Failed(error) => error,
        ReadStop::WouldBlock => {
            EngineError::Io("internal error: an index read would have blocked".to_owned())
        }
    }
}

/// Returns a snapshot of a table.
fn pairs_of<'db>(state: &'db State, table: &Table) -> Result<StoredPairs<'db>, EngineError> {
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
    let mut cursor = pairs.scan(&INDEXES_START, Some(&ROWS_START));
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
