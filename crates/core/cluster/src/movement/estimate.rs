//! Estimates how much data a range movement transfers to and from each node.

use super::PlanError;
use super::planner::PLANNED_NODE;
use crate::{Keyspace, Metadata};
use quorate_types::{Epoch, HostId};
use std::collections::BTreeMap;

/// The data movement that a change would cause.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MovementPlan {
    /// The epoch for which the plan was made.
    pub epoch: Epoch,
    /// The number of ranges, summed over all keyspaces.
    pub ranges: u64,
    /// The number of those ranges whose replicas would change.
    pub moving: u64,
    /// The nodes that would gain or lose ranges.
    pub nodes: BTreeMap<HostId, NodePlan>,
}

/// The data that a change would move to and from one node, estimated from the ranges of the node that makes
/// the plan.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodePlan {
    /// The node's address. It is empty for a node that does not exist yet.
    pub address: String,
    /// The bytes that it would receive.
    pub gained: u64,
    /// The bytes that it would no longer need.
    pub lost: u64,
    /// Its free disk space in bytes, as last reported.
    pub free: Option<u64>,
}

impl MovementPlan {
    /// Estimates the movement that has just started in `next`, from the size of each keyspace on the node `me`.
    /// Fails if a node has too little disk space for it. The caller sets the plan's epoch.
    pub fn estimate(
        next: &Metadata,
        me: HostId,
        local_bytes: impl Fn(&Keyspace) -> u64,
        free_bytes: impl Fn(HostId) -> Option<u64>,
    ) -> Result<Self, PlanError> {
        let new_node = |host: &HostId| {
            let node = next.nodes.get(host).filter(|_| *host != PLANNED_NODE);
            NodePlan {
                address: node.map_or_else(String::new, |node| node.internode.to_string()),
                free: free_bytes(*host),
                ..NodePlan::default()
            }
        };
        let mut plan = Self::default();
        for keyspace in next.keyspaces.values() {
            let ranges = next.topology().replica_ranges(keyspace);
            plan.ranges += ranges.len() as u64;
            let mine = ranges.iter().filter(|(_, set)| set.is_natural(me));
            let share: f64 = mine.map(|(range, _)| range.fraction()).sum();
            // Without a range of the keyspace, this node cannot estimate its size.
            let bytes_whole = if share > 0.0 {
                local_bytes(keyspace) as f64 / share
            } else {
                0.0
            };
            for (range, set) in ranges.iter().filter(|(_, set)| set.next.is_some()) {
                plan.moving += 1;
                let bytes = (bytes_whole * range.fraction()) as u64;
                for replica in set.gaining() {
                    let node = plan.nodes.entry(replica.host_id);
                    node.or_insert_with_key(new_node).gained += bytes;
                }
                for replica in set.losing() {
                    let node = plan.nodes.entry(replica.host_id);
                    node.or_insert_with_key(new_node).lost += bytes;
                }
            }
        }
        for node in plan.nodes.values() {
            if let Some(free) = node.free.filter(|free| node.gained > *free) {
                return Err(PlanError::DiskSpace {
                    address: node.address.clone(),
                    gained: node.gained,
                    free,
                });
            }
        }
        Ok(plan)
    }
}
