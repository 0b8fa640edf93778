//! Runs admin commands as RPCs to one node and converts the responses to a `Report`. Long operations,
//! such as repair and range movements, print their progress to standard error.

use crate::connection::Service;
use crate::member::{self, Member};
use crate::report::Report;
use crate::{LayoutChange, MovementAction, REFUSED, Tables, Verb, text};
use bytes::Bytes;
use quorate_cli::terminal;
use quorate_client::{Access, proto};
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tonic::{Code, Status};
use uuid::Uuid;

/// The interval between polls of a range movement.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The interval between progress lines.
pub(crate) const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// The states of a node whose decommission is not complete.
const LEAVING_STATES: &[&str] = &["Leaving", "Left"];

/// Prints a node's rejection and returns its exit code. A transport failure is returned as an error.
pub(crate) fn report_failure(
    status: &Status,
    host: &str,
    access: &Access,
) -> anyhow::Result<ExitCode> {
    if !is_refusal(status) {
        anyhow::bail!(
            "the request to {host} failed: {}",
            terminal::printable(&access.reason_of(status))
        );
    }
    if status.code() == Code::Unimplemented && status.message().is_empty() {
        terminal::note("this node runs a release without this command; upgrade it");
    }
    status.message().lines().for_each(terminal::note);
    Ok(ExitCode::from(REFUSED))
}

/// Returns whether the error came from the node rather than from the transport.
pub(crate) fn is_refusal(status: &Status) -> bool {
    let is_broken = matches!(
        status.code(),
        Code::Unavailable | Code::Cancelled | Code::Unknown | Code::Internal
    );
    !is_broken || std::error::Error::source(status).is_none() && !status.message().is_empty()
}

