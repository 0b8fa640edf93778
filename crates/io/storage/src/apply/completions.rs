//! Returns applied writes to the threads that submitted them, in one list for each thread and batch.
//!
//! Their callbacks then run, and their memory is freed, in parallel and outside the writer lock.

use super::{Ack, Write};
use quorate_engine::EngineError;
use std::cell::Cell;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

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
