//! Applies the log entries that start, advance, pause and abort range movements.

use super::first_names;
use crate::allocation::{NUM_TOKENS_MAX, allocate_tokens};
use crate::metadata::topology_of;
use crate::movement::Movement;
use crate::{
    Absences, Change, Keyspace, Keyspaces, LayoutEpochs, Level, Metadata, MovementChange,
    MovementStep, Node, NodePosition, NodeState, Nodes, Refused, ReplicaSet, ReplicationStrategy,
};
use quorate_types::{Epoch, HostId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

fn refused<T>(message: impl Into<String>) -> Result<T, Refused> {
    Err(Refused::Node(message.into()))
}

pub(super) fn no_replica_left(keyspace: &str) -> Refused {
    Refused::Node(format!(
        "data of keyspace {keyspace} would have no replica left"
    ))
}

impl Metadata {
    pub(super) fn change_movement(&mut self, change: &MovementChange) -> Result<Change, Refused> {
        match change {
            MovementChange::Start {
                leaving,
                dead,
                late,
            } => self.start(leaving, dead.clone(), late),
            MovementChange::Reposition { positions, planned } => {
                Movement::check_none(self.movement.as_ref())?;
                self.layout.check_planned(*planned)?;
                let positions = self.nodes.changed_positions(positions)?;
                if positions.is_empty() {
                    return Ok(Change::None);
                }
                self.move_ranges(Movement {
                    positions,
                    ..Movement::default()
                })?;
                Ok(Change::Nodes)
            }
            MovementChange::Report {
                movement,
                step,
                host,
            } => {
                let current = self.movement.as_mut();
                if !current.is_some_and(|current| current.report(*movement, *step, *host)) {
                    return Ok(Change::None);
                }
                self.advance_if_step_done()?;
                Ok(Change::Nodes)
            }
            MovementChange::Pause {
                movement,
                is_paused,
            } => {
                let current = self.movement.as_mut();
                Ok(current.map_or(Change::None, |current| current.pause(*movement, *is_paused)))
            }
            MovementChange::Abort { movement } => Ok(self.abort(*movement)),
            MovementChange::Postpone { movement } => self.postpone(*movement),
            MovementChange::StartQueued { change } => self.start_queued(change),
            MovementChange::CancelQueued { changes } => Ok(self.queue.cancel_queued(changes)),
            MovementChange::Excuse {
                movement,
                host,
                micros,
                after,
            } if self.absences.excused.keys().eq(after) => self.excuse(*movement, *host, *micros),
            MovementChange::Excuse { .. } => Ok(Change::None),
            MovementChange::HandedOver {
                host,
                through,
                planned,
            } => {
                let is_complete = !self
                    .absences
                    .has_missed_view(&self.keyspaces, *host, *planned);
                Ok(if is_complete && self.absences.remove(*host, *through) {
                    Change::Nodes
                } else {
                    Change::None
                })
            }
        }
    }

    /// Starts a movement in which the waiting nodes join, except those in `late`, and the nodes in `leaving` leave.
    pub(super) fn start(
        &mut self,
        leaving: &BTreeSet<HostId>,
        mut dead: BTreeSet<HostId>,
        late: &BTreeSet<HostId>,
    ) -> Result<Change, Refused> {
        Movement::check_none(self.movement.as_ref())?;
        let mut leaving = leaving.clone();
        let has_waived =
            self.absences
                .waive_handovers(self.epoch, &self.nodes, &mut leaving, &mut dead);
        if has_waived && leaving.is_empty() {
            return Ok(Change::Nodes);
        }
        let has_cancelled = self.nodes.cancel_joins(&mut leaving, &mut dead);
        if leaving.is_empty() && has_cancelled {
            // No other node is affected, so no movement is needed.
            return Ok(Change::Nodes);
        }
        self.nodes
            .begin_leaving(&self.keyspaces, &leaving, &dead, late)?;
        let has_joining = self
            .nodes
            .begin_joining(&self.cluster_name, late, &mut dead);
        if !has_joining && leaving.is_empty() {
            return Ok(Change::None);
        }
        self.move_ranges(Movement {
            dead,
            ..Movement::default()
        })?;
        Ok(Change::Nodes)
    }

    /// Starts a movement to the layout defined by the node states and `wanted`.
    pub(super) fn move_ranges(&mut self, wanted: Movement) -> Result<(), Refused> {
        self.set_movement(wanted);
        let with_tables = |keyspace: &&Arc<Keyspace>| !keyspace.tables.is_empty();
        for keyspace in self.keyspaces.values().filter(with_tables) {
            let moving = self.topology().moving_ranges(keyspace);
            let has_none = |set: &ReplicaSet| {
                let next = set.next.as_ref();
                !set.natural.is_empty() && next.is_some_and(|next| next.replicas.is_empty())
            };
            if moving.iter().any(|(_, set)| has_none(set)) {
                return Err(no_replica_left(&keyspace.name));
            }
        }
        self.assign_participants()
    }

    fn set_movement(&mut self, wanted: Movement) {
        self.movement = Some(Movement {
            id: self.epoch,
            ..wanted
        });
        self.layout.changed = self.epoch;
        self.layout.writes = self.epoch;
        // Dead nodes stop being metadata replicas.
        self.metadata_replicas
            .choose(&self.nodes, self.movement.as_ref());
        *self = self.clone().rebuilt();
    }

    /// Computes the nodes that have work in the current step, and advances if there are none.
    fn assign_participants(&mut self) -> Result<(), Refused> {
        let participants = self.topology().nodes_with_work();
        if let Some(movement) = &mut self.movement {
            movement.waits_for = participants;
        }
        self.advance_if_step_done()
    }

    fn advance_if_step_done(&mut self) -> Result<(), Refused> {
        let Some(movement) = &mut self.movement else {
            return Ok(());
        };
        if !movement.waits_for.is_empty() {
            return Ok(());
        }
        self.layout.changed = self.epoch;
        match movement.step {
            MovementStep::Copying => {
                movement.step = MovementStep::Settling;
                self.layout.reads = self.epoch;
                *self = self.clone().rebuilt();
                self.assign_participants()
            }
            MovementStep::Settling => self.finish(),
        }
    }

    /// Ends the movement. It is refused while an excused node would have no majority to catch up from.
    fn finish(&mut self) -> Result<(), Refused> {
        let (absences, behind) = self.participants().absences_at_end();
        self.absences = absences;
        self.nodes = self.nodes.pending_nodes(self.movement.as_ref());
        let Some(movement) = self.movement.take() else {
            return Ok(());
        };
        if !movement.replication.is_empty() {
            self.schema_epoch = self.epoch;
        }
        let mut repeats = false;
        for (table, consistency) in &movement.consistency {
            let Some(mode) = self.transactions.pending_mode(*table) else {
                self.keyspaces
                    .install_consistency(self.epoch, *table, consistency);
                self.schema_epoch = self.epoch;
                continue;
            };
            if let Some(was_first) = self.keyspaces.install_mode(self.epoch, *table, mode) {
                self.schema_epoch = self.epoch;
                if was_first {
                    repeats = true;
                } else {
                    self.transactions.enabling.remove(table);
                }
            }
        }
        for (name, replication) in movement.replication {
            if let Some(keyspace) = self.keyspaces.get_mut(&name) {
                Arc::make_mut(keyspace).replication = replication;
            }
        }
        self.metadata_replicas
            .choose(&self.nodes, self.movement.as_ref());
        if !behind.is_empty() {
            *self = self.clone().rebuilt();
        }
        for ((table, reason), hosts) in &behind {
            self.catch_up
                .leave_behind(topology_of!(self), *table, hosts, *reason)?;
        }
        if repeats {
            // The excused nodes remain so.
            self.set_movement(Movement {
                consistency: movement.consistency,
                is_paused: movement.is_paused,
                ..Movement::default()
            });
            self.assign_participants()?;
        }
        Ok(())
    }

    /// Lets a movement go on without `host`. Ignores duplicates and entries for another movement.
    fn excuse(&mut self, id: Epoch, host: HostId, micros: i64) -> Result<Change, Refused> {
        self.level
            .require_level(Level::ABSENCES, "A range movement without a node")?;
        let is_current = self
            .movement
            .as_ref()
            .is_some_and(|movement| movement.id == id);
        if !is_current || self.absences.is_excused(host) {
            return Ok(Change::None);
        }
        if !self.participants().can_excuse(host, &|_| true) {
            return refused(format!(
                "range movement {id} cannot go on without node {host}"
            ));
        }
        self.absences.excused.insert(host, micros);
        // Another node takes over its part of the repair.
        if let Some(movement) = &mut self.movement
            && movement.step == MovementStep::Copying
        {
            movement.waits_for.remove(&host);
        }
        self.advance_if_step_done()?;
        Ok(Change::Nodes)
    }

    /// Restores the previous layout (**MV1**). Nodes that were joining are marked as left.
    pub(super) fn abort(&mut self, id: Epoch) -> Change {
        if self
            .movement
            .take_if(|movement| movement.id == id)
            .is_none()
        {
            return Change::None;
        }
        self.nodes.undo_movement();
        self.layout.changed = self.epoch;
        self.layout.aborted = id;
        self.metadata_replicas
            .choose(&self.nodes, self.movement.as_ref());
        Change::Nodes
    }
}

impl Movement {
    /// Refuses a change that cannot be made while there is a `current` movement.
    pub(crate) fn check_none(current: Option<&Self>) -> Result<(), Refused> {
        match current {
            None => Ok(()),
            Some(movement) => refused(format!(
                "a range movement is already in progress (movement {}, {}); wait for it to finish, or run `quorate admin movement abort`",
                movement.id,
                movement.step.name()
            )),
        }
    }

    /// Records that `host` has finished a step. Returns false for duplicates and reports for another movement or step.
    fn report(&mut self, id: Epoch, step: MovementStep, host: HostId) -> bool {
        (self.id, self.step) == (id, step) && self.waits_for.remove(&host)
    }

    fn pause(&mut self, id: Epoch, is_paused: bool) -> Change {
        if self.id != id || self.is_paused == is_paused {
            return Change::None;
        }
        self.is_paused = is_paused;
        Change::Nodes
    }
}

impl Absences {
    /// Gives up the handovers of the dead nodes that have already left, and takes those nodes out of both sets. Returns
    /// whether there were any.
    fn waive_handovers(
        &mut self,
        epoch: Epoch,
        nodes: &Nodes,
        leaving: &mut BTreeSet<HostId>,
        dead: &mut BTreeSet<HostId>,
    ) -> bool {
        let count = dead.len();
        dead.retain(|host| {
            let node = nodes.get(host);
            let is_waived =
                node.is_some_and(|node| node.state == NodeState::Left) && self.remove(*host, epoch);
            if is_waived {
                leaving.remove(host);
            }
            !is_waived
        });
        dead.len() < count
    }
}

impl Nodes {
    /// Marks the nodes in `leaving` that still wait to join as left, because they have no ranges to hand over, and
    /// takes them out of both sets. Returns whether there were any.
    fn cancel_joins(
        &mut self,
        leaving: &mut BTreeSet<HostId>,
        dead: &mut BTreeSet<HostId>,
    ) -> bool {
        let cancelled_joins =
            leaving.extract_if(.., |host_id| self.waiting.remove(host_id).is_some());
        let cancelled_joins: Vec<HostId> = cancelled_joins.collect();
        for host_id in &cancelled_joins {
            if let Some(node) = self.get_mut(host_id) {
                node.state = NodeState::Left;
            }
            dead.remove(host_id);
        }
        !cancelled_joins.is_empty()
    }

    /// Marks nodes as leaving, and checks that the cluster can do without them.
    fn begin_leaving(
        &mut self,
        keyspaces: &Keyspaces,
        leaving: &BTreeSet<HostId>,
        dead: &BTreeSet<HostId>,
        late: &BTreeSet<HostId>,
    ) -> Result<(), Refused> {
        for host_id in leaving {
            match self.get_mut(host_id) {
                Some(node) if node.state == NodeState::Normal => node.state = NodeState::Leaving,
                Some(node) if node.state == NodeState::Left => {
                    return refused(format!("node {host_id} has already left the cluster"));
                }
                Some(node) => return refused(format!("node {host_id} is {}", node.state)),
                None => return refused(format!("node {host_id} is not in this cluster")),
            }
        }
        if !leaving.is_subset(dead) {
            self.check_enough_nodes_remain(keyspaces, late)?;
        }
        if let Some(host_id) = dead.difference(leaving).next() {
            return refused(format!(
                "node {host_id} cannot be declared dead unless it is also being removed"
            ));
        }
        let mut nodes = self.values();
        if !nodes.any(|node| node.state == NodeState::Normal) {
            return refused("cannot remove the last node of the cluster");
        }
        Ok(())
    }

    /// Gives the waiting nodes their tokens, except those in `late`, and adds the nodes that they replace to `dead`.
    /// Returns whether any node joins.
    fn begin_joining(
        &mut self,
        cluster_name: &str,
        late: &BTreeSet<HostId>,
        dead: &mut BTreeSet<HostId>,
    ) -> bool {
        let is_available = |host_id: &HostId, _: &mut _| !late.contains(host_id);
        let waiting: BTreeMap<_, _> = self.waiting.extract_if(.., is_available).collect();
        let has_joining = !waiting.is_empty();
        for (host_id, wanted) in waiting {
            let Some(node) = self.get(&host_id).cloned() else {
                continue;
            };
            let mut tokens = node.tokens.clone();
            let replaced = wanted.replaces.and_then(|dead| self.get_mut(&dead));
            // The replaced node may have been removed in the meantime.
            if let Some(replaced) = replaced.filter(|replaced| replaced.state.owns_ranges()) {
                replaced.state = NodeState::Leaving;
                tokens.clone_from(&replaced.tokens);
                dead.insert(replaced.host_id);
            } else if tokens.is_empty() {
                tokens = allocate_tokens(self, cluster_name, &node, wanted.num_tokens);
            }
            if let Some(node) = self.get_mut(&host_id) {
                node.tokens = tokens;
            }
        }
        has_joining
    }

    /// Checks new racks and tokens for existing nodes, and returns those that differ from the current ones.
    fn changed_positions(
        &self,
        positions: &BTreeMap<HostId, NodePosition>,
    ) -> Result<BTreeMap<HostId, NodePosition>, Refused> {
        let mut positions = positions.clone();
        for (host_id, position) in &positions {
            match self.get(host_id) {
                Some(node) if node.state == NodeState::Normal => {}
                Some(node) => return refused(format!("node {host_id} is {}", node.state)),
                None => return refused(format!("node {host_id} is not in this cluster")),
            }
            if position.rack.is_empty() {
                return refused(format!("node {host_id} needs a rack"));
            }
            if !(1..=NUM_TOKENS_MAX as usize).contains(&position.tokens.len()) {
                return refused(format!(
                    "node {host_id} needs between 1 and {NUM_TOKENS_MAX} tokens"
                ));
            }
        }
        let mut owned = BTreeSet::new();
        for node in self.present_nodes() {
            let position = positions.get(&node.host_id);
            let tokens = position.map_or(&node.tokens, |position| &position.tokens);
            if let Some(token) = tokens.iter().find(|token| !owned.insert(**token)) {
                return refused(format!("token {token} would have two owners"));
            }
        }
        positions.retain(|host_id, position| {
            let node = self.get(host_id);
            node.is_some_and(|node| {
                (&node.rack, &node.tokens) != (&position.rack, &position.tokens)
            })
        });
        Ok(positions)
    }

    fn undo_movement(&mut self) {
        for node in self.by_id.values_mut() {
            match node.state {
                NodeState::Joining if !self.waiting.contains_key(&node.host_id) => {
                    node.state = NodeState::Left;
                    node.tokens.clear();
                }
                NodeState::Leaving => node.state = NodeState::Normal,
                NodeState::Joining | NodeState::Normal | NodeState::Left => {}
            }
        }
    }

    /// Checks that enough nodes remain for the replication factor of every keyspace that has tables.
    fn check_enough_nodes_remain(
        &self,
        keyspaces: &Keyspaces,
        late: &BTreeSet<HostId>,
    ) -> Result<(), Refused> {
        let stays = |node: &&Node| match self.waiting.get(&node.host_id) {
            // A replacement node does not add to the node count.
            Some(waiting) => waiting.replaces.is_none() && !late.contains(&node.host_id),
            None => node.state == NodeState::Normal,
        };
        let staying = |datacenter: Option<&String>| {
            let nodes = self.values().filter(stays);
            let nodes = nodes.filter(|node| datacenter.is_none_or(|name| *name == node.datacenter));
            u32::try_from(nodes.count()).unwrap_or(u32::MAX)
        };
        for keyspace in keyspaces.values() {
            let Some(tables) = first_names(keyspace.tables.values()) else {
                continue;
            };
            let short = match &keyspace.replication {
                ReplicationStrategy::Simple { factor } => {
                    (staying(None) < *factor).then(|| (staying(None), *factor, String::new()))
                }
                ReplicationStrategy::NetworkTopology { factors } => {
                    factors.iter().find_map(|(name, factor)| {
                        let left = staying(Some(name));
                        (left < *factor).then(|| (left, *factor, format!(" in datacenter {name}")))
                    })
                }
                ReplicationStrategy::Local => None,
            };
            if let Some((left, factor, location)) = short {
                return refused(format!(
                    "only {left} nodes would remain{location}, but keyspace {} ({tables}) has \
                     replication factor {factor}: add a node first, or lower the replication \
                     factor",
                    keyspace.name
                ));
            }
        }
        Ok(())
    }
}

impl LayoutEpochs {
    /// Rejects a topology change that was planned before replica placement last changed.
    pub(crate) fn check_planned(&self, planned: Epoch) -> Result<(), Refused> {
        let changed = self.changed;
        if planned < changed {
            return refused(format!(
                "the plan is out of date: replica placement changed in epoch {changed}; run `quorate admin plan` again"
            ));
        }
        Ok(())
    }
}
