//! Delays the repair of a table that is becoming transactional until earlier writes have been delivered. A hint that
//! arrived afterwards would change rows that transactions have read, without a lock.

use super::error::MovementError;
use super::{MovementService, RETRY_PAUSE};
use crate::World;
use quorate_cluster::{MovementStep, TableSchema};
use quorate_data::paxos_state::Message;
use quorate_types::{Deadline, Epoch, HostId, TableId, TokenRange};
use quorate_verify::Cause;
use std::time::Duration;

/// The wait for a node to scan its batch log. The next question continues the scan.
const SCAN_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits until every replica has received all plain writes to the movement's table. Returns at once unless this is
/// the second movement that enables a `transactional_mode` (**TD3**).
pub(super) async fn wait_for_earlier_writes<W: World>(
    service: &MovementService<W>,
    movement: Epoch,
) -> Result<(), MovementError> {
    let context = &service.context;
    let metadata = context.current_metadata();
    let Some(table) = metadata
        .participants()
        .table_gaining_mode()
        .filter(|table| table.is_transactional())
    else {
        return Ok(());
    };
    wait_for_batch_logs(service, movement, table).await?;
    let (step, started_at) = ((movement, MovementStep::Settling), context.now());
    while let Some((metadata, _)) = service.moving(step, table, TokenRange::FULL)? {
        if !metadata.absences.excused.is_empty() {
            // An absent node holds back every delivery watermark, so each node now answers for its own writes and hints.
            return wait_for_batch_logs(service, movement, table).await;
        }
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
            _ => MovementError::Undelivered {
                name,
                waited: context.now().since(started_at),
            },
        };
        service.report_failure(table, &error).await;
    }
    Ok(())
}

/// Waits until every node that is not excused knows the table's mode, and has no logged batch that writes to it.
async fn wait_for_batch_logs<W: World>(
    service: &MovementService<W>,
    movement: Epoch,
    table: &TableSchema,
) -> Result<(), MovementError> {
    let context = &service.context;
    let metadata = context.current_metadata();
    let hosts: Vec<HostId> = metadata.present_nodes().map(|node| node.host_id).collect();
    let step = (movement, MovementStep::Settling);
    let started_at = context.now();
    for host in hosts {
        while let Some((metadata, _)) = service.moving(step, table, TokenRange::FULL)?
            && !metadata.absences.is_excused(host)
        {
            let name = context.cluster.named(host);
            let error = if context.is_peer_up(host) {
                // The node must know who is excused before it answers.
                let epoch = if metadata.absences.excused.is_empty() {
                    movement
                } else {
                    metadata.epoch
                };
                match has_replayed(service, host, table.id, epoch).await {
                    Ok(true) => break,
                    Ok(false) => MovementError::Undelivered {
                        name,
                        waited: context.now().since(started_at),
                    },
                    Err(cause) => MovementError::BatchLog { name, cause },
                }
            } else {
                MovementError::NodeDown { name }
            };
            service.report_failure(table, &error).await;
        }
    }
    Ok(())
}

async fn has_replayed<W: World>(
    service: &MovementService<W>,
    host: HostId,
    table: TableId,
    epoch: Epoch,
) -> Result<bool, String> {
    let context = &service.context;
    if host == context.me() {
        let verdict = service.batch_replayer.has_replayed(table, epoch).await;
        return verdict.map_err(|error| error.to_string());
    }
    let until = Deadline(context.now().after(SCAN_TIMEOUT));
    let question = Message::HasReplayed { table, epoch };
    let verdict = context.calls.ask_verdict(host, &question, until).await;
    verdict.map_err(|failure| failure.message)
}
