//! Decides whether stopping or decommissioning a node would take away a majority that other failures have left.

use crate::{Access, MetadataReplicas, Movement, Nodes, Topology};
use quorate_types::HostId;
use std::collections::BTreeSet;

/// The consequence of stopping a node while others are unavailable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{subject} would be left with too few replicas, because these nodes are down or unhealthy: {}", .unavailable.join(", "))]
pub struct MajorityLoss {
    /// The keyspace or the metadata log, in words.
    pub subject: String,
    /// The addresses of its replicas that are unavailable already.
    pub unavailable: Vec<String>,
}

const METADATA_LOG: &str = "the metadata log";

impl MetadataReplicas {
    /// Checks that a majority of the metadata replicas is up after the `leaving` nodes have left.
    pub(crate) fn check_majority_without(
        &self,
        nodes: &Nodes,
        movement: Option<&Movement>,
        leaving: &BTreeSet<HostId>,
        is_up: impl Fn(HostId) -> bool,
    ) -> Result<(), MajorityLoss> {
        let replicas: Vec<HostId> = self
            .without(nodes, movement, leaving)
            .iter()
            .copied()
            .collect();
        let up = replicas.iter().filter(|host| is_up(**host)).count();
        if up < replicas.len() && up <= replicas.len() / 2 {
            return Err(nodes.majority_loss(METADATA_LOG.to_owned(), &replicas, &is_up));
        }
        Ok(())
    }
}

impl Topology<'_> {
    /// Checks that `host` can stop without taking the last quorum, or the last replica, of a token range or of the
    /// metadata log. A quorum that needs `host` even in a healthy cluster does not count, because waiting cannot help.
    ///
    /// # Errors
    /// The first such loss.
    pub fn check_stop(
        &self,
        metadata_replicas: &MetadataReplicas,
        host: HostId,
        is_available: impl Fn(HostId) -> bool,
    ) -> Result<(), MajorityLoss> {
        self.check_drain(metadata_replicas, host, &is_available, |other| {
            !is_available(other)
        })
    }

    /// Like [`Self::check_stop`], but only for replica sets with a node that `has_failed`. An operator who has stopped
    /// all the missing nodes may mean to stop the cluster.
    ///
    /// # Errors
    /// The first such loss.
    pub fn check_drain(
        &self,
        metadata_replicas: &MetadataReplicas,
        host: HostId,
        is_available: impl Fn(HostId) -> bool,
        has_failed: impl Fn(HostId) -> bool,
    ) -> Result<(), MajorityLoss> {
        if !is_available(host)
            || self
                .nodes
                .present_nodes()
                .all(|node| is_available(node.host_id))
        {
            return Ok(());
        }
        let is_lost = |replicas: &[HostId], quorum: usize| {
            let available = replicas.iter().filter(|one| is_available(**one)).count();
            replicas.contains(&host)
                && replicas.iter().any(|one| has_failed(*one))
                && (available == quorum || available == 1)
        };
        for keyspace in self.keyspaces.values() {
            let tables = self.tables_by_policy(keyspace).into_iter();
            for (_, set) in tables.flat_map(|table| self.ranges_of(table)) {
                let Some(own) = set.all().find(|one| one.host_id == host) else {
                    continue;
                };
                for side in set.sides(Access::Write) {
                    for scope in [None, Some(&*own.datacenter)] {
                        let replicas: Vec<_> = side.within(scope).map(|one| one.host_id).collect();
                        let (count, is_local) = (replicas.len(), scope.is_some());
                        let quorums = [
                            count / 2 + 1,
                            side.policy.read_size(count, is_local),
                            side.policy.write_size(count, is_local),
                        ];
                        if quorums.iter().any(|quorum| is_lost(&replicas, *quorum)) {
                            let subject = format!("keyspace {}", keyspace.name);
                            return Err(self.nodes.majority_loss(
                                subject,
                                &replicas,
                                &is_available,
                            ));
                        }
                    }
                }
            }
        }
        let replicas: Vec<HostId> = metadata_replicas.iter().copied().collect();
        if is_lost(&replicas, replicas.len() / 2 + 1) {
            return Err(self.nodes.majority_loss(
                METADATA_LOG.to_owned(),
                &replicas,
                &is_available,
            ));
        }
        Ok(())
    }
}

