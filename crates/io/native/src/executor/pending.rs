//! Holds the futures of a connection's unfinished requests.
//!
//! Unlike `FuturesUnordered`, it reuses its wakers, so a request needs no allocation and few atomic operations. A late
//! wake-up for an earlier request in the same slot causes only a needless poll.

use futures_util::FutureExt;
use quorate_types::sync::lock;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use tokio::task::coop::has_budget_remaining;

/// The number of slots that an idle connection keeps.
const IDLE_SLOTS_MAX: usize = 32;

/// A set of futures that have been polled at least once.
pub(super) struct Pending<F> {
    slots: Vec<(Option<F>, Waker)>,
    free: Vec<usize>,
    /// The slots to poll before `woken` is read again.
    due: VecDeque<usize>,
    woken: Arc<Mutex<Woken>>,
}

#[derive(Default)]
struct Woken {
    slots: Vec<usize>,
    task: Option<Waker>,
}

struct SlotWaker {
    slot: usize,
    woken: Arc<Mutex<Woken>>,
}

impl Wake for SlotWaker {
    fn wake(self: Arc<Self>) {
        let mut woken = lock(&self.woken);
        woken.slots.push(self.slot);
        let task = woken.task.take();
        drop(woken);
        if let Some(task) = task {
            task.wake();
        }
    }
}

impl<F: Future + Unpin> Pending<F> {
    pub(super) fn new() -> Self {
        Self {
            slots: Vec::new(),
            free: Vec::new(),
            due: VecDeque::new(),
            woken: Arc::default(),
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    /// Returns whether woken futures are waiting for their turn.
    pub(super) fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    /// Polls a future. Returns its output, or else keeps it.
    pub(super) fn start(&mut self, future: F) -> Option<F::Output> {
        let slot = self.free.pop().unwrap_or(self.slots.len());
        if let Some((held, _)) = self.slots.get_mut(slot) {
            *held = Some(future);
        } else {
            let woken = Arc::clone(&self.woken);
            self.slots
                .push((Some(future), Arc::new(SlotWaker { slot, woken }).into()));
        }
        self.poll_slot(slot)
    }

    /// Returns the next output, or `None` if the set is empty.
    pub(super) fn poll_next(&mut self, context: &Context<'_>) -> Poll<Option<F::Output>> {
        if self.len() == 0 {
            return Poll::Ready(None);
        }
        if let Some(output) = self.next_due() {
            return Poll::Ready(Some(output));
        }
        if self.due.is_empty() {
            self.take_woken(context);
            if let Some(output) = self.next_due() {
                return Poll::Ready(Some(output));
            }
        }
        if !self.due.is_empty() {
            context.waker().wake_by_ref();
        }
        Poll::Pending
    }

    fn take_woken(&mut self, context: &Context<'_>) {
        let mut woken = lock(&self.woken);
        // A future that wakes itself twice must not be polled twice.
        woken.slots.sort_unstable();
        woken.slots.dedup();
        self.due.extend(woken.slots.drain(..));
        woken
            .task
            .get_or_insert_with(|| context.waker().clone())
            .clone_from(context.waker());
    }

    /// Returns the output of a future that was woken before the last call of [`Self::poll_next`].
    ///
    /// When the task has used tokio's budget, no future could make progress. The rest then keep their turn, because
    /// the same few would otherwise come first every time.
    pub(super) fn next_due(&mut self) -> Option<F::Output> {
        while has_budget_remaining() {
            let slot = self.due.pop_front()?;
            if let Some(output) = self.poll_slot(slot) {
                return Some(output);
            }
        }
        None
    }

    fn poll_slot(&mut self, slot: usize) -> Option<F::Output> {
        let (future, waker) = self.slots.get_mut(slot)?;
        let Poll::Ready(output) = future.as_mut()?.poll_unpin(&mut Context::from_waker(waker))
        else {
            return None;
        };
        *future = None;
        self.free.push(slot);
        if self.len() == 0 {
            self.release_memory();
        }
        Some(output)
    }

    /// Shrinks an empty set. Futures that wake themselves and finish at once would otherwise fill `woken` for ever.
    fn release_memory(&mut self) {
        if self.slots.len() > IDLE_SLOTS_MAX {
            *self = Self::new();
        } else {
            self.due.clear();
            lock(&self.woken).slots.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn every_future_is_returned_once_and_idle_slots_are_freed() {
        let mut pending = Pending::new();
        for count in [3, 1_000, 3] {
            let mut senders = Vec::new();
            for _ in 0..count {
                let (sender, receiver) = oneshot::channel();
                assert!(pending.start(receiver).is_none());
                senders.push(sender);
            }
            std::thread::spawn(|| {
                for (number, sender) in senders.into_iter().enumerate().rev() {
                    sender.send(number).unwrap();
                }
            });
            let mut numbers = Vec::new();
            while let Some(number) = poll_fn(|context| pending.poll_next(context)).await {
                numbers.push(number.unwrap());
            }
            numbers.sort_unstable();
            assert!(numbers.into_iter().eq(0..count));
            assert!(pending.slots.len() <= IDLE_SLOTS_MAX);
        }
    }

    #[tokio::test]
    async fn futures_are_not_polled_beyond_the_budget_of_the_task() {
        let polls = std::cell::Cell::new(0);
        let mut pending = Pending::new();
        let mut senders = Vec::new();
        for _ in 0..2_000 {
            let ((sender, mut receiver), polls) = (oneshot::channel(), &polls);
            pending.start(poll_fn(move |context| {
                polls.set(polls.get() + 1);
                receiver.poll_unpin(context)
            }));
            senders.push(sender);
        }
        for sender in senders {
            sender.send(()).unwrap();
        }
        while poll_fn(|context| pending.poll_next(context))
            .await
            .is_some()
        {}
        assert_eq!(polls.get(), 4_000);
    }

    #[test]
    fn wake_ups_of_finished_futures_do_not_accumulate() {
        let mut pending = Pending::new();
        for _ in 0..100 {
            pending
                .start(futures_util::future::lazy(|context| {
                    context.waker().wake_by_ref();
                }))
                .unwrap();
        }
        assert_eq!(lock(&pending.woken).slots, [0; 0]);
    }
}
