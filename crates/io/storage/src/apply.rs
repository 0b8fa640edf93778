//! W7: how mutations that are in the log become visible.
//!
//! Decides what one turn of the log does: one `WriteBatch` for all mutations of the batch,
//! with each touched table's new position in the same `WriteBatch`, then the acknowledgements.
//! Truncations, dropped tables, sweeps and the log's trimming take their turn between mutations.
//! Appending and syncing is the commit log's.
//!
//! ```text
//!   callers ──submit──▶ queue ──▶ append all · sync · apply (here) · answer all
//! ```
//!
//! So a write is answered after it was logged and applied (**E1**), and what a table's files hold says by its
//! position where the log goes on (**E2**).

mod control;

use crate::error;
use crate::index::Derived;
use crate::index::put_all;
use crate::trim::RESUME_PERIOD;
use crate::trim::resume_after_full_disk;
pub(crate) use control::Control;
pub(crate) use control::Turn;
pub(crate) use control::forget_dirty;
pub(crate) use control::submit_control;
pub(crate) use control::take_turn;
use std::time::Duration;
use std::time::Instant;

use crate::rocks::POSITION_KEY;
use crate::rocks::position_value;
use crate::rocks::write_options;
use crate::state::Health;
use crate::state::State;
use crate::sweep::SweepWatch;
use crate::table::Table;
use quorate_commitlog::Applied;
use quorate_commitlog::CommitLog;
use quorate_commitlog::LogError;
use quorate_commitlog::LogPosition;
use quorate_commitlog::Sink;
use quorate_data::EncodedMutation;
use quorate_data::key::EntryKind;
use quorate_data::key::partition_prefix;
use quorate_engine::EngineError;
use quorate_types::TableId;
use rocksdb::BoundColumnFamily;
use rocksdb::ErrorKind;
use rocksdb::WriteBatch;
use rocksdb::WriteOptions;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::PoisonError;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::AcqRel;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;

/// A larger mutation takes so long to be synced that threads with other requests leave it to the log's own.
const QUICK_BYTES_MAX: usize = 64 << 10;

/// What is submitted to the log.
pub(crate) enum Item {
    Write(Write),
    Control(Control),
}

/// A mutation, taken apart on the thread of its caller.
pub(crate) struct Write {
    pub(crate) table: Arc<Table>,
    pub(crate) entries: PreparedEntries,
    pub(crate) ack: Ack,
}

/// The entries of a mutation and what their keys start with.
pub(crate) struct PreparedEntries {
    prefix: Vec<u8>,
    mutation: EncodedMutation,
    /// What they add to the table's indexes.
    derived: Option<Box<Derived>>,
}

impl PreparedEntries {
    pub(crate) fn new(table: &Table, mutation: EncodedMutation) -> Self {
        let prefix = partition_prefix(mutation.token(), &mutation.key);
        Self {
            derived: Derived::of(table, &prefix, &mutation),
            prefix,
            mutation,
        }
    }

    fn derived_bytes(&self) -> usize {
        self.derived.as_ref().map_or(0, |it| it.entries.bytes())
    }

    /// Adds them to a batch: what replaces all that the table has of a row or register as such, which spares every reader the
    /// search for older versions, everything else as merges.
    pub(crate) fn stage(
        &self,
        table: &Table,
        family: &Arc<BoundColumnFamily<'_>>,
        batch: &mut WriteBatch,
        key: &mut Vec<u8>,
    ) {
        let (row, register) = (EntryKind::Row.byte(), EntryKind::Register.byte());
        let mut entries = self.mutation.entries.iter();
        // Readers of rows pass a register over.
        if entries.any(|entry| ![Some(&row), Some(&register)].contains(&entry.suffix.first())) {
            table.note_more_than_rows();
        }
        let mut versions = table.versions();
        for entry in &self.mutation.entries {
            key.clear();
            key.extend_from_slice(&self.prefix);
            key.extend_from_slice(&entry.suffix);
            let of_its_kind = match entry.suffix.first() {
                Some(kind) if *kind == row => Some(&mut versions.rows),
                Some(kind) if *kind == register => Some(&mut versions.registers),
                _ => None,
            };
            if of_its_kind.is_some_and(|it| it.note(crc32fast::hash(key), &entry.fragment)) {
                batch.put_cf(family, key.as_slice(), &entry.fragment);
            } else {
                batch.merge_cf(family, key.as_slice(), &entry.fragment);
            }
        }
        // IX4: the indexes may be others than when it was prepared.
        if let Some(derived) = self.derived.as_ref().filter(|it| it.is_current(table)) {
            put_all(&derived.entries, family, batch);
        } else if let Some(derived) = Derived::of(table, &self.prefix, &self.mutation) {
            put_all(&derived.entries, family, batch);
        }
    }
}

/// Whom to tell.
pub(crate) enum Ack {
    One(Told),
    Many(Arc<ManyAck>),
}

