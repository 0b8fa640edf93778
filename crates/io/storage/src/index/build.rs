//! The indexer thread: builds indexes online, rebuilds them when that is worthwhile, and removes stale entries.
//!
//! ```text
//!   new ──begin──▶ building ──last row──▶ complete ──many entries written──▶ count live entries
//!                     ▲                                                              │
//!                     └─────────────── mostly stale, or lists too long ──────────────┘
//! ```
//!
//! The thread reads rows from snapshots and writes their entries through the writer thread. A row that has changed
//! since the snapshot has written its own entries (**IX4**). The thread throttles itself by pausing for as long as it
//! has worked.
//!
//! # Invariants
//!
//! * **IX6** A build's progress is written in the same batch as the entries up to that point.

use super::cleanup::{clean, expiry_cutoff};
use super::{CENTROIDS, ROWS_START, change, failed, pairs_of, write};
use crate::apply::{ApplySink, WriterContext, run_on_writer};
use crate::index_set::{GenerationRecord, LocalGeneration, put_all};
use crate::state::State;
use crate::table::Table;
use quorate_commitlog::LogWriter;
use quorate_data::index::{Entries, Generation, Index, IndexedPart, IndexedRow, VECTORS_EXACT_MAX};
use quorate_data::key::split_key;
use quorate_data::partition::PairCursor;
use quorate_data::vector::{Centroids, Sample};
use quorate_engine::{DiskAdmission, EngineError};
use quorate_types::{Epoch, ProtocolBug};
use rocksdb::WriteBatch;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The interval between checks that were not requested.
const PERIOD: Duration = Duration::from_secs(1);
/// The delay after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// The maximum number of rows whose entries are written in one control operation. `CHUNK_BYTES` limits their size.
const CHUNK_ROWS: usize = 256;
const CHUNK_BYTES: usize = 128 << 10;
/// Chunks that are read from one snapshot.
const LEG_CHUNKS: usize = 64;
/// The minimum number of stale entries that justifies a rebuild.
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
                match maintain(&state, &writer, &table) {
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

/// Runs the pending cleanup and builds of a table's indexes.
fn maintain(
    state: &State,
    writer: &LogWriter<ApplySink>,
    table: &Arc<Table>,
) -> Result<(), EngineError> {
    clean(state, writer, table)?;
    for local in table.indexes().iter().flat_map(|indexes| &indexes.0) {
        let mut job = IndexJob {
            state,
            writer,
            table,
            id: local.index.id,
            table_generation: table.generation(),
            last_pause: Instant::now(),
        };
        match job.maintain() {
            Ok(()) | Err(JobError::Cancelled) => {}
            Err(JobError::Failed(error)) => return Err(error),
        }
    }
    Ok(())
}

/// The reason that index maintenance ended early.
enum JobError {
    /// The index was dropped, or its table truncated.
    Cancelled,
    Failed(EngineError),
}

impl From<EngineError> for JobError {
    fn from(error: EngineError) -> Self {
        Self::Failed(error)
    }
}

/// A maintenance job for one index.
struct IndexJob<'a> {
    state: &'a State,
    writer: &'a LogWriter<ApplySink>,
    table: &'a Arc<Table>,
    id: Epoch,
    /// The table's generation (its truncation count) when the job began.
    table_generation: u64,
    last_pause: Instant,
}

/// Returns the value of `written` at which to check for a rebuild again, given the number of `live` entries.
fn next_rebuild_check(index: &Index, record: &GenerationRecord, live: u64) -> u64 {
    let until_stale = (3 * live + STALE_MIN).saturating_sub(record.written);
    let mut step = until_stale.max(live / 2).max(STALE_MIN);
    if let IndexedPart::Vector(_) = index.part {
        let until_full = vectors_max(record).saturating_sub(live) + 1;
        step = step.min(until_full.max(live / 8));
    }
    record.written + step
}

/// Returns the number of vectors above which a generation's centroids must be retrained.
fn vectors_max(record: &GenerationRecord) -> u64 {
    VECTORS_EXACT_MAX.max(4 * record.trained)
}

