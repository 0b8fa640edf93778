//! Reads from one replica set: plans the read, and runs it.
//!
//! If the plan names only this node, and its replica answers at once, the state machine would have nothing to decide,
//! and is not started.

use super::in_flight::{InFlightRead, LocalRead};
use super::{ReadAnswer, ReadAttemptError, ReadRequest, Reader, take_command};
use crate::World;
use crate::context::peers::Peers;
use crate::coordinator::sampling;
use futures_util::FutureExt;
use quorate_cluster::{Keyspace, ReadRepair, ReplicaSet};
use quorate_coordinator::read::{Read, ReadPlan, Requirement};
use quorate_coordinator::{Coverage, DigestVerdict};
use quorate_data::{DataReply, ReadCommand, ReadTarget};
use quorate_types::{ConsistencyLevel, HostId, RequestError};
use std::iter::once;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

struct PlannedRead {
    plan: ReadPlan,
    requirement: Option<Box<Requirement>>,
    uses_fenced: bool,
    /// The time from the start of the request until the plan was made.
    planned_after: Duration,
}

/// Returns the error for a read at `ALL` that could miss a write which only a former replica has (**AB3**).
#[cold]
fn awaits_handover<W: World>(
    peers: &Peers<W>,
    request: &ReadRequest,
    replicas: &ReplicaSet,
    debtor: HostId,
) -> RequestError {
    request.recorder.explain(&format!(
        "Node {} has yet to hand over this range, which moved while it was absent. Start the node, remove it with \
         `quorate admin remove {debtor}`, or read at a lower level.",
        peers.cluster.named(debtor)
    ));
    let is_up = peers.liveness_check();
    let alive = replicas
        .natural
        .iter()
        .filter(|replica| is_up(replica.host_id));
    RequestError::Unavailable {
        level: ConsistencyLevel::All,
        required: replicas.natural.len() as u32 + 1,
        alive: alive.count() as u32,
        datacenter: None,
    }
}

impl<W: World> Reader<W> {
    /// Fails a read at `ALL` if a former replica owes a handover of any range of its table (**AB3**).
    pub(crate) fn check_handovers(&self, request: &ReadRequest) -> Result<(), RequestError> {
        let (metadata, table) = (&request.metadata, &request.table);
        if request.level == ConsistencyLevel::All && metadata.absences.is_owed(table.id) {
            for (_, replicas) in metadata.ranges_of(table) {
                if let Some(debtor) = replicas.outside_debtor() {
                    return Err(awaits_handover(
                        &self.context.peers,
                        request,
                        &replicas,
                        debtor,
                    ));
                }
            }
        }
        Ok(())
    }

    pub(super) async fn read_part(
        self: &Arc<Self>,
        request: &ReadRequest,
        keyspace: &Keyspace,
        replicas: &ReplicaSet,
        mut command: ReadCommand,
    ) -> Result<ReadAnswer, ReadAttemptError> {
        self.read_part_in_place(request, keyspace, replicas, &mut command)
            .await
    }

    /// Like [`Self::read_part`], without moving the command. It must not be used afterwards.
    pub(super) async fn read_part_in_place(
        self: &Arc<Self>,
        request: &ReadRequest,
        keyspace: &Keyspace,
        replicas: &ReplicaSet,
        command: &mut ReadCommand,
    ) -> Result<ReadAnswer, ReadAttemptError> {
        let planned = self.plan_part(request, keyspace, replicas, command)?;
        let (origin, planned_after) = (request.origin, planned.planned_after);
        // R4 Track the replies, and retry speculatively.
        let (running, answer) = if let Some(coverage) =
            self.coverage_if_local(request, &planned, command)
        {
            let mut local = pin!(self.replica.read_for(origin, command.clone()));
            // An unfinished read is polled again below, with the task's waker.
            let mut early = local.poll_unpin(&mut Context::from_waker(Waker::noop()));
            if let Poll::Ready(Ok(reply)) = &mut early
                && self.conclude_local(request, &planned.plan, command, coverage, reply)
            {
                return Ok((std::mem::take(reply), None));
            }
            let (running, _, delay) = self.start_read(request, planned, take_command(command));
            let me = self.context.me();
            let unfinished = match early {
                Poll::Ready(read) => {
                    running.on_input(running.local_input(LocalRead::input(me, read, None)));
                    None
                }
                Poll::Pending => Some(local.map(move |read| LocalRead::input(me, read, None))),
            };
            let answer = running.answered(unfinished, delay).await;
            (running, answer)
        } else {
            let (running, wanted, delay) = self.start_read(request, planned, take_command(command));
            let local = pin!(wanted.map(|wanted| wanted.execute(self, origin)));
            let answer = running.answered(local.as_pin_mut(), delay).await;
            (running, answer)
        };
        running.conclude(request, replicas, planned_after, answer)
    }

