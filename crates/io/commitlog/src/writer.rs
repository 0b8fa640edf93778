//! Group commit: everybody submits items to one queue, and whoever has the turn takes all of them.
//!
//! ```text
//!  submit ─▶ queue ─▶ append all ─▶ one sync ─▶ apply all (the sink answers) ─┐
//!              ▲                                                              │
//!              └────────── what queued meanwhile is the next batch ◀──────────┘
//! ```
//!
//! The log has a thread of its own, which sleeps while others take turns: threads that have run out of other
//! work ([`LogWriter::share_turns`]), so that nobody has to be woken for a write. They never wait for long. What may
//! take long is left to the log's thread: items that say so, a new segment, a sink that would have to wait, and
//! everything as long as syncs are slow.
//!
//! Decides what a batch is, who carries it out and when it is synced. Knows nothing of what items mean.
//!
//! # Invariants
//!
//! * **L7** In group and batch mode an item is applied only after its record was synced.
//! * **L8** Items are applied in the order in which they were submitted, except that one that was
//!   refused on its own comes after its batch.
//! * **L9** Every item that was taken in is applied, or, after a panic of the sink, dropped.

mod batches;
mod clock;
mod company;

use crate::{CommitLog, LogError, LogPosition};
use batches::Batches;
use clock::Clock;
use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError, TryLockError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Whoever has so much company waits for no more.
const COMPANY_MAX: usize = 64;

/// What happens to logged items.
pub trait Sink: Send + 'static {
    /// What is submitted: bytes to log, and how to answer whoever submitted them.
    type Item: Send + 'static;

    /// Bytes to log for this item; `None` when there is nothing to log and only its place in the
    /// order matters (a control item, such as "run this closure between batches").
    fn payload<'a>(&self, item: &'a Self::Item) -> Option<&'a [u8]>;

    /// Bytes this item counts for against [`WriterConfig::queue_bytes_max`]. Override it when items
    /// own memory: the default sees only the item itself.
    fn queued_bytes(item: &Self::Item) -> usize {
        size_of_val(item)
    }

    /// Whether applying it may take long: only the log's own thread does it then.
    fn is_long(item: &Self::Item) -> bool {
        let _ = item;
        false
    }

    /// Whether it must be on disk before it is acknowledged, in periodic mode too.
    fn must_sync(item: &Self::Item) -> bool {
        let _ = item;
        false
    }

    /// Called once per drained batch, after the append and, in group and batch mode, after the
    /// sync. `positions` has one entry per item: where its record starts, or, for an item without a
    /// record, where the next record would start. Must answer each item itself.
    ///
    /// On `Err` nothing of the batch may be acknowledged. A record that was refused on its own
    /// (oversized, empty, no segment for it now) comes alone, with its error, and the log goes on; any other
    /// error means that the log is poisoned and every later submit is refused. The batch may be
    /// empty when a sync between batches failed.
    ///
    /// Unless it `may_wait`, a sink that would have to wait keeps what it was given and says
    /// [`Applied::Later`]: [`Sink::go_on`] comes next, on a thread that may.
    ///
    /// Must not wait for [`LogWriter::join`].
    fn apply(
        &mut self,
        log: &mut CommitLog,
        items: Vec<Self::Item>,
        positions: &[LogPosition],
        outcome: Result<(), &LogError>,
        may_wait: bool,
    ) -> Applied;

    /// Called before each sync that [`Sink::synced`] reports.
    fn sync_begins(&self, now: Instant) {
        let _ = now;
    }

    /// Hears how long the disk took for a sync.
    fn synced(&self, took: Duration) {
        let _ = took;
    }

    /// Applies what [`Sink::apply`] kept for later. May wait.
    fn go_on(&mut self, log: &mut CommitLog) {
        let _ = log;
    }
}

/// Whether a batch was applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Applied {
    /// It was, and every item is answered.
    Now,
    /// The sink would have had to wait.
    Later,
}

/// How much may wait for a turn.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriterConfig {
    /// Items that may wait; one more is refused.
    pub queue_items_max: usize,
    /// Bytes that may wait, by [`Sink::queued_bytes`]; an item that would exceed it is refused,
    /// unless nothing waits.
    pub queue_bytes_max: usize,
    /// Items taken per batch.
    pub batch_items_max: usize,
    /// Name of the thread.
    pub thread_name: String,
}

