//! Wakes the tasks that wait for a change of the metadata or of the state of the nodes.

use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Notify;

/// Counts changes. This is not a `watch` channel, which wakes its receivers in random order and would make the
/// simulator nondeterministic.
pub(crate) struct Changes {
    last: AtomicU64,
    occurred: Notify,
}

impl Changes {
    pub(super) fn new() -> Self {
        Self {
            last: AtomicU64::new(1),
            occurred: Notify::new(),
        }
    }

    pub(crate) fn notify(&self) {
        self.last.fetch_add(1, Ordering::SeqCst);
        self.occurred.notify_waiters();
    }

    /// Returns the sequence number of the last change.
    pub(crate) fn last(&self) -> u64 {
        self.last.load(Ordering::SeqCst)
    }

    /// Waits for a change after `seen`, and returns its sequence number.
    pub(crate) async fn after(&self, seen: u64) -> u64 {
        loop {
            // Create the future before checking, so that no notification is missed.
            let notified = self.occurred.notified();
            let last = self.last();
            if last > seen {
                return last;
            }
            notified.await;
        }
    }
}
