//! Moves a read to the thread that can finish it.
//!
//! ```text
//!   partition ──▶ caller's thread ── cache miss ──▶ short pool
//!                        │ over budget                  │ over budget
//!   range, index ────────┴──────────────────────────────┴──────────▶ long pool
//!   streaming, repair, backup ─────────────────────────────────────▶ bulk pool
//! ```
//!
//! Each attempt starts from the beginning. The pools share no threads, so no class of reads can starve another.
//!
//! A client's read that has waited for most of its timeout is refused, because its reply would come too late.
//!
//! Every reply is charged to a pool of memory by the thread that has read it, because its caller may be slow to take it.

use super::execute_within;
use super::pool::Pool;
use super::route::{Flow, Route, is_bulk};
use crate::EngineConfig;
use crate::counts::SAMPLE_PERIOD;
use crate::pairs::{ReadStop, Tier};
use crate::state::State;
use crate::table::Table;
use crate::work_budget::WorkBudget;
use quorate_data::read::ReadMemory;
use quorate_data::{DataReply, ReadCommand, ReadPurpose, ReadTarget};
use quorate_engine::{EngineError, ReadOrigin};
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// The budget of a short read, in steps.
const SHORT_STEPS: usize = 1_024;
/// The budget of a slice of unknown size on its caller's thread. A large slice wastes this work.
const SLICE_STEPS: usize = 128;

/// The pools of read threads.
pub(crate) struct Readers {
    pub(crate) short: Arc<Pool>,
    pub(crate) long: Arc<Pool>,
    pub(crate) bulk: Arc<Pool>,
    memory: Arc<ReadMemory>,
    /// Bulk reads have their own memory, so that they and those of clients do not make each other fail.
    bulk_memory: Arc<ReadMemory>,
    /// The longest wait of a client's read of one partition, in microseconds.
    partition_wait_micros: AtomicU64,
    /// The same for other reads.
    range_wait_micros: AtomicU64,
}

impl Readers {
    pub(crate) fn new(config: &EngineConfig) -> Self {
        Self {
            short: Pool::new("read", config.read_threads, config.read_threads / 8),
            long: Pool::new("scan", config.scan_threads, config.scan_threads / 2),
            bulk: Pool::new("read ranges", config.bulk_read_threads, 0),
            memory: ReadMemory::new(config.memory.reply_bytes),
            bulk_memory: ReadMemory::new(config.memory.reply_bytes),
            partition_wait_micros: AtomicU64::new(u64::MAX),
            range_wait_micros: AtomicU64::new(u64::MAX),
        }
    }

    /// See [`quorate_engine::Rows::limit_read_waits`].
    pub(crate) fn limit_waits(&self, partition: Duration, range: Duration) {
        let micros = |wait: Duration| u64::try_from(wait.as_micros()).unwrap_or(u64::MAX);
        self.partition_wait_micros.store(micros(partition), Relaxed);
        self.range_wait_micros.store(micros(range), Relaxed);
    }

    /// Returns the time by which a read that is queued now must start. The node's own work waits without a limit.
    fn last_start(&self, origin: ReadOrigin, command: &ReadCommand) -> Option<Instant> {
        if origin == ReadOrigin::Node || command.purpose != ReadPurpose::Client {
            return None;
        }
        let micros = match command.target {
            ReadTarget::Partition(_) | ReadTarget::Entries(..) => &self.partition_wait_micros,
            _ => &self.range_wait_micros,
        };
        Instant::now().checked_add(Duration::from_micros(micros.load(Relaxed)))
    }

    /// Starts one thread in each pool.
    pub(crate) fn start(&self) -> io::Result<()> {
        self.pools().into_iter().try_for_each(Pool::start)
    }

    /// Drops the queued reads, and returns the threads to join.
    pub(crate) fn stop(&self) -> Vec<JoinHandle<()>> {
        self.pools()
            .into_iter()
            .flat_map(|pool| pool.stop())
            .collect()
    }

    /// See [`crate::DiskEngine::process_replies`].
    pub(crate) async fn process_replies<T: Send + 'static>(
        &self,
        origin: ReadOrigin,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, EngineError> {
        let (done, result) = oneshot::channel::<T>();
        let job = move || {
            if !done.is_closed() {
                drop(done.send(work()));
            }
        };
        // A pool of its own would double the processors that one client can keep busy. The job goes ahead of the
        // client's reads, so that their replies do not pile up.
        self.long
            .submit_ahead(Flow::of_results(origin), Box::new(job))?;
        result.await.or(Err(EngineError::Closed))
    }

    const fn memory_for(&self, command: &ReadCommand) -> &Arc<ReadMemory> {
        if is_bulk(command) {
            &self.bulk_memory
        } else {
            &self.memory
        }
    }

    const fn pools(&self) -> [&Arc<Pool>; 3] {
        [&self.short, &self.long, &self.bulk]
    }
}

