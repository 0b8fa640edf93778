//! Waits for the nodes to agree on membership and metadata.

use super::{Cluster, host_id};
use quorate_cluster::Metadata;
use quorate_node::{Condition, Node};
use quorate_request::Frontend;
use quorate_types::sync::lock;
use std::time::Duration;

/// The interval at which a condition is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Polls a condition until it holds or `limit` expires.
pub(crate) async fn until(
    cluster: &Cluster,
    limit: Duration,
    what: &str,
    holds: impl Fn(&Cluster) -> Result<(), String>,
) -> Result<(), String> {
    let executor = cluster.executor();
    let ends = executor.now_micros() + limit.as_micros() as u64;
    loop {
        match holds(cluster) {
            Ok(()) => return Ok(()),
            Err(why) if executor.now_micros() >= ends => {
                return Err(format!("{what} in {limit:?}: {why}"));
            }
            Err(_) => executor.sleep(POLL_INTERVAL).await,
        }
    }
}

/// Checks that every member serves, sees all others as up and has the same epoch, and that no movement is in
/// progress.
pub(crate) fn check_converged(cluster: &Cluster) -> Result<(), String> {
    let mut epochs = Vec::new();
    let members = cluster.members();
    let gone = cluster.indices().filter(|index| cluster.has_left(*index));
    let present = cluster
        .indices()
        .filter(|index| cluster.was_started(*index))
        .count()
        - gone.count();
    for index in members.iter().copied() {
        let node = cluster.node(index);
        let node = node.filter(Node::is_serving);
        let node = node.ok_or_else(|| format!("node {index} does not serve"))?;
        if cluster
            .disk(index)
            .is_some_and(|disk| !lock(&disk).corrupt.is_empty())
        {
            return Err(format!("node {index} has a corrupt file"));
        }
        let metadata = node.metadata();
        if metadata.present_nodes().count() - unrecognized_nodes(cluster, &metadata) != present {
            return Err(format!("node {index} does not know all nodes"));
        }
        if let Some(movement) = &metadata.movement {
            return Err(format!("ranges move: {movement:?}"));
        }
        // A node that never returns keeps its records.
        let host = cluster.host(index);
        if metadata.catch_up.of_node(host).next().is_some() {
            return Err(format!("replicas are behind: {:?}", metadata.catch_up));
        }
        if !metadata.queue.is_empty() {
            return Err(format!("changes are queued: {:?}", metadata.queue));
        }
        for other in members.iter().copied() {
            if node
                .conditions_of(cluster.host(other))
                .contains(&Condition::CorruptFile)
            {
                return Err(format!("node {other} is rebuilding a table"));
            }
            if !node.is_up(cluster.host(other)) {
                return Err(format!("node {index} thinks node {other} down"));
            }
        }
        epochs.push(metadata.epoch);
    }
    epochs.dedup();
    if epochs.len() > 1 {
        return Err(format!("epochs differ: {epochs:?}"));
    }
    Ok(())
}

/// Counts the nodes that lost their disk at an address that the others did not know yet. Each appears as an
/// additional node, which joins if a majority can do without its former identity.
fn unrecognized_nodes(cluster: &Cluster, metadata: &Metadata) -> usize {
    let others = cluster.indices().filter(|index| !cluster.is_member(*index));
    let is_present = |host| metadata.present_nodes().any(|node| node.host_id == host);
    others
        .filter(|index| is_present(cluster.host(*index)) && is_present(host_id(*index, 0)))
        .count()
}
