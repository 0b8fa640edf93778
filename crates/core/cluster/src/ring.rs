//! The token ring, and the replica sets that requests carry.

use crate::{Node, QuorumPolicy, ReplicationStrategy};
use quorate_types::{Endpoint, HostId, Token, TokenRange};
use std::sync::Arc;

/// A node as a replica of a token.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Replica {
    /// The node's ID.
    pub host_id: HostId,
    /// Its datacenter.
    pub datacenter: Arc<str>,
    /// Its rack.
    pub rack: Arc<str>,
    /// The node's internode address, as recorded in the metadata.
    pub address: Endpoint,
}

impl Replica {
    /// Returns whether the replica is in one of these datacenters. An empty list stands for all.
    pub fn is_in(&self, datacenters: &[String]) -> bool {
        datacenters.is_empty() || datacenters.iter().any(|name| **name == *self.datacenter)
    }
}

impl From<&Node> for Replica {
    fn from(node: &Node) -> Self {
        Self {
            host_id: node.host_id,
            datacenter: node.datacenter.as_str().into(),
            rack: node.rack.as_str().into(),
            address: node.internode.clone(),
        }
    }
}

/// The replicas of a token, in ring order. A clone updates one reference count, or two during a range movement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaSet {
    /// The current replicas; the first is the primary.
    pub natural: Arc<[Arc<Replica>]>,
    /// The pending replicas, while the token is moving.
    pub next: Option<Arc<PendingReplicas>>,
    /// The quorum policy of the table, or the default if the set was looked up for a keyspace.
    pub policy: QuorumPolicy,
}

/// The pending replicas of a moving token. Requests must satisfy their consistency level over these too.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingReplicas {
    /// The pending strategy, which determines the number of replicas that a level requires.
    pub strategy: ReplicationStrategy,
    /// The replicas after the movement.
    pub replicas: Arc<[Arc<Replica>]>,
    /// Whether reads contact the pending replicas; writes always do.
    pub is_settling: bool,
    /// The quorum policy after the movement.
    pub policy: QuorumPolicy,
}

impl ReplicaSet {
    /// Creates a set with no pending replicas.
    pub fn new(natural: Vec<Replica>) -> Self {
        Self {
            natural: natural.into_iter().map(Arc::new).collect(),
            next: None,
            policy: QuorumPolicy::default(),
        }
    }

    /// Returns a set with no replicas.
    pub fn empty() -> Self {
        Self::new(Vec::new())
    }

    /// Returns the current replicas, followed by the additional pending ones.
    #[inline]
    pub fn all(&self) -> impl Iterator<Item = &Arc<Replica>> {
        self.natural.iter().chain(self.gaining())
    }

    /// Returns whether `host_id` is a current replica.
    pub fn is_natural(&self, host_id: HostId) -> bool {
        self.natural
            .iter()
            .any(|replica| replica.host_id == host_id)
    }

    /// Returns whether `host_id` is a current or pending replica.
    pub fn contains(&self, host_id: HostId) -> bool {
        self.all().any(|replica| replica.host_id == host_id)
    }
}

/// The tokens of the nodes that own ranges, sorted.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TokenRing {
    entries: Arc<[(Token, HostId)]>,
}

impl TokenRing {
    /// Creates a sorted ring. For a duplicate token, which `apply` never admits, the lowest host ID wins.
    pub fn new(mut entries: Vec<(Token, HostId)>) -> Self {
        entries.sort_unstable();
        entries.dedup_by_key(|(token, _)| *token);
        Self {
            entries: entries.into(),
        }
    }

    /// Every token with its owner, in ring order.
    pub fn entries(&self) -> &[(Token, HostId)] {
        &self.entries
    }

    /// Returns the number of tokens.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether the ring has no tokens.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The index of the ring token that owns `token`: the first not before it, else the first.
    /// Zero on an empty ring.
    pub fn index_of(&self, token: Token) -> usize {
        let index = self.entries.partition_point(|(owned, _)| *owned < token);
        if index == self.entries.len() {
            0
        } else {
            index
        }
    }

    /// Returns the primary owner of `token`, which does not depend on the strategy.
    pub fn owner(&self, token: Token) -> Option<HostId> {
        self.entries
            .get(self.index_of(token))
            .map(|(_, host_id)| *host_id)
    }

    /// Returns the one of [`Self::ranges`] that contains `token`.
    pub(crate) fn range_at(&self, token: Token) -> TokenRange {
        let index = self.entries.partition_point(|(owned, _)| *owned < token);
        let (before, after) = self.entries.split_at(index);
        let start = before.last().map_or(i64::MIN, |(start, _)| start.value());
        let end = after.first().map_or(Token::MAX, |(end, _)| *end);
        TokenRange::new(start, end).expect("the range contains the token")
    }

    /// The whole ring in ranges that do not wrap, split at the ring's tokens, in order. The last
    /// one, after the last token, belongs to the owner of the first.
    pub fn ranges(&self) -> Vec<TokenRange> {
        let mut start = i64::MIN;
        let mut ranges = Vec::with_capacity(self.entries.len() + 1);
        for end in self
            .entries
            .iter()
            .map(|(token, _)| *token)
            .chain([Token::MAX])
        {
            ranges.extend(TokenRange::new(start, end));
            start = end.value();
        }
        ranges
    }
}
