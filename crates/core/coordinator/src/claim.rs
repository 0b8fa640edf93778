//! The replicas on which a counter update must claim its idempotency key.

use quorate_cluster::Replica;
use quorate_types::{ConsistencyLevel, HostId, RequestError};
use std::sync::Arc;

/// The groups of replicas in each of which a claim needs a majority, so that any two claims meet on a replica.
#[derive(Debug)]
pub struct ClaimQuorum(Vec<Vec<HostId>>);

fn members_among(group: &[HostId], hosts: &[HostId]) -> usize {
    group.iter().filter(|host| hosts.contains(host)).count()
}

fn has_majority(group: &[HostId], hosts: &[HostId]) -> bool {
    members_among(group, hosts) > group.len() / 2
}

impl ClaimQuorum {
    /// Requires a majority of all replicas. A datacenter-local level requires a local majority, and the overall one
    /// only while that is alive, because such a level must outlast the loss of other datacenters.
    ///
    /// # Errors
    /// [`RequestError::Unavailable`] if too few replicas are `live`.
    pub fn new(
        replicas: &[Arc<Replica>],
        live: &[HostId],
        level: ConsistencyLevel,
        datacenter: &str,
    ) -> Result<Self, RequestError> {
        let all: Vec<HostId> = replicas.iter().map(|replica| replica.host_id).collect();
        let local: Vec<HostId> = replicas
            .iter()
            .filter(|replica| *replica.datacenter == *datacenter)
            .map(|replica| replica.host_id)
            .collect();
        let (required, level) = if level.is_datacenter_local() && !local.is_empty() {
            (local, ConsistencyLevel::LocalQuorum)
        } else {
            (all.clone(), ConsistencyLevel::Quorum)
        };
        if !has_majority(&required, live) {
            return Err(RequestError::Unavailable {
                level,
                required: (required.len() / 2 + 1) as u32,
                alive: members_among(&required, live) as u32,
                datacenter: None,
            });
        }
        let mut groups = vec![required];
        if has_majority(&all, live) {
            groups.push(all);
        }
        Ok(Self(groups))
    }

    /// Returns whether the grants of these replicas complete the claim.
    pub fn is_met(&self, granted: &[HostId]) -> bool {
        self.0.iter().all(|group| has_majority(group, granted))
    }
}
