//! A change of who replicates what: one at a time, in steps that the metadata log decides.
//!
//! ```text
//!   begins ──▶ Copying ──every node that gains ranges has copied them──▶ Settling ──all that moves was compared──▶ in effect
//!                 └─────────────────────────aborted────────────────────────┴─────────────────────────────────────▶ as it was
//! ```
//!
//! | step | a read satisfies its level over the replicas | a write |
//! |---|---|---|
//! | Copying | in effect | in effect, and to come |
//! | Settling | in effect, and to come | in effect, and to come |
//!
//! The layout to come is the ring without the nodes that leave, with those that join and with other places for some, and the
//! strategies that keyspaces get.
//!
//! # Invariants
//!
//! * **MV1** Until the last step is over, every acknowledged write satisfies its level over the replicas in effect: a movement can be
//!   aborted at any moment.
//! * **MV2** Whoever knows that a step has begun serves no request whose plan knew nothing of it.

use crate::Keyspace;
use crate::Metadata;
use crate::NextReplicas;
use crate::Node;
use crate::NodeState;
use crate::Replica;
use crate::ReplicaSet;
use crate::ReplicationStrategy;
use quorate_types::Epoch;
use quorate_types::HostId;
use quorate_types::TableId;
use quorate_types::Token;
use quorate_types::TokenRange;
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A movement under way.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Movement {
    /// The epoch of the entry that began it: no other movement has it.
    pub id: Epoch,
    /// How far it is.
    pub step: MovementStep,
    /// The keyspaces whose replication changes, with the one to come.
    pub replication: BTreeMap<String, ReplicationStrategy>,
    /// The nodes that stay and get other racks or tokens, with those.
    pub places: BTreeMap<HostId, Place>,
    /// Nodes that will never come back: what they alone had is lost.
    pub dead: BTreeSet<HostId>,
    /// The nodes that have something to do in this step and have not reported that it is done.
    pub waits_for: BTreeSet<HostId>,
    /// Nothing is copied or compared until an operator has it go on.
    pub is_paused: bool,
}

/// A step of a movement.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum MovementStep {
    /// Nodes that gain ranges copy them.
    #[default]
    Copying,
    /// All replicas of the ranges that move, in effect and to come, are compared.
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

/// Where a node stands in its datacenter, and what it owns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    /// Its rack.
    pub rack: String,
    /// The ends of the ranges it owns.
    pub tokens: BTreeSet<Token>,
}

/// A node that waits for the next movement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Waiting {
    /// How many tokens it gets, unless it brings some.
    pub num_tokens: u32,
    /// The dead node whose tokens it gets.
    pub replaces: Option<HostId>,
}

/// Since when the plans of requests name the right replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LayoutEpochs {
    /// The last time that it changed who is asked.
    pub changed: Epoch,
    /// When the last movement began: earlier plans of writes leave out replicas to come.
    pub writes: Epoch,
    /// When its ranges were settled: earlier plans of reads leave them out.
    pub reads: Epoch,
    /// The last movement that was taken back.
    pub aborted: Epoch,
}

/// What a request does to the rows of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// It reads them, or repairs what a read found.
    Read,
    /// It writes.
    Write,
}

impl ReplicaSet {
    /// Whether a request of this kind asks `host`.
    pub fn asks(&self, host: HostId, access: Access) -> bool {
        let is_settling = self.next.as_ref().is_some_and(|next| next.is_settling);
        match access {
            Access::Read if !is_settling => self.is_natural(host),
            Access::Read | Access::Write => self.contains(host),
        }
    }

    /// The replicas to come that have nothing yet.
    pub fn gaining(&self) -> impl Iterator<Item = &Arc<Replica>> {
        let next = self.next.iter().flat_map(|next| next.replicas.iter());
        next.filter(|replica| !self.is_natural(replica.host_id))
    }

    /// The replicas that will not be.
    pub fn losing(&self) -> impl Iterator<Item = &Arc<Replica>> {
        let stays = |next: &NextReplicas, host| next.replicas.iter().any(|one| one.host_id == host);
        let next = self.next.iter();
        next.flat_map(move |next| {
            let natural = self.natural.iter();
            natural.filter(move |replica| !stays(next, replica.host_id))
        })
    }

