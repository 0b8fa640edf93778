//! W7: applies logged mutations to RocksDB, which makes them visible.
//!
//! The commit log appends and syncs a batch of items, then passes it to `ApplySink`. The sink puts all its mutations,
//! and the new log position of each table that they touch, into one `WriteBatch`, and then acknowledges them. Control
//! operations (truncations, table drops, sweeps and log trimming) run between mutations.
//!
//! ```text
//!   callers ──submit──▶ queue ──▶ append all · sync ──▶ apply (here) ──▶ acknowledge on the callers' threads
//! ```
//!
//! A write is therefore acknowledged after it is logged and applied (**E1**), and the position in a table's files is
//! the point at which replay must start (**E2**).

mod ack;
mod arrival;
mod control;
mod index_entries;
mod observer;
mod prepared;

pub use ack::run_completions;
pub(crate) use ack::{Ack, Completion, ManyAck};
pub(crate) use control::{Control, WriterContext, run_on_writer, submit_control};
pub(crate) use prepared::PreparedEntries;

use crate::dirty::{DirtyTables, note_dirty};
use crate::index_set::Family;
use crate::keys::POSITION_KEY;
use crate::partition_sampler::PartitionSampler;
use crate::rocks::{position_value, write_options};
use crate::state::{RESUME_PERIOD, State, resume_after_full_disk};
use crate::sweep_watch::SweepWatch;
use crate::table::Table;
use crate::work_queue::BUSY_WRITES;
use crate::{error, operands};
use ack::Unanswered;
use bytes::Bytes;
use observer::Observer;
use quorate_commitlog::{Applied, CommitLog, LogError, LogObserver, LogPosition, Sink};
use quorate_engine::EngineError;
use rocksdb::{ErrorKind, WriteBatch, WriteOptions};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, Release};
use std::thread;

/// Larger mutations take so long to sync that request threads leave them to the writer thread.
const QUICK_BYTES_MAX: usize = 64 << 10;

/// One in this many merge operands makes the maintenance thread read its row.
const MERGES_PER_SAMPLE: u64 = 512;
/// The multiplier of Fibonacci hashing.
const GOLDEN_RATIO: u64 = 0x9E37_79B9_7F4A_7C15;

/// An item in the commit log's queue.
pub(crate) enum Item {
    /// Boxed, because an item is moved many times.
    Write(Box<Write>),
    /// Writes of which a crash leaves all or none.
    Group(Box<[Box<Write>]>),
    Control(Control),
}

impl Item {
    /// Answers an item that is not applied.
    pub(crate) fn refuse(self, error: EngineError) {
        match self {
            Self::Write(write) => write.ack.answer(Err(error)),
            Self::Group(writes) => {
                for write in writes {
                    write.ack.answer(Err(error.clone()));
                }
            }
            Self::Control(control) => control.refuse(error),
        }
    }
}

/// A mutation that was prepared on its caller's thread.
pub(crate) struct Write {
    pub(crate) table: Arc<Table>,
    pub(crate) entries: PreparedEntries,
    pub(crate) ack: Ack,
}

impl Write {
    /// Returns the size of the mutation and its index entries.
    fn stored_bytes(&self) -> usize {
        self.entries.mutation.encoded_len() + self.entries.derived_bytes()
    }

    /// Returns the memory that the write counts for in the queue.
    fn queued_bytes(&self) -> usize {
        size_of::<Self>() + 2 * self.stored_bytes() + 64 * self.entries.mutation.entries.len()
    }
}

/// Applies the commit log's batches to RocksDB.
pub(crate) struct ApplySink {
    state: Arc<State>,
    options: WriteOptions,
    /// The write options for a batch that must not block.
    nonblocking_options: WriteOptions,
    batch: WriteBatch,
    key: Vec<u8>,
    unanswered: Unanswered,
    /// The number of merge operands written.
    merges: u64,
    sampler: PartitionSampler,
    touched: Vec<StagedTable>,
    dirty: DirtyTables,
    /// Tracks the partitions written during the current sweep.
    watch: Option<SweepWatch>,
    segment: u64,
    /// The position of the last staged record.
    last_staged: LogPosition,
    /// Notifies the trimmer that a new segment was started.
    on_new_segment: Box<dyn Fn() + Send>,
}

