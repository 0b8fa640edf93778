//! Single-node and rolling restarts. Each node exits on request, and its supervisor starts it again.

use crate::member::Member;
use crate::report::Report;
use crate::rpc::Service;
use quorate_cli::terminal;
use quorate_client::{Access, proto};
use quorate_pace::StallDeadline;
use quorate_types::Monotonic;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tonic::Status;

/// The longest wait for a starting node to reach its next stage.
const READY_TIMEOUT: Duration = Duration::from_mins(5);
/// The number of stages that count, in case their descriptions keep changing.
const STAGES_MAX: usize = 32;
/// The delay that lets drivers reconnect to a restarted node before the next one stops. gocql waits for
/// 11 s.
const DRIVER_RECONNECT_DELAY: Duration = Duration::from_secs(12);
/// The interval between readiness checks.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Restarts the connected node or, if `is_rolling`, every node of the cluster in turn.
pub(crate) async fn restart(
    service: &mut Service,
    host: &str,
    access: &Access,
    is_rolling: bool,
) -> Result<Report, Status> {
    let status = service.status(proto::StatusRequest::default()).await?;
    let nodes = &status.get_ref().nodes;
    if let Some(why) = unhealthy_node(nodes) {
        return Err(Status::failed_precondition(format!(
            "{why}, so requests could fail if another node stops. Nothing was restarted"
        )));
    }
    let members = if is_rolling {
        nodes.iter().map(Member::of).collect()
    } else {
        vec![Member::connected(host, &status)]
    };
    for member in &members {
        member.connect(host, access).await.map_err(|error| {
            Status::failed_precondition(format!(
                "cannot reach {}: {error}. Nothing was restarted",
                member.address
            ))
        })?;
    }
    for (number, member) in (1..).zip(&members) {
        if number > 1 {
            tokio::time::sleep(DRIVER_RECONNECT_DELAY).await;
        }
        let begun = Instant::now();
        let mut node = wait_until_ready(member, host, access).await?;
        node.restart(proto::RestartRequest {}).await?;
        wait_until_ready(member, host, access).await?;
        terminal::note(&format!(
            "{} is ready again after {} s ({number} of {})",
            member.address,
            begun.elapsed().as_secs(),
            members.len()
        ));
    }
    Ok(Report::Restarted {
        restarted: members.into_iter().map(|member| member.address).collect(),
    })
}

/// Describes the first node that is down, unhealthy or not in the Normal state, if there is one.
fn unhealthy_node(nodes: &[proto::status_response::Node]) -> Option<String> {
    let mut nodes = nodes.iter();
    let unhealthy_node = nodes.find(|node| {
        !node.up
            || !node.ready
            || node.full
            || !node.conditions.is_empty()
            || node.state != "Normal"
    })?;
    let what = match unhealthy_node {
        node if !node.up => "down".to_owned(),
        node if node.full => "out of disk space".to_owned(),
        node if !node.conditions.is_empty() => {
            format!("unhealthy ({})", node.conditions.join(", "))
        }
        node if !node.ready => "starting or stopping".to_owned(),
        node => node.state.to_lowercase(),
    };
    Some(format!("{} is {what}", unhealthy_node.address))
}

/// Waits until a node is ready and sees all nodes as healthy, so that another node may be stopped.
async fn wait_until_ready(member: &Member, host: &str, access: &Access) -> Result<Service, Status> {
    let started_at = Instant::now();
    let mut deadline = StallDeadline::new(Monotonic::default(), READY_TIMEOUT);
    let mut stages = BTreeSet::new();
    loop {
        let why = match check_ready(member, host, access).await {
            Ok((node, None)) => return Ok(node),
            Ok((_, Some(why))) => why,
            Err(error) => format!(
                "no response ({error}); check that its supervisor (such as systemd or Kubernetes) restarts it"
            ),
        };
        let now = Monotonic::default().after(started_at.elapsed());
        // Only a new stage is progress, because a node that keeps crashing repeats the same ones.
        if stages.len() < STAGES_MAX && stages.insert(why.clone()) {
            deadline.on_progress(now);
        }
        if deadline.has_passed(now) {
            let message = format!(
                "{} is not ready: {why}. No other node was restarted",
                member.address
            );
            return Err(Status::failed_precondition(message));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Connects to a node, and also returns the reason that it is not ready, if there is one.
async fn check_ready(
    member: &Member,
    host: &str,
    access: &Access,
) -> anyhow::Result<(Service, Option<String>)> {
    let mut node = member.connect(host, access).await?;
    let status = node.status(proto::StatusRequest::default()).await;
    let status = status.map_err(|status| anyhow::anyhow!(access.reason_of(&status)))?;
    let status = status.into_inner();
    let not_ready = Some(status.not_ready).filter(|why| !why.is_empty());
    Ok((node, not_ready.or_else(|| unhealthy_node(&status.nodes))))
}
