//! The flag that saves polls of a future until its own waker has been used.

use crate::{check_orderings, race};
use futures_util::task::AtomicWaker;
use loom::sync::atomic::AtomicBool;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Wake, Waker};

include!(concat!(env!("OUT_DIR"), "/when_woken.rs"));

#[test]
fn unrelated_poll_does_not_consume_a_wakeup() {
    check_orderings(|| {
        let channel = Arc::new((AtomicBool::new(false), AtomicWaker::new()));
        let receiver = Arc::clone(&channel);
        let mut future = Box::pin(when_woken(poll_fn(move |context| {
            let (has_message, waker) = &*receiver;
            waker.register(context.waker());
            if has_message.load(Relaxed) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })));
        let mut poll = move || {
            future
                .as_mut()
                .poll(&mut Context::from_waker(Waker::noop()))
        };
        assert!(poll().is_pending());
        let ((), (result, mut poll)) = race(
            &channel,
            |(has_message, waker)| {
                has_message.store(true, Relaxed);
                waker.wake();
            },
            move |_| (poll(), poll),
        );
        result.is_ready() || poll().is_ready()
    });
}
