//! The reasons for which a node rejects a change of replica placement before it reaches the metadata log.

use crate::Refused;
use quorate_types::{Endpoint, Epoch, HostId, RequestError};

/// The reason why a change of replica placement cannot start.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    /// The metadata does not allow the change.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// An operator tried to apply a join.
    #[error(
        "a join can be planned but not applied: to add a node, start it with the seeds of this cluster"
    )]
    JoinApplied,
    /// The plan names an epoch that the cluster has not reached.
    #[error(
        "the plan's epoch {planned} is later than the cluster's current epoch {current}; run `quorate admin plan` again"
    )]
    FutureEpoch {
        /// The plan's epoch.
        planned: Epoch,
        /// The cluster's epoch.
        current: Epoch,
    },
    /// A node that is to be removed as dead may be running.
    #[error(
        "node {0} is up, or was a moment ago: run `quorate admin leave` on it to decommission it \
         without losing data. If it has just failed, retry in 30 seconds"
    )]
    NodeAlive(HostId),
    /// A decommission would leave the metadata log without a live majority.
    #[error("cannot decommission the node: {0}. Start, replace or remove them first")]
    MajorityLoss(#[from] crate::MajorityLoss),
    /// A change of rack would have no effect.
    #[error("node {host} is already in rack {rack}, or is not in this cluster")]
    RackUnchanged {
        /// The node to move.
        host: HostId,
        /// The requested rack.
        rack: String,
    },
    /// Rebalancing would move no token.
    #[error("the cluster is already as balanced as the sizes of its racks allow")]
    AlreadyBalanced,
    /// A replication factor exceeds the number of nodes.
    #[error("datacenter {datacenter} has {nodes} nodes, too few for {factor} replicas")]
    TooFewNodes {
        /// The datacenter.
        datacenter: String,
        /// The number of its nodes.
        nodes: usize,
        /// The requested replication factor.
        factor: u32,
    },
    /// The movement needs a node that is down.
    #[error(
        "cannot move the data of keyspace {keyspace} while node {address} is down: start it, or remove or replace all dead nodes in one operation"
    )]
    NodeDown {
        /// The keyspace whose data cannot move.
        keyspace: String,
        /// The node's address.
        address: Endpoint,
    },
    /// The repair for a new quorum policy needs a node that is down.
    #[error(
        "cannot change min_write_level or read_quorum, or enable transactional_mode, while node {address} is down, because the table must be repaired first, and the other replicas are too few for that: start the node, or remove or replace it"
    )]
    PolicyNeedsNode {
        /// The node's address.
        address: Endpoint,
    },
    /// The movement would be aborted, because writes would need replicas that are down.
    #[error(
        "the movement would make writes fail while nodes are down: start them, or remove or replace them"
    )]
    ReducesAvailability,
    /// A node has too little disk space for the ranges that it would gain.
    #[error(
        "node {address} would receive about {gained} bytes, but has only {free} bytes of disk space available: add a node first"
    )]
    DiskSpace {
        /// The node's address.
        address: String,
        /// The estimated bytes that it would receive.
        gained: u64,
        /// Its free disk space in bytes.
        free: u64,
    },
}

impl From<PlanError> for RequestError {
    fn from(error: PlanError) -> Self {
        Self::Invalid(error.to_string())
    }
}
