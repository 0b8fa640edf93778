//! R6: executes a read on this replica.
//!
//! Short reads run on the caller's thread against memtables and cached blocks. Cache misses and long reads go to a pool
//! of read threads, which may block on the disk. Bulk reads for streaming and repair have a separate thread, so that
//! clients never queue behind them. `quorate_data::partition` computes the reply.

use crate::counts::SAMPLE_PERIOD;
use crate::operands;
use crate::pairs::{ReadStop, Skipping, StoredPairs, Tier};
use crate::state::State;
use crate::table::Table;
use bytes::Bytes;
use quorate_data::partition::ReadError;
use quorate_data::reconcile::Versions;
use quorate_data::{DataReply, ReadCommand, ReadTarget, partition};
use quorate_engine::EngineError;
use quorate_types::TableId;
use quorate_types::sync::{IgnorePoison, lock};
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::Instant;
use std::{io, thread};
use tokio::sync::oneshot;

/// Reads of a partition that ask for more rows than this go to the read threads at once.
const INLINE_ROWS_MAX: u32 = 256;
/// The maximum number of reads in each queue.
const QUEUE_MAX: usize = 4_096;

// R6 Read on this replica.
/// Executes a read: inline if it is short and its data is in memory, otherwise on a read thread.
pub(crate) async fn read(
    state: Arc<State>,
    readers: Arc<Readers>,
    command: ReadCommand,
) -> Result<DataReply, EngineError> {
    let table = state.table(command.table)?;
    // E10: in a poisoned engine, the log may contain writes that were not applied.
    state.health.check_not_poisoned()?;
    let number = table.counters.reads.fetch_add(1, Relaxed);
    let sampled = (number.is_multiple_of(SAMPLE_PERIOD) && !is_bulk(&command)).then(Instant::now);
    let counts = &state.counts;
    if is_short(&command) {
        match execute(&state, &table, &command, Tier::Cache) {
            Ok(reply) => {
                if let Some(begun) = sampled {
                    counts.reads.record(begun.elapsed());
                    counts.cache_hits.fetch_add(SAMPLE_PERIOD, Relaxed);
                }
                return Ok(reply);
            }
            Err(ReadStop::Failed(error)) => return Err(error),
            Err(ReadStop::WouldBlock) => {
                counts.cache_misses.fetch_add(1, Relaxed);
            }
        }
    }
    let (done, reply) = oneshot::channel();
    readers.submit(Job {
        table,
        command,
        done,
    })?;
    let reply = reply.await;
    if let Some(begun) = sampled {
        counts.reads.record(begun.elapsed());
    }
    let reply = reply.unwrap_or(Err(EngineError::Closed));
    if let Err(EngineError::Corrupt { what, .. }) = &reply {
        state.health.corrupt_files.report(what);
    }
    reply
}

fn is_short(command: &ReadCommand) -> bool {
    match &command.target {
        ReadTarget::Range(_)
        | ReadTarget::Copy(_)
        | ReadTarget::PaxosStates(_)
        | ReadTarget::Points(..) => false,
        ReadTarget::Entries(_, suffixes) => suffixes.len() <= INLINE_ROWS_MAX as usize,
        ReadTarget::Partition(_) => {
            let rows = command.limits.rows.min(command.limits.rows_per_partition);
            rows <= INLINE_ROWS_MAX
                || command.slices.len() <= INLINE_ROWS_MAX as usize
                    && command
                        .slices
                        .iter()
                        .all(|slice| slice.as_point().is_some())
        }
    }
}

/// Returns whether this is a bulk read for streaming or repair. Clients cannot issue such unlimited reads.
const fn is_bulk(command: &ReadCommand) -> bool {
    match command.target {
        ReadTarget::Copy(_) | ReadTarget::PaxosStates(_) => true,
        ReadTarget::Range(_) => command.limits.tombstones == u32::MAX,
        ReadTarget::Partition(_) | ReadTarget::Entries(..) | ReadTarget::Points(..) => false,
    }
}

pub(crate) fn execute(
    state: &State,
    table: &Table,
    command: &ReadCommand,
    tier: Tier,
) -> Result<DataReply, ReadStop> {
    operands::watching(state, table.id, || read_table(state, table, command, tier))
}

