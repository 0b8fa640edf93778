//! Decides which replicas a range movement needs, and which of them take part in post-streaming repair.

use super::{LivenessView, PlanError};
use crate::quorum::Side;
use crate::{
    Access, CatchUp, Level, MovementStep, Replica, ReplicaSet, Topology, TransactionMetadata,
};
use quorate_types::{ConsistencyLevel, HostId, ProtocolBug, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The replicas that post-streaming repair has to wait for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MissingParticipants {
    /// A majority of the replicas in this datacenter.
    Majority(Arc<str>),
    /// This node, which gains or loses the range, or which the table's quorum policy requires.
    Node(HostId),
}

/// A scope with fewer replicas than a table's quorum policy requires for a repair or a truncation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PolicyShortfall<'s> {
    /// The datacenter, or `None` for the cluster.
    pub datacenter: Option<&'s str>,
    /// The number of replicas required.
    pub required: usize,
    /// The number of replicas available.
    pub alive: usize,
    /// One of the replicas that are missing.
    pub missing: &'s Arc<Replica>,
}

/// Read-only references to the parts of the metadata that determine which nodes a movement needs, and what the
/// absence of the others implies.
#[derive(Debug, Clone, Copy)]
pub struct Participants<'a> {
    pub(crate) topology: Topology<'a>,
    pub(crate) transactions: &'a TransactionMetadata,
    pub(crate) catch_up: &'a CatchUp,
}

impl Topology<'_> {
    /// Checks that the replicas that are up intersect every set of replicas that a quorum policy accepts for a read
    /// or a write. The caller checks for majorities in addition. Replicas that are declared dead are never required.
    pub fn policy_shortfall<'s>(
        &self,
        set: &'s ReplicaSet,
        is_up: impl Fn(HostId) -> bool,
    ) -> Option<PolicyShortfall<'s>> {
        if ProtocolBug::MajoritiesForQuorums.is_injected() {
            return None;
        }
        let needs_all = set.needs_every_replica();
        for side in set
            .sides(Access::Write)
            .filter(|side| needs_all || side.policy.read_quorum.is_some())
        {
            for datacenter in side.datacenters().chain([None]) {
                let ((alive, all), is_local) =
                    (side.count(datacenter, &is_up), datacenter.is_some());
                let quorum = side
                    .policy
                    .read_size(all, is_local)
                    .max(side.policy.write_size(all, is_local));
                let required = if needs_all { all } else { quorum.min(all) };
                let missing = side
                    .within(datacenter)
                    .find(|one| !is_up(one.host_id) && !self.is_declared_dead(one.host_id));
                if let Some(missing) = missing.filter(|_| alive < required) {
                    return Some(PolicyShortfall {
                        datacenter,
                        required,
                        alive,
                        missing,
                    });
                }
            }
        }
        None
    }

    /// Returns a replica that is down, and that the current quorum policy does not let a movement go on without.
    ///
    /// A replica that does not know of the movement can still answer reads under that policy, and too few others would
    /// miss writes that the policy has acknowledged. Neither can be made up for when the replica returns.
    pub(super) fn needed_by_current_policy<'s>(
        &self,
        set: &'s ReplicaSet,
        is_up: impl Fn(HostId) -> bool,
    ) -> Option<&'s Arc<Replica>> {
        if ProtocolBug::MajoritiesForQuorums.is_injected() {
            return None;
        }
        let side = set.current_side();
        side.datacenters().chain([None]).find_map(|datacenter| {
            let (alive, all) = side.count(datacenter, &is_up);
            let is_local = datacenter.is_some();
            let for_minimum = match side.policy.min_write_level {
                Some(ConsistencyLevel::All) => all,
                Some(ConsistencyLevel::Two) if !is_local => all.saturating_sub(1).max(2),
                Some(ConsistencyLevel::Three) if !is_local => all.saturating_sub(2).max(3),
                _ => 0,
            };
            let for_quorums = side.policy.read_quorum.map_or(0, |_| {
                let read_size = side.policy.read_size(all, is_local);
                read_size.max(side.policy.write_size(all, is_local))
            });
            if alive >= for_minimum.max(for_quorums).min(all) {
                return None;
            }
            side.within(datacenter)
                .find(|replica| !is_up(replica.host_id) && !self.is_declared_dead(replica.host_id))
        })
    }

    /// Returns a replica that is down, and that the current or the pending policy needs although some are excused.
    fn needed_by_policy<'s>(
        &self,
        set: &'s ReplicaSet,
        is_up: &impl Fn(HostId) -> bool,
        is_excused: &impl Fn(HostId) -> bool,
    ) -> Option<&'s Arc<Replica>> {
        self.policy_shortfall(set, |host| is_up(host) || is_excused(host))
            .map(|shortfall| shortfall.missing)
            .or_else(|| self.needed_by_current_policy(set, is_up))
    }

    /// Returns whether the current movement treats a node as dead.
    pub fn is_declared_dead(&self, host: HostId) -> bool {
        self.movement
            .is_some_and(|movement| movement.dead.contains(&host))
    }
}