impl Default for WriterConfig {
    fn default() -> Self {
        Self {
            queue_items_max: 16_384,
            queue_bytes_max: 64 << 20,
            batch_items_max: 4_096,
            thread_name: "commit-log".to_owned(),
        }
    }
}

/// A cheap handle to the writer. After [`LogWriter::shutdown`], or when the last handle is dropped,
/// its thread writes what is queued, closes the log and ends.
pub struct LogWriter<S: Sink> {
    shared: Arc<Shared<S>>,
}

struct Shared<S: Sink> {
    config: WriterConfig,
    clock: Clock,
    queue: Mutex<Queue<S::Item>>,
    /// Whoever holds this has the turn. Taken before `queue`, never after. `None`: closed.
    writer: Mutex<Option<Box<Batches<S>>>>,
    /// See [`LogWriter::share_turns`].
    will_take_turn: OnceLock<fn() -> bool>,
    /// Something to do for the log's thread.
    wake: Condvar,
    /// The log is closed and the sink dropped.
    ended: Condvar,
    thread: Mutex<Option<JoinHandle<()>>>,
}

#[expect(
    clippy::struct_excessive_bools,
    reason = "each is true or false whatever the others are"
)]
struct Queue<I> {
    items: VecDeque<(I, usize)>,
    bytes: usize,
    /// How many of `items` may take long.
    long: usize,
    /// Syncs take long at the moment.
    is_slow: bool,
    /// A turn left something that only the log's thread may do.
    has_left: bool,
    handles: usize,
    /// The log's thread sleeps,
    idle: bool,
    /// and wakes at this time, since something is due then.
    wakes_at: Option<Instant>,
    /// Before this, a turn had better wait for more to be written.
    not_before: Option<Instant>,
    /// It is to look what there is to do.
    called: bool,
    /// No more submits.
    closing: bool,
    stopped: bool,
    /// The failure that poisoned the log.
    failure: Option<String>,
}

impl<I> Queue<I> {
    /// Whether there is a turn to take for a thread that must not wait.
    fn has_quick_turn(&self) -> bool {
        !self.items.is_empty() && !self.is_slow && !self.has_left && self.long == 0
    }
}

impl<S: Sink> Shared<S> {
    /// A panic while the lock is held cannot leave the queue half changed.
    fn lock(&self) -> MutexGuard<'_, Queue<S::Item>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Has the log's thread look what there is to do.
    fn call(&self, queue: &mut Queue<S::Item>) {
        queue.called = true;
        if queue.idle {
            self.wake.notify_one();
        }
    }

    /// Nobody has the log any more.
    fn end(&self) {
        let mut queue = self.lock();
        queue.stopped = true;
        queue.bytes = 0;
        queue.long = 0;
        let left = std::mem::take(&mut queue.items);
        drop(queue);
        drop(left);
        self.ended.notify_all();
    }
}

/// The turn: log and sink, until this is dropped. After a panic in it both are gone.
struct Turn<'a, S: Sink> {
    shared: &'a Shared<S>,
    place: MutexGuard<'a, Option<Box<Batches<S>>>>,
    writer: Option<Box<Batches<S>>>,
}

impl<'a, S: Sink> Turn<'a, S> {
    /// `None` when the log is closed.
    fn new(
        shared: &'a Shared<S>,
        mut place: MutexGuard<'a, Option<Box<Batches<S>>>>,
    ) -> Option<Self> {
        let writer = Some(place.take()?);
        Some(Self {
            shared,
            place,
            writer,
        })
    }
}

impl<S: Sink> Drop for Turn<'_, S> {
    fn drop(&mut self) {
        if !thread::panicking() {
            *self.place = self.writer.take();
            return;
        }
        let mut queue = self.shared.lock();
        let reason = || "the thread that applies commit log records panicked".to_owned();
        queue.failure.get_or_insert_with(reason);
        self.shared.call(&mut queue);
        drop(queue);
        self.writer = None;
        self.shared.end();
    }
}

impl<S: Sink> Clone for LogWriter<S> {
    fn clone(&self) -> Self {
        self.shared.lock().handles += 1;
        Self {
            shared: Arc::clone(&self.shared),
        }
    }
}

