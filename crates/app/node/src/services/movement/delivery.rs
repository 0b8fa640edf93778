//! Delays the repair of a table that is becoming transactional until earlier writes have been delivered. A hint that
//! arrived afterwards would change rows that transactions have read, without a lock.

use super::error::MovementError;
use super::{MovementService, RETRY_PAUSE};
use crate::World;
use quorate_cluster::MovementStep;
use quorate_types::{Deadline, Epoch, TokenRange};
use quorate_verify::Cause;

/// Waits until every replica has received the writes and hints from before the call. Returns at once unless the
/// movement enables a `transactional_mode`.
pub(super) async fn wait_for_earlier_writes<W: World>(
    service: &MovementService<W>,
    movement: Epoch,
) -> Result<(), MovementError> {
    let context = &service.context;
    let started_at = context.now();
    let metadata = context.current_metadata();
    let mut enabling = metadata.transactions.enabling.keys();
    let Some(table) = enabling.find_map(|id| metadata.table_by_id(*id)) else {
        return Ok(());
    };
    let step = (movement, MovementStep::Settling);
    while let Some((metadata, _)) = service.moving(step, table, TokenRange::FULL)? {
        let deadline = Deadline(context.now().after(RETRY_PAUSE));
        let undelivered = service
            .verifier
            .wait_for_delivery(&metadata, started_at, deadline)
            .await;
        let Some(obstacle) = undelivered.into_values().next() else {
            break;
        };
        let name = context.cluster.named(obstacle.node);
        let error = match obstacle.cause {
            Cause::NodeDown | Cause::NotReady => MovementError::NodeDown { name },
            _ => MovementError::Undelivered { name },
        };
        service.report_failure(table, &error).await;
    }
    Ok(())
}