impl Participants<'_> {
    /// Returns a datacenter with too few live replicas for repair. Repair needs a majority of both the current
    /// and the pending replicas, except for those that are declared dead. It needs none in a datacenter that the
    /// movement does not affect.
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
                let remaining = hosts
                    .iter()
                    .filter(|host| !self.topology.is_declared_dead(**host));
                let up = hosts.iter().filter(|host| is_up(**host)).count();
                if up < (hosts.len() / 2 + 1).min(remaining.count())
                    && !self.can_move_without(set, datacenter, &is_up)
                {
                    return Some(datacenter);
                }
            }
        }
        None
    }

    /// Returns whether a range can move without a datacenter. Its local quorums must stay the same, and the live
    /// replicas must be a majority of all current and of all pending replicas.
    fn can_move_without(
        &self,
        set: &ReplicaSet,
        datacenter: &str,
        is_up: &impl Fn(HostId) -> bool,
    ) -> bool {
        let (Some(movement), Some(next)) = (self.topology.movement, &set.next) else {
            return false;
        };
        let is_majority = |side: &[Arc<Replica>]| {
            2 * side.iter().filter(|one| is_up(one.host_id)).count() > side.len()
        };
        let mut changing = set.gaining().chain(set.losing());
        self.topology.level >= Level::ABSENCES
            && movement.consistency.is_empty()
            && self.table_gaining_mode().is_none()
            && changing.all(|one| *one.datacenter != *datacenter)
            && is_majority(&set.natural)
            && is_majority(&next.replicas)
    }

    /// Checks that the nodes that the current movement needs are up. It does not need those that it can excuse.
    pub fn check_participants_are_up(
        &self,
        is_up: impl Fn(HostId) -> bool,
    ) -> Result<(), PlanError> {
        let excusable: BTreeSet<HostId> = self
            .topology
            .nodes
            .present_nodes()
            .map(|node| node.host_id)
            .filter(|host| !is_up(*host) && self.can_excuse(*host, &is_up))
            .collect();
        let is_excused =
            |host| excusable.contains(&host) || self.topology.absences.is_excused(host);
        if self.table_gaining_mode().is_some()
            && let Some(node) = self
                .topology
                .nodes
                .present_nodes()
                .find(|node| !is_up(node.host_id) && !is_excused(node.host_id))
        {
            let address = node.internode.clone();
            return Err(PlanError::PolicyNeedsNode { address });
        }
        let is_missing = |one: &&Arc<Replica>| {
            !is_up(one.host_id) && !self.topology.is_declared_dead(one.host_id)
        };
        for keyspace in self.topology.keyspaces.values() {
            for set in self.topology.moving_sets(keyspace) {
                let missing = set
                    .gaining()
                    .chain(set.losing())
                    .find(|replica| is_missing(replica) && !is_excused(replica.host_id));
                let lacks_majority = self.datacenter_without_majority(&set, &is_up).is_some();
                let missing =
                    missing.or_else(|| set.all().filter(|_| lacks_majority).find(is_missing));
                let missing =
                    missing.or_else(|| self.topology.needed_by_policy(&set, &is_up, &is_excused));
                let Some(address) = missing.map(|one| one.address.clone()) else {
                    continue;
                };
                return Err(match self.topology.movement {
                    Some(movement) if !movement.consistency.is_empty() => {
                        PlanError::PolicyNeedsNode { address }
                    }
                    _ => PlanError::NodeDown {
                        keyspace: keyspace.name.clone(),
                        address,
                    },
                });
            }
        }
        Ok(())
    }

    /// Returns the replicas for the post-streaming repair of a range. They must include a majority of both the
    /// current and the pending replicas in each datacenter, and every gaining or losing replica that is neither excused
    /// nor dead. A quorum policy may require more.
    ///
    /// Before [`Level::ABSENCES`], a losing replica is given up once it has been down for `down_timeout`.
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
        let is_excused = |host| self.topology.absences.is_excused(host);
        if let Some(needed) = self.topology.needed_by_policy(set, &is_up, &is_excused) {
            return Err(MissingParticipants::Node(needed.host_id));
        }
        let is_given_up = |host| {
            self.topology.is_declared_dead(host)
                || self.topology.level < Level::ABSENCES && liveness.down_for(host) > down_timeout
        };
        let losing = set.losing().filter(|one| !is_given_up(one.host_id));
        let mut needed = set.gaining().chain(losing);
        if let Some(needed) = needed.find(|one| !is_up(one.host_id) && !is_excused(one.host_id)) {
            return Err(MissingParticipants::Node(needed.host_id));
        }
        let all = set.all().map(|one| one.host_id);
        Ok(all.filter(|host| is_up(*host)).collect())
    }

    /// Removes the replicas that are [behind](crate::CatchUp) from the `hosts` of a post-streaming repair, if it could do
    /// without them if they were down. Otherwise the repair fails until they have caught up, except for those of
    /// [`Self::repairs_while_behind`].
    pub fn without_behind(
        &self,
        table: TableId,
        set: &ReplicaSet,
        hosts: Vec<HostId>,
    ) -> Vec<HostId> {
        let is_excused = |host| self.topology.absences.is_excused(host);
        let is_needed = |host| {
            let mut changing = set.gaining().chain(set.losing());
            !is_excused(host)
                && (self.table_gaining_mode().is_some() || changing.any(|one| one.host_id == host))
        };
        let mut ready = hosts.clone();
        ready.retain(|host| !self.catch_up.is_behind(table, *host) || is_needed(*host));
        let is_ready = |host| ready.contains(&host);
        let suffices = self.datacenter_without_majority(set, is_ready).is_none()
            && self
                .topology
                .needed_by_policy(set, &is_ready, &is_excused)
                .is_none();
        if suffices { ready } else { hosts }
    }

    /// Returns whether a replica that is behind on a table takes part in the current post-streaming repair nevertheless.
    ///
    /// It does if one of its ranges has no majority that is up to date and not declared dead, because it may then be
    /// unable to catch up before the movement ends. The repair reads a majority or every survivor, and so also any replica
    /// that is up to date. The record stays, so an abort leaves no replica that serves the table without its rows.
    ///
    /// The repair cannot read a [`LatePart`](crate::LatePart), and a node that leaves would take that with it. It
    /// therefore waits for a replica that can load its part.
    pub fn repairs_while_behind(&self, table: TableId, host: HostId) -> bool {
        // A new policy or mode relies on the work of catching up.
        let is_repairing = self.topology.movement.is_some_and(|movement| {
            movement.step == MovementStep::Settling && movement.consistency.is_empty()
        });
        let is_source = |other| {
            !self.topology.is_declared_dead(other) && !self.catch_up.is_behind(table, other)
        };
        let loads_part = |set: &ReplicaSet| {
            self.catch_up.late_parts.contains_key(&table) && self.will_catch_up(table, host, set)
        };
        is_repairing
            && self.catch_up.is_behind(table, host)
            && self.topology.ranges_by_id(table).iter().any(|(_, set)| {
                set.contains(host) && !set.has_current_majority(is_source) && !loads_part(set)
            })
    }

    /// Returns whether a replica can catch up on a range without the help of a movement, because no replica is dead, and
    /// enough are up to date or need no source.
    fn will_catch_up(&self, table: TableId, host: HostId, set: &ReplicaSet) -> bool {
        let is_ready = |replica: HostId, sources: &[HostId]| {
            let behind = self.catch_up.record(table, replica);
            behind.is_none_or(|behind| behind.can_catch_up(set, replica, sources))
        };
        let replicas = || set.natural.iter().map(|replica| replica.host_id);
        let sources: Vec<HostId> = replicas().filter(|other| is_ready(*other, &[])).collect();
        !replicas().any(|replica| self.topology.is_declared_dead(replica))
            && is_ready(host, &sources)
    }
}

