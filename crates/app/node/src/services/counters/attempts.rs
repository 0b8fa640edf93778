//! Decides whether an increment with an idempotency key may be counted, and by which replicas.
//!
//! A retry need not be marked as one, so every unmarked attempt must first *claim* its key (**OP4**).

use super::errors::{IncrementError, Refusal};
use super::{CounterService, unknown};
use crate::World;
use crate::context::peer_calls::PeerFailure;
use crate::coordinator::write_path::{PlannedWrite, WriteRequest};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_cluster::Level;
use quorate_coordinator::{Claim, ClaimAnswer, KEY_NEEDS_REPLICAS, KEY_PRECEDES_CRASH};
use quorate_data::Mutation;
use quorate_data::counter::operation::{AHEAD_MAX_MICROS, Attempt, clustering, named_at};
use quorate_data::key::row_suffix;
use quorate_internode::{PeerReply, PeerRequest};
use quorate_request::Operation;
use quorate_types::{HostId, RequestError};
use std::pin::pin;
use std::sync::Arc;
use uuid::Uuid;

/// An attempt that may be sent to a leader.
pub(super) struct Admission {
    pub(super) attempt: Attempt,
    /// The replicas that have promised the attempt, or the one that has already counted the operation.
    pub(super) leaders: Vec<HostId>,
}

/// Returns the attempt that claims a key. Its ballot precedes every time at which the key is accepted, and so the
/// ballots of all retries.
fn claim_of(operation: Uuid) -> Attempt {
    let key_micros = named_at(operation).unwrap_or(0);
    Attempt {
        operation,
        ballot: Some(key_micros.saturating_sub(2 * AHEAD_MAX_MICROS)),
    }
}

/// Returns whether an attempt supersedes no other.
pub(super) fn is_first(attempt: Attempt) -> bool {
    attempt.ballot.is_none() || attempt == claim_of(attempt.operation)
}

/// Classifies a refused claim. Every release gives the reason only as text.
fn answer_in(failure: &PeerFailure) -> ClaimAnswer {
    if failure.message == Refusal::Superseded.to_string()
        || failure.message == IncrementError::KeyReused.to_string()
    {
        ClaimAnswer::Contested
    } else if failure.message == Refusal::RecordLost.to_string() {
        ClaimAnswer::RecordLost
    } else {
        ClaimAnswer::Failed
    }
}

impl<W: World> CounterService<W> {
    /// Makes sure that no other attempt of an operation is counted in addition to the returned one.
    pub(super) async fn admit_attempt(
        self: &Arc<Self>,
        request: &WriteRequest,
        planned: &PlannedWrite,
        operation: Operation,
    ) -> Result<Admission, RequestError> {
        let Some(set) = request
            .metadata
            .replicas_in(planned.mutation.table, planned.mutation.token())
        else {
            return self.supersede(request, planned, operation).await;
        };
        if let ([only], None) = (&*set.natural, &set.next) {
            if operation.is_repeated {
                return self.supersede(request, planned, operation).await;
            }
            // Every attempt reaches the same replica, whose record is enough.
            let attempt = Attempt {
                operation: operation.id,
                ballot: None,
            };
            return Ok(Admission {
                attempt,
                leaders: vec![only.host_id],
            });
        }
        let live: Vec<HostId> = planned
            .plan
            .contacts
            .iter()
            .map(|replica| replica.host_id)
            .filter(|host| set.is_natural(*host))
            .collect();
        let claim = Claim::new(
            &set,
            live,
            request.level,
            &self.context.identity().datacenter,
            operation.mark(),
        );
        if let Some(error) = claim.unavailable().filter(|_| !operation.is_repeated) {
            request.recorder.explain(KEY_NEEDS_REPLICAS);
            return Err(error);
        }
        // Coordinators of earlier releases count a first attempt without a claim.
        let excludes_earlier = claim.is_exclusive() && request.metadata.level >= Level::KEY_CLAIMS;
        if !operation.is_repeated || excludes_earlier {
            if let Some(admission) = self.claim(request, planned, operation, claim).await? {
                return Ok(admission);
            }
            if !planned.plan.down.is_empty() {
                // Superseding needs every replica, and would only stop the attempt that holds the claim.
                return Err(unknown(request, planned.plan.block_for.total()));
            }
        }
        self.supersede(request, planned, operation).await
    }

