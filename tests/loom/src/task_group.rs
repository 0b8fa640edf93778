//! The waker with which the driver runs all futures of a connection as one task.

use crate::{check, race};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::task::AtomicWaker;
use loom::sync::atomic::AtomicU8;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::task::{Context, Poll, Wake, Waker};
use tokio::sync::mpsc;

include!(concat!(env!("OUT_DIR"), "/task_group.rs"));

/// These flags are not loom's, because it cannot see how `FuturesUnordered` synchronizes.
#[derive(Default)]
struct Task {
    is_scheduled: AtomicBool,
    has_reply: AtomicBool,
    member: AtomicWaker,
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.is_scheduled.store(true, SeqCst);
    }
}

#[test]
fn wakeup_during_a_poll_is_not_lost() {
    check(|| {
        let task = Arc::new(Task::default());
        let (sender, added) = mpsc::unbounded_channel::<Member>();
        let awaited = Arc::clone(&task);
        let member = poll_fn(move |context| {
            awaited.member.register(context.waker());
            if awaited.has_reply.load(SeqCst) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        });
        assert!(sender.send(Box::pin(member)).is_ok());
        drop(sender);
        let waker = Waker::from(Arc::clone(&task));
        let mut group = Box::pin(run(added));
        let mut poll = move || group.as_mut().poll(&mut Context::from_waker(&waker));
        assert!(poll().is_pending());
        let ((), (result, _group)) = race(
            &task,
            |task| {
                task.has_reply.store(true, SeqCst);
                task.member.wake();
            },
            move |task| {
                task.is_scheduled.store(false, SeqCst);
                (poll(), poll)
            },
        );
        result.is_ready() || task.is_scheduled.load(SeqCst)
    });
}
