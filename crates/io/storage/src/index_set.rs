//! The in-memory state of a table's secondary indexes: their generations and their pending cleanup.
//!
//! A generation is one complete set of an index's entries. `table` holds this state, `apply` derives the index entries
//! of each write from it, and `index` loads and changes it.

use quorate_cluster::TableSchema;
use quorate_data::index::{Entries, Generation, Index, SuspectEntry};
use quorate_data::partition::Built;
use quorate_data::vector::Centroids;
use quorate_engine::IndexState;
use quorate_types::Epoch;
use quorate_types::sync::lock;
use rocksdb::{BoundColumnFamily, WriteBatch};
use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard};

/// The maximum size of the keys queued for cleanup. A later read finds the dropped ones again.
const PENDING_BYTES_MAX: usize = 2 << 20;
/// A key suffix that sorts after all keys of a generation.
pub(crate) const END: &[u8] = &[0xFF, 0];

pub(crate) type Family<'db> = Arc<BoundColumnFamily<'db>>;

/// The indexes of a table at one moment.
#[derive(Debug, Clone, Default)]
pub(crate) struct Indexes(pub(crate) Vec<LocalIndex>);

/// An index of the schema, with its local generations.
#[derive(Debug, Clone)]
pub(crate) struct LocalIndex {
    pub(crate) index: Index,
    /// The complete generation, which reads use.
    pub(crate) complete: Option<Arc<LocalGeneration>>,
    /// The generation that is being built.
    pub(crate) next: Option<Arc<LocalGeneration>>,
}

/// The in-memory state of a generation.
#[derive(Debug)]
pub(crate) struct LocalGeneration {
    pub(crate) number: u32,
    pub(crate) generation: Generation,
    /// The number of entries written, including those that already existed.
    pub(crate) written: AtomicU64,
    record: Mutex<GenerationRecord>,
}

/// The persistent state of a generation, stored with its prefix as the key.
#[derive(Debug, Clone, Default)]
pub(crate) struct GenerationRecord {
    /// The number of entries written.
    pub(crate) written: u64,
    /// The value of `written` at which to check whether a rebuild is worthwhile.
    pub(crate) rebuild_check_at: u64,
    /// The number of vectors for which the centroids were trained.
    pub(crate) trained: u64,
    /// The first key that the build has not read yet. Empty if the build is complete.
    pub(crate) resume_key: Vec<u8>,
}

impl GenerationRecord {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let numbers = [self.written, self.rebuild_check_at, self.trained].map(u64::to_be_bytes);
        [numbers.as_flattened(), &self.resume_key].concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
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
    pub(crate) fn new(
        index: Epoch,
        number: u32,
        centroids: Centroids,
        record: GenerationRecord,
    ) -> Arc<Self> {
        Arc::new(Self {
            number,
            generation: Generation::new(index, number, centroids),
            written: AtomicU64::new(record.written),
            record: Mutex::new(record),
        })
    }

    pub(crate) fn record(&self) -> MutexGuard<'_, GenerationRecord> {
        lock(&self.record)
    }

    pub(crate) fn written(&self) -> u64 {
        self.written.load(Relaxed)
    }

    pub(crate) fn is_due(&self) -> bool {
        self.written() >= self.record().rebuild_check_at
    }

    pub(crate) fn delete(&self, family: &Family<'_>, batch: &mut WriteBatch) {
        let generation = &self.generation;
        batch.delete_range_cf(family, generation.key(&[]), generation.key(&[END]));
    }
}

impl LocalIndex {
    pub(crate) fn generations(&self) -> impl Iterator<Item = &Arc<LocalGeneration>> {
        self.complete.iter().chain(&self.next)
    }

    pub(crate) fn built(&self) -> Option<Built<'_>> {
        self.complete.as_ref().map(|stored| Built {
            index: &self.index,
            generation: &stored.generation,
            entries: stored.written(),
        })
    }
}

impl Indexes {
    /// Returns the indexes of a schema, keeping their existing generations.
    pub(crate) fn with_schema(&self, schema: Option<&TableSchema>) -> Self {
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

    pub(crate) fn find(&self, id: Epoch) -> Option<&LocalIndex> {
        self.0.iter().find(|local| local.index.id == id)
    }

    pub(crate) fn find_mut(&mut self, id: Epoch) -> Option<&mut LocalIndex> {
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

pub(crate) fn put_all(entries: &Entries, family: &Family<'_>, batch: &mut WriteBatch) {
    for (key, value) in entries.iter() {
        batch.put_cf(family, key, value);
    }
}

/// The pending cleanup of a table's indexes.
#[derive(Debug, Default)]
pub(crate) struct CleanupQueue(Mutex<PendingCleanup>);

#[derive(Debug, Default)]
pub(crate) struct PendingCleanup {
    pub(crate) entries: BTreeSet<SuspectEntry>,
    bytes: usize,
    /// Generations whose deletion is in memtables, where it slows every read.
    pub(crate) deleted: Vec<Arc<LocalGeneration>>,
}

impl CleanupQueue {
    pub(crate) fn lock(&self) -> MutexGuard<'_, PendingCleanup> {
        lock(&self.0)
    }

    pub(crate) fn add(&self, suspects: Vec<SuspectEntry>) {
        let mut pending = self.lock();
        for suspect in suspects {
            let bytes = suspect.key().len();
            if pending.bytes < PENDING_BYTES_MAX && pending.entries.insert(suspect) {
                pending.bytes += bytes;
            }
        }
    }

    pub(crate) fn note_deleted(&self, generations: Vec<Arc<LocalGeneration>>) {
        self.lock().deleted.extend(generations);
    }
}