    /// Claims the key. Returns `None` if another attempt may have done so.
    async fn claim(
        self: &Arc<Self>,
        request: &WriteRequest,
        planned: &PlannedWrite,
        operation: Operation,
        mut claim: Claim,
    ) -> Result<Option<Admission>, RequestError> {
        let attempt = claim_of(operation.id);
        let mut answers = FuturesUnordered::new();
        for host in claim.pending() {
            answers.push(self.ask_for_promise(request, planned, *host, attempt));
        }
        let is_silent = |host| self.context.silence.contains(host);
        while !claim.is_won(is_silent) {
            let Some(answer) = self
                .context
                .silence
                .unless(pin!(answers.next()), || claim.is_won(is_silent))
                .await
            else {
                break;
            };
            match answer {
                Some((host, Ok(true))) => {
                    return Ok(Some(Admission {
                        attempt: self.later_attempt(operation),
                        leaders: vec![host],
                    }));
                }
                Some((host, Ok(false))) => claim.on_answer(host, ClaimAnswer::Granted),
                Some((host, Err(failure))) => claim.on_answer(host, answer_in(&failure)),
                None => {
                    let Some(error) = claim.forgotten(request.level) else {
                        return Ok(None);
                    };
                    request.recorder.explain(KEY_PRECEDES_CRASH);
                    return Err(error);
                }
            }
        }
        drop(answers);
        self.copy_claim_if_moving(request, planned, attempt).await?;
        Ok(Some(Admission {
            attempt,
            leaders: claim.into_granted(),
        }))
    }

    /// Returns an attempt that follows all earlier ones.
    fn later_attempt(&self, operation: Operation) -> Attempt {
        Attempt {
            operation: operation.id,
            ballot: Some(self.context.clock.next_timestamp().micros()),
        }
    }

    /// Writes a claim to the pending replicas too. A majority after the movement could otherwise grant it again.
    async fn copy_claim_if_moving(
        &self,
        request: &WriteRequest,
        planned: &PlannedWrite,
        attempt: Attempt,
    ) -> Result<(), RequestError> {
        let metadata = self.context.current_metadata();
        let increment = &planned.mutation;
        let is_moving = metadata
            .replicas_in(increment.table, increment.token())
            .is_some_and(|set| set.next.is_some());
        if !is_moving && metadata.layout.changed <= request.metadata.epoch {
            return Ok(());
        }
        let mut claim = Mutation::new(increment.table, metadata.epoch, increment.key.clone());
        claim.insert(
            row_suffix(&clustering(attempt.operation)),
            &attempt.record(None, self.context.clock.now_in_seconds()),
        );
        let write = WriteRequest {
            deadline: request.deadline,
            ..self.writer.internal_write_request(&metadata, request.level)
        };
        let written = self.writer.write(&write, vec![claim]).await;
        written
            .map(drop)
            .map_err(|_| unknown(request, planned.plan.block_for.total()))
    }

    /// Asks all replicas whether an operation was applied, and makes them promise to reject its earlier attempts.
    async fn supersede(
        self: &Arc<Self>,
        request: &WriteRequest,
        planned: &PlannedWrite,
        operation: Operation,
    ) -> Result<Admission, RequestError> {
        let attempt = self.later_attempt(operation);
        let mut answers = FuturesUnordered::new();
        for replica in &planned.plan.contacts {
            answers.push(self.ask_for_promise(request, planned, replica.host_id, attempt));
        }
        let mut leaders = Vec::new();
        while let Some((host, answer)) = answers.next().await {
            match answer {
                Ok(true) => {
                    return Ok(Admission {
                        attempt,
                        leaders: vec![host],
                    });
                }
                Ok(false) => leaders.push(host),
                Err(_) => {}
            }
        }
        if planned.plan.down.is_empty() && leaders.len() == planned.plan.contacts.len() {
            Ok(Admission { attempt, leaders })
        } else {
            Err(unknown(request, planned.plan.block_for.total()))
        }
    }

    /// Returns whether a replica has counted the operation. If not, it has promised the attempt.
    async fn ask_for_promise(
        self: &Arc<Self>,
        request: &WriteRequest,
        planned: &PlannedWrite,
        host: HostId,
        attempt: Attempt,
    ) -> (HostId, Result<bool, PeerFailure>) {
        let mutation = planned.hint.mutation.joined().clone();
        if host == self.context.me() {
            return (
                host,
                self.counters()
                    .promise(self, mutation, attempt, request.deadline)
                    .await,
            );
        }
        let message = PeerRequest::PromiseIncrement { mutation, attempt };
        let reply = self
            .context
            .calls
            .ask_peer(host, message, request.deadline)
            .await;
        (host, reply.map(|reply| reply == PeerReply::Counted))
    }
}
