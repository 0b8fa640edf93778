//! Avoids needless polls of a future that waits for a node-wide channel, each of which would lock that channel.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Release};
use std::task::{Context, Poll, Wake, Waker};

struct Signal {
    is_woken: AtomicBool,
    task: Waker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Release);
        self.task.wake_by_ref();
    }
}

/// Polls `future` only after its own waker has been used. It must stay in the task that polls it first.
pub async fn when_woken<T>(future: impl Future<Output = T>) -> T {
    let task = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
    let signal = Arc::new(Signal {
        is_woken: AtomicBool::new(true),
        task,
    });
    let (mut future, waker) = (pin!(future), Waker::from(Arc::clone(&signal)));
    poll_fn(|_| {
        if signal.is_woken.load(Acquire) && signal.is_woken.swap(false, AcqRel) {
            future.as_mut().poll(&mut Context::from_waker(&waker))
        } else {
            Poll::Pending
        }
    })
    .await
}