// R6 Read on this replica.
/// Executes a read: inline if it is short and its data is in memory, otherwise on a read thread.
pub(crate) async fn read(
    state: &Arc<State>,
    readers: &Readers,
    origin: ReadOrigin,
    command: ReadCommand,
) -> Result<DataReply, EngineError> {
    let table = state.table(command.table)?;
    // E10: in a poisoned engine, the log may contain writes that were not applied.
    state.health.check_not_poisoned()?;
    let route = Route::of(&command);
    let number = table.counters.reads.fetch_add(1, Relaxed);
    let sampled = (number.is_multiple_of(SAMPLE_PERIOD) && route != Route::Bulk).then(Instant::now);
    let counts = &state.counts;
    let mut is_cache_miss = false;
    if matches!(route, Route::Small | Route::Slice) {
        let budget = WorkBudget::new(if route == Route::Small {
            SHORT_STEPS
        } else {
            SLICE_STEPS
        });
        let mut reply = DataReply::default();
        match execute_within(
            state,
            &table,
            &command,
            Tier::Cache,
            Some(&budget),
            &mut reply,
        ) {
            Ok(()) => {
                if let Some(begun) = sampled {
                    counts.reads.record(begun.elapsed());
                    counts.cache_hits.fetch_add(SAMPLE_PERIOD, Relaxed);
                }
                if route == Route::Slice {
                    state.health.check_memory(|| reply.bytes())?;
                }
                charge(readers.memory_for(&command), &mut reply)?;
                return Ok(reply);
            }
            Err(ReadStop::Failed(error)) => return Err(error),
            Err(ReadStop::WouldBlock) => is_cache_miss = !budget.is_spent(),
        }
    }
    if is_cache_miss {
        counts.cache_misses.fetch_add(1, Relaxed);
    }
    let job = Arc::new(Job {
        state: Arc::clone(state),
        flow: Flow::of(origin, &command),
        last_start: readers.last_start(origin, &command),
        memory: Arc::clone(readers.memory_for(&command)),
        table,
        command,
    });
    // Boxed, so that the future of a read that finishes inline stays small.
    let reply = Box::pin(job.run(readers, is_cache_miss)).await;
    if let Some(begun) = sampled {
        counts.reads.record(begun.elapsed());
    }
    if let Err(EngineError::Corrupt { what, .. }) = &reply {
        state.health.corrupt_files.report(what);
    }
    reply
}

/// Charges a reply to a pool, or drops it if the pool is exhausted.
#[inline]
fn charge(memory: &Arc<ReadMemory>, reply: &mut DataReply) -> Result<(), EngineError> {
    let exhausted = EngineError::Overloaded("too many large replies are in memory");
    reply.charge = memory.charge(reply.memory_bytes()).ok_or(exhausted)?;
    Ok(())
}

/// A read that needs a read thread.
struct Job {
    state: Arc<State>,
    flow: Flow,
    last_start: Option<Instant>,
    memory: Arc<ReadMemory>,
    table: Arc<Table>,
    command: ReadCommand,
}

impl Job {
    async fn run(
        self: Arc<Self>,
        readers: &Readers,
        may_be_short: bool,
    ) -> Result<DataReply, EngineError> {
        let mut reply = Err(ReadStop::WouldBlock);
        if may_be_short {
            reply = self.attempt(&readers.short, Some(SHORT_STEPS)).await;
        }
        if matches!(reply, Err(ReadStop::WouldBlock)) {
            let pool = if is_bulk(&self.command) {
                &readers.bulk
            } else {
                &readers.long
            };
            reply = self.attempt(pool, None).await;
        }
        reply.map_err(|stop| match stop {
            ReadStop::Failed(error) => error,
            ReadStop::WouldBlock => {
                EngineError::Io("internal error: a disk read would have blocked".to_owned())
            }
        })
    }

    async fn attempt(
        self: &Arc<Self>,
        pool: &Arc<Pool>,
        steps_max: Option<usize>,
    ) -> Result<DataReply, ReadStop> {
        let (done, reply) = oneshot::channel();
        let job = Arc::downgrade(self);
        let work = move || {
            // The job is gone if the caller has stopped waiting.
            if let Some(job) = job.upgrade() {
                drop(done.send(job.execute(steps_max)));
            }
        };
        pool.submit(self.flow, Box::new(work))
            .map_err(ReadStop::Failed)?;
        reply
            .await
            .unwrap_or(Err(ReadStop::Failed(EngineError::Closed)))
    }

    fn execute(&self, steps_max: Option<usize>) -> Result<DataReply, ReadStop> {
        let Self {
            state,
            table,
            command,
            ..
        } = self;
        if self.last_start.is_some_and(|last| Instant::now() >= last) {
            let late = EngineError::Overloaded("the read has waited too long for a thread");
            return Err(ReadStop::Failed(late));
        }
        let fill_cache = matches!(
            command.target,
            ReadTarget::Partition(_) | ReadTarget::Entries(..) | ReadTarget::Points(..)
        ) || !is_bulk(command) && state.shared.cache_has_room();
        let tier = Tier::Disk { fill_cache };
        let (budget, mut reply) = (steps_max.map(WorkBudget::new), DataReply::default());
        execute_within(state, table, command, tier, budget.as_ref(), &mut reply)?;
        state
            .health
            .check_memory(|| reply.bytes())
            .map_err(ReadStop::Failed)?;
        charge(&self.memory, &mut reply).map_err(ReadStop::Failed)?;
        Ok(reply)
    }
}
