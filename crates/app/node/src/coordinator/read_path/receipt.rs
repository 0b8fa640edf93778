//! Builds the receipt of a read from the replicas that really replied.

use super::ReadRequest;
use crate::context::fence::Fence;
use quorate_cluster::{Access, Replica, ReplicaSet};
use quorate_coordinator::read::Read;
use quorate_coordinator::{Guarantee, Guarantees, Receipt, Step};
use quorate_types::HostId;
use std::time::Duration;

/// Returns the receipt of a finished read, without guarantees.
pub(super) fn describe(
    request: &ReadRequest,
    replicas: &ReplicaSet,
    read: &Read,
    planned_after: Duration,
    answered_after: Duration,
) -> Receipt {
    let step = |name, done_after| Step { name, done_after };
    let holds_lag_back = read
        .lag_held_back_by()
        .and_then(|host| request.metadata.nodes.get(&host));
    Receipt {
        replication_factor: replicas.natural.len() as u32,
        block_for: read.block_for().total(),
        answered: read.received(),
        replicas: read.replica_receipts(),
        digests: Some(read.verdict()),
        steps: vec![
            step("choose replicas", planned_after),
            step("read from replicas", answered_after),
        ],
        min_level: replicas.minimum_level(Access::Read),
        lag_held_back_by: holds_lag_back.map(Replica::from),
        ..Receipt::new(request.metadata.epoch, request.level)
    }
}

/// Returns the guarantees of an answered read.
pub(super) fn guarantees(
    fence: &Fence,
    me: HostId,
    request: &ReadRequest,
    replicas: &ReplicaSet,
    read: &Read,
) -> Guarantees {
    let holders = read.holders();
    let of = |included: &[HostId]| {
        // A replica that may have been restored from an old copy cannot stand for the others.
        let is_doubtful = included == [me] && replicas.natural.len() > 1 && fence.may_be_outdated();
        Guarantees::of_read(
            &request.metadata,
            request.table.id,
            replicas,
            if is_doubtful { &[] } else { included },
            &holders,
        )
    };
    let of_keys = read.key_sources().map(of);
    let mut guarantees = Guarantees::eventual();
    for guarantee in &*of(&read.included()) {
        // An index read finds a row only if both of its phases do.
        if *guarantee != Guarantee::Eventual
            && of_keys.as_ref().is_none_or(|all| all.contains(guarantee))
        {
            guarantees.add(guarantee.clone());
        }
    }
    if let Some((_, staleness)) = read.proven_staleness() {
        guarantees.add(Guarantee::BoundedStaleness(staleness));
    }
    if read.requirement().is_some_and(|it| it.session.is_some()) {
        guarantees.add(Guarantee::ReadYourWrites);
        guarantees.add(Guarantee::MonotonicReads);
    }
    guarantees
}
