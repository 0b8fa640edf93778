//! Client warnings for schema changes that succeeded.

use crate::{Change, Metadata, Nodes, ReplicationStrategy};

const QUEUED: &str = "is queued, because its range movement cannot run now. It starts automatically, and takes effect \
    when that movement finishes (see `quorate admin movement`)";

impl Metadata {
    /// Returns the warnings for a change that led to this state: a replication factor above the number of nodes, a
    /// loss of replicas, or a change of replication or quorum policy that is still pending or queued.
    pub fn warnings(&self, change: &Change) -> Vec<String> {
        if let Change::TableAltered { keyspace, name, id } = change
            && self.queue.has_table(*id)
        {
            let option = match (
                self.queue.modes.contains_key(id),
                self.queue.consistency.contains_key(id),
            ) {
                (true, true) => "transactional_mode and consistency",
                (true, false) => "transactional_mode",
                (false, _) => "consistency",
            };
            return vec![format!(
                "The change of the {option} of table {keyspace}.{name} {QUEUED}"
            )];
        }
        if let Change::TableAltered { keyspace, name, id } = change
            && self.transactions.pending_mode(*id).is_some()
            && self.topology().has_policy_movement(*id)
        {
            return vec![format!(
                "Table {keyspace}.{name} is being repaired; transactions can use it when that finishes (see \
                 `quorate admin movement`). Until then, its writes need at least QUORUM"
            )];
        }
        if let Change::TableAltered { keyspace, name, id } = change
            && self.topology().has_policy_movement(*id)
        {
            return vec![format!(
                "Table {keyspace}.{name} is being repaired; the new consistency option takes effect when that \
                 finishes (see `quorate admin movement`). Until then, requests satisfy both the old and the \
                 new minimum levels and quorum sizes"
            )];
        }
        let (Change::KeyspaceCreated(name) | Change::KeyspaceAltered(name)) = change else {
            return Vec::new();
        };
        let latest = self
            .queue
            .latest_replication(&self.keyspaces, self.movement.as_ref(), name);
        let (Ok(keyspace), Some(latest)) = (self.keyspace(name), latest) else {
            return Vec::new();
        };
        let mut warnings = self.nodes.too_few_nodes(name, latest);
        let is_queued = self.queue.replication.contains_key(name);
        let losses = lost_replicas(&keyspace.replication, latest);
        if !losses.is_empty() {
            // While the change is queued, an abort would hit the movement that is ahead of it.
            let remedy = if is_queued {
                "run ALTER KEYSPACE with the current factors before it starts"
            } else {
                "run `quorate admin movement abort` before it takes effect"
            };
            warnings.push(format!(
                "The replication factor of keyspace {name} falls {}. The nodes that are no longer replicas will delete \
                 their copies. To cancel the change, {remedy}",
                losses.join(" and ")
            ));
        }
        if is_queued {
            warnings.push(format!(
                "The change of the replication of keyspace {name} {QUEUED}"
            ));
        } else if *latest != keyspace.replication {
            warnings.push(format!(
                "The data of keyspace {name} is being streamed to its new replicas; the new \
                 replication settings take effect when that finishes (see `quorate admin \
                 movement`)"
            ));
        }
        warnings
    }
}

impl Nodes {
    fn too_few_nodes(&self, name: &str, replication: &ReplicationStrategy) -> Vec<String> {
        match replication {
            ReplicationStrategy::Simple { factor } => {
                let nodes = self.present_nodes().count();
                Vec::from_iter(too_few_nodes(name, *factor, nodes))
            }
            ReplicationStrategy::NetworkTopology { factors } => {
                let warnings = factors.iter().filter_map(|(datacenter, factor)| {
                    let nodes = self.present_nodes();
                    let nodes = nodes.filter(|node| node.datacenter == *datacenter).count();
                    let warning = too_few_nodes(name, *factor, nodes)?;
                    Some(format!("{warning} for datacenter {datacenter}"))
                });
                warnings.collect()
            }
            ReplicationStrategy::Local => Vec::new(),
        }
    }
}

/// Describes each fall of a replication factor from `old` to `new`.
pub(crate) fn lost_replicas(old: &ReplicationStrategy, new: &ReplicationStrategy) -> Vec<String> {
    use ReplicationStrategy::NetworkTopology;
    match (old, new) {
        (NetworkTopology { factors }, NetworkTopology { .. }) => factors
            .iter()
            .filter(|(datacenter, factor)| new.factor_in(datacenter) < **factor)
            .map(|(datacenter, factor)| {
                format!(
                    "from {factor} to {} in datacenter {datacenter}",
                    new.factor_in(datacenter)
                )
            })
            .collect(),
        _ if new.total_factor() < old.total_factor() => {
            vec![format!(
                "from {} to {}",
                old.total_factor(),
                new.total_factor()
            )]
        }
        _ => Vec::new(),
    }
}

fn too_few_nodes(keyspace: &str, factor: u32, nodes: usize) -> Option<String> {
    let has_enough = u32::try_from(nodes).is_ok_and(|nodes| nodes >= factor);
    (!has_enough).then(|| {
        format!(
            "Your replication factor {factor} for keyspace {keyspace} is higher than the number of nodes {nodes}"
        )
    })
}

#[cfg(test)]
mod tests {
    use crate::{SchemaChange, Transformation, testing};

    /// The warnings of CREATE KEYSPACE k in a cluster of three nodes, two of them in dc1, and of
    /// an ALTER to the same.
    fn warned(replication: &[(&str, &str)]) -> Vec<String> {
        let places = [("dc1", "r1"), ("dc1", "r2"), ("dc2", "r1")];
        let cluster = testing::cluster("c", &places);
        let create = testing::create_keyspace("k", replication);
        let (created, change) = cluster.apply(&create).unwrap();
        let warned = created.warnings(&change);
        let single = [("class", "SimpleStrategy"), ("replication_factor", "1")];
        let small = cluster
            .apply(&testing::create_keyspace("k", &single))
            .unwrap()
            .0;
        let alter = Transformation::Schema(SchemaChange::AlterKeyspace {
            name: "k".to_owned(),
            replication: Some(testing::texts(replication)),
            durable_writes: Some(false),
            if_exists: false,
        });
        let (altered, change) = small.apply(&alter).unwrap();
        assert_eq!(altered.warnings(&change), warned);
        warned
    }

    #[test]
    fn more_replicas_than_nodes_are_warned_of() {
        let simple = |factor| [("class", "SimpleStrategy"), ("replication_factor", factor)];
        assert!(warned(&simple("3")).is_empty());
        assert_eq!(
            warned(&simple("5")),
            ["Your replication factor 5 for keyspace k is higher than the number of nodes 3"]
        );
        let by_datacenter = |dc1, dc2| {
            let class = ("class", "NetworkTopologyStrategy");
            warned(&[class, ("dc1", dc1), ("dc2", dc2)])
        };
        assert!(by_datacenter("2", "1").is_empty());
        assert_eq!(
            by_datacenter("3", "2"),
            [
                "Your replication factor 3 for keyspace k is higher than the number of nodes 2 for datacenter dc1",
                "Your replication factor 2 for keyspace k is higher than the number of nodes 1 for datacenter dc2",
            ]
        );
    }

    #[test]
    fn other_changes_are_not_warned_of() {
        let metadata = testing::with_tables();
        let drop = Transformation::Schema(SchemaChange::DropKeyspace {
            name: "k".to_owned(),
            if_exists: false,
        });
        for transformation in [drop, testing::create_role("ann", true)] {
            let (after, change) = metadata.apply(&transformation).unwrap();
            assert!(after.warnings(&change).is_empty());
        }
    }
}
