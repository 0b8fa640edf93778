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
