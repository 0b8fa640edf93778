//! Keeps an LWT with an idempotency key from being applied once in each datacenter at `LOCAL_SERIAL`.
//!
//! Each datacenter has its own Paxos instance, and knows only the requests that ran there. Unless an attempt is known
//! to be the first, it therefore settles its request in all other datacenters before it runs.

use super::{ClientRequestId, LwtService, Outcome, SerialRequest, datacenter_bytes};
use crate::World;
use futures_util::future::join_all;
use quorate_cluster::ReplicaSet;
use quorate_coordinator::{KEY_NEEDS_REPLICAS, Receipt};
use quorate_data::paxos_state::{PaxosInstance, RequestId, RequestKind};
use quorate_lwt::Voters;
use quorate_types::{ConsistencyLevel, RequestError, Token, WriteType};
use std::collections::BTreeSet;
use std::sync::Arc;

type Decided = (Outcome, Option<Box<Receipt>>);

impl<W: World> LwtService<W> {
    /// Returns the outcome of a request that an earlier attempt has applied, or `None` once no other datacenter can
    /// apply it. `is_retry` is the client's retry flag.
    pub(crate) async fn settle_elsewhere(
        self: &Arc<Self>,
        request: &SerialRequest,
        id: RequestId,
        is_retry: bool,
    ) -> Result<Option<Decided>, RequestError> {
        let others = other_instances(request);
        let unavailable = others
            .iter()
            .find_map(|other| self.unavailable(request, other));
        if let Some(error) = unavailable.filter(|_| !is_retry) {
            request.recorder.explain(KEY_NEEDS_REPLICAS);
            return Err(error);
        }
        let settled = join_all(
            others
                .iter()
                .map(|other| self.settle_in(request, other, id)),
        )
        .await;
        let is_excluded = settled.iter().all(Result::is_ok);
        let mut applied = settled.into_iter().flatten().flatten().next();
        if applied.is_none() && is_excluded {
            return Ok(None);
        }
        if applied.is_none() && is_retry {
            applied = self
                .settle_in(request, &request.instance, id)
                .await
                .ok()
                .flatten();
        }
        let Some((outcome, receipt)) = applied else {
            request.recorder.explain(
                "Another datacenter did not answer whether it has applied this idempotency key; retry with the same key.",
            );
            return Err(RequestError::WriteTimeout {
                level: request.serial_level,
                received: 0,
                block_for: 1,
                write_type: WriteType::Simple,
            });
        };
        let promised = receipt.iter().flat_map(|receipt| &receipt.replicas);
        let holders: Vec<_> = promised
            .filter(|one| one.asked)
            .map(|one| one.replica.host_id)
            .collect();
        if self
            .confirm_level(request, &request.instance, &holders)
            .await
            .is_none()
        {
            return Err(RequestError::ConditionalTimeout {
                level: request.level,
                received: 0,
                block_for: 1,
                contentions: 0,
                is_applied: true,
            });
        }
        Ok(Some((outcome, receipt.filter(|_| request.wants_receipt))))
    }

    /// Settles a request in one Paxos instance, and returns its outcome if it is applied there.
    async fn settle_in(
        self: &Arc<Self>,
        request: &SerialRequest,
        instance: &PaxosInstance,
        id: RequestId,
    ) -> Result<Option<Decided>, RequestError> {
        let settle = SerialRequest {
            instance: instance.clone(),
            level: ConsistencyLevel::One,
            wants_receipt: true,
            ..request.clone()
        };
        let client_id = ClientRequestId {
            id,
            was_sent: true,
            is_key: true,
        };
        let decided = self
            .decide_serially(&settle, Some(client_id), RequestKind::Settle, &[])
            .await?;
        Ok(matches!(decided.0, Outcome::Applied(_)).then_some(decided))
    }

    /// Returns the error for a Paxos instance of which too few replicas are up.
    fn unavailable(
        &self,
        request: &SerialRequest,
        instance: &PaxosInstance,
    ) -> Option<RequestError> {
        let voters = Voters::of(&request.metadata, instance).ok()?;
        let is_up = self.context.liveness_for(instance.table);
        let alive = voters
            .replicas
            .iter()
            .filter(|one| is_up(one.host_id))
            .count() as u32;
        (alive < voters.needed()).then(|| RequestError::Unavailable {
            level: request.serial_level,
            required: voters.needed(),
            alive,
            datacenter: voters
                .replicas
                .first()
                .map(|one| one.datacenter.to_string()),
        })
    }
}

/// Returns the partition's Paxos instances in the other datacenters that have replicas of it.
fn other_instances(request: &SerialRequest) -> Vec<PaxosInstance> {
    let own = &request.instance;
    let set = request
        .metadata
        .replicas_in(own.table, Token::of_key(&own.key));
    let replicas = set.iter().flat_map(ReplicaSet::all);
    let datacenters: BTreeSet<_> = replicas
        .map(|one| datacenter_bytes(&one.datacenter))
        .collect();
    let instances = datacenters.into_iter().map(|datacenter| PaxosInstance {
        datacenter: Some(datacenter),
        ..own.clone()
    });
    instances.filter(|instance| instance != own).collect()
}
