//! The threads that run requests, one runtime each: a request stays on the thread that received it.
//!
//! ```text
//!   ready sockets ──▶ requests ──▶ what they send to peers ──▶ a turn of the log ──▶ answers ──▶ sleep
//! ```
//!
//! Decides when a thread takes a turn of the log: when everything that was ready to run has run, and about two
//! milliseconds later if the log waits for company. What peers are to write is on its way by then, so that they sync while
//! this node does.

use anyhow::Context;
use quorate_storage::DiskEngine;
use quorate_tls::Cores;
use std::cell::OnceCell;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::mpsc;
use std::task::Poll;
use std::thread;
use std::time::Duration;
use tokio::runtime::Builder;
use tokio::runtime::Runtime;
use tokio::sync::Notify;
use tokio::sync::watch;

/// How long tasks that are left may take to end.
const GOODBYE: Duration = Duration::from_secs(1);

thread_local! {
    /// Reminds this thread of the log, if it takes turns.
    static REMINDER: OnceCell<Arc<Notify>> = const { OnceCell::new() };
}

/// All threads but the first, which is the program's own.
pub(crate) struct Threads {
    pub(crate) cores: Cores,
    stop: watch::Sender<bool>,
    /// Ends when all others have.
    ended: mpsc::Receiver<()>,
}

/// The runtime of one thread.
pub(crate) fn runtime() -> anyhow::Result<Runtime> {
    Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the event loop of a worker thread")
}

impl Threads {
    /// Starts as many as are wanted; `first` is one of them.
    pub(crate) fn start(first: &Runtime, count: usize) -> anyhow::Result<Self> {
        let (stop, stops) = watch::channel(false);
        let mut runtimes = vec![first.handle().clone()];
        let (ending, ended) = mpsc::channel();
        for number in 1..count {
            let (runtime, mut stops, ending) = (runtime()?, stops.clone(), ending.clone());
            runtimes.push(runtime.handle().clone());
            let run = move || {
                // An error means that the program ends anyway.
                let _ = runtime.block_on(stops.wait_for(|stops| *stops));
                drop(runtime);
                drop(ending);
            };
            let thread = thread::Builder::new().name(format!("core-{number}"));
            thread.spawn(run).context("cannot start a worker thread")?;
        }
        Ok(Self {
            cores: Cores::new(runtimes),
            stop,
            ended,
        })
    }

    /// From now on each thread takes turns of the engine's log.
    pub(crate) fn take_turns(&self, engine: &DiskEngine) {
        for runtime in self.cores.runtimes() {
            runtime.spawn(take_turns(engine.clone()));
        }
        engine.share_turns(remind);
    }

    /// Ends all threads, and with them what still runs there. A disk that does not answer may hold one of them:
    /// it is left behind, the program ends anyway.
    pub(crate) fn stop(self, first: Runtime) {
        self.stop.send_replace(true);
        let (ending, ended) = mpsc::channel::<()>();
        let dropping = thread::Builder::new().spawn(move || {
            drop(first);
            drop(ending);
        });
        if dropping.is_ok() {
            // Nothing is ever sent: both say how long it took the senders to go.
            let _ = ended.recv_timeout(GOODBYE);
            let _ = self.ended.recv_timeout(GOODBYE);
        }
    }
}

/// Reminds this thread that something waits for a turn; whether it will take one.
fn remind() -> bool {
    REMINDER.with(|reminder| {
        let reminder = reminder.get();
        reminder.inspect(|reminder| reminder.notify_one()).is_some()
    })
}

async fn take_turns(engine: DiskEngine) {
    let reminder = REMINDER.with(|reminder| Arc::clone(reminder.get_or_init(Arc::default)));
    loop {
        reminder.notified().await;
        loop {
            // What has arrived by now shares the turn,
            tokio::task::yield_now().await;
            // and what it asks of peers is on its way before.
            go_last().await;
            let company = engine.waits_for_company();
            if !company.is_zero() {
                tokio::time::sleep(company).await;
                go_last().await;
            }
            if !engine.take_turn() {
                break;
            }
        }
    }
}

/// Lets everything go first that is ready to run.
async fn go_last() {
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
