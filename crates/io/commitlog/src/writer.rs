//! Group commit. All threads submit items to one queue, and the thread that holds the writer lock
//! commits them as a batch.
//!
//! ```text
//!  submit ─▶ queue ─▶ append all ─▶ one sync ─▶ apply all (the sink answers) ─┐
//!              ▲                                                              │
//!              └────────── items queued meanwhile: the next batch ◀───────────┘
//! ```
//!
//! The log has its own thread, which sleeps while other threads commit inline when they run out of
//! work ([`LogWriter::allow_inline_commits`]), so that a write wakes no thread. An inline commit never
//! blocks for long. Slow work is left to the log's thread: items marked as long, rolling to a new
//! segment, a sink that would block, and all batches while syncs are slow.
//!
//! The log's thread also takes over when a backlog builds up during an inline commit. It *pipelines*
//! large batches: a second thread applies one while the next is appended and synced.
//!
//! This module forms batches, and decides which thread commits them and when they are synced. The
//! `Sink` interprets the items.
//!
//! # Invariants
//!
//! * **L7** In group and batch mode an item is applied only after its record was synced.
//! * **L8** Items are applied in the order in which they were submitted, except that one that was
//!   rejected individually comes after its batch.
//! * **L9** Every accepted item is applied or, after a panic of the sink, dropped.
//! * **L11** At most one batch is being applied. An item without a record is applied while nothing
//!   is appended or synced.

mod batches;
mod clock;
mod delay;
mod intake;
mod pipeline;
mod sink;

pub use sink::{Applied, LogObserver, Sink};

use crate::{CommitLog, LogError};
use batches::Batches;
use clock::Clock;
use intake::Intake;
use quorate_types::sync::{IgnorePoison, lock};
use std::collections::VecDeque;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, TryLockError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::{fmt, io};

/// The group commit delay is skipped once this many items are queued.
const DELAY_ITEMS_MAX: usize = 64;

/// Limits of the writer's queue and batches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriterConfig {
    /// Maximum number of queued items. Further ones are rejected.
    pub queue_items_max: usize,
    /// Maximum queued bytes, by [`Sink::queued_bytes`]. An item that would exceed it is rejected,
    /// unless the queue is empty.
    pub queue_bytes_max: usize,
    /// Maximum number of items per batch.
    pub batch_items_max: usize,
    /// The size, by [`Sink::queued_bytes`], at which a batch is closed. Its first item waits for its last.
    pub batch_bytes_max: usize,
    /// Name of the thread.
    pub thread_name: String,
}

impl Default for WriterConfig {
    fn default() -> Self {
        Self {
            queue_items_max: 16_384,
            queue_bytes_max: 64 << 20,
            batch_items_max: 4_096,
            batch_bytes_max: 4 << 20,
            thread_name: "commit-log".to_owned(),
        }
    }
}

/// A cheap handle to the writer. After [`LogWriter::shutdown`], or when the last handle is dropped,
/// the log's thread writes the queued items, closes the log and exits.
pub struct LogWriter<S: Sink> {
    shared: Arc<Shared<S>>,
}

struct Shared<S: Sink> {
    config: WriterConfig,
    clock: Clock,
    intake: Intake<S::Item>,
    queue: Mutex<Queue<S::Item>>,
    /// Set when the log's thread falls asleep while syncs are slow, so that the next submission wakes it at once.
    wants_wakeup: AtomicBool,
    /// The writer lock, whose holder commits batches. Acquired before `queue`, never after. `None`
    /// once the log is closed.
    writer: Mutex<Option<Box<Batches<S>>>>,
    /// See [`LogWriter::allow_inline_commits`].
    will_commit_when_idle: OnceLock<fn() -> bool>,
    /// Wakes the log's thread.
    wake: Condvar,
    /// Signalled when the log is closed and the sink dropped.
    ended: Condvar,
    thread: Mutex<Option<JoinHandle<()>>>,
}

