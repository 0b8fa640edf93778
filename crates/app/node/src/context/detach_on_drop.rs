//! Work that is done in the task of whoever waits for it, and never left undone.

use crate::World;
use futures_util::future::BoxFuture;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::MutexGuard;
use std::sync::PoisonError;
use std::task::Context;
use std::task::Poll;
use tokio::sync::oneshot;

/// Saves the hand-over to another task in the usual case. Goes on in a task of its own when whoever waits goes away,
/// or when [`Detach`] says that others wait too. Gives `None` when it ended without a result.
pub(crate) struct DetachOnDrop<W: World, T> {
    work: Arc<Work<W>>,
    told: oneshot::Receiver<T>,
}

/// Lets work go on whatever becomes of the task that does it.
pub(crate) trait Detach: fmt::Debug + Send + Sync {
    fn detach(&self);
}

struct Work<W> {
    world: W,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// `None`: it is being polled, has a task of its own, or is done.
    rest: Option<BoxFuture<'static, ()>>,
    is_alone: bool,
}

impl<W: World, T: Send + 'static> DetachOnDrop<W, T> {
    pub(crate) fn new(world: W, work: impl Future<Output = T> + Send + 'static) -> Self {
        let (tell, told) = oneshot::channel();
        let rest: BoxFuture<'static, ()> = Box::pin(async move {
            // Whoever waited may have gone.
            let _ = tell.send(work.await);
        });
        let state = Mutex::new(State {
            rest: Some(rest),
            is_alone: false,
        });
        let work = Arc::new(Work { world, state });
        Self { work, told }
    }

    pub(crate) fn handle(&self) -> Arc<dyn Detach> {
        self.work.clone()
    }
}

impl<W> Work<W> {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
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
        Pin::new(&mut self.told).poll(context).map(Result::ok)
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
                let (tell, done) = oneshot::channel();
                let world = cluster.node(1).world().clone();
                let work = DetachOnDrop::new(world, async move {
                    let _ = wait.await;
                    let _ = tell.send(());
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
