//! A pool of read threads that grows on demand and shrinks to one thread when idle.
//!
//! Only one thread is woken or started at a time, and it wakes the next when it has taken a job. The pool therefore
//! grows quickly while its threads wait for the disk, and slowly while they compete for processors.

use super::fair_queue::FairQueue;
use super::route::Flow;
use quorate_engine::EngineError;
use quorate_types::sync::lock;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use std::thread::{JoinHandle, Thread};
use std::time::{Duration, Instant};
use std::{io, mem, thread};

/// The time after which a thread without work ends.
const IDLE_TIMEOUT: Duration = if cfg!(test) {
    Duration::from_millis(100)
} else {
    Duration::from_secs(10)
};
/// Unoptimized code needs several times the default stack to evaluate a deeply nested selection.
const DEVELOPMENT_STACK_BYTES: usize = 8 << 20;

type Job = Box<dyn FnOnce() + Send>;

/// The threads and the queue for one class of reads.
pub(crate) struct Pool {
    name: &'static str,
    state: Mutex<PoolState>,
}

struct PoolState {
    queue: FairQueue<Flow, Job>,
    threads: Vec<JoinHandle<()>>,
    /// The parked threads. The last is woken first, so that surplus threads reach their timeout.
    idle: Vec<Thread>,
    /// Whether a thread has been woken or started, and has not yet looked at the queue.
    is_waking: bool,
    is_stopped: bool,
}

impl Pool {
    /// Creates a pool without threads. `reserved` of its threads are kept for flows that have no running read.
    pub(super) fn new(name: &'static str, threads_max: usize, reserved: usize) -> Arc<Self> {
        Arc::new(Self {
            name,
            state: Mutex::new(PoolState {
                queue: FairQueue::new(threads_max.max(1), reserved),
                threads: Vec::new(),
                idle: Vec::new(),
                is_waking: false,
                is_stopped: false,
            }),
        })
    }

    /// Starts the first thread.
    pub(super) fn start(self: &Arc<Self>) -> io::Result<()> {
        self.add_thread(&mut lock(&self.state))
    }

    /// Queues a job.
    pub(crate) fn submit(self: &Arc<Self>, flow: Flow, job: Job) -> Result<(), EngineError> {
        self.enqueue(|queue| queue.push(flow, job))
    }

    /// Queues a job ahead of the ordinary jobs of its flow.
    pub(super) fn submit_ahead(self: &Arc<Self>, flow: Flow, job: Job) -> Result<(), EngineError> {
        self.enqueue(|queue| queue.push_ahead(flow, job))
    }

    fn enqueue(
        self: &Arc<Self>,
        push: impl FnOnce(&mut FairQueue<Flow, Job>) -> Result<(), Job>,
    ) -> Result<(), EngineError> {
        let mut state = lock(&self.state);
        if state.is_stopped {
            return Err(EngineError::Closed);
        }
        if push(&mut state.queue).is_err() {
            return Err(EngineError::Overloaded(
                "too many reads are waiting for the disk",
            ));
        }
        let helper = self.find_helper(&mut state);
        drop(state);
        if let Some(helper) = helper {
            helper.unpark();
        }
        Ok(())
    }

    /// Drops the queued jobs, and returns the threads, which end after their current jobs.
    pub(super) fn stop(&self) -> Vec<JoinHandle<()>> {
        let mut state = lock(&self.state);
        state.is_stopped = true;
        state.queue = FairQueue::new(0, 0);
        for thread in state.idle.drain(..) {
            thread.unpark();
        }
        mem::take(&mut state.threads)
    }

    #[cfg(test)]
    pub(crate) fn thread_count(&self) -> usize {
        lock(&self.state).threads.len()
    }

    /// Provides a thread if a job can start. Returns it if the caller must unpark it.
    fn find_helper(self: &Arc<Self>, state: &mut PoolState) -> Option<Thread> {
        if state.is_waking || !state.queue.can_start() {
            return None;
        }
        let helper = state.idle.pop();
        if helper.is_some() {
            state.is_waking = true;
        } else if let Err(error) = self.add_thread(state) {
            tracing::debug!(%error, "failed to start a read thread; reads wait for the existing ones");
        }
        helper
    }

    fn add_thread(self: &Arc<Self>, state: &mut PoolState) -> io::Result<()> {
        let pool = Arc::clone(self);
        let mut builder = thread::Builder::new().name(self.name.to_owned());
        if cfg!(debug_assertions) {
            builder = builder.stack_size(DEVELOPMENT_STACK_BYTES);
        }
        state.threads.push(builder.spawn(move || pool.run())?);
        state.is_waking = true;
        Ok(())
    }

    fn run(self: &Arc<Self>) {
        let me = thread::current();
        let mut state = lock(&self.state);
        loop {
            state.is_waking = false;
            while let Some((flow, job)) = state.queue.start() {
                let helper = self.find_helper(&mut state);
                drop(state);
                if let Some(helper) = helper {
                    helper.unpark();
                }
                // After a panic the caller gets an error, and the thread continues with other reads.
                drop(catch_unwind(AssertUnwindSafe(job)));
                state = lock(&self.state);
                state.queue.finish(flow);
            }
            if state.is_stopped {
                return;
            }
            state.idle.push(me.clone());
            let idle_since = Instant::now();
            while let Some(index) = state.idle.iter().rposition(|idle| idle.id() == me.id()) {
                let is_last = state.threads.len() == 1;
                if !is_last && idle_since.elapsed() >= IDLE_TIMEOUT {
                    state.idle.remove(index);
                    state
                        .threads
                        .retain(|handle| handle.thread().id() != me.id());
                    return;
                }
                drop(state);
                if is_last {
                    thread::park();
                } else {
                    thread::park_timeout(IDLE_TIMEOUT);
                }
                state = lock(&self.state);
            }
        }
    }
}