    // R3 Plan: data from one replica, digests from the others.
    #[inline]
    fn plan_part(
        &self,
        request: &ReadRequest,
        keyspace: &Keyspace,
        replicas: &ReplicaSet,
        command: &ReadCommand,
    ) -> Result<PlannedRead, RequestError> {
        let (mut level, mut requirement) = (request.level, None);
        if request.freshness.is_required() {
            level = request.level_in_session(command);
            requirement = Some(Box::new(self.requirement(
                request,
                replicas,
                command.target.tokens(),
            )?));
        }
        if level == ConsistencyLevel::All
            && let Some(debtor) = replicas.outside_debtor()
        {
            return Err(awaits_handover(
                &self.context.peers,
                request,
                replicas,
                debtor,
            ));
        }
        let is_up = self.context.liveness_for(command.table);
        let mut uses_fenced = false;
        let mut plan = match self.plan_read(
            request,
            level,
            keyspace,
            replicas,
            is_up,
            requirement.as_deref(),
        ) {
            Ok(plan) => plan,
            Err(unavailable) => {
                uses_fenced = true;
                self.plan_fenced_read(request, keyspace, replicas)
                    .ok_or(unavailable)?
            }
        };
        if let Some(requirement) = &requirement {
            plan.widen(requirement);
        }
        Ok(PlannedRead {
            plan,
            requirement,
            uses_fenced,
            planned_after: self.context.now().since(request.started),
        })
    }

    /// Returns the coverage of a plain partition read that needs only this node's rows.
    fn coverage_if_local(
        &self,
        request: &ReadRequest,
        planned: &PlannedRead,
        command: &ReadCommand,
    ) -> Option<Coverage> {
        let is_plain = matches!(command.target, ReadTarget::Partition(_))
            && command.choice.is_none()
            && planned.requirement.is_none()
            && !request.wants_receipt;
        if !is_plain {
            return None;
        }
        planned.plan.coverage_if_only(self.context.me())
    }

    /// Counts a read that this node has answered alone. Returns `false`, and does nothing, if the read was so slow that
    /// the state machine must report its times.
    fn conclude_local(
        &self,
        request: &ReadRequest,
        plan: &ReadPlan,
        command: &ReadCommand,
        coverage: Coverage,
        reply: &DataReply,
    ) -> bool {
        let context = &self.context;
        let took = context.now().since(request.started);
        if request.recorder.is_delayed(took) {
            return false;
        }
        request.recorder.add_scanned(reply.scanned_or_estimate());
        context.metrics.read(coverage, DigestVerdict::SingleReplica);
        sampling::record_read(
            &context.metrics,
            context.me(),
            request.started,
            command,
            &plan.block_for,
            once((context.me(), Some(took))),
        );
        true
    }

    /// Starts the state machine and asks the remote replicas. Also returns the local read, if the plan includes one,
    /// and the delay before a speculative retry.
    fn start_read(
        self: &Arc<Self>,
        request: &ReadRequest,
        planned: PlannedRead,
        command: ReadCommand,
    ) -> (Arc<InFlightRead<W>>, Option<LocalRead>, Option<Duration>) {
        let is_range = matches!(command.target, ReadTarget::Range(_));
        let repair = request.table.options.read_repair == ReadRepair::Blocking;
        let (mut machine, effects) = if is_range && command.choice.is_none() {
            Read::range(planned.plan, command, repair)
        } else {
            Read::compared(planned.plan, command, repair)
        };
        if let Some(requirement) = planned.requirement {
            machine.require(*requirement);
        }
        let speculation_delay = if machine.has_spare() && !is_range {
            self.speculate_after(&request.table)
        } else {
            None
        };
        let (running, local) =
            InFlightRead::begin(self, request, machine, effects, planned.uses_fenced);
        (running, local, speculation_delay)
    }
}
