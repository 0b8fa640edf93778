//! Refuses a write before it is sent, if its level needs replicas whose flushes or compactions are behind.

use crate::World;
use crate::context::NodeContext;
use quorate_coordinator::WritePace;
use quorate_coordinator::write::WritePlan;
use quorate_data::EncodedMutation;
use quorate_engine::prelude::*;
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, HostId, Monotonic, RequestError, TableId};
use std::sync::Mutex;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

/// What a coordinator knows about such replicas. It asks its own engine, and learns of the others from their refusals.
#[derive(Default)]
pub(super) struct BehindReplicas {
    /// Whether `pace` has a refusal, for readers without the lock.
    has_refusals: AtomicBool,
    pace: Mutex<WritePace>,
}

impl BehindReplicas {
    #[cold]
    pub(super) fn note_refusal(&self, table: TableId, host: HostId, now: Monotonic) {
        let mut pace = lock(&self.pace);
        pace.note_refusal(table, host, now);
        self.has_refusals.store(true, Relaxed);
    }

    /// Admits or refuses a client's write.
    #[inline]
    pub(super) fn admit<W: World>(
        &self,
        context: &NodeContext<W>,
        plan: &WritePlan,
        mutation: &EncodedMutation,
    ) -> Result<(), RequestError> {
        let is_behind_here = context.engine().is_behind_on_writes(mutation.table);
        if !is_behind_here && !self.has_refusals.load(Relaxed) {
            return Ok(());
        }
        let behind_here = is_behind_here.then(|| context.me());
        self.admit_paced(plan, mutation, behind_here, context.now())
    }

    #[cold]
    fn admit_paced(
        &self,
        plan: &WritePlan,
        mutation: &EncodedMutation,
        behind_here: Option<HostId>,
        now: Monotonic,
    ) -> Result<(), RequestError> {
        let (table, mut pace) = (mutation.table, lock(&self.pace));
        self.has_refusals.store(pace.expire(now), Relaxed);
        let has_room = |host| behind_here != Some(host) && pace.has_room(table, host, now);
        let ready = plan.contacts.iter().filter(|one| has_room(one.host_id));
        let is_met = plan.block_for.check_available(ready.map(AsRef::as_ref));
        if is_met.is_err() && plan.block_for.level() != ConsistencyLevel::Any {
            return Err(RequestError::Overloaded(
                "The replicas are overloaded: their flushes or compactions are too far behind; retry later"
                    .to_owned(),
            ));
        }
        for replica in &plan.contacts {
            pace.note_write(table, replica.host_id, mutation.encoded_len(), now);
        }
        Ok(())
    }
}
