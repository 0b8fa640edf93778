//! Restarts nodes one after the other: each ends by itself, and whatever runs it starts it again.

use crate::ask;
use crate::ask::Service;
use crate::report::Report;
use quorate_client::Access;
use quorate_client::proto;
use std::io::Write;
use std::time::Duration;
use std::time::Instant;
use tonic::Status;

/// How long a node may take to be ready.
const READY_WITHIN: Duration = Duration::from_mins(5);
/// How long drivers may take to use a node that is back: gocql waits for 11 s.
const USED_AFTER: Duration = Duration::from_secs(12);
/// Between two looks whether it is.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// Restarts the asked node, or every node of its cluster in turn.
pub(crate) async fn restart(
    service: &mut Service,
    host: &str,
    access: &Access,
    is_rolling: bool,
) -> Result<Report, Status> {
    let asked = service.status(proto::StatusRequest::default()).await?;
    let nodes = asked.into_inner().nodes;
    if let Some(why) = missing(&nodes) {
        return Err(Status::failed_precondition(format!(
            "{why}, so requests could fail if another node stops. Nothing was restarted"
        )));
    }
    let hosts = if is_rolling {
        nodes.into_iter().map(|node| node.client_address).collect()
    } else {
        vec![host.to_owned()]
    };
    for (number, host) in (1..).zip(&hosts) {
        if number > 1 {
            tokio::time::sleep(USED_AFTER).await;
        }
        let begun = Instant::now();
        until_ready(host, access).await?;
        let connected = ask::connect(host, access.clone()).await;
        let mut node = connected.map_err(|error| Status::unavailable(error.to_string()))?;
        node.restart(proto::RestartRequest {}).await?;
        until_ready(host, access).await?;
        // It only tells how far it is.
        let _ = writeln!(
            std::io::stderr(),
            "{host} is ready again after {} s ({number} of {})",
            begun.elapsed().as_secs(),
            hosts.len()
        );
    }
    Ok(Report::Restarted { restarted: hosts })
}

/// Who is not there.
fn missing(nodes: &[proto::status_response::Node]) -> Option<String> {
    let mut nodes = nodes.iter();
    let missing = nodes.find(|node| {
        !node.up
            || !node.ready
            || node.full
            || !node.conditions.is_empty()
            || node.state != "Normal"
    })?;
    let what = match missing {
        node if !node.up => "down".to_owned(),
        node if node.full => "out of disk space".to_owned(),
        node if !node.conditions.is_empty() => {
            format!("unhealthy ({})", node.conditions.join(", "))
        }
        node if !node.ready => "starting or stopping".to_owned(),
        node => node.state.to_lowercase(),
    };
    Some(format!("{} is {what}", missing.address))
}

/// Waits until another node may be stopped as far as this one is concerned.
async fn until_ready(host: &str, access: &Access) -> Result<(), Status> {
    let begun = Instant::now();
    loop {
        let why = match look(host, access).await {
            Ok(None) => return Ok(()),
            Ok(Some(why)) => why,
            Err(error) => format!(
                "no response ({error}); check that its supervisor (such as systemd or Kubernetes) restarts it"
            ),
        };
        if begun.elapsed() >= READY_WITHIN {
            let message = format!("{host} is not ready: {why}. No other node was restarted");
            return Err(Status::failed_precondition(message));
        }
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}

/// Why a node is not ready; `None`: it is.
async fn look(host: &str, access: &Access) -> anyhow::Result<Option<String>> {
    let mut node = ask::connect(host, access.clone()).await?;
    let status = node.status(proto::StatusRequest::default()).await;
    let status = status.map_err(|status| anyhow::anyhow!(access.reason_of(&status)))?;
    let status = status.into_inner();
    let not_ready = Some(status.not_ready).filter(|why| !why.is_empty());
    Ok(not_ready.or_else(|| missing(&status.nodes)))
}
