//! Writes a logged batch without the batch log, if that and all replicas of the batch are this node (**BL5**).

use crate::World;
use crate::context::detach_on_drop::DetachOnDrop;
use crate::context::in_progress::{AttemptError, InProgress};
use crate::context::peer_calls::PeerFailure;
use crate::coordinator::replica_faults::ReplicaFaults;
use crate::coordinator::write_path::{PlannedWrite, WriteRequest, Writer, combine_outcomes};
use crate::replica::write_group::{GroupOutcome, WriteGroup};
use futures_util::future::{Either, select};
use quorate_cluster::Level;
use quorate_coordinator::Receipt;
use quorate_types::{ConsistencyLevel, FailureReason, HostId, Monotonic, RequestError, WriteType};
use quorate_verify::Superseded;
use std::pin::pin;
use std::sync::{Arc, Weak};

/// Makes barriers and a shutdown wait for a group that this node is applying.
struct PendingGroup(HostId);

impl InProgress for PendingGroup {
    fn check_deadline(self: Arc<Self>, _now: Monotonic, _is_stopping: bool) -> bool {
        true
    }

    fn is_pending_for(&self, replica: HostId) -> bool {
        replica == self.0
    }
}

/// A batch that only this node stores.
pub(super) struct LocalBatch<'a, W: World> {
    writer: &'a Arc<Writer<W>>,
    request: &'a WriteRequest,
}

impl<'a, W: World> LocalBatch<'a, W> {
    /// Returns `None` if the batch needs the batch log. `logs` are the nodes that would store it.
    pub(super) fn of(
        writer: &'a Arc<Writer<W>>,
        request: &'a WriteRequest,
        planned: &[PlannedWrite],
        logs: &[HostId],
    ) -> Option<Self> {
        let me = writer.context.me();
        let is_only_here = |one: &PlannedWrite| {
            let contacts = one.plan.contacts.iter().map(|replica| replica.host_id);
            one.plan.down.is_empty() && contacts.eq([me])
        };
        let sizes = planned.iter().map(|one| one.mutation.encoded_len());
        // The exact limit on the size of a batch is that of its record in the batch log.
        let is_possible = logs == [me]
            && request.metadata.level >= Level::LOG_GROUPS
            && planned.iter().all(is_only_here)
            && sizes.sum::<usize>() <= writer.context.config.mutation_bytes_max / 2;
        is_possible.then_some(Self { writer, request })
    }

    /// Applies all mutations or none. Returns for each whether it was superseded, or `None` if nothing was written and
    /// the batch log must be used after all.
    pub(super) async fn apply(
        &self,
        planned: &[PlannedWrite],
    ) -> Result<Option<Vec<Option<Superseded>>>, AttemptError> {
        let (writer, request) = (self.writer, self.request);
        let (context, me) = (&writer.context, writer.context.me());
        request.recorder.may_take_effect(); // OC1
        let group = WriteGroup {
            replica: Arc::clone(&writer.replica),
            mutations: planned.iter().map(|one| one.mutation.clone()).collect(),
            timestamp: request.timestamp.micros(),
            always_check: request.wants_receipt,
        };
        let pending = Arc::new(PendingGroup(me));
        let noted: Weak<PendingGroup> = Arc::downgrade(&pending);
        context.add_in_progress(noted);
        // The group may have to be logged after its client has gone.
        let applied = DetachOnDrop::new(context.world.clone(), async move {
            let outcome = group.apply().await;
            drop(pending);
            outcome
        });
        let left = request.deadline.remaining(context.now());
        let outcome = match select(pin!(applied), pin!(context.world.request_timer(left))).await {
            Either::Left((Some(outcome), _)) => outcome,
            Either::Left((None, _)) | Either::Right(_) => GroupOutcome::Unknown(PeerFailure::new(
                FailureReason::Timeout,
                "the write has timed out",
            )),
        };
        let timeout = |write_type| RequestError::WriteTimeout {
            level: ConsistencyLevel::One,
            received: 0,
            block_for: 1,
            write_type,
        };
        match outcome {
            GroupOutcome::Refused => Ok(None),
            GroupOutcome::Applied(superseded) => {
                writer.record_wait(request, "batch log", me, "logged the batch");
                Ok(Some(superseded))
            }
            GroupOutcome::Outdated => Err(AttemptError::StalePlan(me, timeout(WriteType::Batch))),
            GroupOutcome::Unknown(failure) => {
                writer.record_wait(request, "batch log", me, "failed to log the batch");
                let (mut faults, error) = (ReplicaFaults::default(), timeout(WriteType::BatchLog));
                faults.note(me, &failure);
                let receipt = writer.batch_log_receipt(request, &[], &[me], &faults);
                faults.explain_to(&request.recorder, &error, &receipt.replicas);
                request.recorder.failed(|| receipt);
                Err(AttemptError::Failed(error))
            }
        }
    }

    /// Reports the applied mutations to the metrics, the session and the receipt, like any other write.
    pub(super) async fn report(
        &self,
        planned: Vec<PlannedWrite>,
        superseded: Vec<Option<Superseded>>,
    ) -> Result<Option<Box<Receipt>>, AttemptError> {
        let mut outcomes = Vec::with_capacity(planned.len());
        for (one, superseded) in planned.into_iter().zip(superseded) {
            let applied = one.already_applied(superseded);
            let (outcome, _) = self.writer.write_as_planned(self.request, applied).await;
            outcomes.push(Ok(outcome?));
        }
        Ok(combine_outcomes(self.request, outcomes)?)
    }
}