/// A table with entries in the batch that is being staged.
struct StagedTable {
    table: Arc<Table>,
    first: LogPosition,
    writes: u64,
}

impl ApplySink {
    pub(crate) fn new(
        state: Arc<State>,
        dirty: DirtyTables,
        on_new_segment: impl Fn() + Send + 'static,
    ) -> Self {
        let mut nonblocking_options = write_options();
        nonblocking_options.set_no_slowdown(true);
        Self {
            state,
            options: write_options(),
            nonblocking_options,
            batch: WriteBatch::default(),
            key: Vec::new(),
            unanswered: Unanswered::default(),
            merges: 0,
            sampler: PartitionSampler::new(),
            touched: Vec::new(),
            dirty,
            watch: None,
            segment: 0,
            last_staged: LogPosition::START,
            on_new_segment: Box::new(on_new_segment),
        }
    }

    /// Stages the mutations, and runs each control operation after committing those before it.
    fn stage_all(
        &mut self,
        mut log: Option<&mut CommitLog>,
        items: Vec<Item>,
        positions: &[LogPosition],
    ) {
        let state = Arc::clone(&self.state);
        // Finding a column family takes two locks and a hash, so consecutive writes to one table share the lookup.
        let mut current = None;
        for (item, position) in items.into_iter().zip(positions.iter().copied()) {
            match item {
                Item::Write(write) => {
                    current.take_if(|(table, _)| !Arc::ptr_eq(table, &write.table));
                    let (_, family) = current.get_or_insert_with(|| {
                        (Arc::clone(&write.table), write.table.handle(&state.db))
                    });
                    self.stage(write, position, family.as_ref());
                }
                Item::Group(writes) => {
                    let mut next = position;
                    for write in writes {
                        let position = next;
                        next = position.next_in_group(write.entries.mutation.bytes());
                        current.take_if(|(table, _)| !Arc::ptr_eq(table, &write.table));
                        let (_, family) = current.get_or_insert_with(|| {
                            (Arc::clone(&write.table), write.table.handle(&state.db))
                        });
                        self.stage(write, position, family.as_ref());
                    }
                }
                Item::Control(control) => {
                    // The operation may replace the column family.
                    current = None;
                    self.commit(position, true);
                    let log = log
                        .as_deref_mut()
                        .expect("L11: a control operation is not pipelined");
                    control.run(&mut self.context(log, position));
                }
            }
        }
    }

    /// Adds a mutation to the batch.
    fn stage(&mut self, mut write: Box<Write>, position: LogPosition, family: Option<&Family<'_>>) {
        let state = &self.state;
        let Some(family) = family.filter(|_| !write.table.is_dropped()) else {
            let gone = EngineError::UnknownTable(write.table.id);
            return write.ack.answer(Err(gone));
        };
        if write.entries.mutation.epoch < write.table.truncated() {
            let stale = EngineError::Stale(write.table.id);
            return write.ack.answer(Err(stale));
        }
        let (batch, key) = (&mut self.batch, &mut self.key);
        let may_lose = write
            .entries
            .stage(&write.table, family, batch, key, |key| {
                self.merges += 1;
                // Hashing the count keeps the sample independent of any period in the writes.
                if self.merges.wrapping_mul(GOLDEN_RATIO) < u64::MAX / MERGES_PER_SAMPLE {
                    state.backlog.sample(write.table.id, key.to_vec());
                }
            });
        write.table.written.note(&write.entries.prefix);
        write.entries.note_in_journal(&write.table, position);
        let mutation = &write.entries.mutation;
        if mutation.has_changes() {
            let outboxes = &write.table.outboxes;
            outboxes.stage(
                (mutation, position),
                &state.outbox_allowance,
                family,
                batch,
                key,
            );
        }
        let (bytes, entries) = (mutation.encoded_len(), mutation.entries.len());
        if let Some((token, samples)) = self.sampler.note(&write.entries.prefix, bytes, entries) {
            let queue = &state.backlog.measurements;
            queue.push(write.table.id, token, samples);
        }
        if let Some(watch) = &mut self.watch {
            watch.note_write(&write.entries.mutation, &write.entries.prefix);
        }
        if may_lose && let Ack::One(completion) = &mut write.ack {
            completion.suspect = Some(Box::new(write.entries.mutation.clone()));
        }
        self.last_staged = position;
        match self
            .touched
            .iter_mut()
            .find(|touched| touched.table.id == write.table.id)
        {
            Some(touched) => touched.writes += 1,
            None => self.touched.push(StagedTable {
                table: Arc::clone(&write.table),
                first: position,
                writes: 1,
            }),
        }
        self.unanswered.push(write);
    }

