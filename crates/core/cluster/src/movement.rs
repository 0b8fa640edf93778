//! Range movements: changes of replica placement. One runs at a time, in steps recorded in the metadata log.
//! `Copying` streams ranges to the pending replicas, and `Settling` is a post-streaming repair.
//!
//! ```text
//!   start ──▶ Copying ──all gained ranges streamed──▶ Settling ──moving ranges repaired──▶ completed
//!               └────────────────aborted────────────────┴────────────────────────────────▶ unchanged
//! ```
//!
//! | step | a read satisfies its level over the replicas | a write |
//! |---|---|---|
//! | Copying | current | current and pending |
//! | Settling | current and pending | current and pending |
//!
//! The pending layout is the ring without the leaving nodes, with the joining nodes and any new racks or tokens,
//! together with the keyspaces' new replication strategies and the tables' new quorum policies.
//!
//! The submodules hold the decisions that depend on liveness, which each node makes from its own [`LivenessView`]:
//! whether a change may start ([`Planner`]), which replicas it needs, which it goes on without ([`AbsenceWatch`]), and
//! who takes over for a node that is down ([`Takeovers`]).
//!
//! # Invariants
//!
//! * **MV1** Until the last step is over, every acknowledged write satisfies its level over the current replicas,
//!   so a movement can be aborted at any moment.
//! * **MV2** A node that knows that a step has begun serves no request that was planned before that step.

mod absence;
mod estimate;
mod excusal;
mod liveness;
mod participants;
mod plan_error;
mod planner;
mod queue;
mod ranges;
mod takeover;
#[cfg(test)]
mod tests;

pub use absence::{Absences, MissedRanges};
pub use estimate::{MovementPlan, NodePlan};
pub use excusal::AbsenceWatch;
pub use liveness::{LivenessView, SILENCE};
pub use participants::{MissingParticipants, Participants, PolicyShortfall};
pub use plan_error::PlanError;
pub use planner::{LayoutChange, PlannedChange, Planner};
pub use queue::{MovementQueue, QueueBackoff, QueuedChange};
pub use takeover::{Assignment, Takeovers};

use crate::{
    Keyspace, Metadata, NodeState, Nodes, PendingReplicas, Replica, ReplicaSet,
    ReplicationStrategy, TableConsistency, Topology,
};
use quorate_types::{Epoch, HostId, TableId, Token, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A range movement in progress.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Movement {
    /// The epoch of the entry that started the movement, which identifies it.
    pub id: Epoch,
    /// The current step.
    pub step: MovementStep,
    /// The pending strategy of each keyspace whose replication changes.
    pub replication: BTreeMap<String, ReplicationStrategy>,
    /// The pending `consistency` option of each base table whose quorum policy changes.
    pub consistency: BTreeMap<TableId, TableConsistency>,
    /// The pending rack and tokens of each existing node that moves.
    pub positions: BTreeMap<HostId, NodePosition>,
    /// Nodes that will never return. Data that only they had is lost.
    pub dead: BTreeSet<HostId>,
    /// The nodes that have work in this step and have not reported its completion.
    pub waits_for: BTreeSet<HostId>,
    /// Whether streaming and repair are suspended until an operator resumes them.
    pub is_paused: bool,
}

/// A step of a movement.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum MovementStep {
    /// Streaming: nodes copy the ranges that they gain.
    #[default]
    Copying,
    /// Post-streaming repair of the moving ranges, across their current and pending replicas.
    Settling,
}

impl MovementStep {
    /// The word that operators see.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Copying => "copying",
            Self::Settling => "settling",
        }
    }
}

/// A node's position in its datacenter: its rack and tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodePosition {
    /// Its rack.
    pub rack: String,
    /// The ends of the ranges it owns.
    pub tokens: BTreeSet<Token>,
}

/// The epochs of the last placement changes. A request planned earlier may name the wrong replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LayoutEpochs {
    /// The last change to the replicas that requests contact.
    pub changed: Epoch,
    /// The start of the last movement. Writes planned earlier omit its pending replicas.
    pub writes: Epoch,
    /// The start of the last post-streaming repair. Reads planned earlier omit the pending replicas.
    pub reads: Epoch,
    /// The ID of the last aborted movement.
    pub aborted: Epoch,
}