fn read_table(
    state: &State,
    table: &Table,
    command: &ReadCommand,
    tier: Tier,
) -> Result<DataReply, ReadStop> {
    // Repair would otherwise scan every table twice.
    if matches!(command.target, ReadTarget::PaxosStates(_))
        && table.versions().paxos_states.to_bytes() == Versions::NONE.to_bytes()
    {
        return Ok(DataReply::default());
    }
    let read = |needs_snapshot: bool| {
        let skipping = Skipping::begin(table, &state.backlog);
        let family = table
            .handle(&state.db)
            .ok_or(ReadStop::Failed(EngineError::UnknownTable(table.id)))?;
        let snapshot = needs_snapshot.then(|| state.db.snapshot());
        let pairs =
            StoredPairs::new(&state.db, table.id, family, tier, snapshot).skipping(skipping);
        let mut tombstones = 0;
        let reply = partition::read_counting(&pairs, command, &mut tombstones);
        if tombstones > 0 && !is_bulk(command) && !matches!(reply, Err(ReadError::Store(_))) {
            table
                .counters
                .tombstones_read
                .fetch_add(u64::from(tombstones), Relaxed);
        }
        reply.map_err(|error| refused(table.id, error))
    };
    if wants_indexes(command)
        && let Some(reply) = execute_indexed(state, table, command, tier)?
    {
        return Ok(reply);
    }
    // One slice needs one lookup or one cursor, either of which sees a consistent state without a snapshot.
    if matches!(command.target, ReadTarget::Partition(_))
        && command.slices.len() == 1
        && let Some(reply) = table.read_only_rows(|| read(false))
    {
        return reply;
    }
    read(!matches!(&command.target, ReadTarget::Entries(_, suffixes) if suffixes.len() == 1))
}

fn wants_indexes(command: &ReadCommand) -> bool {
    let choice = command.choice.as_ref();
    choice.is_some_and(|choice| choice.indexed > 0 || choice.nearest().is_some())
}

/// Executes a read through the table's indexes. Returns `None` if a scan is needed.
fn execute_indexed(
    state: &State,
    table: &Table,
    command: &ReadCommand,
    tier: Tier,
) -> Result<Option<DataReply>, ReadStop> {
    if tier == Tier::Cache && !asks_for_one_row(command) {
        return Err(ReadStop::WouldBlock);
    }
    let read = |has_only_rows: bool| loop {
        let skipping = Skipping::begin(table, &state.backlog);
        let Some(indexes) = table.indexes() else {
            return Ok(None);
        };
        let family = table
            .handle(&state.db)
            .ok_or(ReadStop::Failed(EngineError::UnknownTable(table.id)))?;
        let snapshot = Some(state.db.snapshot());
        // IX5: if the indexes are unchanged after the snapshot was taken, it contains all their entries.
        if !table.has_indexes(&indexes) {
            continue;
        }
        let mut pairs = StoredPairs::new(&state.db, table.id, family, tier, snapshot)
            .skipping(skipping)
            .filling_cache();
        if has_only_rows {
            pairs = pairs.of_only_rows();
        }
        let mut suspects = Vec::new();
        let reply = partition::read_indexed(&pairs, command, &indexes.built(), &mut suspects);
        if !suspects.is_empty() {
            table.suspects.add(suspects);
        }
        return reply.map_err(|error| refused(table.id, error));
    };
    table
        .read_only_rows(|| read(true))
        .unwrap_or_else(|| read(false))
}

fn asks_for_one_row(command: &ReadCommand) -> bool {
    let is_partition = matches!(command.target, ReadTarget::Partition(_));
    is_partition && matches!(&command.slices[..], [slice] if slice.as_point().is_some())
}

