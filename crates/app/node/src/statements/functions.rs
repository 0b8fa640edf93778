//! Where user functions run: on a few threads beside those of requests, one turn after another.
//!
//! ```text
//!   request ──waits for a turn──▶ on another thread: calls, as long as their fuel lasts ──▶ the request goes on
//! ```
//!
//! Passwords have turns of their own: slow functions delay other functions, and nothing else.

use crate::World;
use crate::context::NodeContext;
use futures_util::future::Either;
use futures_util::future::select;
use quorate_query::Sandbox;
use quorate_types::Deadline;
use quorate_types::RequestError;
use std::pin::pin;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

/// The turns that nobody has.
#[derive(Debug)]
pub(crate) struct Functions(Arc<Semaphore>);

impl Functions {
    /// With so many turns at once.
    pub(crate) fn new(at_once_max: usize) -> Self {
        Self(Arc::new(Semaphore::new(at_once_max)))
    }

    /// Does work that calls functions, if its turn comes before the deadline.
    pub(crate) async fn with_permit<W: World, T: Send + 'static>(
        &self,
        context: &NodeContext<W>,
        deadline: Deadline,
        work: impl FnOnce(Arc<dyn Sandbox>) -> Result<T, RequestError> + Send + 'static,
    ) -> Result<T, RequestError> {
        let sandbox = sandbox(context.world())?;
        let busy = || {
            let message = "the request timed out while waiting to run a user-defined function: the node is busy with other function calls";
            RequestError::Overloaded(message.to_owned())
        };
        if deadline.has_passed(context.now()) {
            return Err(busy());
        }
        let permit = pin!(Arc::clone(&self.0).acquire_owned());
        let late = pin!(context.world().sleep(deadline.0.since(context.now())));
        let Either::Left((Ok(permit), _)) = select(permit, late).await else {
            return Err(busy());
        };
        // The simulator has no threads: there, time stands still meanwhile.
        let Ok(runtime) = Handle::try_current() else {
            return work(sandbox);
        };
        // The turn ends with the work, also when nobody waits for it any more.
        let done = runtime.spawn_blocking(move || {
            let done = work(sandbox);
            drop(permit);
            done
        });
        let done = done.await;
        done.map_err(|_| {
            RequestError::Server("internal error: the user-defined function was not run".to_owned())
        })?
    }
}

/// The node's sandbox, if its operator wants one.
fn sandbox(world: &impl World) -> Result<Arc<dyn Sandbox>, RequestError> {
    world.sandbox().ok_or_else(|| {
        RequestError::Invalid(
            "User-defined functions are disabled on this node: set user_functions = true to enable them".to_owned(),
        )
    })
}