/// The kind of access that a request makes to a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// A read, or a read repair.
    Read,
    /// A write.
    Write,
}

impl ReplicaSet {
    /// Returns whether a request of this kind is sent to `host`.
    pub fn asks(&self, host: HostId, access: Access) -> bool {
        let is_settling = self.next.as_ref().is_some_and(|next| next.is_settling);
        match access {
            Access::Read if !is_settling => self.is_natural(host),
            Access::Read | Access::Write => self.contains(host),
        }
    }

    /// Returns the pending replicas that are not current replicas.
    pub fn gaining(&self) -> impl Iterator<Item = &Arc<Replica>> {
        let next = self.next.iter().flat_map(|next| next.replicas.iter());
        next.filter(|replica| !self.is_natural(replica.host_id))
    }

    /// Returns the current replicas that are not pending replicas.
    pub fn losing(&self) -> impl Iterator<Item = &Arc<Replica>> {
        let stays =
            |next: &PendingReplicas, host| next.replicas.iter().any(|one| one.host_id == host);
        let next = self.next.iter();
        next.flat_map(move |next| {
            let natural = self.natural.iter();
            natural.filter(move |replica| !stays(next, replica.host_id))
        })
    }

    /// Returns the replica that coordinates the post-streaming repair.
    pub fn repair_coordinator(&self) -> Option<HostId> {
        let first = self.gaining().next();
        let next = self.next.as_ref()?;
        first.or(next.replicas.first()).map(|one| one.host_id)
    }
}

impl Metadata {
    /// Returns whether `host` must reject a request for a table because its plan, made at `epoch`, is stale
    /// (**MV2**).
    pub fn is_plan_stale(
        &self,
        host: HostId,
        access: Access,
        (table, epoch): (TableId, Epoch),
        range: impl FnOnce() -> TokenRange,
    ) -> bool {
        // The coordinator waits for the next epoch, and then plans the write again.
        if access == Access::Write
            && (self.truncating.contains_key(&table) || self.transactions.is_frozen(table))
        {
            return true;
        }
        if epoch >= self.epoch {
            return false;
        }
        if self.transactions.is_fenced(table, epoch) {
            return true; // TD2
        }
        let Some(table) = self.table_by_id(table) else {
            return false;
        };
        if epoch < table.truncated {
            return true;
        }
        if access == Access::Write
            && self
                .keyspaces
                .directory()
                .views_since(table.id, epoch)
                .next()
                .is_some()
        {
            return true; // VW2
        }
        // The write lacks its entry for the outbox.
        if access == Access::Write
            && self
                .feed_of(table.id)
                .is_some_and(|feed| epoch < feed.id.epoch)
        {
            return true;
        }
        // These options change without a movement.
        let consistency = &table.options.consistency;
        let restricts_reads =
            consistency.min_read_level.is_some() || consistency.max_staleness.is_some();
        if access == Access::Read && epoch < table.epoch && restricts_reads {
            return true;
        }
        let layout = &self.layout;
        let is_old = match access {
            _ if epoch >= layout.changed => return false,
            Access::Read => epoch < layout.reads,
            Access::Write => epoch < layout.writes,
        };
        let keyspace = self.keyspaces.get(&table.keyspace);
        is_old
            || !keyspace
                .is_some_and(|keyspace| self.topology().asks(host, access, keyspace, range()))
    }

