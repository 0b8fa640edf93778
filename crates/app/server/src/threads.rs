//! The threads that run requests, one runtime each: a request stays on the thread that received it.
//!
//! ```text
//!   ready sockets ──▶ requests ──▶ messages to peers ──▶ group commit ──▶ responses ──▶ sleep
//! ```
//!
//! A thread commits a batch to the commit log once all of its runnable tasks have run, or about two
//! milliseconds later if the group commit delay applies. Writes to peers have been sent by then, so
//! the peers sync in parallel with this node.

use crate::world::RealWorld;
use anyhow::Context;
use quorate_net::Cores;
use quorate_node::{Node, critical_job};
use quorate_storage::{DiskEngine, run_completions};
use std::cell::OnceCell;
use std::future::poll_fn;
use std::sync::{Arc, mpsc};
use std::task::Poll;
use std::thread;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Notify, watch};

/// Time limit for the remaining tasks to end at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);
/// Unoptimized code needs several times the default stack of 2 MiB for the same nesting.
const DEVELOPMENT_STACK_BYTES: usize = 8 << 20;

thread_local! {
    /// Wakes this thread's commit task. Unset on threads that do not commit inline.
    static COMMIT_SIGNAL: OnceCell<Arc<Notify>> = const { OnceCell::new() };
}

/// The worker threads. The first one is the main thread.
pub(crate) struct Threads {
    pub(crate) cores: Cores,
    stop: watch::Sender<bool>,
    /// Disconnects when all spawned threads have exited.
    ended: mpsc::Receiver<()>,
}

/// Creates the runtime of one worker thread.
pub(crate) fn runtime() -> anyhow::Result<Runtime> {
    Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the event loop of a worker thread")
}

impl Threads {
    /// Starts worker threads until there are `count`, including the one that runs `first`.
    pub(crate) fn start(first: &Runtime, count: usize) -> anyhow::Result<Self> {
        let (stop, stops) = watch::channel(false);
        let mut runtimes = vec![first.handle().clone()];
        let (ending, ended) = mpsc::channel();
        for number in 1..count {
            let (runtime, mut stops, ending) = (runtime()?, stops.clone(), ending.clone());
            runtimes.push(runtime.handle().clone());
            let run = move || {
                // An error means that the program is exiting anyway.
                let _ = runtime.block_on(stops.wait_for(|stops| *stops));
                drop(runtime);
                drop(ending);
            };
            let mut thread = thread::Builder::new().name(format!("core-{number}"));
            if cfg!(debug_assertions) {
                thread = thread.stack_size(DEVELOPMENT_STACK_BYTES);
            }
            thread.spawn(run).context("cannot start a worker thread")?;
        }
        Ok(Self {
            cores: Cores::new(runtimes),
            stop,
            ended,
        })
    }

    /// Makes each worker thread commit inline to the engine's commit log, and complete its own writes.
    pub(crate) fn enable_inline_commits(&self, node: &Node<RealWorld>) {
        let engine = node.engine();
        for runtime in self.cores.runtimes() {
            runtime.spawn(critical_job(
                node,
                "group commit",
                commit_loop(engine.clone()),
            ));
            runtime.spawn(critical_job(node, "write completions", run_completions()));
        }
        engine.allow_inline_commits(wake_commit_task);
    }

    /// Stops all threads and their tasks. A thread that is stuck on an unresponsive disk is
    /// abandoned, so that the program still exits.
    pub(crate) fn stop(self, first: Runtime) {
        self.stop.send_replace(true);
        let (ending, ended) = mpsc::channel::<()>();
        let dropping = thread::Builder::new().spawn(move || {
            drop(first);
            drop(ending);
        });
        if dropping.is_ok() {
            // Nothing is ever sent: both calls wait for the senders to be dropped.
            let _ = ended.recv_timeout(SHUTDOWN_TIMEOUT);
            let _ = self.ended.recv_timeout(SHUTDOWN_TIMEOUT);
        }
    }
}

/// Wakes this thread's commit task. Returns `false` if the thread has none.
fn wake_commit_task() -> bool {
    COMMIT_SIGNAL.with(|signal| {
        let signal = signal.get();
        signal.inspect(|signal| signal.notify_one()).is_some()
    })
}

async fn commit_loop(engine: DiskEngine) {
    let signal = COMMIT_SIGNAL.with(|signal| Arc::clone(signal.get_or_init(Arc::default)));
    loop {
        signal.notified().await;
        loop {
            // Let requests that have already arrived join the batch,
            tokio::task::yield_now().await;
            // and let their messages to peers be sent first.
            yield_to_ready_tasks().await;
            let delay = engine.group_commit_delay();
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
                yield_to_ready_tasks().await;
            }
            if !engine.try_commit_inline() {
                break;
            }
        }
    }
}

/// Yields to all tasks that are ready to run.
async fn yield_to_ready_tasks() {
    let mut has_waited = false;
    poll_fn(|context| {
        if has_waited {
            return Poll::Ready(());
        }
        has_waited = true;
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
