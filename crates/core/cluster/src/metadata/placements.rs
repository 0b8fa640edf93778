//! The ring and the replicas of each of its ranges, computed once for each change of the nodes or keyspaces.

use crate::placement::{Placement, RingMembers};
use crate::{
    Keyspace, Keyspaces, Movement, MovementStep, Node, Nodes, Replica, ReplicaSet,
    ReplicationStrategy, TokenRing,
};
use quorate_types::{HostId, Token, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Lookup structures derived from the nodes and keyspaces (**MD1**).
#[derive(Debug, Default)]
pub struct Placements {
    ring: TokenRing,
    /// The nodes on the ring, with their datacenters and racks.
    members: Vec<Arc<Replica>>,
    by_strategy: BTreeMap<ReplicationStrategy, Arc<Placement>>,
    /// Keyspaces in which each row has at most one replica.
    single: BTreeSet<String>,
    moving: Option<MovementPlacements>,
}

/// The current and pending replicas during a range movement.
#[derive(Debug)]
struct MovementPlacements {
    /// The tokens of the current and pending rings. Replicas are constant between two adjacent tokens.
    bounds: TokenRing,
    /// By keyspace.
    placements: BTreeMap<String, Arc<Placement>>,
}

/// Returns the ring of the nodes that own ranges.
fn ring_of(nodes: &BTreeMap<HostId, Node>) -> TokenRing {
    let nodes = nodes.values().filter(|node| node.state.owns_ranges());
    let entries = nodes.flat_map(|node| node.tokens.iter().map(|token| (*token, node.host_id)));
    TokenRing::new(entries.collect())
}

impl Placements {
    /// Returns the placements for these parts. It reuses those of `self` if the ring is the same.
    pub(super) fn updated(
        &self,
        nodes: &Nodes,
        keyspaces: &Keyspaces,
        movement: Option<&Movement>,
    ) -> Self {
        let ring = ring_of(nodes);
        let members = RingMembers::new(nodes, &ring);
        let same_ring = self.ring == ring && self.members == members.replicas;
        let mut placements = BTreeMap::new();
        for keyspace in keyspaces.values() {
            let strategy = &keyspace.replication;
            if placements.contains_key(strategy) {
                continue;
            }
            let known = self.by_strategy.get(strategy).filter(|_| same_ring);
            let placement = known
                .cloned()
                .unwrap_or_else(|| Arc::new(Placement::new(strategy, &members)));
            placements.insert(strategy.clone(), placement);
        }
        let is_single = |keyspace: &&Arc<Keyspace>| {
            let placement = placements.get(&keyspace.replication);
            placement.is_some_and(|placement| placement.replica_count_max() <= 1)
        };
        let single = keyspaces.values().filter(is_single);
        let single = single.map(|keyspace| keyspace.name.clone()).collect();
        let moving = movement.map(|movement| {
            MovementPlacements::new(nodes, keyspaces, movement, &ring, &placements)
        });
        Self {
            ring,
            members: members.replicas,
            by_strategy: placements,
            single,
            moving,
        }
    }

    /// The ring of the nodes that own ranges.
    pub fn ring(&self) -> &TokenRing {
        &self.ring
    }

    /// Returns the replicas of `token` in `keyspace`. For a known keyspace, this costs a binary search and
    /// up to two reference count updates; otherwise the replicas may have to be computed. Requests are planned
    /// with [`Topology::table_replicas`](crate::Topology::table_replicas), which adds the quorum policy.
    #[inline]
    pub(crate) fn replicas(&self, nodes: &Nodes, keyspace: &Keyspace, token: Token) -> ReplicaSet {
        if let Some(moving) = &self.moving
            && let Some(placement) = moving.placements.get(&keyspace.name)
        {
            let set = placement.at(moving.bounds.index_of(token));
            return set.cloned().unwrap_or_else(ReplicaSet::empty);
        }
        let index = self.ring.index_of(token);
        match self.by_strategy.get(&keyspace.replication) {
            Some(placement) => placement
                .at(index)
                .cloned()
                .unwrap_or_else(ReplicaSet::empty),
            None => self.replicas_by_strategy(nodes, &keyspace.replication, token),
        }
    }

    /// Returns whether each row of the keyspace has at most one replica. False for an unknown keyspace.
    pub(crate) fn has_single_replicas(&self, keyspace: &str) -> bool {
        self.single.contains(keyspace)
    }

    /// Computes the replicas of `token` under `strategy` by walking the ring.
    pub fn replicas_by_strategy(
        &self,
        nodes: &Nodes,
        strategy: &ReplicationStrategy,
        token: Token,
    ) -> ReplicaSet {
        self.replica_lookup(nodes, strategy)(token)
    }

    /// Like [`Self::replicas_by_strategy`] for many tokens. It numbers the members of the ring only once.
    pub fn replica_lookup(
        &self,
        nodes: &Nodes,
        strategy: &ReplicationStrategy,
    ) -> impl Fn(Token) -> ReplicaSet {
        let ring = &self.ring;
        let members = RingMembers::new(nodes, ring);
        move |token| members.replica_set(strategy, ring.index_of(token))
    }

    /// Returns the tokens at which the current or pending replicas can change.
    fn bounds(&self) -> &TokenRing {
        let moving = self.moving.as_ref();
        moving.map_or(&self.ring, |moving| &moving.bounds)
    }

    /// The whole ring in ranges that do not wrap, in order, each with the same replicas throughout.
    pub fn ranges(&self) -> Vec<TokenRange> {
        self.bounds().ranges()
    }

    /// Returns the one of [`Self::ranges`] that contains `token`, by a binary search.
    pub fn range_at(&self, token: Token) -> TokenRange {
        self.bounds().range_at(token)
    }

    /// Returns the parts into which [`Self::ranges`] divide `range`, in order. Each costs a binary search.
    pub fn parts_of(&self, range: TokenRange) -> impl Iterator<Item = TokenRange> {
        let after = move |start: i64| {
            self.range_at(Token::new(start.checked_add(1)?))
                .intersection(TokenRange::new(start, range.end())?)
        };
        std::iter::successors(after(range.start()), move |part| after(part.end().value()))
    }
}

impl MovementPlacements {
    fn new(
        nodes: &Nodes,
        keyspaces: &Keyspaces,
        movement: &Movement,
        ring: &TokenRing,
        placements: &BTreeMap<ReplicationStrategy, Arc<Placement>>,
    ) -> Self {
        let next_nodes = nodes.pending_nodes(Some(movement));
        let next_ring = ring_of(&next_nodes);
        let next_members = RingMembers::new(&next_nodes, &next_ring);
        let tokens = ring.entries().iter().chain(next_ring.entries());
        let bounds = TokenRing::new(tokens.copied().collect());
        let is_settling = movement.step == MovementStep::Settling;
        let mut shared = BTreeMap::new();
        let of_keyspace = |keyspace: &Arc<Keyspace>| {
            let strategy = &keyspace.replication;
            let next_strategy = movement.replication.get(&keyspace.name);
            let next_strategy = next_strategy.unwrap_or(strategy);
            let now = placements.get(strategy)?;
            let placement = shared
                .entry((strategy.clone(), next_strategy.clone()))
                .or_insert_with(|| {
                    let next = Placement::new(next_strategy, &next_members);
                    let now = (ring, &**now, strategy);
                    let next = (&next_ring, &next, next_strategy);
                    Arc::new(Placement::moving(&bounds, now, next, is_settling))
                });
            Some((keyspace.name.clone(), Arc::clone(placement)))
        };
        Self {
            placements: keyspaces.values().filter_map(of_keyspace).collect(),
            bounds,
        }
    }
}
