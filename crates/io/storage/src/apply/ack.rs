//! The acknowledgements of writes, each of which is delivered exactly once.
//!
//! Applied writes return to the threads that submitted them, in one list for each thread and batch. Their callbacks then
//! run, and their memory is freed, in parallel and outside the writer lock.

use super::Write;
use crate::health::Health;
use quorate_data::EncodedMutation;
use quorate_engine::EngineError;
use quorate_types::sync::lock;
use std::cell::Cell;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::AcqRel;
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

/// The recipient of a write's acknowledgement.
pub(crate) enum Ack {
    One(Completion),
    Many(Arc<ManyAck>),
}

type Callback = Box<dyn FnOnce(Result<(), EngineError>, Option<Box<EncodedMutation>>) + Send>;

/// A write's completion callback. It is called exactly once: with an error if it is dropped without a result.
pub(crate) struct Completion {
    callback: Option<Callback>,
    /// The mutation, if it may have been superseded.
    pub(super) suspect: Option<Box<EncodedMutation>>,
    /// The inbox of the thread that submitted the write.
    pub(super) inbox: Option<Inbox>,
    health: Arc<Health>,
}

impl Completion {
    pub(crate) fn new(
        health: &Arc<Health>,
        callback: impl FnOnce(Result<(), EngineError>) + Send + 'static,
    ) -> Self {
        Self::with_suspect(health, |result, _| callback(result))
    }

    /// Like [`Completion::new`], but the callback also receives the mutation if it may have been superseded.
    pub(crate) fn with_suspect(
        health: &Arc<Health>,
        callback: impl FnOnce(Result<(), EngineError>, Option<Box<EncodedMutation>>) + Send + 'static,
    ) -> Self {
        Self {
            callback: Some(Box::new(callback)),
            suspect: None,
            inbox: Inbox::of_this_thread(),
            health: Arc::clone(health),
        }
    }

    fn complete(mut self, result: Result<(), EngineError>) {
        if let Some(callback) = self.callback.take() {
            callback(result, self.suspect.take());
        }
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        if let Some(callback) = self.callback.take() {
            callback(Err(self.health.dropped_write_error()), None);
        }
    }
}

/// One acknowledgement for several mutations: success if all are applied, otherwise the first error.
pub(crate) struct ManyAck {
    left: AtomicUsize,
    answer: Mutex<ManyAnswer>,
}

struct ManyAnswer {
    error: Option<EngineError>,
    done: Option<Completion>,
}

impl ManyAck {
    pub(crate) fn new(count: usize, done: Completion) -> Arc<Self> {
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
            Self::One(completion) => completion.complete(result),
            Self::Many(many) => {
                let mut answer = lock(&many.answer);
                if let Err(error) = result {
                    answer.error.get_or_insert(error);
                }
                if many.left.fetch_sub(1, AcqRel) == 1
                    && let Some(completion) = answer.done.take()
                {
                    completion.complete(answer.error.take().map_or(Ok(()), Err));
                }
            }
        }
    }
}

thread_local! {
    static INBOX: Cell<Option<Inbox>> = const { Cell::new(None) };
}

type Writes = Vec<Box<Write>>;

/// The address of a thread in [`run_completions`]. Its queue holds only writes that the thread itself has in progress.
#[derive(Clone, Copy)]
pub(super) struct Inbox(&'static UnboundedSender<Finished>);

impl Inbox {
    pub(super) fn of_this_thread() -> Option<Self> {
        INBOX.get()
    }
}

impl PartialEq for Inbox {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.0, other.0)
    }
}

/// Writes that are answered when this is dropped, so that they also get their result if their thread has stopped.
struct Finished {
    writes: Writes,
    result: Result<(), EngineError>,
}

impl Drop for Finished {
    fn drop(&mut self) {
        for write in self.writes.drain(..) {
            write.ack.answer(self.result.clone());
        }
    }
}

/// The staged writes of a batch, by the thread that answers them.
#[derive(Default)]
pub(super) struct Unanswered(Vec<(Option<Inbox>, Writes)>);

impl Unanswered {
    /// The initial capacity of each list.
    const WRITES: usize = 16;

    pub(super) fn push(&mut self, write: Box<Write>) {
        let inbox = match &write.ack {
            // The acceptor must learn the outcomes in Paxos state before a later batch overwrites it.
            Ack::One(completion) if !write.entries.mutation.has_paxos_state() => completion.inbox,
            _ => None,
        };
        if let Some((_, writes)) = self.0.iter_mut().rfind(|(known, _)| *known == inbox) {
            writes.push(write);
        } else {
            let mut writes = Vec::with_capacity(Self::WRITES);
            writes.push(write);
            self.0.push((inbox, writes));
        }
    }

    pub(super) fn answer(&mut self, result: &Result<(), EngineError>) {
        for (inbox, writes) in self.0.drain(..) {
            let finished = Finished {
                writes,
                result: result.clone(),
            };
            match inbox {
                Some(inbox) => drop(inbox.0.send(finished)),
                None => drop(finished),
            }
        }
    }
}

/// Runs the completion callbacks of the writes that this thread submits from now on. Without it, they run in the commit
/// batch. Call it once, in a task that stays on a long-lived thread. That thread must never block until a write ends.
pub async fn run_completions() {
    let (sender, mut inbox) = unbounded_channel();
    INBOX.set(Some(Inbox(Box::leak(Box::new(sender)))));
    while let Some(finished) = inbox.recv().await {
        drop(finished);
    }
}
