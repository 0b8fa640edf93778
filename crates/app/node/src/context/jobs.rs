//! Supervises background jobs, so that a panic does not end one unnoticed.
//!
//! A job that derives its work from stored state is restarted. A *critical* job may have left shared state half
//! updated, so its panic stops the node.

use super::NodeContext;
use crate::World;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::Notify;

/// The limits of the pause before a restart. It doubles while a job keeps failing.
const RESTART_PAUSE_MIN: Duration = Duration::from_secs(1);
const RESTART_PAUSE_MAX: Duration = Duration::from_mins(1);

/// The first critical job that has panicked.
#[derive(Debug, Default)]
pub(super) struct CriticalFailure {
    job: OnceLock<&'static str>,
    occurred: Notify,
}

/// Starts the background jobs of a node.
pub(crate) struct Jobs<'a, W: World>(pub(super) &'a Arc<NodeContext<W>>);

impl<W: World> Jobs<'_, W> {
    /// Runs `job` on its own task, and starts it again after each panic.
    pub(crate) fn spawn<S, F>(
        &self,
        name: &'static str,
        service: &S,
        job: impl Fn(S) -> F + Send + 'static,
    ) where
        S: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let service = service.clone();
        self.supervise(name, Box::new(move || job(service.clone()).boxed()));
    }

    /// Does not depend on the job's type, so that it is compiled only once.
    fn supervise(&self, name: &'static str, job: Box<dyn Fn() -> BoxFuture<'static, ()> + Send>) {
        let world = self.0.world.clone();
        self.0.world.spawn(async move {
            let mut pause = RESTART_PAUSE_MIN;
            loop {
                let started_at = world.monotonic();
                let attempt = job();
                if !panics(attempt, W::SURVIVES_PANICS).await {
                    return;
                }
                if world.monotonic().since(started_at) > RESTART_PAUSE_MAX {
                    pause = RESTART_PAUSE_MIN;
                }
                tracing::error!(
                    job = name,
                    ?pause,
                    "a background job panicked and will be restarted; please report this bug"
                );
                world.sleep(pause).await;
                pause = RESTART_PAUSE_MAX.min(2 * pause);
            }
        });
    }

    /// Runs `job` on its own task, and stops the node if it panics.
    pub(crate) fn spawn_critical(
        &self,
        name: &'static str,
        job: impl Future<Output = ()> + Send + 'static,
    ) {
        let job = self.critical(name, job);
        self.0
            .world
            .spawn(panics(job, W::SURVIVES_PANICS).map(drop));
    }

    /// Wraps `job` so that its panic stops the node before it propagates.
    pub(crate) fn critical<F: Future>(
        &self,
        name: &'static str,
        job: F,
    ) -> impl Future<Output = F::Output> + use<W, F> {
        let context = self.0.clone();
        AssertUnwindSafe(job).catch_unwind().map(move |ended| {
            ended.unwrap_or_else(|panic| {
                tracing::error!(
                    job = name,
                    "a critical background job panicked; the node stops"
                );
                let failure = &context.critical_failure;
                failure.job.get_or_init(|| name);
                failure.occurred.notify_waiters();
                resume_unwind(panic)
            })
        })
    }

    /// Waits until a critical job has panicked, and returns a description for operators.
    pub(crate) async fn failure(self) -> String {
        let failure = &self.0.critical_failure;
        loop {
            let occurred = failure.occurred.notified();
            if let Some(job) = failure.job.get() {
                return format!(
                    "the background job '{job}' panicked; restart the node and report this bug"
                );
            }
            occurred.await;
        }
    }
}

/// Runs `job` and returns whether it panicked. The panic propagates unless it `is_caught`.
fn panics(job: impl Future<Output = ()>, is_caught: bool) -> impl Future<Output = bool> {
    AssertUnwindSafe(job)
        .catch_unwind()
        .map(move |ended| match ended {
            Err(panic) if !is_caught => resume_unwind(panic),
            ended => ended.is_err(),
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::with_nodes;
    use quorate_types::sync::lock;
    use std::sync::{Arc, Mutex};

    #[test]
    fn panicking_job_is_restarted_with_backoff_until_it_ends_normally() {
        with_nodes(1, async |cluster| {
            let context = cluster.node(1).context().clone();
            let starts = Arc::new(Mutex::new(Vec::new()));
            let state = (context.clone(), Arc::clone(&starts));
            context
                .jobs()
                .spawn("test", &state, |(context, starts)| async move {
                    let second = context.now().0 / 1_000_000;
                    lock(&starts).push(second);
                    assert!(second > 100, "injected");
                });
            cluster.sleep(Duration::from_hours(1)).await;
            assert_eq!(*lock(&starts), [0, 1, 3, 7, 15, 31, 63, 123]);
        });
    }

    #[test]
    fn panic_in_a_critical_job_stops_the_node() {
        with_nodes(1, async |cluster| {
            let node = cluster.node(1);
            node.context().jobs().spawn_critical("short", async {});
            node.context()
                .jobs()
                .spawn_critical("gossip", async { panic!("injected") });
            let reason = node.out_of_service().await.to_string();
            assert!(reason.contains("'gossip' panicked"), "{reason}");
            assert!(!node.is_serving());
        });
    }
}