#[expect(
    clippy::struct_excessive_bools,
    reason = "each is true or false whatever the others are"
)]
struct Queue<I> {
    arriving: Receiver<(I, usize)>,
    items: VecDeque<(I, usize)>,
    bytes: usize,
    /// Number of long items in `items`.
    long: usize,
    /// Whether syncs are currently slow.
    is_slow: bool,
    /// Whether an inline commit deferred work to the log's thread.
    has_deferred: bool,
    handles: usize,
    /// Whether the log's thread is asleep.
    idle: bool,
    /// The deadline at which the log's thread wakes for periodic work.
    wakes_at: Option<Instant>,
    /// The end of the group commit delay, before which an inline commit should wait for more
    /// writes.
    not_before: Option<Instant>,
    /// Whether the log's thread has been asked to check for work.
    is_notified: bool,
    /// Whether submissions are rejected because of a shutdown or a failure.
    closing: bool,
    stopped: bool,
    /// The failure that poisoned the log.
    failure: Option<String>,
}

impl<I> Queue<I> {
    /// Returns whether there are items that can be committed inline, by a thread that must not
    /// block.
    fn can_commit_inline(&self) -> bool {
        !self.items.is_empty() && !self.is_slow && !self.has_deferred && self.long == 0
    }
}

impl<S: Sink> Shared<S> {
    /// Locks the queue, and moves the submitted items into it. Poisoning is ignored, because a panic cannot leave the queue
    /// inconsistent.
    fn lock(&self) -> MutexGuard<'_, Queue<S::Item>> {
        let mut queue = lock(&self.queue);
        while let Ok(arrived) = queue.arriving.try_recv() {
            Self::enqueue(&mut queue, arrived);
        }
        queue
    }

    fn enqueue(queue: &mut Queue<S::Item>, arrived: (S::Item, usize)) {
        queue.long += usize::from(S::is_long(&arrived.0));
        queue.bytes += arrived.1;
        queue.items.push_back(arrived);
    }

    /// Rejects further submissions, and waits for those that have been admitted to reach the queue (**L9**).
    fn close(&self, queue: &mut Queue<S::Item>) {
        let admitted = self.intake.close();
        while queue.items.len() < admitted
            && let Ok(arrived) = queue.arriving.recv()
        {
            Self::enqueue(queue, arrived);
        }
        queue.closing = true;
        self.notify(queue);
    }

    /// Asks the log's thread to check for work.
    fn notify(&self, queue: &mut Queue<S::Item>) {
        queue.is_notified = true;
        if queue.idle {
            self.wants_wakeup.store(false, Relaxed);
            self.wake.notify_one();
        }
    }

    /// Returns whether there are items to commit inline. Wakes the log's thread if there are others.
    fn leaves_inline(&self, queue: &mut Queue<S::Item>) -> bool {
        let is_inline = queue.can_commit_inline();
        if !is_inline && !queue.items.is_empty() {
            self.notify(queue);
        }
        is_inline
    }

    /// Marks the writer as stopped, drops the queued items and wakes the threads that wait for it.
    fn end(&self) {
        let mut queue = self.lock();
        self.close(&mut queue);
        self.intake.release(queue.items.len(), queue.bytes);
        queue.stopped = true;
        queue.bytes = 0;
        queue.long = 0;
        let left = std::mem::take(&mut queue.items);
        drop(queue);
        drop(left);
        self.ended.notify_all();
    }
}

/// Exclusive access to the log and the sink. If the holder panics, both are dropped and the writer
/// stops.
struct WriterGuard<'a, S: Sink> {
    shared: &'a Shared<S>,
    slot: MutexGuard<'a, Option<Box<Batches<S>>>>,
    writer: Option<Box<Batches<S>>>,
}

impl<'a, S: Sink> WriterGuard<'a, S> {
    /// Returns `None` if the log is closed.
    fn new(
        shared: &'a Shared<S>,
        mut slot: MutexGuard<'a, Option<Box<Batches<S>>>>,
    ) -> Option<Self> {
        let writer = Some(slot.take()?);
        Some(Self {
            shared,
            slot,
            writer,
        })
    }
}

