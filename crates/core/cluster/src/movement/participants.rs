//! Decides which replicas a range movement needs, and which of them take part in post-streaming repair.

use super::{LivenessView, PlanError};
use crate::{Metadata, Replica, ReplicaSet};
use quorate_types::HostId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The replicas that post-streaming repair has to wait for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MissingParticipants {
    /// A majority of the replicas in this datacenter.
    Majority(Arc<str>),
    /// This node, which gains or loses the range.
    Node(HostId),
}

impl Metadata {
    /// Returns whether the current movement treats a node as dead.
    pub fn is_declared_dead(&self, host: HostId) -> bool {
        let movement = self.movement.as_ref();
        movement.is_some_and(|movement| movement.dead.contains(&host))
    }

    /// Returns a datacenter with too few live replicas for repair. Repair needs a majority of both the current
    /// and the pending replicas, except for those that are declared dead.
    pub fn datacenter_without_majority<'s>(
        &self,
        set: &'s ReplicaSet,
        is_up: impl Fn(HostId) -> bool,
    ) -> Option<&'s Arc<str>> {
        let next = set.next.as_ref().map(|next| &next.replicas);
        for side in std::iter::once(&set.natural).chain(next) {
            let mut by_datacenter: BTreeMap<&Arc<str>, Vec<HostId>> = BTreeMap::new();
            for replica in side.iter() {
                let hosts = by_datacenter.entry(&replica.datacenter).or_default();
                hosts.push(replica.host_id);
            }
            for (datacenter, hosts) in by_datacenter {
                let remaining = hosts.iter().filter(|host| !self.is_declared_dead(**host));
                let up = hosts.iter().filter(|host| is_up(**host)).count();
                if up < (hosts.len() / 2 + 1).min(remaining.count()) {
                    return Some(datacenter);
                }
            }
        }
        None
    }

    /// Checks that the nodes that the current movement needs are up.
    pub fn check_participants_are_up(
        &self,
        is_up: impl Fn(HostId) -> bool,
    ) -> Result<(), PlanError> {
        let is_missing =
            |one: &&Arc<Replica>| !is_up(one.host_id) && !self.is_declared_dead(one.host_id);
        for keyspace in self.keyspaces.values() {
            if keyspace.tables.is_empty() {
                continue;
            }
            for (_, set) in self.moving_ranges(keyspace) {
                // All gaining and losing replicas are needed, and a majority of the rest.
                let missing = set.gaining().chain(set.losing()).find(is_missing);
                let lacks_majority = self.datacenter_without_majority(&set, &is_up).is_some();
                let missing =
                    missing.or_else(|| set.all().filter(|_| lacks_majority).find(is_missing));
                if let Some(missing) = missing {
                    return Err(PlanError::NodeDown {
                        keyspace: keyspace.name.clone(),
                        address: missing.address.clone(),
                    });
                }
            }
        }
        Ok(())
    }

    /// Returns the replicas for the post-streaming repair of a range. They must include a majority of both the
    /// current and the pending replicas in each datacenter, every gaining replica, and every losing replica that is
    /// not dead and has been down for no longer than `down_timeout`.
    pub fn repair_participants(
        &self,
        set: &ReplicaSet,
        liveness: &impl LivenessView,
        down_timeout: Duration,
    ) -> Result<Vec<HostId>, MissingParticipants> {
        let is_up = |host| liveness.is_up(host);
        if let Some(datacenter) = self.datacenter_without_majority(set, is_up) {
            return Err(MissingParticipants::Majority(Arc::clone(datacenter)));
        }
        let is_given_up =
            |host| liveness.down_for(host) > down_timeout || self.is_declared_dead(host);
        let losing = set.losing().filter(|one| !is_given_up(one.host_id));
        let mut needed = set.gaining().chain(losing);
        if let Some(needed) = needed.find(|one| !is_up(one.host_id)) {
            return Err(MissingParticipants::Node(needed.host_id));
        }
        let all = set.all().map(|one| one.host_id);
        Ok(all.filter(|host| is_up(*host)).collect())
    }
}

impl ReplicaSet {
    /// Returns the replicas with a full disk that a post-streaming repair of `hosts` only reads, so that a new node
    /// can relieve them. A full replica is spared if it loses the range, or if quorum reads will find every quorum
    /// write without it.
    pub fn spared(&self, hosts: &[HostId], is_full: impl Fn(HostId) -> bool) -> Vec<HostId> {
        let full: Vec<_> = self
            .natural
            .iter()
            .filter(|one| is_full(one.host_id))
            .collect();
        let is_written = |one: &&Arc<Replica>| {
            hosts.contains(&one.host_id) && !full.iter().any(|full| full.host_id == one.host_id)
        };
        let is_all_spared = self.gainers_preserve_majorities();
        let spared = full.iter().filter(|one| {
            let next = self.next.iter().flat_map(|next| next.replicas.iter());
            let near = next.filter(|other| other.datacenter == one.datacenter);
            is_all_spared
                || self.losing().any(|other| other.host_id == one.host_id)
                || near.clone().filter(is_written).count() > near.count() / 2
        });
        spared.map(|one| one.host_id).collect()
    }

    /// Returns whether a write on any majority of the current replicas is on a majority of the pending replicas
    /// once the gaining ones have received everything. This must hold overall and in each datacenter.
    fn gainers_preserve_majorities(&self) -> bool {
        let next = || self.next.iter().flat_map(|next| next.replicas.iter());
        let holds_in = |datacenter: Option<&Arc<str>>| {
            let is_inside =
                |one: &&Arc<Replica>| datacenter.is_none_or(|name| one.datacenter == *name);
            let current = self.natural.iter().filter(is_inside).count();
            let losing = self.losing().filter(is_inside).count();
            let holders = (current / 2 + 1).min(current).saturating_sub(losing);
            holders + self.gaining().filter(is_inside).count()
                > next().filter(is_inside).count() / 2
        };
        holds_in(None) && next().all(|one| holds_in(Some(&one.datacenter)))
    }
}
