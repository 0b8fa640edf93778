//! The thread that builds indexes while their tables are in use, builds them anew when that is worth it, and has them cleaned.
//!
//! ```text
//!   new ──begin──▶ being built ──the last row──▶ whole ──many entries were written──▶ counted ──most are stale, or lists too long──▶ begin
//! ```
//!
//! Rows are read here, from snapshots; their entries go through the writer thread. A row that has changed since has got its own (**IX4**).
//! The thread pauses as long as it has worked.
//!
//! # Invariants
//!
//! * **IX6** How far a build has come is written in one batch with the entries up to there.

use super::CENTRES;
use super::Held;
use super::ROWS_START;
use super::Record;
use super::change;
use super::clean::clean;
use super::clean::long_ago;
use super::failed;
use super::pairs_of;
use super::put_all;
use super::write;
use crate::apply::ApplySink;
use crate::apply::Turn;
use crate::apply::take_turn;
use crate::state::State;
use crate::table::Table;
use quorate_commitlog::LogWriter;
use quorate_data::index::Entries;
use quorate_data::index::Generation;
use quorate_data::index::Index;
use quorate_data::index::IndexedPart;
use quorate_data::index::IndexedRow;
use quorate_data::index::VECTORS_EXACT_MAX;
use quorate_data::key::split_key;
use quorate_data::partition::PairCursor;
use quorate_data::vector::Centres;
use quorate_data::vector::Sample;
use quorate_engine::EngineError;
use quorate_engine::Room;
use quorate_types::Epoch;
use rocksdb::WriteBatch;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::thread::JoinHandle;
use std::time::Duration;
use std::time::Instant;

/// How often it looks without being asked to.
const PERIOD: Duration = Duration::from_secs(1);
/// After a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// Rows whose entries the writer thread puts in one turn, unless those take more bytes.
const CHUNK_ROWS: usize = 256;
const CHUNK_BYTES: usize = 128 << 10;
/// Chunks that are read from one snapshot.
const LEG_CHUNKS: usize = 64;
/// Fewer stale entries are not worth a build.
const STALE_MIN: u64 = 50_000;

/// Starts the thread.
pub(crate) fn spawn_indexer(
    state: Arc<State>,
    writer: LogWriter<ApplySink>,
) -> std::io::Result<JoinHandle<()>> {
    let run = move || {
        let mut period = Duration::ZERO;
        while state.indexer.wait(period) {
            period = PERIOD;
            for table in state.all_tables() {
                match keep_up(&state, &writer, &table) {
                    Ok(()) | Err(EngineError::Closed | EngineError::UnknownTable(_)) => {}
                    Err(error) => {
                        tracing::warn!(table = %table.id, %error, "failed to build or clean up the table's indexes; will retry");
                        period = RETRY_PAUSE;
                    }
                }
            }
        }
    };
    thread::Builder::new().name("index".to_owned()).spawn(run)
}

/// Does all that the indexes of a table wait for.
fn keep_up(
    state: &State,
    writer: &LogWriter<ApplySink>,
    table: &Arc<Table>,
) -> Result<(), EngineError> {
    clean(state, writer, table)?;
    for kept in table.indexes().iter().flat_map(|indexes| &indexes.0) {
        let mut work = Work {
            state,
            writer,
            table,
            id: kept.index.id,
            life: table.generation(),
            rested: Instant::now(),
        };
        match work.keep_up() {
            Ok(()) | Err(Halt::Void) => {}
            Err(Halt::Failed(error)) => return Err(error),
        }
    }
    Ok(())
}

/// Why work ends early.
enum Halt {
    /// The index was dropped, or its table truncated.
    Void,
    Failed(EngineError),
}

impl From<EngineError> for Halt {
    fn from(error: EngineError) -> Self {
        Self::Failed(error)
    }
}

/// Work on one index.
struct Work<'a> {
    state: &'a State,
    writer: &'a LogWriter<ApplySink>,
    table: &'a Arc<Table>,
    id: Epoch,
    /// How often the table had been truncated.
    life: u64,
    rested: Instant,
}

/// With so many entries that count, and so many written, when to look again.
fn next_look(index: &Index, record: &Record, live: u64) -> u64 {
    let until_stale = (3 * live + STALE_MIN).saturating_sub(record.written);
    let mut step = until_stale.max(live / 2).max(STALE_MIN);
    if let IndexedPart::Vector(_) = index.part {
        let until_full = vectors_max(record).saturating_sub(live) + 1;
        step = step.min(until_full.max(live / 8));
    }
    record.written + step
}

