//! What this node knows about the cluster: the metadata snapshot, the gossip state and the addresses of its peers.

use super::Identity;
use super::published::Published;
use arc_swap::Guard;
use quorate_cluster::{Metadata, Node as ClusterNode, NodeState, TableSchema};
use quorate_data::Mutation;
use quorate_gossip::{ApplicationState, EndpointState, Generation, Gossip, Verdict};
use quorate_internode::Destination;
use quorate_types::sync::lock;
use quorate_types::{Endpoint, Epoch, HostId, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

/// This node's view of the cluster.
pub(crate) struct ClusterView {
    identity: Identity,
    metadata: Published<Metadata>,
    gossip: Mutex<Gossip>,
    /// A cache of peer addresses, cleared whenever an address may have changed.
    routes: Published<BTreeMap<HostId, Arc<Destination>>>,
}

impl ClusterView {
    pub(super) fn new(identity: Identity, metadata: Metadata, gossip: Gossip) -> Self {
        Self {
            identity,
            metadata: Published::new(metadata),
            gossip: Mutex::new(gossip),
            routes: Published::new(BTreeMap::new()),
        }
    }

    pub(super) fn store_metadata(&self, metadata: Metadata) {
        self.metadata.shared().store(Arc::new(metadata));
    }

    pub(crate) const fn identity(&self) -> &Identity {
        &self.identity
    }

    #[inline]
    pub(crate) fn me(&self) -> HostId {
        self.identity.host_id
    }

    #[inline]
    pub(crate) fn current_metadata(&self) -> Arc<Metadata> {
        self.metadata.with(Arc::clone)
    }

    /// Runs `read` on the current metadata. See [`Published::with`].
    #[inline]
    pub(crate) fn with_metadata<R>(&self, read: impl FnOnce(&Metadata) -> R) -> R {
        self.metadata.with(|metadata| read(metadata))
    }

    /// Returns the tables with these names. An empty name matches every keyspace or table.
    pub(crate) fn tables(&self, keyspace: &str, table: &str) -> Vec<Arc<TableSchema>> {
        let metadata = self.current_metadata();
        let keyspaces = metadata
            .keyspaces
            .values()
            .filter(|candidate| keyspace.is_empty() || candidate.name == keyspace);
        keyspaces
            .flat_map(|keyspace| keyspace.tables.values())
            .filter(|candidate| table.is_empty() || candidate.name == table)
            .cloned()
            .collect()
    }

    /// Returns whether a node is [behind](quorate_cluster::CatchUp) on a table, and so must not serve it.
    #[inline]
    pub(crate) fn is_behind(&self, host: HostId, table: TableId) -> bool {
        self.with_metadata(|metadata| metadata.catch_up.is_behind(table, host))
    }

    #[inline]
    pub(crate) fn peek(&self) -> Guard<Arc<Metadata>> {
        self.metadata.shared().load()
    }

    #[inline]
    pub(crate) fn epoch(&self) -> Epoch {
        self.metadata.shared().load().epoch
    }

    #[inline]
    pub(crate) fn gossip(&self) -> MutexGuard<'_, Gossip> {
        lock(&self.gossip)
    }

    /// Runs `act` on the result of [`Self::route_to`], without changing its reference count.
    #[inline]
    pub(super) fn with_route_to<R>(
        &self,
        host: HostId,
        act: impl FnOnce(Option<&Destination>) -> R,
    ) -> R {
        self.routes.with(|routes| {
            let cached = routes.get(&host);
            let found = if cached.is_some() {
                None
            } else {
                self.route_to(host)
            };
            act(cached.or(found.as_ref()).map(AsRef::as_ref))
        })
    }

    /// Like [`Self::destination_of`], but cached, because every request needs it.
    #[inline]
    pub(super) fn route_to(&self, host: HostId) -> Option<Arc<Destination>> {
        if let Some(route) = self.routes.shared().load().get(&host) {
            return Some(Arc::clone(route));
        }
        let route = Arc::new(self.destination_of(host)?);
        self.routes.shared().rcu(|routes| {
            let mut routes = BTreeMap::clone(routes);
            if routes.is_empty() {
                // Adding the members one by one would copy the cache once for each.
                for node in self.current_metadata().present_nodes() {
                    if let Some(destination) = self.destination_of(node.host_id) {
                        routes.insert(node.host_id, Arc::new(destination));
                    }
                }
            }
            routes.insert(host, Arc::clone(&route));
            routes
        });
        Some(route)
    }

    /// Clears the address cache. A stale address that is inserted concurrently remains until the next gossip
    /// round.
    pub(crate) fn clear_routes(&self) {
        self.routes.shared().store(Arc::default());
    }

    /// Returns the destination of a cluster member, or `None` if its address is unknown.
    pub(crate) fn destination_of(&self, host: HostId) -> Option<Destination> {
        Some(Destination {
            host: Some(host),
            ..self.destination_at(self.address_of(host)?)
        })
    }

    /// Returns a destination for messages that any node at `address` may answer.
    pub(crate) fn destination_at(&self, address: Endpoint) -> Destination {
        Destination {
            address,
            host: None,
            cluster: self.metadata.shared().load().cluster_id,
        }
    }

    /// Returns the address that a node has gossiped, or else its address in the metadata.
    pub(crate) fn address_of(&self, host: HostId) -> Option<Endpoint> {
        if host == self.me() {
            return Some(self.identity.internode.clone());
        }
        let gossiped = self
            .gossip()
            .endpoint(host)
            .and_then(EndpointState::internode_address);
        gossiped.or_else(|| {
            self.metadata
                .shared()
                .load()
                .nodes
                .get(&host)
                .map(|node| node.internode.clone())
        })
    }

    /// Formats a node's host id and address for log messages.
    pub(crate) fn named(&self, host: HostId) -> String {
        match self.address_of(host) {
            Some(address) => format!("{host} at {address}"),
            None => host.to_string(),
        }
    }

    /// Formats the host ids and addresses of several nodes.
    pub(crate) fn list_nodes(&self, hosts: &[HostId]) -> String {
        let names: Vec<String> = hosts.iter().map(|host| self.named(*host)).collect();
        names.join(" and ")
    }

    /// Returns the generation in which gossip knows a node.
    pub(crate) fn generation_of(&self, host: HostId) -> Option<Generation> {
        Some(self.gossip().endpoint(host)?.generation)
    }

    /// Returns whether a node is not, or no longer, a member of the cluster.
    pub(crate) fn has_left(&self, host: HostId) -> bool {
        let metadata = self.current_metadata();
        let node = metadata.nodes.get(&host);
        node.is_none_or(|node| node.state == NodeState::Left)
    }

    /// Returns whether a mutation's partition has moved to other nodes. Its range may already have been deleted here,
    /// so a write whose plan is not checked would stay behind.
    pub(crate) fn has_moved_away(&self, mutation: &Mutation) -> bool {
        let replicas = self.peek().replicas_in(mutation.table, mutation.token());
        replicas.is_some_and(|set| set.all().all(|one| one.host_id != self.me()))
    }

    /// Returns a number that a node has gossiped about itself.
    pub(crate) fn gossiped_number(&self, host: HostId, what: ApplicationState) -> Option<u64> {
        let gossip = self.gossip();
        gossip.endpoint(host)?.value(what)?.parse().ok()
    }

    /// Returns the gossip state of every known node, starting with this one.
    pub(crate) fn gossip_states(&self) -> Vec<(HostId, EndpointState, Option<Verdict>)> {
        let gossip = self.gossip();
        let mine = gossip
            .endpoint(self.me())
            .cloned()
            .map(|state| (self.me(), state, None));
        let peers = gossip
            .peers()
            .map(|(host, state, verdict)| (host, state.clone(), Some(verdict)));
        mine.into_iter().chain(peers).collect()
    }

    pub(crate) fn as_cluster_node(&self) -> ClusterNode {
        let identity = self.identity();
        ClusterNode {
            host_id: identity.host_id,
            internode: identity.internode.clone(),
            client: identity.client.clone(),
            native: identity.native.clone(),
            datacenter: identity.datacenter.to_string(),
            rack: identity.rack.to_string(),
            state: NodeState::Normal,
            tokens: BTreeSet::new(),
            build: identity.build.clone(),
        }
    }
}
