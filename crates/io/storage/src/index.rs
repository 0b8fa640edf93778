//! The indexes of a table on this node: which generations its writes carry entries for, and which of them reads may use.
//!
//! Entries lie in the table's own column family (`docs/formats/index-entry.md`), and so does what is known of each generation: files
//! hold all of it up to one moment, and replay goes on from there. What an entry is, is decided in `quorate_data::index`.
//!
//! # Invariants
//!
//! * **IX4** From the turn in which a generation begins until the one in which it is deleted, every write carries its entries.
//! * **IX5** Which generations there are changes in turns of the log only: here before a generation is deleted, and after it is whole.

mod build;
mod clean;

pub(crate) use build::spawn_indexer;
pub(crate) use clean::Suspects;

use crate::apply::Turn;
use crate::error;
use crate::pairs::Stop;
use crate::pairs::StoredPairs;
use crate::pairs::Tier;
use crate::rocks::write_options;
use crate::state::State;
use crate::table::Table;
use bytes::Bytes;
use quorate_cluster::TableSchema;
use quorate_data::Mutation;
use quorate_data::index::Entries;
use quorate_data::index::Generation;
use quorate_data::index::INDEXES_START;
use quorate_data::index::Index;
use quorate_data::index::IndexedRow;
use quorate_data::partition::Built;
use quorate_data::partition::PairCursor;
use quorate_data::partition::Pairs;
use quorate_data::vector::Centres;
use quorate_engine::EngineError;
use quorate_engine::IndexState;
use quorate_types::Epoch;
use quorate_types::NowInSeconds;
use rocksdb::BoundColumnFamily;
use rocksdb::WriteBatch;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::MutexGuard;
use std::sync::PoisonError;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// The key of the first row that there can be.
const ROWS_START: [u8; 8] = 1_u64.to_be_bytes();
/// Behind a generation's prefix: its centres. No term begins so.
const CENTRES: &[u8] = &[0xFF];
/// And after all of its keys.
const END: &[u8] = &[0xFF, 0];

type Family<'db> = Arc<BoundColumnFamily<'db>>;

/// The indexes of a table at one moment.
#[derive(Debug, Clone, Default)]
pub(crate) struct Indexes(Vec<Kept>);

/// An index of the schema.
#[derive(Debug, Clone)]
struct Kept {
    index: Index,
    /// What reads use.
    whole: Option<Arc<Held>>,
    /// What is being built.
    next: Option<Arc<Held>>,
}

/// A generation.
#[derive(Debug)]
struct Held {
    number: u32,
    generation: Generation,
    /// Entries that were put, also those that were there already.
    written: AtomicU64,
    record: Mutex<Record>,
}

/// What stands under the prefix of a generation.
#[derive(Debug, Clone, Default)]
struct Record {
    /// Entries that were put.
    written: u64,
    /// When so many are, it is looked at whether building anew is worth it.
    look_at: u64,
    /// Vectors that its centres were chosen for.
    trained: u64,
    /// The first key of the table that the build has not read; empty: it is whole.
    goes_on_at: Vec<u8>,
}

/// The entries of a mutation.
pub(crate) struct Derived {
    of: Arc<Indexes>,
    pub(crate) entries: Entries,
}

impl Record {
    fn encode(&self) -> Vec<u8> {
        let numbers = [self.written, self.look_at, self.trained].map(u64::to_be_bytes);
        [numbers.as_flattened(), &self.goes_on_at].concat()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (numbers, goes_on_at) = bytes.split_at_checked(24)?;
        let numbers = <[[u8; 8]; 3]>::try_from(numbers.as_chunks().0).ok()?;
        let [written, look_at, trained] = numbers.map(u64::from_be_bytes);
        Some(Self {
            written,
            look_at,
            trained,
            goes_on_at: goes_on_at.to_vec(),
        })
    }
}

impl Held {
    fn new(index: Epoch, number: u32, centres: Centres, record: Record) -> Arc<Self> {
        Arc::new(Self {
            number,
            generation: Generation::new(index, number, centres),
            written: AtomicU64::new(record.written),
            record: Mutex::new(record),
        })
    }

    fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn written(&self) -> u64 {
        self.written.load(Relaxed)
    }

    fn is_due(&self) -> bool {
        self.written() >= self.record().look_at
    }

    fn delete(&self, family: &Family<'_>, batch: &mut WriteBatch) {
        let generation = &self.generation;
        batch.delete_range_cf(family, generation.key(&[]), generation.key(&[END]));
    }
}

impl Kept {
    fn generations(&self) -> impl Iterator<Item = &Arc<Held>> {
        self.whole.iter().chain(&self.next)
    }

    fn built(&self) -> Option<Built<'_>> {
        self.whole.as_ref().map(|held| Built {
            index: &self.index,
            generation: &held.generation,
            entries: held.written(),
        })
    }
}

impl Indexes {
    /// Those of a schema, with the generations that there are of them here.
    fn following(&self, schema: Option<&TableSchema>) -> Self {
        let indexes = schema.into_iter().flat_map(|table| {
            let indexes = table.indexes.iter();
            indexes.filter_map(move |index| index.held(table))
        });
        let kept = indexes.map(|index| {
            let known = self.find(index.id);
            Kept {
                whole: known.and_then(|known| known.whole.clone()),
                next: known.and_then(|known| known.next.clone()),
                index,
            }
        });
        Self(kept.collect())
    }

    fn find(&self, id: Epoch) -> Option<&Kept> {
        self.0.iter().find(|kept| kept.index.id == id)
    }

    fn find_mut(&mut self, id: Epoch) -> Option<&mut Kept> {
        self.0.iter_mut().find(|kept| kept.index.id == id)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Those that have all entries.
    pub(crate) fn built(&self) -> Vec<Built<'_>> {
        self.0.iter().filter_map(Kept::built).collect()
    }

    /// How many generations there are: about as many entries a row has.
    pub(crate) fn generation_count(&self) -> usize {
        self.0.iter().flat_map(Kept::generations).count()
    }

    /// The same indexes of a table whose column family is new.
    pub(crate) fn emptied(&self) -> Self {
        let unbuilt = |kept: &Kept| Kept {
            index: kept.index.clone(),
            whole: None,
            next: None,
        };
        Self(self.0.iter().map(unbuilt).collect())
    }

    pub(crate) fn state(&self, id: Epoch) -> IndexState {
        let Some(kept) = self.find(id) else {
            return IndexState::default();
        };
        let reached = kept.next.as_ref().map(|next| {
            let token = next.record().goes_on_at.first_chunk().copied();
            token.map_or(u64::MAX, u64::from_be_bytes) as f64 / u64::MAX as f64
        });
        let waits = kept.whole.as_ref().is_none_or(|whole| whole.is_due());
        IndexState {
            is_built: kept.whole.is_some(),
            building: reached.or(waits.then_some(0.0)),
            entries_written: kept.generations().last().map_or(0, |it| it.written()),
        }
    }
}

impl Derived {
    /// `None`: the table has no index.
    pub(crate) fn of(table: &Table, prefix: &[u8], mutation: &Mutation) -> Option<Box<Self>> {
        let (of, mut entries) = (table.indexes()?, Entries::default());
        for kept in &of.0 {
            for held in kept.generations() {
                let before = entries.count();
                for entry in &mutation.entries {
                    let row = IndexedRow {
                        key: &mutation.key,
                        prefix,
                        suffix: &entry.suffix,
                        fragment: &entry.fragment,
                    };
                    // What has expired by this node's clock may not have by a reader's.
                    let index = &kept.index;
                    index.add_entries(&held.generation, row, NowInSeconds(0), &mut entries);
                }
                let count = (entries.count() - before) as u64;
                held.written.fetch_add(count, Relaxed);
            }
        }
        Some(Box::new(Self { of, entries }))
    }

    /// Whether they are what the table's indexes want now.
    pub(crate) fn is_current(&self, table: &Table) -> bool {
        table.has_indexes(&self.of)
    }
}

pub(crate) fn put_all(entries: &Entries, family: &Family<'_>, batch: &mut WriteBatch) {
    for (key, value) in entries.iter() {
        batch.put_cf(family, key, value);
    }
}

