//! Applies the log entries that create the cluster, add nodes and update node attributes.

use crate::allocation::{NUM_TOKENS_MAX, allocate_tokens};
use crate::{Change, Level, Metadata, Movement, Node, NodeState, Nodes, PendingJoin, Refused};
use quorate_types::{ClusterId, Endpoint, Epoch, HostId};
use std::collections::BTreeSet;

/// The attributes that a node reports after a restart.
pub(super) struct NodeUpdate<'a> {
    pub(super) internode: &'a Endpoint,
    pub(super) client: &'a Endpoint,
    pub(super) native: &'a Option<Endpoint>,
    pub(super) datacenter: &'a str,
    pub(super) rack: &'a str,
    pub(super) build: &'a str,
}

fn refused<T>(message: impl Into<String>) -> Result<T, Refused> {
    Err(Refused::Node(message.into()))
}

impl Metadata {
    pub(super) fn initialize(
        &mut self,
        cluster_id: ClusterId,
        cluster_name: &str,
        first: &Node,
        num_tokens: u32,
    ) -> Result<Change, Refused> {
        if self.epoch != Epoch::NONE.next() {
            if self.cluster_id == cluster_id && self.nodes.already_has(first) {
                return Ok(Change::None);
            }
            return refused(format!(
                "cluster '{}' exists already; this node must join it instead of creating it",
                self.cluster_name
            ));
        }
        if cluster_name.is_empty() || cluster_id == ClusterId::NONE {
            return refused("a cluster needs a name and an id");
        }
        if !self.cluster_name.is_empty() && self.cluster_name != cluster_name {
            return refused(format!(
                "this node is configured for cluster '{}', not for '{cluster_name}'",
                self.cluster_name
            ));
        }
        self.nodes.check_new(self.level, first, num_tokens)?;
        self.cluster_id = cluster_id;
        self.level = Level::of_build(&first.build);
        cluster_name.clone_into(&mut self.cluster_name);
        self.nodes.add_normal(cluster_name, first, num_tokens);
        self.metadata_replicas
            .choose(&self.nodes, self.movement.as_ref());
        Ok(Change::Nodes)
    }

    /// Adds a node. It joins at once if there are no tables, and otherwise with the next movement.
    pub(super) fn join(
        &mut self,
        node: &Node,
        num_tokens: u32,
        replaces: Option<HostId>,
    ) -> Result<Change, Refused> {
        if !self
            .nodes
            .add_waiting(self.level, node, num_tokens, replaces)?
        {
            return Ok(Change::None);
        }
        let mut keyspaces = self.keyspaces.values();
        if self.movement.is_none() && keyspaces.all(|keyspace| keyspace.tables.is_empty()) {
            self.start(&BTreeSet::new(), BTreeSet::new(), &BTreeSet::new())?;
        }
        Ok(Change::Nodes)
    }
}

impl Nodes {
    /// Whether `node` is here with the same attributes: then a retried entry changes nothing.
    fn already_has(&self, node: &Node) -> bool {
        self.get(&node.host_id).is_some_and(|known| {
            let retried = Node {
                state: known.state,
                tokens: if node.tokens.is_empty() {
                    known.tokens.clone()
                } else {
                    node.tokens.clone()
                },
                ..node.clone()
            };
            known.state != NodeState::Left && *known == retried
        })
    }

    /// Rejects a new host ID at a member's address, as happens when a node restarts after losing its disk.
    fn check_address_is_free(&self, node: &Node) -> Result<(), Refused> {
        match self
            .present_nodes()
            .find(|known| known.internode == node.internode)
        {
            Some(known) if known.state == NodeState::Joining => refused(format!(
                "the address {} belongs to node {}, which has not finished joining: remove that node first with `quorate admin remove {}`",
                node.internode, known.host_id, known.host_id
            )),
            Some(known) => refused(format!(
                "the address {} belongs to node {}, but this is node {}: start it with the data \
                 directory of that node or, if that is lost, with --replace {}",
                node.internode, known.host_id, node.host_id, known.host_id
            )),
            None => Ok(()),
        }
    }

    pub(super) fn check_new(
        &self,
        level: Level,
        node: &Node,
        num_tokens: u32,
    ) -> Result<(), Refused> {
        level.check_build(&node.build)?;
        if node.datacenter.is_empty() || node.rack.is_empty() {
            return refused(format!(
                "node {} needs a datacenter and a rack",
                node.host_id
            ));
        }
        for known in self.present_nodes() {
            if let Some(token) = node.tokens.intersection(&known.tokens).next() {
                return refused(format!("token {token} belongs to node {}", known.host_id));
            }
        }
        if node.tokens.is_empty() && !(1..=NUM_TOKENS_MAX).contains(&num_tokens) {
            return refused(format!(
                "num_tokens must be between 1 and {NUM_TOKENS_MAX}, not {num_tokens}"
            ));
        }
        Ok(())
    }