    /// Returns whether a replica with this metadata may serve a request that was planned under `next`, the following
    /// epoch, because that changes nothing for the table.
    pub fn serves_like(&self, next: &Self, table: TableId, access: Access) -> bool {
        let mut saved = next
            .backups
            .snapshots
            .get(&next.epoch)
            .into_iter()
            .flat_map(|snapshot| &snapshot.tables);
        next.epoch == self.epoch.next()
            && next.layout == self.layout
            && next.catch_up.tables.get(&table) == self.catch_up.tables.get(&table)
            && next.truncating.get(&table) == self.truncating.get(&table)
            && next.transactions.drain_step(table) == self.transactions.drain_step(table)
            && !next.transactions.is_fenced(table, self.epoch)
            && (table == crate::batches_table_id()
                || self
                    .table_by_id(table)
                    .is_some_and(|schema| next.table_by_id(table) == Some(schema)))
            && next
                .keyspaces
                .directory()
                .views_since(table, self.epoch)
                .next()
                .is_none()
            && (access == Access::Read || saved.all(|saved| saved.id != table))
    }
}

impl Nodes {
    /// Returns the nodes as they will be when `movement` completes.
    pub(crate) fn pending_nodes(&self, movement: Option<&Movement>) -> Self {
        let mut nodes = self.clone();
        for node in nodes.values_mut() {
            match node.state {
                NodeState::Joining if !self.waiting.contains_key(&node.host_id) => {
                    node.state = NodeState::Normal;
                }
                NodeState::Leaving => {
                    node.state = NodeState::Left;
                    node.tokens.clear();
                }
                NodeState::Joining | NodeState::Normal | NodeState::Left => {}
            }
        }
        let positions = movement
            .into_iter()
            .flat_map(|movement| &movement.positions);
        for (host_id, position) in positions {
            if let Some(node) = nodes.get_mut(host_id) {
                node.rack.clone_from(&position.rack);
                node.tokens.clone_from(&position.tokens);
            }
        }
        nodes
    }

    /// Returns whether the node is in this datacenter and rack, or will be when the current movement completes.
    pub fn is_in_rack(
        &self,
        movement: Option<&Movement>,
        host_id: HostId,
        datacenter: &str,
        rack: &str,
    ) -> bool {
        let position = |movement: &Movement| Some(movement.positions.get(&host_id)?.rack == rack);
        let will_be_in_rack = movement.and_then(position);
        let node = self.get(&host_id);
        node.is_some_and(|node| {
            node.datacenter == datacenter && (node.rack == rack || will_be_in_rack == Some(true))
        })
    }
}

impl Topology<'_> {
    /// Returns whether the current movement changes the quorum policy or the `transactional_mode` of a table.
    pub fn has_policy_movement(&self, table: TableId) -> bool {
        self.movement
            .is_some_and(|movement| movement.consistency.contains_key(&table))
    }

    /// Returns whether requests for every token of the range are sent to `host`.
    fn asks(&self, host: HostId, access: Access, keyspace: &Keyspace, range: TokenRange) -> bool {
        self.placements
            .parts_of(range)
            .all(|part| self.replicas(keyspace, part.end()).asks(host, access))
    }

    /// The ranges of a keyspace that move.
    pub fn moving_ranges(&self, keyspace: &Keyspace) -> Vec<(TokenRange, ReplicaSet)> {
        let mut ranges = self.replica_ranges(keyspace);
        ranges.retain(|(_, replicas)| replicas.next.is_some());
        ranges
    }

    /// Returns the replica set of each moving range, once for each quorum policy among the tables of a keyspace.
    pub fn moving_sets(&self, keyspace: &Keyspace) -> Vec<ReplicaSet> {
        let ranges = self
            .tables_by_policy(keyspace)
            .into_iter()
            .flat_map(|table| self.ranges_of(table));
        ranges
            .map(|(_, set)| set)
            .filter(|set| set.next.is_some())
            .collect()
    }

    /// Returns the nodes that have work in the current step, counting only keyspaces that have tables.
    pub(crate) fn nodes_with_work(&self) -> BTreeSet<HostId> {
        let Some(movement) = self.movement else {
            return BTreeSet::new();
        };
        let keyspaces = self.keyspaces.values();
        let sets = keyspaces.flat_map(|keyspace| self.moving_sets(keyspace));
        let participants = sets.flat_map(|replicas| match movement.step {
            MovementStep::Copying => replicas.gaining().map(|one| one.host_id).collect(),
            MovementStep::Settling => Vec::from_iter(replicas.repair_coordinator()),
        });
        participants.collect()
    }
}
