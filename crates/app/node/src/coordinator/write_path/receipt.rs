//! Reports the result of a write to its receipt, its session and, if it failed, the request's recorder (step W8).

use super::{InFlightWrite, WriteRequest, Writer};
use crate::World;
use crate::context::in_progress::AttemptError;
use crate::coordinator::recorder::{any_unsynced, unplanned_receipt};
use crate::coordinator::replica_faults::ReplicaFaults;
use quorate_cluster::{Access, Metadata, Replica, ReplicaSet};
use quorate_coordinator::{Answer, Guarantee, Guarantees, Receipt, ReplicaReceipt, Step};
use quorate_data::ReplyTrailer;
use quorate_data::change::ChangeId;
use quorate_types::{HostId, RequestError, TableId, Token};
use quorate_verify::Superseded;
use std::time::Duration;

/// The details of a write that only a receipt or a session needs.
pub(super) struct WriteDetails {
    pub(super) partition: (TableId, Token),
    /// The write's ID in its table's change feed.
    pub(super) change_id: Option<ChangeId>,
    /// The times from the start of the request until the write was planned, and until it was sent.
    pub(super) planned_after: Duration,
    pub(super) sent_after: Duration,
}

impl<W: World> Writer<W> {
    // W8 Return the result and the receipt.
    pub(super) fn report(
        &self,
        request: &WriteRequest,
        running: &InFlightWrite<W>,
        details: &WriteDetails,
        outcome: Result<Option<Superseded>, AttemptError>,
    ) -> Result<Option<Box<Receipt>>, AttemptError> {
        let receipt = || self.attempt_receipt(request, running, details);
        let superseded = outcome.inspect_err(|error| match error {
            AttemptError::Failed(_) => request.recorder.failed(receipt),
            AttemptError::StalePlan(..) => request.recorder.replanned(receipt),
        })?;
        if request.session.is_active() {
            let (table, token) = details.partition;
            request.session.wrote::<W>(
                &self.context,
                &request.metadata,
                table,
                token,
                &running.holders(),
            );
        }
        if !request.wants_receipt {
            return Ok(superseded_receipt(request, superseded));
        }
        let mut receipt = Box::new(Receipt {
            superseded,
            ..receipt()
        });
        receipt.flags.superseded = superseded.is_some();
        self.evaluate(&request.metadata, details.partition, &mut receipt);
        Ok(Some(receipt))
    }

    /// Reports a step that has waited for one node, if it is delayed. The wait counts from the start of the request.
    pub(crate) fn record_wait(
        &self,
        request: &WriteRequest,
        step: &'static str,
        host: HostId,
        answer: &str,
    ) {
        let elapsed = self.context.now().since(request.started);
        if request.recorder.is_delayed(elapsed) {
            request.recorder.end_step(step, elapsed);
            request.recorder.waited_for(host, answer, elapsed);
        }
    }

    /// Describes a write at the time when its result became known.
    fn attempt_receipt(
        &self,
        request: &WriteRequest,
        running: &InFlightWrite<W>,
        details: &WriteDetails,
    ) -> Receipt {
        let step = |name, done_after| Step { name, done_after };
        let (answered, replicas) = running.take_replies();
        let answered_after = self.since(request);
        Receipt {
            block_for: running.block_for(),
            change_ids: Vec::from_iter(details.change_id),
            answered,
            replicas,
            steps: vec![
                step("choose replicas", details.planned_after),
                step("send to replicas", details.sent_after),
                step("wait for replicas", answered_after),
                step("reply", answered_after),
            ],
            ..self.unsent_receipt(request, details.partition)
        }
    }

    /// Describes a write to a partition before any replica has been contacted.
    pub(crate) fn unsent_receipt(
        &self,
        request: &WriteRequest,
        partition: (TableId, Token),
    ) -> Receipt {
        let replicas = replicas_of(&request.metadata, partition);
        Receipt {
            min_level: replicas.minimum_level(Access::Write),
            timestamp: Some(request.timestamp),
            ..unplanned_receipt(
                request.metadata.epoch,
                request.level,
                &replicas,
                self.context.peers.write_liveness(partition.0),
            )
        }
    }

    /// Describes a batch that could not be logged. Its replicas are the nodes that were asked to log it.
    pub(crate) fn batch_log_receipt(
        &self,
        request: &WriteRequest,
        stored: &[HostId],
        failed: &[HostId],
        faults: &ReplicaFaults,
    ) -> Receipt {
        let nodes = stored
            .iter()
            .chain(failed)
            .filter_map(|host| request.metadata.nodes.get(host));
        let replicas = nodes.map(|node| ReplicaReceipt {
            replica: Replica::from(node),
            alive: true,
            asked: true,
            answer: Some(if stored.contains(&node.host_id) {
                Answer::Acknowledged
            } else {
                Answer::Failed(faults.reason_of(node.host_id))
            }),
            cause: None,
            took: Duration::ZERO,
            trailer: ReplyTrailer::NONE,
        });
        Receipt {
            replicas: faults.with_causes(replicas.collect()),
            timestamp: Some(request.timestamp),
            steps: vec![Step {
                name: "batch log",
                done_after: self.since(request),
            }],
            ..Receipt::new(request.metadata.epoch, request.level)
        }
    }

    /// Derives the guarantees and the `unsynced` flag of a successful write from the acknowledgements in its receipt.
    pub(crate) fn evaluate(
        &self,
        metadata: &Metadata,
        partition: (TableId, Token),
        receipt: &mut Receipt,
    ) {
        let holders = receipt.acknowledged_by();
        let replicas = replicas_of(metadata, partition);
        receipt.guarantees = Guarantees::of_write(metadata, partition.0, &replicas, &holders);
        if holders.is_empty() {
            // CW2: without an acknowledgement, only a stored hint makes a write succeed.
            receipt.guarantees.add(Guarantee::Hinted);
        }
        receipt.flags.unsynced = any_unsynced(&self.context.health, &holders);
    }
}

fn replicas_of(metadata: &Metadata, (table, token): (TableId, Token)) -> ReplicaSet {
    metadata
        .replicas_in(table, token)
        .unwrap_or_else(ReplicaSet::empty)
}

/// Returns the result of a write whose client wants no receipt. A superseded write still gets one, which says nothing
/// else, so that the executor can warn the client.
#[inline]
pub(super) fn superseded_receipt(
    request: &WriteRequest,
    superseded: Option<Superseded>,
) -> Option<Box<Receipt>> {
    superseded.is_some().then(|| {
        Box::new(Receipt {
            superseded,
            ..Receipt::new(request.metadata.epoch, request.level)
        })
    })
}

/// Returns the combined receipt of all writes of a request, or the first error.
pub(crate) fn combine_outcomes(
    request: &WriteRequest,
    outcomes: Vec<Result<Option<Box<Receipt>>, RequestError>>,
) -> Result<Option<Box<Receipt>>, RequestError> {
    if outcomes.is_empty() && request.wants_receipt {
        return Ok(Some(Box::new(Receipt {
            timestamp: Some(request.timestamp),
            parts: 0,
            ..Receipt::new(request.metadata.epoch, request.level)
        })));
    }
    outcomes.into_iter().try_fold(None, |sum, outcome| {
        outcome.map(|part| Receipt::sum(sum, part))
    })
}