    /// Adds a node that owns its ranges at once.
    pub(super) fn add_normal(&mut self, cluster_name: &str, node: &Node, num_tokens: u32) {
        let mut added = node.clone();
        added.state = NodeState::Normal;
        if added.tokens.is_empty() {
            added.tokens = allocate_tokens(self, cluster_name, node, num_tokens);
        }
        self.insert(added.host_id, added);
    }

    /// Adds a node that waits for a movement. Returns false if a retried entry has added it before.
    fn add_waiting(
        &mut self,
        level: Level,
        node: &Node,
        num_tokens: u32,
        replaces: Option<HostId>,
    ) -> Result<bool, Refused> {
        if self.is_empty() {
            return refused("there is no cluster to join yet; the first node must create it");
        }
        if self.already_has(node) {
            return Ok(false);
        }
        if let Some(known) = self.get(&node.host_id) {
            return refused(match known.state {
                NodeState::Left => format!(
                    "node {} left this cluster; to join again, start it with an empty data directory, which gives it a new host id",
                    node.host_id
                ),
                NodeState::Joining | NodeState::Normal | NodeState::Leaving => format!(
                    "node {} is already a member of this cluster with different attributes and cannot join again",
                    node.host_id
                ),
            });
        }
        let num_tokens = if let Some(dead) = replaces {
            self.check_can_be_replaced(dead, node)?
        } else {
            self.check_address_is_free(node)?;
            num_tokens
        };
        self.check_new(level, node, num_tokens)?;
        let joined = Node {
            state: NodeState::Joining,
            ..node.clone()
        };
        self.insert(joined.host_id, joined);
        let waiting = PendingJoin {
            num_tokens,
            replaces,
        };
        self.waiting.insert(node.host_id, waiting);
        Ok(true)
    }

    /// Checks that `node` can take over the tokens of `dead`, which requires the same datacenter and rack. Returns
    /// the number of tokens.
    fn check_can_be_replaced(&self, dead: HostId, node: &Node) -> Result<u32, Refused> {
        let Some(known) = self.get(&dead) else {
            return refused(format!("node {dead} is not in this cluster"));
        };
        if known.state != NodeState::Normal {
            return refused(format!("node {dead} is {}", known.state));
        }
        let mut replaced = self.waiting.values().filter_map(|waiting| waiting.replaces);
        if replaced.any(|other| other == dead) {
            return refused(format!("node {dead} is being replaced already"));
        }
        if (&known.datacenter, &known.rack) != (&node.datacenter, &node.rack) {
            return refused(format!(
                "node {dead} is in datacenter '{}', rack '{}'; its replacement must be in the same datacenter and rack",
                known.datacenter, known.rack
            ));
        }
        Ok(u32::try_from(known.tokens.len()).unwrap_or(u32::MAX))
    }

    pub(super) fn update_node(
        &mut self,
        level: Level,
        movement: Option<&Movement>,
        host_id: HostId,
        update: &NodeUpdate<'_>,
    ) -> Result<Change, Refused> {
        level.check_build(update.build)?;
        let is_in_rack = self.is_in_rack(movement, host_id, update.datacenter, update.rack);
        let Some(node) = self.get_mut(&host_id) else {
            return refused(format!("node {host_id} is not in this cluster"));
        };
        if node.state == NodeState::Left {
            return refused(format!("node {host_id} left this cluster"));
        }
        if !is_in_rack {
            return refused(format!(
                "node {host_id} belongs to datacenter '{}', rack '{}'; it cannot become datacenter '{}', rack '{}', because its data would be in the wrong place",
                node.datacenter, node.rack, update.datacenter, update.rack
            ));
        }
        let before = node.clone();
        // Two nodes may claim one address for a while: when addresses are reassigned, one of the nodes restarts
        // first. The host ID, not the address, identifies the node that responds.
        node.internode.clone_from(update.internode);
        node.client.clone_from(update.client);
        node.native.clone_from(update.native);
        update.build.clone_into(&mut node.build);
        Ok(if *node == before {
            Change::None
        } else {
            Change::Nodes
        })
    }
}
