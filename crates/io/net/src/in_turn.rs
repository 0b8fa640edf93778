//! Keeps a large set of futures from being polled in vain.
//!
//! Tokio's channels and timers make no progress once their task has used its budget, and wake it only after it has
//! yielded. `FuturesUnordered` cannot see that. It would poll all of its thousands of woken futures for each 128 that
//! finish.

use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::task::coop::has_budget_remaining;

/// Polls a member of a `FuturesUnordered`, or makes the set yield if the task's budget is used up.
#[inline]
pub fn poll_in_turn<F: Future>(future: Pin<&mut F>, context: &mut Context<'_>) -> Poll<F::Output> {
    if has_budget_remaining() {
        future.poll(context)
    } else {
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::StreamExt;
    use futures_util::stream::FuturesUnordered;
    use std::cell::Cell;
    use std::future::poll_fn;
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn each_ready_future_is_polled_once() {
        let polls = Cell::new(0);
        let ready = |_| {
            let (sender, mut receiver) = oneshot::channel();
            sender.send(()).unwrap();
            let polls = &polls;
            let mut counted = poll_fn(move |context| {
                polls.set(polls.get() + 1);
                Pin::new(&mut receiver).poll(context)
            });
            poll_fn(move |context| poll_in_turn(Pin::new(&mut counted), context))
        };
        let futures: FuturesUnordered<_> = (0..2_000).map(ready).collect();
        assert_eq!(futures.count().await, 2_000);
        assert_eq!(polls.get(), 2_000);
    }
}
