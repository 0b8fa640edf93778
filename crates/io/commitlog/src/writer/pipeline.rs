//! The second stage of a pipelined commit: a thread that applies one batch while the next one is synced.
//!
//! The sink moves to that thread together with the batch. Any other use of the sink waits for its return, so batches
//! are applied one at a time and in order (**L8**, **L11**).

use super::Sink;
use crate::LogPosition;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle};

/// A batch whose records are as durable as the sync mode requires.
pub(super) struct Logged<I> {
    pub(super) items: Vec<I>,
    pub(super) positions: Vec<LogPosition>,
    pub(super) end: LogPosition,
}

/// The sink, and the thread to which it can be lent.
pub(super) struct Pipeline<S: Sink> {
    /// `None` while it is lent.
    sink: Option<S>,
    /// The size of the batch that the apply thread may still hold.
    lent_bytes: usize,
    returned: Receiver<S>,
    // Dropped before `_thread`, which then ends.
    lent: Sender<(S, Logged<S::Item>)>,
    _thread: JoinOnDrop,
}

struct JoinOnDrop(Option<JoinHandle<()>>);

impl Drop for JoinOnDrop {
    fn drop(&mut self) {
        // `Pipeline::sink` has already passed on any panic of the thread.
        let _ = self.0.take().map(JoinHandle::join);
    }
}

impl<S: Sink> Pipeline<S> {
    /// Starts the apply thread, or panics.
    pub(super) fn new(sink: S) -> Self {
        let (lent, batches) = channel::<(S, Logged<S::Item>)>();
        let (give_back, returned) = channel();
        let run = move || {
            for (mut sink, batch) in batches {
                sink.apply_pipelined(batch.items, &batch.positions, batch.end);
                // Dropping the sink in a panic tells it that the writer has failed.
                assert!(
                    give_back.send(sink).is_ok(),
                    "the commit log's thread has panicked"
                );
            }
        };
        let started = thread::Builder::new()
            .name("commit-apply".to_owned())
            .spawn(run);
        let thread = started.expect("a program that cannot start threads cannot start");
        Self {
            sink: Some(sink),
            lent_bytes: 0,
            returned,
            lent,
            _thread: JoinOnDrop(Some(thread)),
        }
    }

    /// Returns the sink, once it has applied the batch that it was lent for. Panics if the sink did.
    pub(super) fn sink(&mut self) -> &mut S {
        let sink = self.take();
        self.sink.insert(sink)
    }

    /// Waits for the previous batch, and starts to apply this one, whose size is `bytes`.
    pub(super) fn apply(&mut self, batch: Logged<S::Item>, bytes: usize) {
        let sink = self.take();
        self.lent_bytes = bytes;
        assert!(
            self.lent.send((sink, batch)).is_ok(),
            "the apply thread ends only with the sink"
        );
    }

    pub(super) const fn lent_bytes(&self) -> usize {
        self.lent_bytes
    }

    fn take(&mut self) -> S {
        self.lent_bytes = 0;
        let sink = self.sink.take().or_else(|| self.returned.recv().ok());
        sink.expect("the sink returns unless it has panicked")
    }
}