pub(crate) fn refused(table: TableId, error: ReadError<ReadStop>) -> ReadStop {
    let corrupt = |key: Bytes, what: String| EngineError::Corrupt { table, key, what };
    ReadStop::Failed(match error {
        ReadError::Store(stop) => return stop,
        ReadError::CorruptFragment { key, source } => corrupt(key, source.to_string()),
        ReadError::CorruptKey { key, source } => corrupt(key, source.to_string()),
        ReadError::TooManyTombstones {
            tombstones,
            live_rows,
            token,
            partition,
        } => EngineError::TooManyTombstones {
            table,
            tombstones,
            live_rows,
            token,
            partition,
        },
    })
}

struct Job {
    table: Arc<Table>,
    command: ReadCommand,
    done: oneshot::Sender<Result<DataReply, EngineError>>,
}

/// The read threads' queue.
#[derive(Default)]
pub(crate) struct Readers {
    queue: Mutex<ReadQueue>,
    changed: Condvar,
    bulk_changed: Condvar,
}

#[derive(Default)]
struct ReadQueue {
    jobs: VecDeque<Job>,
    bulk: VecDeque<Job>,
    stopping: bool,
}

impl ReadQueue {
    const fn of(&mut self, is_bulk: bool) -> &mut VecDeque<Job> {
        if is_bulk {
            &mut self.bulk
        } else {
            &mut self.jobs
        }
    }
}

impl Readers {
    fn submit(&self, job: Job) -> Result<(), EngineError> {
        let mut queue = self.lock();
        if queue.stopping {
            return Err(EngineError::Closed);
        }
        let is_bulk = is_bulk(&job.command);
        let jobs = queue.of(is_bulk);
        if jobs.len() >= QUEUE_MAX {
            return Err(EngineError::Overloaded(
                "too many reads are waiting for the disk",
            ));
        }
        jobs.push_back(job);
        let changed = if is_bulk {
            &self.bulk_changed
        } else {
            &self.changed
        };
        changed.notify_one();
        Ok(())
    }

    /// Stops the read threads. Queued reads are dropped.
    pub(crate) fn stop(&self) {
        let mut queue = self.lock();
        queue.stopping = true;
        queue.jobs.clear();
        queue.bulk.clear();
        self.changed.notify_all();
        self.bulk_changed.notify_all();
    }

    fn take(&self, is_bulk: bool) -> Option<Job> {
        let changed = if is_bulk {
            &self.bulk_changed
        } else {
            &self.changed
        };
        let mut queue = self.lock();
        loop {
            if queue.stopping {
                return None;
            }
            if let Some(job) = queue.of(is_bulk).pop_front() {
                return Some(job);
            }
            queue = changed.wait(queue).ignore_poison();
        }
    }

    fn lock(&self) -> MutexGuard<'_, ReadQueue> {
        lock(&self.queue)
    }
}

/// Starts the read threads.
pub(crate) fn spawn_readers(
    state: &Arc<State>,
    readers: &Arc<Readers>,
    count: usize,
) -> io::Result<Vec<JoinHandle<()>>> {
    let spawn = |number| {
        let (state, readers) = (Arc::clone(state), Arc::clone(readers));
        let is_bulk = number == 0;
        let name = if is_bulk { "read ranges" } else { "read" };
        thread::Builder::new().name(name.to_owned()).spawn(move || {
            while let Some(job) = readers.take(is_bulk) {
                // After a panic the caller gets an error, and the thread continues with other reads.
                drop(catch_unwind(AssertUnwindSafe(|| run_job(&state, job))));
            }
        })
    };
    (0..=count.max(1)).map(spawn).collect()
}

fn run_job(state: &State, job: Job) {
    if job.done.is_closed() {
        // The caller has stopped waiting.
        return;
    }
    let fill_cache = matches!(
        job.command.target,
        ReadTarget::Partition(_) | ReadTarget::Entries(..) | ReadTarget::Points(..)
    ) || !is_bulk(&job.command) && state.shared.cache_has_room();
    let reply = match execute(state, &job.table, &job.command, Tier::Disk { fill_cache }) {
        Ok(reply) => state.health.check_memory(|| reply.bytes()).map(|()| reply),
        Err(ReadStop::Failed(error)) => Err(error),
        Err(ReadStop::WouldBlock) => Err(EngineError::Io(
            "internal error: a disk read would have blocked".to_owned(),
        )),
    };
    drop(job.done.send(reply));
}
