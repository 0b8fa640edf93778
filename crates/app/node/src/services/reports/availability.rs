//! Computes how many more nodes can fail before a keyspace loses its quorum.

use quorate_cluster::{Keyspace, Metadata, QuorumPolicy, Replica, ReplicaSet, ReplicationStrategy};
use quorate_coordinator::BlockFor;
use quorate_diagnostics::{DatacenterReplication, KeyspaceSummary, Margin};
use quorate_types::{ConsistencyLevel, HostId, RequestError, Token};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The ranges that have the same numbers of live and of down replicas in each datacenter, and so the same margin.
struct RangeClass {
    /// The replicas of one of the ranges.
    replicas: Arc<[Arc<Replica>]>,
    /// The share of the ring.
    fraction: f64,
}

/// The inputs of a keyspace's margins.
struct Availability<'a> {
    strategy: &'a ReplicationStrategy,
    policies: Vec<QuorumPolicy>,
    classes: &'a [RangeClass],
    up: &'a BTreeSet<HostId>,
}

/// Summarizes the keyspaces for a coordinator in `datacenter`, while the nodes in `up` serve requests.
pub(super) fn keyspaces(
    metadata: &Metadata,
    up: &BTreeSet<HostId>,
    datacenter: &Arc<str>,
) -> Vec<KeyspaceSummary> {
    let (mut classes, mut summaries) = (BTreeMap::new(), Vec::new());
    for keyspace in metadata.keyspaces.values() {
        let strategy = &keyspace.replication;
        let tables = metadata.topology().tables_by_policy(keyspace);
        let policies = tables
            .iter()
            .map(|table| metadata.table_replicas(keyspace, table, Token::MAX).policy);
        let availability = Availability {
            strategy,
            policies: policies
                .chain(tables.is_empty().then(QuorumPolicy::default))
                .collect(),
            classes: classes
                .entry(strategy)
                .or_insert_with(|| range_classes(metadata, keyspace, up))
                .as_slice(),
            up,
        };
        summaries.push(KeyspaceSummary {
            name: keyspace.name.clone(),
            strategy: strategy.class_name().to_owned(),
            replication_factor: strategy.total_factor().into(),
            quorum: availability.margin(ConsistencyLevel::Quorum, datacenter),
            datacenters: availability.datacenters(metadata),
        });
    }
    summaries
}

fn range_classes(
    metadata: &Metadata,
    keyspace: &Keyspace,
    up: &BTreeSet<HostId>,
) -> Vec<RangeClass> {
    let mut classes = BTreeMap::new();
    for (range, set) in metadata.topology().replica_ranges(keyspace) {
        let mut states: Vec<_> = set
            .natural
            .iter()
            .map(|one| (Arc::clone(&one.datacenter), up.contains(&one.host_id)))
            .collect();
        states.sort_unstable();
        let class = RangeClass {
            replicas: set.natural,
            fraction: 0.0,
        };
        classes.entry(states).or_insert(class).fraction += range.fraction();
    }
    classes.into_values().collect()
}

impl Availability<'_> {
    fn datacenters(&self, metadata: &Metadata) -> Vec<DatacenterReplication> {
        let ReplicationStrategy::NetworkTopology { factors } = self.strategy else {
            return Vec::new();
        };
        let datacenters = factors.iter().map(|(name, factor)| {
            let nodes = metadata
                .nodes
                .values()
                .filter(|node| node.state.owns_ranges() && node.datacenter == *name);
            let racks: BTreeSet<_> = nodes.clone().map(|node| &node.rack).collect();
            DatacenterReplication {
                name: name.clone(),
                replication_factor: (*factor).into(),
                nodes: nodes.count() as u64,
                racks: racks.len() as u64,
                local_quorum: self.margin(ConsistencyLevel::LocalQuorum, &Arc::from(name.as_str())),
            }
        });
        datacenters.collect()
    }

    fn margin(&self, level: ConsistencyLevel, datacenter: &Arc<str>) -> Margin {
        let margins = self.classes.iter().map(|class| {
            let mut requirements = Vec::new();
            for policy in &self.policies {
                let set = ReplicaSet {
                    natural: Arc::clone(&class.replicas),
                    next: None,
                    policy: *policy,
                };
                requirements.extend(BlockFor::read(level, self.strategy, &set, datacenter));
                requirements.extend(BlockFor::write(level, self.strategy, &set, datacenter));
            }
            let spare = |live: &[&Replica]| {
                requirements
                    .iter()
                    .map(|one| spare_replicas(one, live))
                    .min()
                    .unwrap_or(0)
            };
            let mut replicas: Vec<&Replica> = class.replicas.iter().map(Arc::as_ref).collect();
            let spare_nodes_when_healthy = spare(&replicas);
            replicas.retain(|one| self.up.contains(&one.host_id));
            let spare_nodes = spare(&replicas);
            Margin {
                spare_nodes,
                spare_nodes_when_healthy,
                unavailable_fraction: if spare_nodes < 0 { class.fraction } else { 0.0 },
            }
        });
        let worst = margins.reduce(|left, right| Margin {
            spare_nodes: left.spare_nodes.min(right.spare_nodes),
            spare_nodes_when_healthy: left
                .spare_nodes_when_healthy
                .min(right.spare_nodes_when_healthy),
            unavailable_fraction: (left.unavailable_fraction + right.unavailable_fraction).min(1.0),
        });
        worst.unwrap_or_default()
    }
}

/// Returns how many of the live replicas can fail in the worst case, or the negated number that are lacking.
fn spare_replicas(block_for: &BlockFor, live: &[&Replica]) -> i64 {
    if let Err(RequestError::Unavailable {
        required, alive, ..
    }) = block_for.check_available(live.iter().copied())
    {
        return (i64::from(alive) - i64::from(required)).min(-1);
    }
    // A requirement counts either everywhere or in one datacenter, so the worst failures begin in one datacenter.
    let tolerated = live.iter().map(|first| {
        let mut order = live.to_vec();
        order.sort_by_key(|one| one.datacenter != first.datacenter);
        let survives = |failed: &usize| {
            block_for
                .check_available(order.iter().copied().skip(*failed))
                .is_ok()
        };
        (1..=order.len()).take_while(survives).count()
    });
    tolerated.min().unwrap_or(0) as i64
}
