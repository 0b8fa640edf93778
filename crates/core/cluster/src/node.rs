//! A node as recorded in the metadata log: its identity, addresses, location and tokens. Liveness is tracked by
//! gossip.

use crate::map_part::impl_map_part;
use quorate_types::{Endpoint, HostId, Token};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// All nodes of a cluster, including those that have left.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Nodes {
    pub(crate) by_id: BTreeMap<HostId, Node>,
    /// The nodes that will join with the next movement.
    pub waiting: BTreeMap<HostId, PendingJoin>,
}

impl_map_part!(Nodes, HostId, Node, by_id);

impl Nodes {
    /// Returns all nodes that have not left, including those that are joining or leaving.
    pub fn present_nodes(&self) -> impl Iterator<Item = &Node> {
        self.values().filter(|node| node.state != NodeState::Left)
    }

    /// The datacenters of the present nodes.
    pub fn datacenters(&self) -> BTreeSet<String> {
        self.present_nodes()
            .map(|node| node.datacenter.clone())
            .collect()
    }
}

/// A node that is waiting to join with the next movement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingJoin {
    /// How many tokens it gets, unless it brings some.
    pub num_tokens: u32,
    /// The dead node whose tokens it gets.
    pub replaces: Option<HostId>,
}

/// The nodes that decide the next entry of the metadata log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MetadataReplicas(pub BTreeSet<HostId>);

impl std::ops::Deref for MetadataReplicas {
    type Target = BTreeSet<HostId>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl std::ops::DerefMut for MetadataReplicas {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

/// One node of the cluster. The host id is its identity; the addresses are attributes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// The node's permanent identity.
    pub host_id: HostId,
    /// Where other nodes reach it.
    pub internode: Endpoint,
    /// Where gRPC clients reach it.
    pub client: Endpoint,
    /// Where CQL drivers reach it, when it serves the native protocol.
    pub native: Option<Endpoint>,
    /// Its datacenter; fixed at the join.
    pub datacenter: String,
    /// Its rack within the datacenter.
    pub rack: String,
    /// The node's membership state.
    pub state: NodeState,
    /// The ends of the ranges it owns. In a node that is about to join, empty means "allocate".
    pub tokens: BTreeSet<Token>,
    /// The build it last started with.
    pub build: String,
}

/// The membership state of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum NodeState {
    /// Receives writes for its ranges but serves no reads yet.
    Joining,
    /// Owns its ranges.
    Normal,
    /// Owns its ranges until others have them.
    Leaving,
    /// Owns nothing any more; kept so that its host id is never used again.
    Left,
}

impl NodeState {
    /// Whether the node's tokens are on the ring that reads use.
    pub const fn owns_ranges(self) -> bool {
        match self {
            Self::Normal | Self::Leaving => true,
            Self::Joining | Self::Left => false,
        }
    }

    /// The word that operators see.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Joining => "Joining",
            Self::Normal => "Normal",
            Self::Leaving => "Leaving",
            Self::Left => "Left",
        }
    }
}

impl fmt::Display for NodeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