impl<S: Sink> Drop for LogWriter<S> {
    fn drop(&mut self) {
        let mut queue = self.shared.lock();
        queue.handles -= 1;
        if queue.handles == 0 {
            queue.closing = true;
            self.shared.call(&mut queue);
        }
    }
}

impl<S: Sink> fmt::Debug for LogWriter<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let queue = self.shared.lock();
        f.debug_struct("LogWriter")
            .field("queued_items", &queue.items.len())
            .field("queued_bytes", &queue.bytes)
            .field("failure", &queue.failure)
            .finish_non_exhaustive()
    }
}

impl<S: Sink> LogWriter<S> {
    /// Lets other threads take turns. Whoever submits something is asked with `will_take_turn` whether it calls
    /// [`LogWriter::take_turn`] before it waits for anything; if not, the log's thread is woken as before.
    pub fn share_turns(&self, will_take_turn: fn() -> bool) {
        // A second one would say the same: it is the program that decides it.
        let _ = self.shared.will_take_turn.set(will_take_turn);
    }

    /// How long the next turn had better wait, so that more is written with one sync; zero when enough is there.
    pub fn waits_for_company(&self) -> Duration {
        let queue = self.shared.lock();
        let Some(not_before) = queue.not_before.filter(|_| queue.items.len() < COMPANY_MAX) else {
            return Duration::ZERO;
        };
        not_before.saturating_duration_since(self.shared.clock.now())
    }

    /// Logs, syncs and applies what is queued, without waiting for anything but one quick sync. Gives back
    /// whether there is more: the caller takes another turn soon.
    pub fn take_turn(&self) -> bool {
        let shared = &*self.shared;
        if !shared.lock().has_quick_turn() {
            return false;
        }
        let place = match shared.writer.try_lock() {
            Ok(place) => place,
            Err(TryLockError::Poisoned(place)) => place.into_inner(),
            // Whoever has the turn looks again after it.
            Err(TryLockError::WouldBlock) => return false,
        };
        let Some(mut turn) = Turn::new(shared, place) else {
            return false;
        };
        let taken = turn.writer.as_mut().map(|writer| {
            let not_before = writer.take_quick_turn(shared);
            (not_before, writer.due())
        });
        drop(turn);
        let (not_before, due) = taken.unwrap_or_default();
        let mut queue = shared.lock();
        queue.not_before = not_before;
        if let Some(due) = due
            && queue.wakes_at.is_none_or(|wakes_at| wakes_at > due)
        {
            queue.wakes_at = Some(due);
            shared.call(&mut queue);
        }
        queue.has_quick_turn()
    }

    /// Queues an item, or gives it back when the queue is full or the writer has stopped.
    pub fn submit(&self, item: S::Item) -> Result<(), S::Item> {
        let WriterConfig {
            queue_items_max,
            queue_bytes_max,
            ..
        } = self.shared.config;
        let (bytes, is_long) = (S::queued_bytes(&item), S::is_long(&item));
        let mut queue = self.shared.lock();
        let fits = queue.items.is_empty()
            || (queue.items.len() < queue_items_max
                && queue.bytes.saturating_add(bytes) <= queue_bytes_max);
        if queue.closing || queue.stopped || queue.failure.is_some() || !fits {
            // Whoever was to take a turn may be the one that waits for room.
            self.shared.call(&mut queue);
            return Err(item);
        }
        queue.bytes = queue.bytes.saturating_add(bytes);
        queue.long += usize::from(is_long);
        queue.items.push_back((item, bytes));
        if queue.has_quick_turn()
            && let Some(will_take_turn) = self.shared.will_take_turn.get()
        {
            drop(queue);
            if will_take_turn() {
                return Ok(());
            }
            queue = self.shared.lock();
        }
        self.shared.call(&mut queue);
        Ok(())
    }

    /// Items and bytes that wait for a turn.
    pub fn queued(&self) -> (usize, usize) {
        let queue = self.shared.lock();
        (queue.items.len(), queue.bytes)
    }

    /// Whether a write or a sync has failed, so that nothing more can be logged.
    pub fn is_poisoned(&self) -> bool {
        self.shared.lock().failure.is_some()
    }

    /// Refuses further submits; what is queued is still written.
    pub fn shutdown(&self) {
        let mut queue = self.shared.lock();
        queue.closing = true;
        self.shared.call(&mut queue);
    }

