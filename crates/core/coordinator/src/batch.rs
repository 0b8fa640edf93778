//! Selects the batch log replicas, which store a logged batch until all of its mutations are written.

use quorate_cluster::Node;
use quorate_types::HostId;

/// The number of batch log replicas.
const BATCH_LOG_REPLICAS: usize = 2;

/// Returns the batch log replicas: up to two other live nodes of the coordinator's datacenter, in other racks where
/// possible. Failing that, they are in other datacenters. If no other node answers, the coordinator uses its own log, so
/// that a batch needs no more nodes than its consistency level does. Silent nodes are the last choice.
///
/// The result is never empty: it is the coordinator if `is_up` accepts no node.
pub fn batch_log_replicas<'a>(
    coordinator: &Node,
    others: impl Iterator<Item = &'a Node>,
    is_up: impl Fn(HostId) -> bool,
    is_silent: impl Fn(HostId) -> bool,
    random: impl Fn() -> u64,
) -> Vec<HostId> {
    let class_of = |node: &Node| {
        (
            is_silent(node.host_id),
            node.host_id == coordinator.host_id,
            node.datacenter != coordinator.datacenter,
        )
    };
    let mut candidates: Vec<_> = others
        .filter(|node| is_up(node.host_id))
        .map(|node| {
            (
                class_of(node),
                node.rack == coordinator.rack,
                random(),
                node.host_id,
            )
        })
        .collect();
    if candidates.is_empty() || is_up(coordinator.host_id) {
        candidates.push((class_of(coordinator), true, 0, coordinator.host_id));
    }
    candidates.sort_unstable();
    // The batch waits for all of its replicas, so a single one is better than a silent or distant second.
    let best = candidates.first().map(|(class, ..)| *class);
    candidates
        .into_iter()
        .take_while(|(class, ..)| Some(*class) == best)
        .take(BATCH_LOG_REPLICAS)
        .map(|(.., host)| host)
        .collect()
}
