//! Collects the facts for the receipt of a failed request.
//!
//! An error is rewritten several times on its way to the client, and a request with several parts returns only one of
//! their errors. The parts therefore report to a shared [`Recorder`], which the executor reads if the request fails.
//!
//! # Invariants
//!
//! * **OC1** A request is reported as `failed` only if none of its parts, under any plan, was sent to a replica, a
//!   hint file or a batch log.

use crate::World;
use crate::context::NodeContext;
use quorate_cluster::ReplicaSet;
use quorate_coordinator::{Receipt, ReplicaReceipt};
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, Epoch, HostId};
use std::sync::{Arc, Mutex};

/// A handle to the facts of one request. The default handle is disabled and allocates nothing.
#[derive(Debug, Clone, Default)]
pub(crate) struct Recorder(Option<Arc<Mutex<Recording>>>);

/// The facts that the parts of a request have reported.
#[derive(Debug, Default)]
pub(crate) struct Recording {
    pub(crate) may_take_effect: bool,
    /// The part that failed last.
    pub(crate) failed_part: Option<Box<Receipt>>,
}

impl Recorder {
    pub(crate) fn enabled() -> Self {
        Self(Some(Arc::default()))
    }

    /// Notes that the request may take effect even if it returns an error (**OC1**).
    #[inline]
    pub(crate) fn may_take_effect(&self) {
        if let Some(recording) = &self.0 {
            lock(recording).may_take_effect = true;
        }
    }

    /// Records a part that failed. The executor replaces its outcome and guarantees.
    pub(crate) fn failed(&self, part: impl FnOnce() -> Receipt) {
        if let Some(recording) = &self.0 {
            let part = Box::new(part());
            lock(recording).failed_part = Some(part);
        }
    }

    /// Records a part whose plan was stale. It may still succeed, so it does not replace a part that has failed.
    pub(crate) fn replanned(&self, part: impl FnOnce() -> Receipt) {
        if let Some(recording) = &self.0 {
            let part = Box::new(part());
            lock(recording).failed_part.get_or_insert(part);
        }
    }

    /// Records a part that was rejected before any replica was contacted.
    pub(crate) fn unplanned(
        &self,
        epoch: Epoch,
        level: ConsistencyLevel,
        replicas: &ReplicaSet,
        is_up: impl Fn(HostId) -> bool,
    ) {
        self.failed(|| unplanned_receipt(epoch, level, replicas, is_up));
    }

    /// Takes the facts that have been reported so far.
    pub(crate) fn take(&self) -> Recording {
        let recording = self.0.as_ref();
        recording.map_or_else(Recording::default, |recording| {
            std::mem::take(&mut *lock(recording))
        })
    }
}

/// Returns a receipt that lists the replicas and their liveness, none of them as contacted.
pub(crate) fn unplanned_receipt(
    epoch: Epoch,
    level: ConsistencyLevel,
    replicas: &ReplicaSet,
    is_up: impl Fn(HostId) -> bool,
) -> Receipt {
    let entries = replicas
        .all()
        .map(|one| ReplicaReceipt::not_asked(one, is_up(one.host_id)));
    Receipt {
        replication_factor: replicas.natural.len() as u32,
        replicas: entries.collect(),
        ..Receipt::new(epoch, level)
    }
}

/// Returns whether any of these replicas may acknowledge a write before it has synced it.
pub(crate) fn any_unsynced<W: World>(context: &NodeContext<W>, holders: &[HostId]) -> bool {
    !holders.iter().all(|host| context.syncs_before_ack(*host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replanned_part_does_not_hide_a_failed_one() {
        let recorder = Recorder::enabled();
        let part = |epoch| Receipt::new(Epoch(epoch), ConsistencyLevel::One);
        recorder.replanned(|| part(1));
        recorder.failed(|| part(2));
        recorder.replanned(|| part(3));
        assert_eq!(recorder.take().failed_part.unwrap().epoch, Epoch(2));
    }
}
