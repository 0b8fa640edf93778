//! Drains and restarts nodes, unless that would take away a quorum. For a restart, each node exits on request, and its
//! supervisor starts it again.

use crate::connection::Service;
use crate::member::Member;
use crate::report::Report;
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

/// Finds the reason to keep waiting in a node's status.
type Obstacle = fn(&proto::StatusResponse) -> Option<String>;

/// Drains the connected node. Scripts drain every node in turn to stop a cluster, so only a failure prevents it.
pub(crate) async fn drain(service: &mut Service, is_forced: bool) -> Result<Report, Status> {
    // A node that cannot report its status may still be drained.
    if !is_forced && let Ok(status) = service.status(proto::StatusRequest::default()).await {
        let status = status.into_inner();
        if !status.drain_obstacle.is_empty() {
            return Err(refusal(&status.drain_obstacle, "drained", "use --force"));
        }
        if let Some(why) = status.stop_obstacle.filter(|why| !why.is_empty()) {
            terminal::note(&terminal::printable(&format!(
                "warning: {why}. None of them has failed, so this node is drained too"
            )));
        }
    }
    service.drain(proto::DrainRequest {}).await?;
    Ok(Report::Drained { drained: true })
}

/// Restarts the connected node.
pub(crate) async fn restart(
    service: &mut Service,
    host: &str,
    access: &Access,
    is_forced: bool,
) -> Result<Report, Status> {
    let status = service.status(proto::StatusRequest::default()).await?;
    if let Some(why) = stop_obstacle(status.get_ref()).filter(|_| !is_forced) {
        return Err(refusal(&why, "restarted", "use --force"));
    }
    let member = Member::connected(host, &status);
    let node = connect(&member, host, access).await?;
    restart_member(node, &member, host, access, (1, 1)).await?;
    Ok(Report::Restarted {
        restarted: vec![member.address],
    })
}

/// Restarts every running node of the cluster in turn.
pub(crate) async fn restart_all(
    service: &mut Service,
    host: &str,
    access: &Access,
) -> Result<Report, Status> {
    let refuse = |why: String| refusal(&why, "restarted", "restart each node with --force");
    let status = service.status(proto::StatusRequest::default()).await?;
    let status = status.into_inner();
    if let Some(why) = rolling_obstacle(&status) {
        return Err(refuse(why));
    }
    let running = status.nodes.iter().filter(|node| node.up);
    let members: Vec<Member> = running.map(Member::of).collect();
    for member in &members {
        let mut node = connect(member, host, access).await?;
        let own = node.status(proto::StatusRequest::default()).await?;
        if let Some(why) = stop_obstacle(own.get_ref()) {
            return Err(refuse(why));
        }
    }
    for node in status.nodes.iter().filter(|node| !node.up) {
        terminal::note(&format!("{} is down, and is not restarted", node.address));
    }
    for (number, member) in (1..).zip(&members) {
        if number > 1 {
            tokio::time::sleep(DRIVER_RECONNECT_DELAY).await;
        }
        let node = wait_until_ready(member, host, access, rolling_obstacle).await?;
        restart_member(node, member, host, access, (number, members.len())).await?;
    }
    Ok(Report::Restarted {
        restarted: members.into_iter().map(|member| member.address).collect(),
    })
}

async fn connect(member: &Member, host: &str, access: &Access) -> Result<Service, Status> {
    member.connect(host, access).await.map_err(|error| {
        Status::failed_precondition(format!(
            "cannot reach {}: {error}. Nothing was restarted",
            member.address
        ))
    })
}

/// Restarts one of `count` nodes, and waits until it is ready.
async fn restart_member(
    mut node: Service,
    member: &Member,
    host: &str,
    access: &Access,
    (number, count): (usize, usize),
) -> Result<(), Status> {
    let begun = Instant::now();
    node.restart(proto::RestartRequest {}).await?;
    drop(node);
    wait_until_ready(member, host, access, |_| None).await?;
    terminal::note(&format!(
        "{} is ready again after {} s ({number} of {count})",
        member.address,
        begun.elapsed().as_secs(),
    ));
    Ok(())
}

fn refusal(why: &str, action: &str, alternative: &str) -> Status {
    Status::failed_precondition(format!(
        "{why}. Nothing was {action}, because that could make requests fail. \
         Bring those nodes back first, or {alternative}"
    ))
}

/// Returns the reason why the node that sent `status` must not stop now, if there is one.
fn stop_obstacle(status: &proto::StatusResponse) -> Option<String> {
    match &status.stop_obstacle {
        Some(why) => (!why.is_empty()).then(|| why.clone()),
        // An older release cannot tell which quorums depend on it.
        None => unhealthy_node(status.nodes.iter()),
    }
}

/// Like [`stop_obstacle`], but also reports a running node that is unhealthy, because it may not become ready again.
fn rolling_obstacle(status: &proto::StatusResponse) -> Option<String> {
    unhealthy_node(status.nodes.iter().filter(|node| node.up)).or_else(|| stop_obstacle(status))
}

/// Describes the first node that is down, unhealthy or not in the Normal state, if there is one.
fn unhealthy_node<'a>(
    mut nodes: impl Iterator<Item = &'a proto::status_response::Node>,
) -> Option<String> {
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

/// Waits until a node is ready, and `obstacle` finds nothing in its status.
async fn wait_until_ready(
    member: &Member,
    host: &str,
    access: &Access,
    obstacle: Obstacle,
) -> Result<Service, Status> {
    let started_at = Instant::now();
    let mut deadline = StallDeadline::new(Monotonic::default(), READY_TIMEOUT);
    let mut stages = BTreeSet::new();
    loop {
        let why = match check_ready(member, host, access, obstacle).await {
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
    obstacle: Obstacle,
) -> anyhow::Result<(Service, Option<String>)> {
    let mut node = member.connect(host, access).await?;
    let status = node.status(proto::StatusRequest::default()).await;
    let status = status.map_err(|status| anyhow::anyhow!(access.reason_of(&status)))?;
    let status = status.into_inner();
    let not_ready = Some(status.not_ready.clone()).filter(|why| !why.is_empty());
    Ok((node, not_ready.or_else(|| obstacle(&status))))
}
