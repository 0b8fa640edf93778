//! [`DetachOnDrop`], a future that runs in its caller's task but finishes even if the caller is dropped.

use crate::World;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use quorate_types::sync::lock;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};
use tokio::sync::oneshot;

/// Runs work in the caller's task, which usually saves a task switch. The work moves to its own task if the
/// caller is dropped, or if [`Detach`] signals that others wait for it. The output is `None` if the work
/// ended without a result.
pub(crate) struct DetachOnDrop<W: World, T> {
    work: Arc<Work<W>>,
    result_rx: oneshot::Receiver<T>,
}

/// A handle that moves the work to its own task, so that it no longer depends on the caller.
pub(crate) trait Detach: fmt::Debug + Send + Sync {
    fn detach(&self);
}

struct Work<W> {
    world: W,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// `None` while the work is being polled, after it was detached, and after it has finished.
    rest: Option<BoxFuture<'static, ()>>,
    is_alone: bool,
}

impl<W: World, T: Send + 'static> DetachOnDrop<W, T> {
    pub(crate) fn new(world: W, work: impl Future<Output = T> + Send + 'static) -> Self {
        let (result_tx, result_rx) = oneshot::channel();
        // An async block would store `work` twice.
        let rest: BoxFuture<'static, ()> = Box::pin(work.map(move |result| {
            // The caller may have been dropped.
            let _ = result_tx.send(result);
        }));
        let state = Mutex::new(State {
            rest: Some(rest),
            is_alone: false,
        });
        let work = Arc::new(Work { world, state });
        Self { work, result_rx }
    }

    pub(crate) fn handle(&self) -> Arc<dyn Detach> {
        self.work.clone()
    }
}

impl<W> Work<W> {
    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

impl<W> fmt::Debug for Work<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Work")
    }
}

impl<W: World> Detach for Work<W> {
    fn detach(&self) {
        let rest = {
            let mut state = self.lock();
            state.is_alone = true;
            state.rest.take()
        };
        if let Some(rest) = rest {
            self.world.spawn(rest);
        }
    }
}

impl<W: World, T> Future for DetachOnDrop<W, T> {
    type Output = Option<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        let rest = self.work.lock().rest.take();
        if let Some(mut rest) = rest
            && rest.as_mut().poll(context).is_pending()
        {
            let mut state = self.work.lock();
            if state.is_alone {
                drop(state);
                self.work.world.spawn(rest);
            } else {
                state.rest = Some(rest);
            }
        }
        Pin::new(&mut self.result_rx).poll(context).map(Result::ok)
    }
}

impl<W: World, T> Drop for DetachOnDrop<W, T> {
    fn drop(&mut self) {
        self.work.detach();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::with_nodes;
    use futures_util::poll;

    #[test]
    fn work_continues_after_its_future_is_dropped() {
        with_nodes(1, async |cluster| {
            let begin = || {
                let (go, wait) = oneshot::channel::<()>();
                let (result_tx, done) = oneshot::channel();
                let world = cluster.node(1).world().clone();
                let work = DetachOnDrop::new(world, async move {
                    let _ = wait.await;
                    let _ = result_tx.send(());
                    7
                });
                (go, work, done)
            };
            let (go, mut work, done) = begin();
            assert!(poll!(&mut work).is_pending());
            work.handle().detach();
            go.send(()).unwrap();
            done.await.unwrap();
            assert_eq!(work.await, Some(7));
            let (go, mut work, done) = begin();
            assert!(poll!(&mut work).is_pending());
            drop(work);
            go.send(()).unwrap();
            done.await.unwrap();
        });
    }
}
