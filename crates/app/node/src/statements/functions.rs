//! Runs user-defined functions on a few threads, separate from those that serve requests.
//!
//! ```text
//!   request ──waits for a permit──▶ calls run on another thread until their fuel ends ──▶ the request continues
//! ```
//!
//! Password checks have their own permits, so slow functions delay only other functions.

use crate::World;
use crate::context::NodeContext;
use futures_util::future::{Either, select};
use quorate_query::Sandbox;
use quorate_types::{Deadline, RequestError};
use std::pin::pin;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

/// The permits for running user-defined functions.
#[derive(Debug)]
pub(crate) struct Functions(Arc<Semaphore>);

impl Functions {
    /// Creates this many permits.
    pub(crate) fn new(at_once_max: usize) -> Self {
        Self(Arc::new(Semaphore::new(at_once_max)))
    }

    /// Runs work that calls functions, if a permit becomes available before the deadline.
    pub(crate) async fn with_permit<W: World, T: Send + 'static>(
        &self,
        context: &NodeContext<W>,
        deadline: Deadline,
        work: impl FnOnce(Arc<dyn Sandbox>) -> Result<T, RequestError> + Send + 'static,
    ) -> Result<T, RequestError> {
        let sandbox = sandbox(&context.world)?;
        let busy = || {
            let message = "the request timed out while waiting to run a user-defined function: the node is busy with other function calls";
            RequestError::Overloaded(message.to_owned())
        };
        if deadline.has_passed(context.now()) {
            return Err(busy());
        }
        let permit = pin!(Arc::clone(&self.0).acquire_owned());
        let late = pin!(context.world.sleep(deadline.0.since(context.now())));
        let Either::Left((Ok(permit), _)) = select(permit, late).await else {
            return Err(busy());
        };
        // The simulator has no threads, and its time stands still during the work.
        let Ok(runtime) = Handle::try_current() else {
            return work(sandbox);
        };
        // The permit is held until the work ends, even if the caller is dropped.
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

/// Returns the node's sandbox, or an error if user-defined functions are disabled.
fn sandbox(world: &impl World) -> Result<Arc<dyn Sandbox>, RequestError> {
    world.sandbox().ok_or_else(|| {
        RequestError::Invalid(
            "User-defined functions are disabled on this node: set user_functions = true to enable them".to_owned(),
        )
    })
}