impl IndexJob<'_> {
    /// Returns the current state of the index.
    fn local(&self) -> Result<super::LocalIndex, JobError> {
        let indexes = self.table.indexes().unwrap_or_default();
        let local = indexes
            .find(self.id)
            .filter(|_| self.table.generation() == self.table_generation);
        local.cloned().ok_or(JobError::Cancelled)
    }

    fn maintain(&mut self) -> Result<(), JobError> {
        let local = self.local()?;
        let next = match (local.next, &local.complete) {
            (Some(next), _) => next,
            (None, Some(complete)) if !complete.is_due() => {
                // Persist the count, because otherwise a node that restarts often would never reach the threshold.
                let record = complete.record().clone();
                if complete.written() - record.written > 1_000.max(record.written / 64) {
                    self.save(complete, record, Entries::default())?;
                }
                return Ok(());
            }
            (None, complete) => match self.begin(&local.index, complete.as_ref())? {
                Some(next) => next,
                None => return Ok(()),
            },
        };
        self.build(&next)
    }

    /// Starts a new generation, unless the existing one is good enough.
    fn begin(
        &mut self,
        index: &Index,
        complete: Option<&Arc<LocalGeneration>>,
    ) -> Result<Option<Arc<LocalGeneration>>, JobError> {
        let similarity = match index.part {
            IndexedPart::Vector(similarity) => Some(similarity),
            IndexedPart::Values
            | IndexedPart::Keys
            | IndexedPart::Entries
            | IndexedPart::Tokens(_) => None,
        };
        let written = complete.map(|complete| complete.written());
        let (mut live, mut sample) = (0, Sample::default());
        if complete.is_some() || similarity.is_some() {
            let any = Generation::new(self.id, 0, Centroids::default());
            self.walk(&any, ROWS_START.to_vec(), |_, entries, _| {
                live += entries.count() as u64;
                let vectors = entries.iter().filter(|_| similarity.is_some());
                vectors.for_each(|(_, quantized)| sample.offer(quantized));
                Ok(())
            })?;
        }
        if let Some((complete, written)) = complete.zip(written) {
            let mut record = complete.record().clone();
            let has_outgrown = similarity.is_some() && live > vectors_max(&record);
            if !has_outgrown && written < 3 * live + STALE_MIN {
                record.written = written;
                record.rebuild_check_at = next_rebuild_check(index, &record, live);
                return self
                    .save(complete, record, Entries::default())
                    .map(|()| None);
            }
        }
        let mut record = GenerationRecord {
            resume_key: ROWS_START.to_vec(),
            ..GenerationRecord::default()
        };
        let mut centroids = Centroids::default();
        if let Some(similarity) = similarity.filter(|_| live > VECTORS_EXACT_MAX) {
            centroids = sample.centroids(similarity, || self.throttle())?;
            record.trained = live;
        }
        let number = complete.map_or(0, |complete| complete.number.wrapping_add(1));
        let next = LocalGeneration::new(self.id, number, centroids, record);
        let (id, stored) = (self.id, Arc::clone(&next));
        self.on_writer(move |context, table| {
            change(context, table, |indexes, family, batch| {
                let generation = &stored.generation;
                batch.put_cf(family, generation.prefix, stored.record().encode());
                batch.put_cf(
                    family,
                    generation.key(&[CENTROIDS]),
                    &generation.centroids.0,
                );
                if let Some(local) = indexes.find_mut(id) {
                    local.next = Some(stored);
                }
            })
        })?;
        Ok(Some(next))
    }

    fn build(&mut self, next: &Arc<LocalGeneration>) -> Result<(), JobError> {
        let mut record = next.record().clone();
        self.walk(
            &next.generation,
            record.resume_key.clone(),
            |job, entries, resume_key| {
                next.written.fetch_add(entries.count() as u64, Relaxed);
                // After the last chunk, record a key beyond all rows, so that only the completion remains.
                record.resume_key = resume_key.unwrap_or_else(|| vec![0xFF; 9]);
                job.save(next, record.clone(), entries)
            },
        )?;
        record.resume_key.clear();
        record.written = next.written();
        record.rebuild_check_at = next_rebuild_check(&self.local()?.index, &record, record.written);
        let (id, stored, entries) = (self.id, Arc::clone(next), record.written);
        let gone = self.on_writer(move |context, table| {
            let gone = change(context, table, |indexes, family, batch| {
                batch.put_cf(family, stored.generation.prefix, record.encode());
                if let Some(local) = indexes.find_mut(id) {
                    (local.complete, local.next) = (Some(Arc::clone(&stored)), None);
                }
            })?;
            *stored.record() = record;
            Ok(gone)
        })?;
        self.table.suspects.note_deleted(gone);
        if entries > STALE_MIN {
            tracing::info!(table = %self.table.id, index = id.0, entries, "finished building an index");
            self.state.flush(self.table)?;
        }
        Ok(())
    }

    /// Writes entries atomically with the progress record that depends on them (**IX6**).
    fn save(
        &self,
        stored: &Arc<LocalGeneration>,
        mut record: GenerationRecord,
        entries: Entries,
    ) -> Result<(), JobError> {
        let stored = Arc::clone(stored);
        self.on_writer(move |context, table| {
            let family = table.handle(&context.state.db);
            let family = family.ok_or(EngineError::UnknownTable(table.id))?;
            let mut batch = WriteBatch::default();
            record.written = stored.written();
            batch.put_cf(&family, stored.generation.prefix, record.encode());
            if context
                .state
                .config
                .is_injected(ProtocolBug::SaveIndexProgressEarly)
            {
                write(context, &batch)?;
                context.state.flush(table)?;
            }
            put_all(&entries, &family, &mut batch);
            write(context, &batch)?;
            *stored.record() = record;
            Ok(())
        })
    }

    /// Runs `act` on the writer thread, unless the index was dropped or the table truncated by then.
    fn on_writer<T: Send + 'static>(
        &self,
        act: impl FnOnce(&WriterContext<'_>, &Table) -> Result<T, EngineError> + Send + 'static,
    ) -> Result<T, JobError> {
        self.state
            .health
            .disk_admission()
            .check(DiskAdmission::Everything)?;
        let (table, id, table_generation) =
            (Arc::clone(self.table), self.id, self.table_generation);
        let done = run_on_writer(self.state, self.writer, move |context| {
            let is_there = table.indexes().is_some_and(|all| all.find(id).is_some());
            let holds = is_there && table.generation() == table_generation && !table.is_dropped();
            holds.then(|| act(context, &table)).transpose()
        });
        done?.ok_or(JobError::Cancelled)
    }

    /// Passes the entries of all rows from `from` on to `take` in chunks, each with the key at which to resume.
    fn walk(
        &mut self,
        generation: &Generation,
        mut from: Vec<u8>,
        mut take: impl FnMut(&Self, Entries, Option<Vec<u8>>) -> Result<(), JobError>,
    ) -> Result<(), JobError> {
        loop {
            let pairs = pairs_of(self.state, self.table)?;
            // Fetch the index after the snapshot, so that its user types have all the fields of the rows in the
            // snapshot.
            let (index, now) = (self.local()?.index, expiry_cutoff(self.state));
            let mut cursor = pairs.scan(&from, None);
            cursor.seek(&from);
            for _ in 0..LEG_CHUNKS {
                let (mut entries, mut rows) = (Entries::default(), 0);
                while let Some((key, fragment)) = cursor.item().map_err(failed)?
                    && rows < CHUNK_ROWS
                    && entries.bytes() < CHUNK_BYTES
                {
                    // Skip a row with a corrupt key, because no read can find it.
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
                self.throttle()?;
            }
            for table in self.state.all_tables() {
                // A failure is reported when that table's own maintenance runs.
                drop(clean(self.state, self.writer, &table));
            }
        }
    }

    /// Throttles the job: after at least 5 ms of work, pauses for the same time, up to 100 ms.
    fn throttle(&mut self) -> Result<(), JobError> {
        let worked = self.last_pause.elapsed();
        if worked >= Duration::from_millis(5) {
            thread::sleep(worked.min(Duration::from_millis(100)));
            self.last_pause = Instant::now();
            self.local()?;
        }
        Ok(self.state.health.check_writable()?)
    }
}