    /// Waits until the thread has ended: after [`LogWriter::shutdown`] or a failure. The log is
    /// closed and the sink dropped by then.
    ///
    /// # Errors
    /// [`LogError::Poisoned`] when the log had failed.
    pub fn join(&self) -> Result<(), LogError> {
        let mut queue = self.shared.lock();
        while !queue.stopped {
            queue = self
                .shared
                .ended
                .wait(queue)
                .unwrap_or_else(PoisonError::into_inner);
        }
        let failure = queue.failure.clone();
        drop(queue);
        let thread = self
            .shared
            .thread
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        // How it ended is in the failure already.
        let _ = thread.map(JoinHandle::join);
        match failure {
            Some(reason) => Err(LogError::Poisoned { reason }),
            None => Ok(()),
        }
    }
}

/// Starts the thread of `log` and `sink`.
///
/// # Panics
/// When the operating system gives no thread.
pub fn spawn_writer<S: Sink>(log: CommitLog, sink: S, config: WriterConfig) -> LogWriter<S> {
    spawn_with_clock(log, sink, config, Clock::default())
}

fn spawn_with_clock<S: Sink>(
    log: CommitLog,
    sink: S,
    config: WriterConfig,
    clock: Clock,
) -> LogWriter<S> {
    let queue = Queue {
        items: VecDeque::new(),
        bytes: 0,
        long: 0,
        is_slow: false,
        has_left: false,
        handles: 1,
        idle: false,
        wakes_at: None,
        not_before: None,
        called: false,
        closing: false,
        stopped: false,
        failure: None,
    };
    let writer = Batches::new(log, sink, config.batch_items_max, clock.clone());
    let shared = Arc::new(Shared {
        config,
        clock,
        queue: Mutex::new(queue),
        writer: Mutex::new(Some(Box::new(writer))),
        will_take_turn: OnceLock::new(),
        wake: Condvar::new(),
        ended: Condvar::new(),
        thread: Mutex::new(None),
    });
    let own = Arc::clone(&shared);
    let started: io::Result<_> = thread::Builder::new()
        .name(shared.config.thread_name.clone())
        .spawn(move || own.run());
    let thread = started.expect("a program that cannot start threads cannot start");
    *shared.thread.lock().unwrap_or_else(PoisonError::into_inner) = Some(thread);
    LogWriter { shared }
}

impl<S: Sink> Shared<S> {
    /// What the log's thread does.
    fn run(&self) {
        loop {
            // Whoever takes a turn from here on calls again if that leaves something for later.
            self.lock().wakes_at = None;
            let place = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
            // Without a log, a panic has ended everything.
            let Some(mut turn) = Turn::new(self, place) else {
                return;
            };
            let Some(writer) = &mut turn.writer else {
                return;
            };
            writer.work_off(self);
            let due = writer.due();
            drop(turn);
            if !self.wait_for_work(due) {
                break;
            }
        }
        let place = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(mut turn) = Turn::new(self, place) else {
            return;
        };
        if let Some(writer) = &mut turn.writer {
            // The last turn may have left something.
            writer.work_off(self);
        }
        if let Some(writer) = turn.writer.take()
            && let Err(error) = writer.close()
        {
            self.lock().failure.get_or_insert(error.to_string());
        }
        drop(turn);
        self.end();
    }

    /// Sleeps until there is something to do; whether there will be more.
    fn wait_for_work(&self, due: Option<Instant>) -> bool {
        let mut queue = self.lock();
        loop {
            // Also what others were asked to do: they found the turn taken.
            if !queue.items.is_empty() {
                return true;
            }
            if queue.closing || queue.failure.is_some() {
                return false;
            }
            let left = due.map(|due| due.saturating_duration_since(self.clock.now()));
            if std::mem::take(&mut queue.called) || left == Some(Duration::ZERO) {
                return true;
            }
            queue.wakes_at = due;
            queue.idle = true;
            queue = match left {
                Some(left) => {
                    let woken = self.wake.wait_timeout(queue, left);
                    woken.unwrap_or_else(PoisonError::into_inner).0
                }
                None => self
                    .wake
                    .wait(queue)
                    .unwrap_or_else(PoisonError::into_inner),
            };
            queue.idle = false;
        }
    }
}

#[cfg(test)]
mod tests;
