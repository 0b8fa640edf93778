//! Selects the batch log replicas, which store a logged batch until all of its mutations are written.

use quorate_cluster::Node;
use quorate_types::{ConsistencyLevel, HostId, RequestError};

/// The number of batch log replicas.
const BATCH_LOG_REPLICAS: usize = 2;

/// Returns the batch log replicas: up to two other live nodes of the coordinator's datacenter, in other racks where
/// possible. Failing that, they are in other datacenters, and silent nodes are the last choice. If no other node is
/// alive, returns the coordinator itself, provided that it is the only node or `level` is ANY.
///
/// # Errors
/// [`RequestError::Unavailable`] when no other node is alive.
pub fn batch_log_replicas<'a>(
    coordinator: &Node,
    others: impl Iterator<Item = &'a Node>,
    level: ConsistencyLevel,
    is_up: impl Fn(HostId) -> bool,
    is_silent: impl Fn(HostId) -> bool,
    random: impl Fn() -> u64,
) -> Result<Vec<HostId>, RequestError> {
    let mut others = others.peekable();
    let is_alone = others.peek().is_none();
    let mut candidates: Vec<_> = others
        .filter(|node| is_up(node.host_id))
        .map(|node| {
            let class = (
                is_silent(node.host_id),
                node.datacenter != coordinator.datacenter,
            );
            (class, node.rack == coordinator.rack, random(), node.host_id)
        })
        .collect();
    candidates.sort_unstable();
    // The batch waits for all of its replicas, so a single one is better than a silent or distant second.
    let best = candidates.first().map(|(class, ..)| *class);
    let replicas: Vec<HostId> = candidates
        .into_iter()
        .take_while(|(class, ..)| Some(*class) == best)
        .take(BATCH_LOG_REPLICAS)
        .map(|(.., host)| host)
        .collect();
    if !replicas.is_empty() {
        return Ok(replicas);
    }
    if is_alone || level == ConsistencyLevel::Any {
        return Ok(vec![coordinator.host_id]);
    }
    Err(RequestError::Unavailable {
        level: ConsistencyLevel::Two,
        required: BATCH_LOG_REPLICAS as u32,
        alive: 0,
        datacenter: None,
    })
}
