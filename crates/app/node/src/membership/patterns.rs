//! Compiles the regular expressions of constraints on a thread that serves no requests.

use quorate_cluster::Metadata;
use quorate_query::{Account, Patterns, SchemaPlan};
use quorate_types::RequestError;
use quorate_types::sync::lock;
use std::sync::{Arc, Mutex};
use tokio::runtime::Handle;

/// Keeps the patterns of the current schema compiled, and checks new ones.
#[derive(Default)]
pub(crate) struct PatternCompiler {
    current: Mutex<Patterns>,
    /// Held during a check, so that concurrent schema changes take one thread and the memory of one.
    checking: Arc<tokio::sync::Mutex<()>>,
}

impl PatternCompiler {
    /// Compiles the patterns of a schema that is about to be published, and releases those of the previous one.
    pub(crate) async fn follow(&self, metadata: &Metadata) {
        let next = Patterns::of(metadata);
        let is_same = next.is_same(&lock(&self.current));
        if !is_same && let Some(compiled) = on_other_thread(move || next.compile()).await {
            *lock(&self.current) = compiled;
        }
    }

    /// Checks the patterns of a schema statement, until the deadline of `account`.
    pub(crate) async fn check(
        &self,
        plan: SchemaPlan,
        metadata: Arc<Metadata>,
        mut account: Box<dyn Account>,
    ) -> Result<(), RequestError> {
        let permit = Arc::clone(&self.checking).lock_owned().await;
        // The permit is held until the work ends, even if the caller is dropped.
        let check = move || {
            let result = plan.check_patterns(&metadata, &mut || account.is_late().map(drop));
            drop(permit);
            result
        };
        on_other_thread(check).await.unwrap_or_else(|| {
            Err(RequestError::Server(
                "internal error: the regular expressions were not compiled".to_owned(),
            ))
        })
    }
}

/// Returns the result of `work`, or `None` if it panics or the node stops.
async fn on_other_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    // The simulator has no threads.
    let Ok(runtime) = Handle::try_current() else {
        return Some(work());
    };
    runtime.spawn_blocking(work).await.ok()
}