impl ReplicaSet {
    /// Returns whether a repair of quorums cannot establish the minimum write level (**QP2**): earlier writes may be on
    /// a single replica, or the level is not a quorum.
    fn needs_every_replica(&self) -> bool {
        use ConsistencyLevel::{All, Three, Two};
        self.sides(Access::Write).any(|side| {
            matches!(side.policy.min_write_level, Some(Two | Three | All))
                || self.policy.allows_single_copy() && !side.policy.allows_single_copy()
        })
    }

    /// Returns the replicas with a full disk that a post-streaming repair of `hosts` only reads, so that a new node
    /// can relieve them. A full replica is spared if it loses the range, or if quorum reads will find every quorum
    /// write without it.
    pub fn spared(&self, hosts: &[HostId], is_full: impl Fn(HostId) -> bool) -> Vec<HostId> {
        let full: Vec<_> = self
            .natural
            .iter()
            .filter(|one| is_full(one.host_id))
            .collect();
        let is_written =
            |host: HostId| hosts.contains(&host) && !full.iter().any(|full| full.host_id == host);
        let pending = self
            .pending_side(Access::Write)
            .filter(|_| !self.needs_every_replica());
        let is_all_spared = pending.is_some_and(|next| self.gainers_preserve_quorums(next));
        let has_quorum = |next: Side<'_>, datacenter: Option<&str>| {
            let (written, all) = next.count(datacenter, &is_written);
            written > all / 2 && next.is_write_quorum(datacenter, &is_written)
        };
        let spared = full.iter().filter(|one| {
            is_all_spared
                || self.losing().any(|other| other.host_id == one.host_id)
                || pending.is_some_and(|next| {
                    has_quorum(next, Some(&*one.datacenter))
                        && (next.policy.read_quorum.is_none() || has_quorum(next, None))
                })
        });
        spared.map(|one| one.host_id).collect()
    }

    /// Returns whether a write on any majority or write quorum of the current replicas is on the same kind of
    /// quorum of the pending replicas once the gaining ones have received everything. This must hold overall and in
    /// each datacenter.
    fn gainers_preserve_quorums(&self, next: Side<'_>) -> bool {
        // A new minimum level may require a quorum in a scope where the old one did not.
        if self.policy.min_write_level != next.policy.min_write_level {
            return false;
        }
        next.datacenters().chain([None]).all(|datacenter| {
            let current = self.current_side().within(datacenter).count();
            let (staying, pending) = next.count(datacenter, &|host| self.is_natural(host));
            let holders = |before: usize| {
                (before.min(current) + staying).saturating_sub(current) + (pending - staying)
            };
            let is_local = datacenter.is_some();
            holders(current / 2 + 1) > pending / 2
                && holders(self.policy.write_size(current, is_local))
                    >= next.policy.write_size(pending, is_local)
        })
    }
}
