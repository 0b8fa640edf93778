//! Hands over the ranges in which this node may hold the only copy of a write, because a movement ended without it.
//!
//! The handover is a repair with the current replicas, in which this node is only read. The others have purged no
//! tombstone of the range meanwhile (**AB1**), so it is as safe as the repair of a replica that was down. The
//! node also writes the view entries of the range, because a view may have been built without its rows.

use super::error::MovementError;
use super::{MovementService, RETRY_PAUSE};
use crate::World;
use crate::services::recovery::discard_if_outdated;
use crate::services::repair::session::unseen::lower_unseen_writes;
use crate::services::repair::session::{RepairSession, RepairTrigger};
use quorate_cluster::{Metadata, MovementChange, ReplicaSet, Transformation};
use quorate_repair::{first_part, remainder, repaired_part};
use quorate_types::{HostId, TableId, TokenRange};
use std::sync::Arc;

/// Hands over all that this node owes, and removes its records. Fails if a movement is running.
pub(super) async fn hand_over<W: World>(service: &MovementService<W>) -> Result<(), MovementError> {
    let metadata = service.context.current_metadata();
    let host = service.context.me();
    let Some(through) = metadata.absences.last_missed_by(host) else {
        return Ok(());
    };
    let handovers = metadata.absences.handovers.iter();
    for handover in handovers.filter(|handover| handover.host == host) {
        for table in &handover.tables {
            for range in &handover.ranges {
                Box::pin(hand_over_range(service, *table, *range)).await?;
            }
        }
    }
    let report = Transformation::Movement(MovementChange::HandedOver {
        host,
        through,
        planned: metadata.epoch,
    });
    while let Err(error) = service.metadata_service.commit(report.clone()).await {
        if service.context.current_metadata().movement.is_some() {
            return Err(MovementError::HandoverInterrupted);
        }
        tracing::warn!(%error, "failed to record the handover of ranges; will retry");
        service.context.world.sleep(RETRY_PAUSE).await;
    }
    let latest = service.context.current_metadata();
    if latest
        .absences
        .has_missed_view(&latest.keyspaces, host, metadata.epoch)
    {
        return Err(MovementError::ViewCreated);
    }
    tracing::info!("this node has handed over the ranges that moved while it was absent");
    Ok(())
}

/// Hands over one range, retrying as often as necessary.
async fn hand_over_range<W: World>(
    service: &MovementService<W>,
    table: TableId,
    range: TokenRange,
) -> Result<(), MovementError> {
    let context = &service.context;
    let mut left = Some(range);
    let mut last_logged = Some(context.now());
    while left.is_some() {
        let metadata = context.current_metadata();
        if metadata.movement.is_some() {
            // This node may have a part in it.
            return Err(MovementError::HandoverInterrupted);
        }
        if let Err(error) = hand_over_first_part(service, &metadata, table, &mut left).await {
            context.status.log_wait(
                &mut last_logged,
                format!("this node cannot hand over the ranges that moved while it was absent yet: {error}"),
            );
            context.world.sleep(RETRY_PAUSE).await;
        }
    }
    Ok(())
}

/// Hands over the first part of `left` that has a single replica set, and removes it from `left`.
async fn hand_over_first_part<W: World>(
    service: &MovementService<W>,
    metadata: &Metadata,
    table: TableId,
    left: &mut Option<TokenRange>,
) -> Result<(), MovementError> {
    let (context, me) = (&service.context, service.context.me());
    let Some(rest) = *left else { return Ok(()) };
    let Some((mut part, set)) = first_part(metadata, table, rest) else {
        *left = None;
        return Ok(());
    };
    let is_replica = set.is_natural(me);
    // Recovery and catching up first discard the rows that must not spread.
    if context.fence.is_raised() && is_replica || metadata.catch_up.is_behind(table, me) {
        return Err(MovementError::NotCaughtUp);
    }
    let mut hosts = recipients(service, metadata, table, &set)?;
    hosts.retain(|host| *host != me);
    hosts.push(me);
    let session = RepairSession {
        comparer: &service.comparer,
        table,
        epoch: metadata.epoch,
        hosts,
        read_only: if is_replica { Vec::new() } else { vec![me] },
        trigger: RepairTrigger::Handover,
    };
    if !is_replica {
        part = discard_if_outdated(&session, part)
            .await
            .map_err(MovementError::Replica)?;
        lower_unseen_writes(&session, part)
            .await
            .map_err(MovementError::Replica)?;
    }
    let mut left_of_part = Some(part);
    let repaired = session
        .repair_around_corruption(&mut left_of_part, |host| host == me)
        .await;
    if let Some(done) = repaired_part(part, left_of_part) {
        Box::pin(service.views.add_sent_rows(table, done))
            .await
            .map_err(MovementError::Replica)?;
    }
    *left = remainder(rest, part, left_of_part);
    repaired.map_err(MovementError::Replica)
}

/// Returns the replicas that take the rows: a majority in each datacenter, and those that the quorum policy needs.
fn recipients<W: World>(
    service: &MovementService<W>,
    metadata: &Metadata,
    table: TableId,
    set: &ReplicaSet,
) -> Result<Vec<HostId>, MovementError> {
    let context = &service.context;
    let is_ready = context.liveness_for(table);
    if let Some(datacenter) = metadata
        .participants()
        .datacenter_without_majority(set, &is_ready)
    {
        let datacenter = Arc::clone(datacenter);
        return Err(MovementError::NoMajority { datacenter });
    }
    if let Some(shortfall) = metadata.topology().policy_shortfall(set, &is_ready) {
        let name = context.cluster.named(shortfall.missing.host_id);
        return Err(MovementError::NodeDown { name });
    }
    let replicas = set.natural.iter().map(|replica| replica.host_id);
    Ok(replicas.filter(|host| is_ready(*host)).collect())
}