fn failed(stop: Stop) -> EngineError {
    match stop {
        Stop::Failed(error) => error,
        Stop::WouldBlock => {
            EngineError::Io("internal error: an index read would have blocked".to_owned())
        }
    }
}

/// A table as it is now.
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

/// Finds the generations of a table's indexes, before its writes are replayed. Those of other indexes go: they would miss these writes.
pub(crate) fn recall(state: &State, table: &Table) -> Result<(), EngineError> {
    let mut indexes = Indexes::default().following(table.schema().as_deref());
    let pairs = pairs_of(state, table)?;
    let mut cursor = pairs.scan(&INDEXES_START, Some(&ROWS_START));
    cursor.seek(&INDEXES_START);
    let mut batch = WriteBatch::default();
    while let Some((key, value)) = cursor.item().map_err(failed)? {
        let prefix = key.get(..Generation::PREFIX_BYTES).unwrap_or(key).to_vec();
        let record = Record::decode(value).filter(|_| key == prefix);
        let mut kept = indexes.0.iter_mut();
        let kept = kept.find(|kept| key.starts_with(&Generation::start_of(kept.index.id)));
        let end = [&prefix, END].concat();
        if let (Some(kept), Some(record), Some(number)) = (kept, record, key.last_chunk()) {
            let centres = pairs.get(&[&prefix, CENTRES].concat()).map_err(failed)?;
            let centres = Centres(centres.unwrap_or_else(Bytes::new));
            let place = if record.goes_on_at.is_empty() {
                &mut kept.whole
            } else {
                &mut kept.next
            };
            let number = u32::from_be_bytes(*number);
            *place = Some(Held::new(kept.index.id, number, centres, record));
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

/// Changes which indexes or generations a table has (**IX5**), together with what that writes. Gives back the generations that were
/// deleted.
fn change(
    turn: &Turn<'_>,
    table: &Table,
    edit: impl FnOnce(&mut Indexes, &Family<'_>, &mut WriteBatch),
) -> Result<Vec<Arc<Held>>, EngineError> {
    let family = table.handle(&turn.state.db).filter(|_| !table.is_dropped());
    let family = family.ok_or(EngineError::UnknownTable(table.id))?;
    let before = table.indexes().unwrap_or_default();
    let (mut after, mut batch) = (Indexes::clone(&before), WriteBatch::default());
    edit(&mut after, &family, &mut batch);
    let stays = |held: &Arc<Held>| {
        let mut all = after.0.iter().flat_map(Kept::generations);
        all.any(|other| Arc::ptr_eq(held, other))
    };
    let gone = before.0.iter().flat_map(Kept::generations);
    let gone: Vec<_> = gone.filter(|held| !stays(held)).cloned().collect();
    for held in &gone {
        held.delete(&family, &mut batch);
    }
    table.set_indexes(Arc::new(after));
    write(turn, &batch).inspect_err(|_| table.set_indexes(before))?;
    Ok(gone)
}

fn write(turn: &Turn<'_>, batch: &WriteBatch) -> Result<(), EngineError> {
    if batch.is_empty() {
        return Ok(());
    }
    let written = turn.state.db.write_opt(batch, turn.options);
    written.map_err(|error| turn.state.health.rocksdb_failed("write", &error))
}

/// Whether a table's schema has other indexes than its writes carry entries for, or knows more of their types.
pub(crate) fn is_behind(table: &Table) -> bool {
    let known = table.indexes().unwrap_or_default();
    let wanted = known.following(table.schema().as_deref());
    let of = |kept: &'_ Kept| kept.index.clone();
    !wanted.0.iter().map(of).eq(known.0.iter().map(of))
}

/// Takes over the indexes of a table's schema. New ones are built later; the entries of those that were dropped go now.
pub(crate) fn follow(turn: &Turn<'_>, table: &Table) -> Result<(), EngineError> {
    let schema = table.schema();
    let gone = change(turn, table, |all, _, _| {
        *all = all.following(schema.as_deref());
    })?;
    table.suspects.note_deleted(gone);
    turn.state.indexer.request();
    Ok(())
}