impl Nodes {
    fn majority_loss(
        &self,
        subject: String,
        replicas: &[HostId],
        is_available: &impl Fn(HostId) -> bool,
    ) -> MajorityLoss {
        let hosts = replicas.iter().filter(|host| !is_available(**host));
        let nodes = hosts.filter_map(|host| self.get(host));
        MajorityLoss {
            subject,
            unavailable: nodes.map(|node| node.internode.to_string()).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Metadata;
    use crate::testing::{applied, cluster, create_keyspace, create_table, definition};
    use uuid::Uuid;

    fn host(number: u128) -> HostId {
        HostId(Uuid::from_u128(number))
    }

    /// A cluster in which every node replicates all of `k.t`.
    fn replicated(nodes: usize) -> Metadata {
        let metadata = cluster("c", &vec![("dc1", "r1"); nodes]);
        let factor = nodes.to_string();
        let replication = [
            ("class", "SimpleStrategy"),
            ("replication_factor", &*factor),
        ];
        let metadata = applied(&metadata, &create_keyspace("k", &replication)).unwrap();
        applied(&metadata, &create_table(definition("t", "a int", "a", ""))).unwrap()
    }

    #[test]
    fn stop_is_refused_only_if_other_failures_make_it_harmful() {
        let two = replicated(2);
        assert_eq!(
            two.topology()
                .check_stop(&two.metadata_replicas, host(1), |_| true),
            Ok(())
        );
        for nodes in [2, 3] {
            let metadata = replicated(nodes);
            let loss =
                metadata
                    .topology()
                    .check_stop(&metadata.metadata_replicas, host(1), |one| one != host(2));
            let loss = loss.unwrap_err();
            assert_eq!(loss.subject, "keyspace k");
            assert!(loss.to_string().contains("10.0.0.2"), "{loss}");
        }
    }

    #[test]
    fn drain_is_refused_only_if_a_missing_node_has_failed() {
        let check = |failed| {
            let metadata = replicated(3);
            metadata.topology().check_drain(
                &metadata.metadata_replicas,
                host(1),
                |one| one == host(1),
                |one| one == host(failed),
            )
        };
        assert_eq!(check(9), Ok(()));
        assert_eq!(check(2).unwrap_err().subject, "keyspace k");
    }

    #[test]
    fn stop_keeps_a_majority_of_the_metadata_replicas() {
        let metadata = replicated(5);
        let mut replicas = metadata.metadata_replicas.iter().copied();
        let (down, needed) = (replicas.next().unwrap(), replicas.next().unwrap());
        let loss = metadata
            .topology()
            .check_stop(&metadata.metadata_replicas, needed, |one| one != down)
            .unwrap_err();
        assert_eq!(loss.subject, METADATA_LOG);
        let mut hosts = metadata.nodes.keys().copied();
        let spare = hosts.find(|one| !metadata.metadata_replicas.contains(one));
        assert_eq!(
            metadata
                .topology()
                .check_stop(&metadata.metadata_replicas, spare.unwrap(), |one| one
                    != down),
            Ok(())
        );
    }

    #[test]
    fn decommission_keeps_a_majority_of_the_metadata_replicas() {
        let leaving = [host(1)].into();
        let check = |nodes, down| {
            let metadata = replicated(nodes);
            metadata.metadata_replicas.check_majority_without(
                &metadata.nodes,
                None,
                &leaving,
                |one| one != host(down),
            )
        };
        assert_eq!(check(3, 9), Ok(()));
        assert_eq!(check(3, 2).unwrap_err().subject, METADATA_LOG);
        assert_eq!(check(4, 2), Ok(()));
    }
}