/// Vectors that a generation's lists are good for.
fn vectors_max(record: &Record) -> u64 {
    VECTORS_EXACT_MAX.max(4 * record.trained)
}

impl Work<'_> {
    /// As it is now.
    fn kept(&self) -> Result<super::Kept, Halt> {
        let indexes = self.table.indexes().unwrap_or_default();
        let kept = indexes
            .find(self.id)
            .filter(|_| self.table.generation() == self.life);
        kept.cloned().ok_or(Halt::Void)
    }

    fn keep_up(&mut self) -> Result<(), Halt> {
        let kept = self.kept()?;
        let next = match (kept.next, &kept.whole) {
            (Some(next), _) => next,
            (None, Some(whole)) if !whole.is_due() => {
                // Or a node that is often started would never get there.
                let record = whole.record().clone();
                if whole.written() - record.written > 1_000.max(record.written / 64) {
                    self.save(whole, record, Entries::default())?;
                }
                return Ok(());
            }
            (None, whole) => match self.begin(&kept.index, whole.as_ref())? {
                Some(next) => next,
                None => return Ok(()),
            },
        };
        self.build(&next)
    }

    /// Begins a generation, unless the one that there is will do.
    fn begin(
        &mut self,
        index: &Index,
        whole: Option<&Arc<Held>>,
    ) -> Result<Option<Arc<Held>>, Halt> {
        let similarity = match index.part {
            IndexedPart::Vector(similarity) => Some(similarity),
            IndexedPart::Values
            | IndexedPart::Keys
            | IndexedPart::Entries
            | IndexedPart::Tokens(_) => None,
        };
        let written = whole.map(|whole| whole.written());
        let (mut live, mut sample) = (0, Sample::default());
        if whole.is_some() || similarity.is_some() {
            let any = Generation::new(self.id, 0, Centres::default());
            self.walk(&any, ROWS_START.to_vec(), |_, entries, _| {
                live += entries.count() as u64;
                let vectors = entries.iter().filter(|_| similarity.is_some());
                vectors.for_each(|(_, short)| sample.offer(short));
                Ok(())
            })?;
        }
        if let Some((whole, written)) = whole.zip(written) {
            let mut record = whole.record().clone();
            let has_outgrown = similarity.is_some() && live > vectors_max(&record);
            if !has_outgrown && written < 3 * live + STALE_MIN {
                record.written = written;
                record.look_at = next_look(index, &record, live);
                return self.save(whole, record, Entries::default()).map(|()| None);
            }
        }
        let mut record = Record {
            goes_on_at: ROWS_START.to_vec(),
            ..Record::default()
        };
        let mut centres = Centres::default();
        if let Some(similarity) = similarity.filter(|_| live > VECTORS_EXACT_MAX) {
            centres = sample.centres(similarity, || self.rest())?;
            record.trained = live;
        }
        let number = whole.map_or(0, |whole| whole.number.wrapping_add(1));
        let next = Held::new(self.id, number, centres, record);
        let (id, held) = (self.id, Arc::clone(&next));
        self.in_turn(move |turn, table| {
            change(turn, table, |indexes, family, batch| {
                let generation = &held.generation;
                batch.put_cf(family, generation.prefix, held.record().encode());
                batch.put_cf(family, generation.key(&[CENTRES]), &generation.centres.0);
                if let Some(kept) = indexes.find_mut(id) {
                    kept.next = Some(held);
                }
            })
        })?;
        Ok(Some(next))
    }

    fn build(&mut self, next: &Arc<Held>) -> Result<(), Halt> {
        let mut record = next.record().clone();
        self.walk(
            &next.generation,
            record.goes_on_at.clone(),
            |work, entries, goes_on_at| {
                next.written.fetch_add(entries.count() as u64, Relaxed);
                // After the last chunk only its end is missing.
                record.goes_on_at = goes_on_at.unwrap_or_else(|| vec![0xFF; 9]);
                work.save(next, record.clone(), entries)
            },
        )?;
        record.goes_on_at.clear();
        record.written = next.written();
        record.look_at = next_look(&self.kept()?.index, &record, record.written);
        let (id, held, entries) = (self.id, Arc::clone(next), record.written);
        let gone = self.in_turn(move |turn, table| {
            let gone = change(turn, table, |indexes, family, batch| {
                batch.put_cf(family, held.generation.prefix, record.encode());
                if let Some(kept) = indexes.find_mut(id) {
                    (kept.whole, kept.next) = (Some(Arc::clone(&held)), None);
                }
            })?;
            *held.record() = record;
            Ok(gone)
        })?;
        self.table.suspects.note_deleted(gone);
        if entries > STALE_MIN {
            tracing::info!(table = %self.table.id, index = id.0, entries, "finished building an index");
            self.state.flush(self.table)?;
        }
        Ok(())
    }

    /// Writes entries together with the record that counts on them (**IX6**).
    fn save(&self, held: &Arc<Held>, mut record: Record, entries: Entries) -> Result<(), Halt> {
        let held = Arc::clone(held);
        self.in_turn(move |turn, table| {
            let family = table.handle(&turn.state.db);
            let family = family.ok_or(EngineError::UnknownTable(table.id))?;
            let mut batch = WriteBatch::default();
            record.written = held.written();
            batch.put_cf(&family, held.generation.prefix, record.encode());
            if cfg!(feature = "planted-progress-apart") {
                write(turn, &batch)?;
                turn.state.flush(table)?;
            }
            put_all(&entries, &family, &mut batch);
            write(turn, &batch)?;
            *held.record() = record;
            Ok(())
        })
    }

    /// Does something on the writer thread, if the work is not void by then.
    fn in_turn<T: Send + 'static>(
        &self,
        act: impl FnOnce(&Turn<'_>, &Table) -> Result<T, EngineError> + Send + 'static,
    ) -> Result<T, Halt> {
        self.state.health.room().check(Room::Everything)?;
        let (table, id, life) = (Arc::clone(self.table), self.id, self.life);
        let done = take_turn(self.state, self.writer, move |turn| {
            let is_there = table.indexes().is_some_and(|all| all.find(id).is_some());
            let holds = is_there && table.generation() == life && !table.is_dropped();
            holds.then(|| act(turn, &table)).transpose()
        });
        done?.ok_or(Halt::Void)
    }

    /// Gives the entries of all rows from a key on, chunk by chunk, each with the key that comes next.
    fn walk(
        &mut self,
        generation: &Generation,
        mut from: Vec<u8>,
        mut take: impl FnMut(&Self, Entries, Option<Vec<u8>>) -> Result<(), Halt>,
    ) -> Result<(), Halt> {
        loop {
            let pairs = pairs_of(self.state, self.table)?;
            // After the snapshot: its types know all fields that rows have there.
            let (index, now) = (self.kept()?.index, long_ago(self.state));
            let mut cursor = pairs.scan(&from, None);
            cursor.seek(&from);
            for _ in 0..LEG_CHUNKS {
                let (mut entries, mut rows) = (Entries::default(), 0);
                while let Some((key, fragment)) = cursor.item().map_err(failed)?
                    && rows < CHUNK_ROWS
                    && entries.bytes() < CHUNK_BYTES
                {
                    // No read finds a row whose key cannot be read.
                    if let Ok((_, partition, suffix)) = split_key(key) {
                        let row = IndexedRow {
                            key: &partition,
                            prefix: key.split_at(key.len() - suffix.len()).0,
                            suffix,
                            fragment,
                        };
                        index.add_entries(generation, row, now, &mut entries);
                    }
                    rows += 1;
                    cursor.next();
                }
                let next = cursor.item().map_err(failed)?.map(|(key, _)| key.to_vec());
                take(self, entries, next.clone())?;
                let Some(next) = next else {
                    return Ok(());
                };
                from = next;
                self.rest()?;
            }
            for table in self.state.all_tables() {
                // Its own turn tells of a failure.
                drop(clean(self.state, self.writer, &table));
            }
        }
    }

    /// Pauses as long as it has worked, once that is worth a pause.
    fn rest(&mut self) -> Result<(), Halt> {
        let worked = self.rested.elapsed();
        if worked >= Duration::from_millis(5) {
            thread::sleep(worked.min(Duration::from_millis(100)));
            self.rested = Instant::now();
            self.kept()?;
        }
        Ok(self.state.health.check_writable()?)
    }
}