type Tell = Box<dyn FnOnce(Result<(), EngineError>) + Send>;

/// Who hears what became of a write, once, whatever it is.
pub(crate) struct Told {
    tell: Option<Tell>,
    health: Arc<Health>,
}

impl Told {
    pub(crate) fn new(
        health: &Arc<Health>,
        tell: impl FnOnce(Result<(), EngineError>) + Send + 'static,
    ) -> Self {
        Self {
            tell: Some(Box::new(tell)),
            health: Arc::clone(health),
        }
    }

    fn tell(mut self, result: Result<(), EngineError>) {
        if let Some(tell) = self.tell.take() {
            tell(result);
        }
    }
}

impl Drop for Told {
    fn drop(&mut self) {
        if let Some(tell) = self.tell.take() {
            tell(Err(self.health.why_unanswered()));
        }
    }
}

/// One answer for several mutations: the first error, or that all are applied.
pub(crate) struct ManyAck {
    left: AtomicUsize,
    answer: Mutex<ManyAnswer>,
}

struct ManyAnswer {
    error: Option<EngineError>,
    done: Option<Told>,
}

impl ManyAck {
    pub(crate) fn new(count: usize, done: Told) -> Arc<Self> {
        Arc::new(Self {
            left: AtomicUsize::new(count),
            answer: Mutex::new(ManyAnswer {
                error: None,
                done: Some(done),
            }),
        })
    }
}

impl Ack {
    pub(crate) fn answer(self, result: Result<(), EngineError>) {
        match self {
            Self::One(told) => told.tell(result),
            Self::Many(many) => {
                let mut answer = many.answer.lock().unwrap_or_else(PoisonError::into_inner);
                if let Err(error) = result {
                    answer.error.get_or_insert(error);
                }
                if many.left.fetch_sub(1, AcqRel) == 1
                    && let Some(told) = answer.done.take()
                {
                    told.tell(answer.error.take().map_or(Ok(()), Err));
                }
            }
        }
    }
}

/// What of a table is in memtables only.
#[derive(Debug, Clone)]
pub(crate) struct Dirty {
    pub(crate) table: Arc<Table>,
    /// Before the oldest record that no file holds.
    pub(crate) from: LogPosition,
    /// The position that its newest batch stored.
    pub(crate) applied: LogPosition,
}

/// The tables with something in memtables only.
pub(crate) type DirtyTables = BTreeMap<TableId, Dirty>;

/// Notes that a table's memtable holds the records from `from` on, and its position `applied`.
pub(crate) fn note_dirty(
    dirty: &mut DirtyTables,
    table: &Arc<Table>,
    from: LogPosition,
    applied: LogPosition,
) {
    dirty
        .entry(table.id)
        .and_modify(|known| {
            assert!(known.applied <= applied, "E2: positions only rise");
            known.applied = applied;
        })
        .or_insert_with(|| {
            table.set_dirty_segment(from.segment);
            Dirty {
                table: Arc::clone(table),
                from,
                applied,
            }
        });
}

/// What the log's turns do to the engine.
pub(crate) struct ApplySink {
    state: Arc<State>,
    options: WriteOptions,
    /// Those of a turn that must not wait.
    quick_options: WriteOptions,
    batch: WriteBatch,
    key: Vec<u8>,
    acks: Vec<Ack>,
    touched: Vec<Touched>,
    dirty: DirtyTables,
    /// What the sweep at work must know of writes.
    watch: Option<SweepWatch>,
    segment: u64,
    /// The position of the last staged record.
    last_staged: LogPosition,
    /// Tells the trimmer that a segment was begun.
    rolled: Box<dyn Fn() + Send>,
}

/// A table with entries in the batch that is being staged.
struct Touched {
    table: Arc<Table>,
    first: LogPosition,
    writes: u64,
}

impl ApplySink {
    pub(crate) fn new(
        state: Arc<State>,
        dirty: DirtyTables,
        rolled: impl Fn() + Send + 'static,
    ) -> Self {
        let mut quick_options = write_options();
        quick_options.set_no_slowdown(true);
        Self {
            state,
            options: write_options(),
            quick_options,
            batch: WriteBatch::default(),
            key: Vec::new(),
            acks: Vec::new(),
            touched: Vec::new(),
            dirty,
            watch: None,
            segment: 0,
            last_staged: LogPosition::START,
            rolled: Box::new(rolled),
        }
    }

