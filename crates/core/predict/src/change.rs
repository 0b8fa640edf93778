//! Validates a hypothetical change, and applies it to the layout of a table.

use crate::layout::Layout;
use quorate_cluster::{Metadata, Node, Replica, ReplicaSet, ReplicationStrategy, TableSchema};
use quorate_types::{ConsistencyLevel, HostId};
use std::collections::BTreeSet;
use std::sync::Arc;
use uuid::Uuid;

/// The largest replication factor and quorum size that can be predicted.
const FACTOR_MAX: u32 = 15;

/// A hypothetical change. Fields that are not set keep their current values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Change {
    /// The level of reads.
    pub read: Option<ConsistencyLevel>,
    /// The level of writes.
    pub write: Option<ConsistencyLevel>,
    /// The replication factor in each datacenter of the keyspace.
    pub replication_factor: Option<u32>,
    /// The table's `read_quorum`.
    pub read_quorum: Option<u32>,
    /// The names of the datacenters, racks and nodes that fail.
    pub down: Vec<String>,
}

/// The reason why a change cannot be predicted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidChange {
    /// Reads have a serial level, or ANY.
    #[error(
        "cannot predict reads at {0}: choose a level that counts replicas, such as ONE or QUORUM"
    )]
    ReadLevel(ConsistencyLevel),
    /// Writes have a serial level.
    #[error(
        "cannot predict writes at {0}: choose a level that counts replicas, such as ONE or QUORUM"
    )]
    WriteLevel(ConsistencyLevel),
    /// The named number is out of range.
    #[error("the {0} must be between 1 and {max}, not {1}", max = FACTOR_MAX)]
    OutOfRange(&'static str, u32),
    /// The table's consistency options cannot hold with this replication.
    #[error("{0}")]
    Options(String),
    /// A name matches nothing.
    #[error("no node, rack or datacenter is named '{0}'; `quorate admin status` lists them")]
    UnknownName(String),
    /// A rack name is used in several datacenters.
    #[error("several datacenters have a rack named '{0}'; write DATACENTER/{0}")]
    AmbiguousRack(String),
    /// The keyspace is not stored on any node.
    #[error("the table has no replicas")]
    NoReplicas,
}

impl Change {
    /// Returns the layout after the change.
    pub(crate) fn apply(
        &self,
        metadata: &Metadata,
        table: &TableSchema,
        current: &Layout,
    ) -> Result<Layout, InvalidChange> {
        let mut layout = current.clone();
        for name in &self.down {
            layout.down.extend(nodes_named(metadata, name)?);
        }
        if let Some(wanted) = self.replication_factor {
            check_range("replication factor", wanted)?;
            match &mut layout.strategy {
                ReplicationStrategy::Simple { factor } => *factor = wanted,
                ReplicationStrategy::NetworkTopology { factors } => {
                    for factor in factors.values_mut().filter(|factor| **factor > 0) {
                        *factor = wanted;
                    }
                }
                ReplicationStrategy::Local => {}
            }
            let replicas_of = metadata
                .placements
                .replica_lookup(&metadata.nodes, &layout.strategy);
            for (range, replicas) in &mut layout.ranges {
                *replicas = replicas_of(range.end());
                add_missing_nodes(replicas, &layout.strategy);
            }
        }
        // An imaginary node fails with its rack or datacenter.
        let failing: Vec<_> = layout
            .imaginary_nodes(metadata)
            .filter(|node| {
                self.down.iter().any(|name| {
                    *name == *node.datacenter || is_rack(name, &node.datacenter, &node.rack)
                })
            })
            .map(|node| node.host_id)
            .collect();
        layout.down.extend(failing);
        let mut options = table.options.consistency;
        if let Some(size) = self.read_quorum {
            check_range("read quorum", size)?;
            options.read_quorum = Some(size as u8);
        }
        options
            .check_replication(&layout.strategy)
            .map_err(InvalidChange::Options)?;
        for ((_, replicas), (_, before)) in layout.ranges.iter_mut().zip(&current.ranges) {
            replicas.policy = options.policy(&layout.strategy);
            replicas.policy.is_view = before.policy.is_view;
        }
        Ok(layout)
    }
}

fn check_range(name: &'static str, value: u32) -> Result<(), InvalidChange> {
    if (1..=FACTOR_MAX).contains(&value) {
        Ok(())
    } else {
        Err(InvalidChange::OutOfRange(name, value))
    }
}

/// Completes a replica set with imaginary nodes where the cluster has fewer nodes than the replication factor. They
/// are spread over the existing racks.
fn add_missing_nodes(replicas: &mut ReplicaSet, strategy: &ReplicationStrategy) {
    let groups = match strategy {
        ReplicationStrategy::NetworkTopology { factors } => factors
            .iter()
            .map(|(name, factor)| (Some(name.as_str()), *factor))
            .collect(),
        ReplicationStrategy::Simple { .. } | ReplicationStrategy::Local => {
            vec![(None, strategy.total_factor())]
        }
    };
    let mut all = replicas.natural.to_vec();
    for (datacenter, factor) in groups {
        let mut existing = replicas.natural.to_vec();
        existing.retain(|replica| datacenter.is_none_or(|name| name == &*replica.datacenter));
        existing.sort_by(|left, right| {
            (&left.datacenter, &left.rack).cmp(&(&right.datacenter, &right.rack))
        });
        let missing = (factor as usize).saturating_sub(existing.len());
        for neighbour in existing.iter().cycle().take(missing) {
            let host_id = HostId(Uuid::from_u128(u128::MAX - all.len() as u128));
            all.push(Arc::new(Replica {
                host_id,
                ..Replica::clone(neighbour)
            }));
        }
    }
    replicas.natural = all.into();
}

fn is_rack(name: &str, datacenter: &str, rack: &str) -> bool {
    name == rack || name == format!("{datacenter}/{rack}")
}

/// Returns the nodes of the datacenter with this name, or else those of the rack, or else the node.
fn nodes_named(metadata: &Metadata, name: &str) -> Result<Vec<HostId>, InvalidChange> {
    let in_datacenter = |node: &Node| node.datacenter == name;
    let in_rack = |node: &Node| is_rack(name, &node.datacenter, &node.rack);
    let is_node = |node: &Node| {
        let names = [
            node.internode.host.clone(),
            node.internode.to_string(),
            node.client.to_string(),
            node.host_id.0.to_string(),
        ];
        names.iter().any(|own| own == name)
    };
    let matching = |matches: &dyn Fn(&Node) -> bool| -> Vec<&Node> {
        metadata
            .present_nodes()
            .filter(|node| matches(node))
            .collect()
    };
    let mut nodes = matching(&in_datacenter);
    if nodes.is_empty() {
        nodes = matching(&in_rack);
        let datacenters: BTreeSet<_> = nodes.iter().map(|node| &node.datacenter).collect();
        if datacenters.len() > 1 {
            return Err(InvalidChange::AmbiguousRack(name.to_owned()));
        }
    }
    if nodes.is_empty() {
        nodes = matching(&is_node);
    }
    if nodes.is_empty() {
        return Err(InvalidChange::UnknownName(name.to_owned()));
    }
    Ok(nodes.iter().map(|node| node.host_id).collect())
}