    /// Writes and acknowledges the staged mutations, all of which precede `end`. Returns `Applied::Later` if RocksDB
    /// cannot accept them now and `may_wait` is false.
    fn commit(&mut self, end: LogPosition, may_wait: bool) -> Applied {
        let Some(result) = self.write_staged(end, may_wait) else {
            return Applied::Later;
        };
        if result.is_ok() && !self.touched.is_empty() {
            let acknowledged = self.last_staged.ordinal();
            self.state.log.acknowledged.store(acknowledged, Release);
            for touched in &self.touched {
                note_dirty(&mut self.dirty, &touched.table, touched.first, end);
                touched.table.publish_changes();
                // A write into a span has split it.
                self.state
                    .skip_memory
                    .change(&touched.table, &self.state.tables, |_| ());
                touched.table.outboxes.publish();
                let counters = &touched.table.counters;
                let earlier = counters.writes.fetch_add(touched.writes, Relaxed);
                if earlier % BUSY_WRITES + touched.writes >= BUSY_WRITES {
                    // The table may now be worth a memtable filter.
                    self.state.backlog.signal.request();
                }
            }
        }
        self.batch.clear();
        self.touched.clear();
        self.unanswered.answer(&result);
        operands::collapse_queued(&self.state, &self.nonblocking_options);
        Applied::Now
    }

    /// Returns `None` if nothing was written because the write would have blocked.
    fn write_staged(
        &mut self,
        end: LogPosition,
        may_wait: bool,
    ) -> Option<Result<(), EngineError>> {
        if self.touched.is_empty() {
            return Some(Ok(()));
        }
        if let Err(poisoned) = self.state.health.check_not_poisoned() {
            return Some(Err(poisoned));
        }
        for touched in &self.touched {
            if let Some(family) = touched.table.handle(&self.state.db) {
                let position = position_value(&touched.table, end);
                self.batch.put_cf(&family, POSITION_KEY, position);
            }
        }
        let options = if may_wait {
            &self.options
        } else {
            &self.nonblocking_options
        };
        loop {
            let failure = match self.state.db.write_opt(&self.batch, options) {
                Ok(()) => return Some(Ok(())),
                Err(error) if !may_wait && error.kind() == ErrorKind::Incomplete => return None,
                Err(error) => self.state.health.rocksdb_failed("write", &error),
            };
            if self.state.health.check_running().is_err() {
                return Some(Err(failure));
            }
            // The disk is full (**E10**). New writes are refused meanwhile, before they are logged.
            if !may_wait {
                return None;
            }
            thread::sleep(RESUME_PERIOD);
            resume_after_full_disk(&self.state);
        }
    }

    /// Publishes the log's progress to other threads.
    fn publish(&mut self, log: &CommitLog) {
        let end = log.end();
        self.state.log.batches.fetch_add(1, Relaxed);
        if end.segment != self.segment {
            self.segment = end.segment;
            publish_segments(&self.state, log);
            (self.on_new_segment)();
        }
    }
}