    /// The replica that sees to it that all are compared.
    pub fn settler(&self) -> Option<HostId> {
        let first = self.gaining().next();
        let next = self.next.as_ref()?;
        first.or(next.replicas.first()).map(|one| one.host_id)
    }
}

impl Metadata {
    /// Whether `host` must refuse what was planned under `epoch` for the rows of a table, since something has changed that
    /// makes the plan void (**MV2**).
    pub fn is_void(
        &self,
        host: HostId,
        access: Access,
        (table, epoch): (TableId, Epoch),
        range: impl FnOnce() -> TokenRange,
    ) -> bool {
        // The coordinator waits for the next epoch, and then plans the write again.
        if access == Access::Write && self.truncating.contains_key(&table) {
            return true;
        }
        if epoch >= self.epoch {
            return false;
        }
        let Some(table) = self.table_by_id(table) else {
            return false;
        };
        if epoch < table.truncated {
            return true;
        }
        if access == Access::Write && self.views_since(table.id, epoch).next().is_some() {
            return true; // VW2
        }
        let layout = &self.layout;
        let is_old = match access {
            _ if epoch >= layout.changed => return false,
            Access::Read => epoch < layout.reads,
            Access::Write => epoch < layout.writes,
        };
        let keyspace = self.keyspaces.get(&table.keyspace);
        is_old || !keyspace.is_some_and(|keyspace| self.asks(host, access, keyspace, range()))
    }

    /// Whether requests for any token of the range ask `host`.
    fn asks(&self, host: HostId, access: Access, keyspace: &Keyspace, range: TokenRange) -> bool {
        if range == TokenRange::only(range.end()) {
            return self.replicas(keyspace, range.end()).asks(host, access);
        }
        let pieces = self.replica_ranges(keyspace).into_iter();
        let mut pieces = pieces.filter(|(piece, _)| piece.intersection(range).is_some());
        pieces.all(|(_, replicas)| replicas.asks(host, access))
    }

    /// The nodes as they will be when the movement under way has ended.
    pub(crate) fn nodes_to_come(&self) -> BTreeMap<HostId, Node> {
        let mut nodes = self.nodes.clone();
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
        let places = self.movement.iter().flat_map(|movement| &movement.places);
        for (host_id, place) in places {
            if let Some(node) = nodes.get_mut(host_id) {
                node.rack.clone_from(&place.rack);
                node.tokens.clone_from(&place.tokens);
            }
        }
        nodes
    }

    /// Whether the node stands there, or will when the movement under way has ended.
    pub fn stands_in(&self, host_id: HostId, datacenter: &str, rack: &str) -> bool {
        let place = |movement: &Movement| Some(movement.places.get(&host_id)?.rack == rack);
        let will_stand = self.movement.as_ref().and_then(place);
        let node = self.nodes.get(&host_id);
        node.is_some_and(|node| {
            node.datacenter == datacenter && (node.rack == rack || will_stand == Some(true))
        })
    }

    /// The ranges of a keyspace that move.
    pub fn moving_ranges(&self, keyspace: &Keyspace) -> Vec<(TokenRange, ReplicaSet)> {
        let mut ranges = self.replica_ranges(keyspace);
        ranges.retain(|(_, replicas)| replicas.next.is_some());
        ranges
    }

    /// Who has something to do in the present step: for ranges that hold tables.
    pub(crate) fn movers(&self) -> BTreeSet<HostId> {
        let Some(movement) = &self.movement else {
            return BTreeSet::new();
        };
        let keyspaces = self.keyspaces.values();
        let ranges = keyspaces
            .filter(|keyspace| !keyspace.tables.is_empty())
            .flat_map(|keyspace| self.moving_ranges(keyspace));
        let movers = ranges.flat_map(|(_, replicas)| match movement.step {
            MovementStep::Copying => replicas.gaining().map(|one| one.host_id).collect(),
            MovementStep::Settling => Vec::from_iter(replicas.settler()),
        });
        movers.collect()
    }
}
