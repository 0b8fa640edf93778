//! The parts of a report that any node can compute from the metadata and from gossip.

use serde::{Deserialize, Serialize};

/// The availability and the configuration of the cluster, as the reporting node sees them.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterSummary {
    /// The cluster's name.
    pub name: String,
    /// The epoch of the metadata.
    pub epoch: u64,
    /// The format level that the cluster writes.
    pub level: u32,
    /// The format level of the reporting node's build.
    pub build_level: u32,
    /// The number of nodes that decide changes of the metadata.
    pub metadata_replicas: u64,
    /// The number of those nodes that are up.
    pub metadata_replicas_up: u64,
    /// The users' keyspaces, by name.
    pub keyspaces: Vec<KeyspaceSummary>,
    /// The backup repositories that have been used or scheduled.
    pub repositories: Vec<RepositorySummary>,
    /// The queued schema changes that cannot start.
    pub blocked_changes: Vec<BlockedChange>,
    /// The nodes that have yet to hand over ranges that moved in their absence.
    pub handovers: Vec<OwedHandover>,
}

/// The rows that a node has yet to hand over after a range movement.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct OwedHandover {
    /// The node's address.
    pub node: String,
    /// Its host ID.
    pub host_id: String,
    /// The tables, each with its keyspace.
    pub tables: Vec<String>,
}

/// A schema change that was accepted, but whose range movement cannot start.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BlockedChange {
    /// The keyspace, or the table with its keyspace.
    pub subject: String,
    /// The name of the option that changes.
    pub option: String,
    /// Why the movement cannot start.
    pub obstacle: String,
}

/// The replication and availability of a keyspace.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyspaceSummary {
    /// The keyspace's name.
    pub name: String,
    /// `SimpleStrategy` or `NetworkTopologyStrategy`.
    pub strategy: String,
    /// The configured number of replicas in all datacenters together.
    pub replication_factor: u64,
    /// The margin at `QUORUM`.
    pub quorum: Margin,
    /// The datacenters that have replicas. Empty for `SimpleStrategy`.
    pub datacenters: Vec<DatacenterReplication>,
}

/// The replicas of a keyspace in one datacenter.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DatacenterReplication {
    /// The datacenter's name.
    pub name: String,
    /// The configured number of replicas.
    pub replication_factor: u64,
    /// The number of nodes that own ranges.
    pub nodes: u64,
    /// The number of racks of those nodes.
    pub racks: u64,
    /// The margin at `LOCAL_QUORUM`.
    pub local_quorum: Margin,
}

/// The failures that reads and writes at one consistency level tolerate, given the tables' quorum policies.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Margin {
    /// The number of further nodes, chosen freely, that can fail. Negative if a range is unavailable.
    pub spare_nodes: i64,
    /// The value of `spare_nodes` with all nodes up.
    pub spare_nodes_when_healthy: i64,
    /// The fraction of the ring that is unavailable, from 0 to 1.
    pub unavailable_fraction: f64,
}

/// The state of a backup repository.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RepositorySummary {
    /// The repository's name.
    pub name: String,
    /// The start of the last successful backup, in milliseconds since 1970.
    pub last_backup_millis: Option<u64>,
    /// The time since that backup or, if there is none, since the schedule was set.
    pub age_secs: Option<u64>,
    /// The interval of the schedule.
    pub interval_secs: Option<u64>,
    /// The kinds of job (`backup`, `verify`, `prune`) whose last run failed.
    pub failed: Vec<String>,
}

/// A token of the ring.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RingToken {
    /// The token in decimal. A JSON number would lose precision in JavaScript.
    pub token: String,
    /// The address of its owner.
    pub node: String,
}