/// Publishes the log's size and oldest segment to other threads.
pub(crate) fn publish_segments(state: &State, log: &CommitLog) {
    let segments = log.segments();
    let bytes = segments.iter().map(|segment| segment.bytes_on_disk).sum();
    state.log.bytes.store(bytes, Relaxed);
    if let Some(oldest) = segments.first() {
        state.log.oldest_segment.store(oldest.id, Relaxed);
    }
}

impl Sink for ApplySink {
    type Item = Item;
    type Part = Bytes;

    fn payload(item: &Item) -> Option<&[Bytes]> {
        match item {
            Item::Write(write) => Some(write.entries.mutation.encoding().parts()),
            Item::Group(writes) => Some(writes.first()?.entries.mutation.encoding().parts()),
            Item::Control(_) => None,
        }
    }

    fn group(item: &Item) -> Option<Vec<&[u8]>> {
        let Item::Group(writes) = item else {
            return None;
        };
        let payloads = writes.iter().map(|write| &**write.entries.mutation.bytes());
        Some(payloads.collect())
    }

    fn queued_bytes(item: &Item) -> usize {
        match item {
            Item::Write(write) => write.queued_bytes(),
            Item::Group(writes) => writes.iter().map(|write| write.queued_bytes()).sum(),
            Item::Control(_) => size_of::<Item>(),
        }
    }

    fn is_long(item: &Item) -> bool {
        match item {
            Item::Write(write) => write.stored_bytes() > QUICK_BYTES_MAX,
            Item::Group(writes) => {
                let sizes = writes.iter().map(|write| write.stored_bytes());
                sizes.sum::<usize>() > QUICK_BYTES_MAX
            }
            Item::Control(_) => true,
        }
    }

    fn must_sync(item: &Item) -> bool {
        match item {
            Item::Write(write) => write.entries.mutation.must_sync(),
            Item::Group(writes) => writes.iter().any(|one| one.entries.mutation.must_sync()),
            // A control operation may rely on all earlier writes being durable.
            Item::Control(_) => true,
        }
    }

    fn observer(&self) -> Box<dyn LogObserver> {
        Box::new(Observer {
            state: Arc::clone(&self.state),
            logged_secs: 0,
        })
    }

    // W7 apply: one `WriteBatch`, then the acknowledgements.
    fn apply(
        &mut self,
        log: &mut CommitLog,
        items: Vec<Item>,
        positions: &[LogPosition],
        outcome: Result<(), &LogError>,
        may_wait: bool,
    ) -> Applied {
        if let Err(error) = outcome {
            let failure = error::of_append(error);
            if matches!(failure, EngineError::Poisoned(_)) {
                self.state.health.poison(&failure);
            }
            for item in items {
                item.refuse(failure.clone());
            }
            return Applied::Now;
        }
        self.stage_all(Some(log), items, positions);
        let applied = self.commit(log.end(), may_wait);
        if applied == Applied::Now {
            self.publish(log);
        }
        applied
    }

    fn apply_pipelined(&mut self, items: Vec<Item>, positions: &[LogPosition], end: LogPosition) {
        self.state.log.is_pipelining.store(true, Relaxed);
        self.stage_all(None, items, positions);
        self.commit(end, true);
        self.state.log.batches.fetch_add(1, Relaxed);
        self.state.log.is_pipelining.store(false, Relaxed);
    }

    fn resume_apply(&mut self, log: &mut CommitLog) {
        self.commit(log.end(), true);
        self.publish(log);
    }
}

/// Poisons the engine after a panic in a commit batch. Otherwise writes would stop without any report.
impl Drop for ApplySink {
    fn drop(&mut self) {
        if thread::panicking() {
            let reason = "a group commit panicked".to_owned();
            self.state.health.poison(&EngineError::Poisoned(reason));
        }
    }
}

impl ApplySink {
    fn context<'a>(
        &'a mut self,
        log: &'a mut CommitLog,
        position: LogPosition,
    ) -> WriterContext<'a> {
        WriterContext {
            state: &self.state,
            log,
            position,
            dirty: &mut self.dirty,
            watch: &mut self.watch,
            options: &self.options,
        }
    }
}
