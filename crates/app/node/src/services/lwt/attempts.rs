//! The state that connects the leaders on this node with its transactions: the attempts that it coordinates, and the
//! locks for which requests have waited too long.

use quorate_data::paxos_state::{Lock, PaxosInstance, RequestId};
use quorate_types::sync::lock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use tokio::sync::Notify;

#[derive(Default)]
pub(crate) struct Attempts {
    running: Mutex<BTreeSet<RequestId>>,
    overdue: Mutex<BTreeMap<PaxosInstance, Lock>>,
    has_overdue: Notify,
}

/// Counts an attempt as running until it is dropped.
pub(crate) struct RunningAttempt<'a>(&'a Attempts, RequestId);

impl Drop for RunningAttempt<'_> {
    fn drop(&mut self) {
        lock(&self.0.running).remove(&self.1);
    }
}

impl Attempts {
    pub(crate) fn begin(&self, attempt: RequestId) -> RunningAttempt<'_> {
        lock(&self.running).insert(attempt);
        RunningAttempt(self, attempt)
    }

    pub(crate) fn is_running(&self, attempt: RequestId) -> bool {
        lock(&self.running).contains(&attempt)
    }

    pub(super) fn report_overdue(&self, partition: &PaxosInstance, held: &Lock) {
        lock(&self.overdue).insert(partition.clone(), held.clone());
        self.has_overdue.notify_one();
    }

    /// Waits for locks that have been reported as overdue, and takes them.
    pub(crate) async fn take_overdue(&self) -> BTreeMap<PaxosInstance, Lock> {
        self.has_overdue.notified().await;
        std::mem::take(&mut lock(&self.overdue))
    }
}