impl<S: Sink> Drop for WriterGuard<'_, S> {
    fn drop(&mut self) {
        if !thread::panicking() {
            *self.slot = self.writer.take();
            return;
        }
        let mut queue = self.shared.lock();
        let reason = || "the thread that applies commit log records panicked".to_owned();
        queue.failure.get_or_insert_with(reason);
        self.shared.close(&mut queue);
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
            self.shared.close(&mut queue);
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
    /// Enables inline commits. On each submission, `will_commit_when_idle` reports whether the submitting
    /// thread will call [`LogWriter::try_commit_inline`] before it blocks. If not, the log's thread is
    /// woken.
    pub fn allow_inline_commits(&self, will_commit_when_idle: fn() -> bool) {
        // A second call would pass the same function, so it is ignored.
        let _ = self.shared.will_commit_when_idle.set(will_commit_when_idle);
    }

    /// Returns the remaining group commit delay, which lets more writes share a sync. Zero if
    /// enough items are queued.
    pub fn group_commit_delay(&self) -> Duration {
        let queue = self.shared.lock();
        let Some(not_before) = queue
            .not_before
            .filter(|_| queue.items.len() < DELAY_ITEMS_MAX && !queue.is_slow)
        else {
            return Duration::ZERO;
        };
        not_before.saturating_duration_since(self.shared.clock.now())
    }

    /// Commits one batch inline, blocking for at most one fast sync. Returns whether more items are
    /// queued, in which case the caller must call again soon.
    pub fn try_commit_inline(&self) -> bool {
        let shared = &*self.shared;
        if !shared.leaves_inline(&mut shared.lock()) {
            return false;
        }
        let slot = match shared.writer.try_lock() {
            Ok(slot) => slot,
            Err(TryLockError::Poisoned(slot)) => slot.into_inner(),
            // The lock holder checks the queue again after its commit.
            Err(TryLockError::WouldBlock) => return false,
        };
        let Some(mut guard) = WriterGuard::new(shared, slot) else {
            return false;
        };
        let taken = guard.writer.as_mut().map(|writer| {
            let not_before = writer.commit_inline(shared);
            (not_before, writer.due())
        });
        drop(guard);
        let (not_before, due) = taken.unwrap_or_default();
        let mut queue = shared.lock();
        queue.not_before = not_before;
        if let Some(due) = due
            && queue.wakes_at.is_none_or(|wakes_at| wakes_at > due)
        {
            queue.wakes_at = Some(due);
            shared.notify(&mut queue);
        }
        shared.leaves_inline(&mut queue)
    }

    /// Queues an item. Returns the item if the queue is full or the writer has stopped.
    pub fn submit(&self, item: S::Item) -> Result<(), S::Item> {
        let shared = &*self.shared;
        let (bytes, is_long) = (S::queued_bytes(&item), S::is_long(&item));
        let admitted = shared.intake.admit(item, bytes, &shared.config);
        // The thread that was to commit inline may be the one that is waiting for queue capacity.
        let can_wait = admitted.is_ok() && !is_long && !shared.wants_wakeup.load(Relaxed);
        if !(can_wait
            && shared
                .will_commit_when_idle
                .get()
                .is_some_and(|will_commit| will_commit()))
        {
            shared.notify(&mut shared.lock());
        }
        admitted
    }

    /// Returns the number and bytes of queued items.
    pub fn queued(&self) -> (usize, usize) {
        let queue = self.shared.lock();
        (queue.items.len(), queue.bytes)
    }

    /// Returns whether a write or sync has failed, so that nothing more can be logged.
    pub fn is_poisoned(&self) -> bool {
        self.shared.lock().failure.is_some()
    }

    /// Rejects further submissions. Queued items are still written.
    pub fn shutdown(&self) {
        self.shared.close(&mut self.shared.lock());
    }

    /// Waits until the thread has ended: after [`LogWriter::shutdown`] or a failure. The log is
    /// closed and the sink dropped by then.
    ///
    /// # Errors
    /// [`LogError::Poisoned`] when the log had failed.
    pub fn join(&self) -> Result<(), LogError> {
        let mut queue = self.shared.lock();
        while !queue.stopped {
            queue = self.shared.ended.wait(queue).ignore_poison();
        }
        let failure = queue.failure.clone();
        drop(queue);
        let thread = lock(&self.shared.thread).take();
        // A panic of the thread is already recorded in `failure`.
        let _ = thread.map(JoinHandle::join);
        match failure {
            Some(reason) => Err(LogError::Poisoned { reason }),
            None => Ok(()),
        }
    }
}