/// Polls until the movement has finished and the connected node is in none of `states`.
async fn wait_for_movement(
    service: &mut Service,
    begun: proto::MovementResponse,
    states: &[&str],
) -> Result<proto::MovementResponse, Status> {
    let id = begun.id;
    let mut now = begun;
    let (mut last_printed, mut at) = (String::new(), Instant::now());
    while id != 0 && now.id == id || states.contains(&now.state.as_str()) {
        if let Report::Movement(movement) = Report::movement(now.clone()) {
            let summary = text::movement_summary(&movement);
            let is_old = at.elapsed() >= PROGRESS_INTERVAL && !movement.progress.is_empty();
            if summary != last_printed || is_old {
                let progress = text::progress(&movement);
                format!("{summary}{progress}")
                    .lines()
                    .for_each(terminal::note);
                (last_printed, at) = (summary, Instant::now());
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        let known = service.movement(proto::MovementRequest {}).await?;
        now = known.into_inner();
    }
    Ok(now)
}

pub(crate) fn bytes_of(host_ids: &[Uuid]) -> Vec<Bytes> {
    let ids = host_ids.iter();
    ids.map(|id| Bytes::copy_from_slice(id.as_bytes()))
        .collect()
}

fn wire(change: &LayoutChange) -> proto::LayoutChange {
    use proto::layout_change as wire;
    let change = match change.clone() {
        LayoutChange::Join { rack } => wire::Change::Join(wire::Join { rack }),
        LayoutChange::Leave { .. } => wire::Change::TakeOut(wire::TakeOut::default()),
        LayoutChange::Remove { host_ids } => wire::Change::TakeOut(wire::TakeOut {
            host_ids: bytes_of(&host_ids),
            are_dead: true,
        }),
        LayoutChange::Rack { rack, .. } => wire::Change::Rack(rack),
        LayoutChange::Rebalance => wire::Change::Rebalance(wire::Rebalance {}),
        LayoutChange::Replication { keyspace, factors } => {
            let factors = factors.into_iter();
            wire::Change::Replicate(wire::Replicate {
                keyspace,
                factors: factors.map(|one| (one.datacenter, one.replicas)).collect(),
            })
        }
    };
    proto::LayoutChange {
        change: Some(change),
    }
}

/// Starts a topology or replication change and waits until it completes.
async fn apply(
    service: &mut Service,
    change: LayoutChange,
    epoch: Option<u64>,
) -> Result<Report, Status> {
    // The warning is best effort. If the change is invalid, `Apply` reports why.
    if matches!(
        change,
        LayoutChange::Leave { .. } | LayoutChange::Remove { .. }
    ) && let Ok(plan) = service.plan(wire(&change)).await
    {
        let warnings = text::snapshot_warnings(&plan.get_ref().partial_snapshots);
        warnings.lines().for_each(terminal::note);
    }
    let request = proto::ApplyRequest {
        change: Some(wire(&change)),
        epoch,
    };
    let begun = service.apply(request).await?.into_inner();
    let id = begun.id;
    // A decommissioned node must still deliver its hints and batches after the movement.
    let leaves: &[&str] = match change {
        LayoutChange::Leave { .. } => LEAVING_STATES,
        _ => &[],
    };
    let now = wait_for_movement(service, begun, leaves).await?;
    if let LayoutChange::Replication { keyspace, .. } = &change
        && now.queued.iter().any(|queued| queued.subject == *keyspace)
    {
        return Err(Status::aborted(format!(
            "the change of keyspace {keyspace} has not taken effect. It is queued, and starts by itself; `quorate admin movement` shows what it waits for"
        )));
    }
    if id != 0 && now.aborted == id {
        return Err(Status::aborted(
            "the range movement was aborted, and replica placement is unchanged. Unless an operator aborted it, check the nodes' logs for the node that was down",
        ));
    }
    let done = match change {
        LayoutChange::Remove { host_ids } => return Ok(Report::Removed { removed: host_ids }),
        LayoutChange::Leave { .. } => return Ok(Report::movement(now)),
        LayoutChange::Rack { rack, .. } => {
            format!("Done. Set rack to {rack} in the node's configuration before its next start")
        }
        _ => "Done: all data has been moved to its new replicas".to_owned(),
    };
    Ok(Report::movement(now).with_final_message(done))
}

/// Runs an anti-entropy repair and prints its progress periodically.
async fn repair(service: &mut Service, request: proto::RepairRequest) -> Result<Report, Status> {
    let mut responses = service.repair(request).await?.into_inner();
    let (mut last, mut last_printed) = (proto::RepairResponse::default(), Instant::now());
    while let Some(now) = responses.message().await? {
        if last_printed.elapsed() >= PROGRESS_INTERVAL {
            last_printed = Instant::now();
            terminal::note(&format!(
                "{} of {} ranges repaired",
                now.ranges.saturating_sub(now.failed),
                now.ranges_total
            ));
        }
        last = now;
    }
    if last.ranges < last.ranges_total {
        return Err(Status::aborted(
            "the node stopped before the repair was complete; run the repair again, unless it was cancelled with `quorate admin tasks cancel`",
        ));
    }
    Ok(Report::repaired(&last))
}

/// Finalizes an upgrade. A node finalizes to the format level of its own build, so a node that is not
/// yet upgraded would report success without doing anything. That case is returned as an error.
async fn finalize(service: &mut Service) -> Result<Report, Status> {
    let is_older = |level| {
        Status::failed_precondition(format!(
            "cannot finalize: this node runs an older release (format level {level}); upgrade it first"
        ))
    };
    let before = service.status(proto::StatusRequest::default()).await?;
    let level_before = before.get_ref().level;
    let level = match service.finalize(proto::FinalizeRequest {}).await {
        Ok(answer) => answer.get_ref().level,
        Err(status) if status.code() == Code::Unimplemented => return Err(is_older(1)),
        Err(status) => return Err(status),
    };
    let known = service.status(proto::StatusRequest::default()).await?;
    let nodes = known.get_ref().nodes.iter();
    let newest = nodes
        .filter(|node| node.state != "Left")
        .filter_map(|node| node.build.split_once("+level.")?.1.parse::<u32>().ok())
        .max();
    if newest > Some(level) {
        return Err(is_older(level));
    }
    Ok(Report::Finalized {
        level,
        is_raised: level > level_before,
    })
}

/// Applies `action`, if any, to the current range movement, and returns the state of the movement.
async fn movement(service: &mut Service, action: Option<MovementAction>) -> Result<Report, Status> {
    Ok(match action {
        None => {
            let request = proto::MovementRequest {};
            Report::movement(service.movement(request).await?.into_inner())
        }
        Some(action @ (MovementAction::Pause | MovementAction::Resume)) => {
            let is_paused = action == MovementAction::Pause;
            let request = proto::PauseMovementRequest { is_paused };
            Report::movement(service.pause_movement(request).await?.into_inner())
        }
        Some(MovementAction::Abort) => {
            let before = service
                .movement(proto::MovementRequest {})
                .await?
                .into_inner();
            let request = proto::AbortMovementRequest {};
            let aborted = service.abort_movement(request).await?.into_inner();
            let done = if !before.queued.is_empty() && aborted.aborted == before.aborted {
                "Cancelled the queued changes"
            } else {
                "Aborted the range movement: replica placement is unchanged"
            };
            Report::movement(aborted).with_final_message(done.to_owned())
        }
    })
}

/// Looks up the node called `name` through `service`, and runs the command on that node.
/// With `if_member`, it is not an error if there is no such node.
pub(crate) async fn execute_on_node(
    service: &mut Service,
    contact_point: &str,
    access: &Access,
    name: &str,
    if_member: bool,
    verb: &Verb,
) -> Result<Report, Status> {
    let known = service.status(proto::StatusRequest::default()).await?;
    let host_id = Uuid::try_parse(name).ok();
    let named = known.into_inner().nodes.into_iter().filter(|node| {
        matches_node_name(&node.address, name)
            || node.client_address == name
            || host_id.is_some_and(|id| node.host_id == id.as_bytes().as_slice())
    });
    let (left, nodes): (Vec<_>, Vec<_>) = named.partition(|node| node.state == "Left");
    if if_member && nodes.is_empty() {
        // A node that has left the ring may still be delivering its hints and batches.
        for node in &left {
            if let Ok(mut service) = Member::of(node).connect(contact_point, access).await {
                let now = service
                    .movement(proto::MovementRequest {})
                    .await?
                    .into_inner();
                let now = proto::MovementResponse { id: 0, ..now };
                wait_for_movement(&mut service, now, LEAVING_STATES).await?;
            }
        }
        let done = format!("Nothing to do: '{name}' is not a member of the cluster");
        return Ok(movement(service, None).await?.with_final_message(done));
    }
    let [node] = &nodes[..] else {
        return Err(Status::not_found(format!(
            "{} nodes match '{name}', expected exactly one; use an address from `quorate admin status`",
            nodes.len()
        )));
    };
    let host = &node.client_address;
    let unreached = |error| Status::unavailable(format!("cannot reach {host}: {error}"));
    let mut service = Member::of(node)
        .connect(contact_point, access)
        .await
        .map_err(unreached)?;
    execute(&mut service, contact_point, verb).await
}

/// Returns whether `name` is the address, its host, or the leading labels of its DNS name.
fn matches_node_name(address: &str, name: &str) -> bool {
    let is_name = address.parse::<SocketAddr>().is_err();
    let rest = address.strip_prefix(name);
    rest.is_some_and(|rest| {
        rest.is_empty() || rest.starts_with(':') || is_name && rest.starts_with('.')
    })
}

/// Runs a command on the connected node.
pub(crate) async fn execute(
    service: &mut Service,
    host: &str,
    verb: &Verb,
) -> Result<Report, Status> {
    Ok(match verb.clone() {
        Verb::Status { keyspace } => {
            let request = proto::StatusRequest {
                keyspace: keyspace.clone().unwrap_or_default(),
            };
            let answer = service.status(request).await?.into_inner();
            Report::status(answer, keyspace)
        }
        Verb::Ring => {
            let answer = service.ring(proto::RingRequest {}).await?.into_inner();
            Report::ring(answer)
        }
        Verb::DescribeCluster => {
            let request = proto::DescribeClusterRequest {};
            Report::cluster(service.describe_cluster(request).await?.into_inner())
        }
        Verb::GossipInfo => {
            let request = proto::GossipInfoRequest {};
            Report::gossip(service.gossip_info(request).await?.into_inner())
        }
        Verb::GetEndpoints {
            keyspace,
            table,
            key,
        } => {
            let request = proto::GetEndpointsRequest {
                keyspace,
                table,
                key,
            };
            Report::endpoints(service.get_endpoints(request).await?.into_inner())
        }
        Verb::TableStats { tables } => {
            let Tables { keyspace, table } = tables.unwrap_or_default();
            let request = proto::TableStatsRequest { keyspace, table };
            Report::tables(service.table_stats(request).await?.into_inner())
        }
        Verb::Flush { tables } => {
            let Tables { keyspace, table } = tables.unwrap_or_default();
            let request = proto::FlushRequest { keyspace, table };
            Report::flushed(service.flush(request).await?.into_inner())
        }
        Verb::Compact { tables } => {
            let Tables { keyspace, table } = tables.unwrap_or_default();
            let request = proto::CompactRequest { keyspace, table };
            Report::compacted(service.compact(request).await?.get_ref())
        }
        Verb::Finalize => finalize(service).await?,
        Verb::Drain { force } => crate::restart::drain(service, force).await?,
        Verb::Restart { .. }
        | Verb::AcceptDataLoss { .. }
        | Verb::Runbook { .. }
        | Verb::Backup(_)
        | Verb::Consumers { .. }
        | Verb::Diagnostics(_)
        | Verb::Staleness(_)
        | Verb::WhatIf(_)
        | Verb::Verify(_) => {
            return Err(Status::unimplemented(
                "this command cannot be sent as a single request",
            ));
        }
        Verb::Repair { tables, why } => {
            let Tables { keyspace, table } = tables.unwrap_or_default();
            let request = proto::RepairRequest { keyspace, table };
            if why {
                Report::repair_status(service.repair_status(request).await?.into_inner())
            } else {
                repair(service, request).await?
            }
        }
        Verb::Leave => {
            apply(
                service,
                LayoutChange::Leave {
                    node: None,
                    if_member: false,
                },
                None,
            )
            .await?
        }
        Verb::Remove { host_ids } => {
            apply(service, LayoutChange::Remove { host_ids }, None).await?
        }
        Verb::Plan { mut change } => {
            let answer = service.plan(wire(&change)).await?;
            // The suggested command names the node, because a load balancer may send it to another one.
            if let LayoutChange::Leave { node, .. } | LayoutChange::Rack { node, .. } = &mut change
                && let Some(answering) = member::answering(service).await
            {
                *node = Some(answering.address);
            }
            Report::plan(answer.into_inner(), host, &change)
        }
        Verb::Apply { change, epoch } => apply(service, change, epoch).await?,
        Verb::Recover { host_ids } => {
            let request = proto::RecoverRequest {
                host_ids: bytes_of(&host_ids),
            };
            Report::cluster(service.recover(request).await?.into_inner())
        }
        Verb::Movement { action } => movement(service, action).await?,
        Verb::ListPendingHints => {
            let request = proto::ListPendingHintsRequest {};
            Report::hints(service.list_pending_hints(request).await?.into_inner())
        }
    })
}

#[cfg(test)]
mod tests {
    use super::matches_node_name;

    #[test]
    fn node_name_matches_whole_labels_only() {
        assert!(matches_node_name(
            "quorate-1.quorate.db.svc:7000",
            "quorate-1"
        ));
        assert!(!matches_node_name(
            "quorate-10.quorate.db.svc:7000",
            "quorate-1"
        ));
        assert!(matches_node_name("10.0.0.1:7000", "10.0.0.1"));
        assert!(!matches_node_name("10.0.0.1:7000", "10.0.0"));
    }
}
