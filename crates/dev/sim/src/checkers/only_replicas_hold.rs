//! Checks that no node keeps rows of ranges that it does not replicate. Such stale rows would reappear if the
//! node regained the range.

use super::Violation;
use super::replicas_equal_after_healing::{Holdings, PartitionName};
use quorate_types::HostId;
use std::collections::BTreeMap;

/// Checks that each node is a replica of every partition that it stores.
pub fn check(
    held: &BTreeMap<HostId, Holdings>,
    replicates: impl Fn(HostId, &PartitionName) -> bool,
) -> Vec<Violation> {
    let partitions = held.iter().flat_map(|(host, holdings)| {
        let partitions = holdings.keys();
        partitions.map(|partition| (*host, partition))
    });
    let strange = partitions.filter(|(host, partition)| !replicates(*host, partition));
    strange
        .map(|(host, partition)| Violation {
            guarantee: "only replicas hold",
            what: format!("{host} holds partition {partition:02x?}, which others replicate"),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    #[test]
    fn partition_on_a_non_replica_is_flagged() {
        let host = |number| HostId(Uuid::from_u128(number));
        let partition = ("t".to_owned(), vec![1]);
        let holdings = Holdings::from([(partition, Vec::new())]);
        let held = BTreeMap::from([(host(1), holdings.clone()), (host(2), holdings)]);
        let violations = check(&held, |who, _| who == host(1));
        assert_eq!(violations.len(), 1);
        assert!(violations[0].what.starts_with(&host(2).to_string()));
    }
}
