//! Seeks a node behind a load balancer.

use std::collections::BTreeSet;

/// After this many failed connections in a row, an address is taken to lead to no node.
const FAILURES_IN_A_ROW_MAX: usize = 3;

/// Calls `connect` until the `wanted` node answers. If an eighth of `connections_max` all reach one other node, the
/// address is taken to be that node's. This function is not part of the driver's stable API.
pub async fn search_node<Id: Ord, T, F: Future<Output = Option<(Id, T)>>>(
    wanted: &Id,
    connections_max: usize,
    connect: impl Fn() -> F,
) -> Option<T> {
    let (mut others, mut failures) = (BTreeSet::new(), 0);
    for connections in 1..=connections_max {
        let Some((id, connection)) = connect().await else {
            // A load balancer may still have a dead node in its rotation.
            failures += 1;
            if failures == FAILURES_IN_A_ROW_MAX {
                break;
            }
            continue;
        };
        failures = 0;
        if id == *wanted {
            return Some(connection);
        }
        others.insert(id);
        if others.len() == 1 && connections >= connections_max / 8 {
            break;
        }
    }
    None
}
