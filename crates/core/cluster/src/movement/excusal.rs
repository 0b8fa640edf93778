//! Decides which nodes a range movement may go on without, and when. `absence.rs` records the consequences.

use super::{LivenessView, SILENCE};
use crate::{Level, Metadata, MovementStep, NodeState, Participants, ReplicaSet, TableSchema};
use quorate_types::{Epoch, HostId, Monotonic};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long the post-streaming repair waits for a node that is down.
const REPAIR_WAIT: Duration = Duration::from_secs(3);
/// How long a movement waits for a leaving node, which its operator may not start again once it has left.
const LEAVING_WAIT: Duration = Duration::from_secs(30);
/// The most further excuses that are considered before one is made. The work doubles with each.
const FURTHER_EXCUSES_MAX: usize = 4;

/// One node's record of the others that are down.
#[derive(Debug, Default)]
pub struct AbsenceWatch {
    /// The time at which it first found each of them down.
    down: BTreeMap<HostId, Monotonic>,
    /// The time since which it has deferred an excuse, with the movement and its number of excused nodes then.
    deferred: Option<((Epoch, usize), Monotonic)>,
}

impl AbsenceWatch {
    /// Returns a node that `me` should excuse now. It must be called regularly, also between movements.
    pub fn poll(
        &mut self,
        metadata: &Metadata,
        me: HostId,
        liveness: &impl LivenessView,
        now: Monotonic,
    ) -> Option<HostId> {
        let is_up = |host| liveness.is_up(host);
        let since = |host| self.down.get(&host).copied().unwrap_or(now);
        let down = metadata
            .present_nodes()
            .filter(|node| !is_up(node.host_id))
            .map(|node| (node.host_id, since(node.host_id)))
            .collect();
        self.down = down;
        let movement = metadata
            .movement
            .as_ref()
            .filter(|movement| !movement.is_paused)?;
        let first = metadata
            .present_nodes()
            .find(|node| node.state == NodeState::Normal && is_up(node.host_id));
        // All nodes at once would contend for the metadata log.
        if !movement.waits_for.contains(&me) && first.is_none_or(|node| node.host_id != me) {
            return None;
        }
        let is_overdue = |host: HostId, since: Monotonic| {
            let state = metadata.nodes.get(&host).map(|node| node.state);
            let wait = match movement.step {
                // Streaming is cheaper than catching up, so a restart is worth waiting for.
                MovementStep::Copying if movement.waits_for.contains(&host) => SILENCE,
                MovementStep::Copying => return false,
                MovementStep::Settling if state == Some(NodeState::Leaving) => LEAVING_WAIT,
                MovementStep::Settling => REPAIR_WAIT,
            };
            now.since(since) >= wait
        };
        let absent: Vec<HostId> = self
            .down
            .iter()
            .filter(|(host, since)| is_overdue(**host, **since))
            .map(|(host, _)| *host)
            .filter(|host| {
                !metadata.absences.is_excused(*host)
                    && metadata.participants().is_awaited(*host)
                    && metadata.participants().can_excuse(*host, &is_up)
            })
            .collect();
        let is_harmless = |host: &&HostId| {
            metadata
                .participants()
                .can_avoid_broken_links(liveness, **host, &[])
        };
        if let Some(host) = absent.iter().find(is_harmless) {
            return Some(*host);
        }
        // Excuses are final and few, so another node gets time to make a better one.
        let host = *absent.first()?;
        let state = (movement.id, metadata.absences.excused.len());
        self.deferred.take_if(|(earlier, _)| *earlier != state);
        let (_, since) = self.deferred.get_or_insert((state, now));
        (now.since(*since) >= SILENCE).then_some(host)
    }
}

impl Participants<'_> {
    /// Returns whether the nodes that remain without `host` and the `further` ones all reach each other, or would after
    /// more excuses that the movement can afford.
    fn can_avoid_broken_links(
        &self,
        liveness: &impl LivenessView,
        host: HostId,
        further: &[HostId],
    ) -> bool {
        let remaining = || {
            let hosts = self.topology.nodes.present_nodes().map(|node| node.host_id);
            hosts.filter(|one| {
                liveness.is_up(*one)
                    && !self.topology.absences.is_excused(*one)
                    && !further.contains(one)
            })
        };
        let mut links = remaining().flat_map(|one| remaining().map(move |other| [one, other]));
        let Some(ends) = links.find(|[from, to]| !liveness.reaches(*from, *to)) else {
            return true;
        };
        further.len() < FURTHER_EXCUSES_MAX
            && ends.into_iter().any(|end| {
                let further = [further, &[end]].concat();
                let is_up = |one| liveness.is_up(one) && !further.contains(&one);
                self.can_excuse(host, &is_up)
                    && self.can_avoid_broken_links(liveness, host, &further)
            })
    }

    /// Returns whether the current movement would wait for a node if only that node were down.
    fn is_awaited(&self, host: HostId) -> bool {
        let needs_host = |set: ReplicaSet| {
            set.gaining()
                .chain(set.losing())
                .any(|replica| replica.host_id == host)
                || self
                    .topology
                    .policy_shortfall(&set, |other| other != host)
                    .is_some()
        };
        self.table_gaining_mode().is_some()
            || self
                .topology
                .keyspaces
                .values()
                .flat_map(|keyspace| self.topology.moving_sets(keyspace))
                .any(needs_host)
    }

    /// Returns whether the current movement can finish without `host`, if the nodes that satisfy `is_up` take part.
    pub(crate) fn can_excuse(&self, host: HostId, is_up: &impl Fn(HostId) -> bool) -> bool {
        // A node that joins in this movement is its purpose, and has nothing to return to.
        let is_member = self.topology.nodes.get(&host).is_some_and(|node| {
            node.state.owns_ranges() || self.topology.nodes.waiting.contains_key(&host)
        });
        if self.topology.level < Level::ABSENCES
            || !is_member
            || self.topology.is_declared_dead(host)
        {
            return false;
        }
        let is_present = |other| other != host && is_up(other);
        let can_repair = |set: &ReplicaSet| {
            !set.contains(host)
                || self.datacenter_without_majority(set, is_present).is_none()
                    && self
                        .topology
                        .needed_by_current_policy(set, is_present)
                        .is_none()
        };
        self.topology.keyspaces.values().all(|keyspace| {
            self.topology.moving_sets(keyspace).iter().all(can_repair)
                && self
                    .topology
                    .tables_by_policy(keyspace)
                    .into_iter()
                    .all(|table| self.can_leave_behind(host, table, &is_present))
        })
    }

    /// Returns whether `host` need not catch up on a table, or will find a majority to do so from (**CU1**).
    fn can_leave_behind(
        &self,
        host: HostId,
        table: &TableSchema,
        is_present: &impl Fn(HostId) -> bool,
    ) -> bool {
        if self.missed_by(host, table).behind.is_none() {
            return true;
        }
        let mut behind: Vec<HostId> = self.topology.absences.excused.keys().copied().collect();
        behind.retain(|other| self.missed_by(*other, table).behind.is_some());
        self.topology.ranges_of(table).iter().all(|(_, set)| {
            let replicas = set
                .next
                .as_ref()
                .map_or(&set.natural, |next| &next.replicas);
            let hosts = || replicas.iter().map(|replica| replica.host_id);
            let sources = hosts().filter(|other| is_present(*other) && !behind.contains(other));
            hosts().all(|other| other != host) || sources.count() > replicas.len() / 2
        })
    }
}
