//! Runs all futures of one HTTP/2 connection as a single task.
//!
//! A request passes through the future of its stream and the future of the connection, and so does its response. As
//! separate tasks, they would wake other threads on the way and contend for the connection's lock.

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use tokio::sync::mpsc;

/// The number of rounds of polling after which the task lets others run.
const ROUNDS_MAX: usize = 8;

const IDLE: u8 = 0;
const POLLING: u8 = 1;
const WOKEN: u8 = 2;

type Member = BoxFuture<'static, ()>;

/// A handle that adds futures to the task. The task ends when it has neither handles nor futures.
#[derive(Debug, Clone)]
pub(crate) struct TaskGroup(mpsc::UnboundedSender<Member>);

impl TaskGroup {
    pub(crate) fn start() -> Self {
        let (sender, added) = mpsc::unbounded_channel();
        tokio::spawn(run(added));
        Self(sender)
    }

    pub(crate) fn spawn(&self, future: Member) {
        // Sending fails only if the runtime has stopped, which also drops a spawned task.
        let _ = self.0.send(future);
    }
}

impl hyper::rt::Executor<Member> for TaskGroup {
    fn execute(&self, future: Member) {
        self.spawn(future);
    }
}

/// Wakes the task only while it is idle. Tokio would reschedule a running task and wake another thread for it.
struct GroupWaker {
    state: AtomicU8,
    task: Waker,
}

impl Wake for GroupWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.swap(WOKEN, Ordering::AcqRel) == IDLE {
            self.task.wake_by_ref();
        }
    }
}

async fn run(mut added: mpsc::UnboundedReceiver<Member>) {
    let group = Arc::new(GroupWaker {
        state: AtomicU8::new(IDLE),
        // The waker of a spawned task never changes.
        task: poll_fn(|context| Poll::Ready(context.waker().clone())).await,
    });
    let waker = Waker::from(Arc::clone(&group));
    let mut members = FuturesUnordered::new();
    poll_fn(|_| {
        let context = &mut Context::from_waker(&waker);
        for _ in 0..ROUNDS_MAX {
            group.state.swap(POLLING, Ordering::AcqRel);
            let has_handles = loop {
                match added.poll_recv(context) {
                    Poll::Ready(Some(member)) => members.push(member),
                    Poll::Ready(None) => break false,
                    Poll::Pending => break true,
                }
            };
            while members.poll_next_unpin(context) == Poll::Ready(Some(())) {}
            if !has_handles && members.is_empty() {
                return Poll::Ready(());
            }
            if group.state.swap(IDLE, Ordering::AcqRel) == POLLING {
                return Poll::Pending;
            }
        }
        group.task.wake_by_ref();
        Poll::Pending
    })
    .await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::runtime::Handle;
    use tokio::sync::oneshot;
    use tokio::task::yield_now;

    #[tokio::test]
    async fn busy_member_starves_nothing_and_the_task_ends_with_its_last_member() {
        let group = TaskGroup::start();
        let (stop, mut stopped) = oneshot::channel();
        let (send, sent) = oneshot::channel();
        group.spawn(Box::pin(poll_fn(move |context| {
            context.waker().wake_by_ref();
            stopped.try_recv().map_or(Poll::Pending, Poll::Ready)
        })));
        group.spawn(Box::pin(async { send.send(()).unwrap() }));
        drop(group);
        sent.await.unwrap();
        let metrics = Handle::current().metrics();
        assert_eq!(metrics.num_alive_tasks(), 1);
        stop.send(()).unwrap();
        yield_now().await;
        assert_eq!(metrics.num_alive_tasks(), 0);
    }
}