/// Starts the log's thread and returns a handle to the writer.
///
/// # Panics
/// Panics if the thread cannot be created.
pub fn spawn_writer<S: Sink>(log: CommitLog, sink: S, config: WriterConfig) -> LogWriter<S> {
    spawn_with_clock(log, sink, config, Clock::default())
}

fn spawn_with_clock<S: Sink>(
    log: CommitLog,
    sink: S,
    config: WriterConfig,
    clock: Clock,
) -> LogWriter<S> {
    let (intake, arriving) = Intake::new();
    let queue = Queue {
        arriving,
        items: VecDeque::new(),
        bytes: 0,
        long: 0,
        is_slow: false,
        has_deferred: false,
        handles: 1,
        idle: false,
        wakes_at: None,
        not_before: None,
        is_notified: false,
        closing: false,
        stopped: false,
        failure: None,
    };
    let writer = Batches::new(log, sink, config.batch_items_max, clock.clone());
    let shared = Arc::new(Shared {
        config,
        clock,
        intake,
        queue: Mutex::new(queue),
        wants_wakeup: AtomicBool::new(false),
        writer: Mutex::new(Some(Box::new(writer))),
        will_commit_when_idle: OnceLock::new(),
        wake: Condvar::new(),
        ended: Condvar::new(),
        thread: Mutex::new(None),
    });
    let own = Arc::clone(&shared);
    let started: io::Result<_> = thread::Builder::new()
        .name(shared.config.thread_name.clone())
        .spawn(move || own.run());
    let thread = started.expect("a program that cannot start threads cannot start");
    *lock(&shared.thread) = Some(thread);
    LogWriter { shared }
}

impl<S: Sink> Shared<S> {
    /// The main loop of the log's thread.
    fn run(&self) {
        loop {
            // From here on, an inline commit that leaves periodic work notifies this thread again.
            self.lock().wakes_at = None;
            let slot = lock(&self.writer);
            // If the log is gone, a panic has stopped the writer.
            let Some(mut guard) = WriterGuard::new(self, slot) else {
                return;
            };
            let Some(writer) = &mut guard.writer else {
                return;
            };
            writer.drain(self);
            let due = writer.due();
            drop(guard);
            if !self.wait_for_work(due) {
                break;
            }
        }
        let slot = lock(&self.writer);
        let Some(mut guard) = WriterGuard::new(self, slot) else {
            return;
        };
        if let Some(writer) = &mut guard.writer {
            // The last inline commit may have deferred work.
            writer.drain(self);
        }
        if let Some(writer) = guard.writer.take()
            && let Err(error) = writer.close()
        {
            self.lock().failure.get_or_insert(error.to_string());
        }
        drop(guard);
        self.end();
    }

    /// Sleeps until there is work. Returns `false` when the writer should stop.
    fn wait_for_work(&self, due: Option<Instant>) -> bool {
        let mut queue = self.lock();
        loop {
            // This includes items left for an inline commit that found the writer lock taken.
            if !queue.items.is_empty() {
                return true;
            }
            if queue.closing {
                return false;
            }
            let left = due.map(|due| due.saturating_duration_since(self.clock.now()));
            if std::mem::take(&mut queue.is_notified) || left == Some(Duration::ZERO) {
                return true;
            }
            queue.wakes_at = due;
            queue.idle = true;
            self.wants_wakeup.store(queue.is_slow, Relaxed);
            queue = match left {
                Some(left) => {
                    let woken = self.wake.wait_timeout(queue, left);
                    woken.ignore_poison().0
                }
                None => self.wake.wait(queue).ignore_poison(),
            };
            queue.idle = false;
            self.wants_wakeup.store(false, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests;