    /// Adds a mutation to the batch.
    fn stage(&mut self, write: Write, position: LogPosition) {
        let state = Arc::clone(&self.state);
        let family = (!write.table.is_dropped())
            .then(|| write.table.handle(&state.db))
            .flatten();
        let Some(family) = family else {
            let gone = EngineError::UnknownTable(write.table.id);
            return write.ack.answer(Err(gone));
        };
        if write.entries.mutation.epoch < write.table.truncated() {
            let stale = EngineError::Stale(write.table.id);
            return write.ack.answer(Err(stale));
        }
        let (batch, key) = (&mut self.batch, &mut self.key);
        write.entries.stage(&write.table, &family, batch, key);
        write.table.written.note(&write.entries.prefix);
        if let Some(watch) = &mut self.watch {
            watch.note_write(write.table.id, &write.entries.prefix);
        }
        self.acks.push(write.ack);
        self.last_staged = position;
        match self
            .touched
            .iter_mut()
            .find(|touched| touched.table.id == write.table.id)
        {
            Some(touched) => touched.writes += 1,
            None => self.touched.push(Touched {
                table: write.table,
                first: position,
                writes: 1,
            }),
        }
    }

    /// Writes what was staged, `end` being after all of it, and answers; unless RocksDB wants writes to wait,
    /// and this must not.
    fn commit(&mut self, end: LogPosition, may_wait: bool) -> Applied {
        let Some(result) = self.write_staged(end, may_wait) else {
            return Applied::Later;
        };
        if result.is_ok() && !self.touched.is_empty() {
            let acknowledged = self.last_staged.ordinal();
            self.state.log.acknowledged.store(acknowledged, Relaxed);
            for touched in &self.touched {
                note_dirty(&mut self.dirty, &touched.table, touched.first, end);
                let counters = &touched.table.counters;
                counters.writes.fetch_add(touched.writes, Relaxed);
            }
        }
        self.batch.clear();
        self.touched.clear();
        for ack in self.acks.drain(..) {
            ack.answer(result.clone());
        }
        Applied::Now
    }

    /// `None`: RocksDB took nothing, since it would have had to wait.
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
            &self.quick_options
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

    /// Lets others see how far the log is.
    fn publish(&mut self, log: &CommitLog) {
        let end = log.end();
        self.state.log.set_end(end);
        self.state.log.batches.fetch_add(1, Relaxed);
        if end.segment != self.segment {
            self.segment = end.segment;
            publish_segments(&self.state, log);
            (self.rolled)();
        }
    }
}

/// Lets others see how large the log is.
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

    fn payload<'a>(&self, item: &'a Item) -> Option<&'a [u8]> {
        match item {
            Item::Write(write) => Some(write.entries.mutation.bytes()),
            Item::Control(_) => None,
        }
    }

    fn queued_bytes(item: &Item) -> usize {
        match item {
            Item::Write(write) => {
                let entries = write.entries.mutation.entries.len();
                let bytes = write.entries.mutation.bytes().len() + write.entries.derived_bytes();
                size_of::<Item>() + 2 * bytes + 64 * entries
            }
            Item::Control(_) => size_of::<Item>(),
        }
    }

    fn is_long(item: &Item) -> bool {
        match item {
            Item::Write(Write { entries, .. }) => {
                entries.mutation.bytes().len() + entries.derived_bytes() > QUICK_BYTES_MAX
            }
            Item::Control(_) => true,
        }
    }

    fn must_sync(item: &Item) -> bool {
        match item {
            Item::Write(write) => write.entries.mutation.has_register(),
            // Whoever takes a turn may rely on all that came before it.
            Item::Control(_) => true,
        }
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
                match item {
                    Item::Write(write) => write.ack.answer(Err(failure.clone())),
                    Item::Control(control) => control.refuse(failure.clone()),
                }
            }
            return Applied::Now;
        }
        for (item, position) in items.into_iter().zip(positions.iter().copied()) {
            match item {
                Item::Write(write) => self.stage(write, position),
                Item::Control(control) => {
                    self.commit(position, true);
                    control.run(&mut self.turn(log, position));
                }
            }
        }
        let applied = self.commit(log.end(), may_wait);
        if applied == Applied::Now {
            self.publish(log);
        }
        applied
    }

    fn sync_begins(&self, now: Instant) {
        *self.state.log.sync_began() = Some(now);
    }

    fn synced(&self, took: Duration) {
        *self.state.log.sync_began() = None;
        self.state.counts.syncs.record(took);
    }

    fn go_on(&mut self, log: &mut CommitLog) {
        self.commit(log.end(), true);
        self.publish(log);
    }
}

/// After a panic in a turn no more writes are taken, and nobody would hear of it.
impl Drop for ApplySink {
    fn drop(&mut self) {
        if thread::panicking() {
            let reason = "a turn of the commit log panicked".to_owned();
            self.state.health.poison(&EngineError::Poisoned(reason));
        }
    }
}

impl ApplySink {
    fn turn<'a>(&'a mut self, log: &'a mut CommitLog, position: LogPosition) -> Turn<'a> {
        Turn {
            state: &self.state,
            log,
            position,
            dirty: &mut self.dirty,
            watch: &mut self.watch,
            options: &self.options,
        }
    }
}
