//! The context layer: the state and helpers that all services of a node share.
//!
//! [`NodeContext`] holds the `World`, the settings, the current metadata snapshot and the gossip state. The submodules
//! add clocks, liveness, the fence, the table of requests in progress, replica lag, the sampled history, and calls
//! to peers.

pub(crate) mod clocks;
pub(crate) mod conditions;
pub(crate) mod config;
pub(crate) mod detach_on_drop;
mod disk_space;
mod evaluation;
pub(crate) mod events;
pub(crate) mod fence;
pub(crate) mod forks;
pub(crate) mod history;
pub(crate) mod in_progress;
pub(crate) mod jobs;
pub(crate) mod lag;
pub(crate) mod live_settings;
pub(crate) mod liveness;
pub(crate) mod losses;
pub(crate) mod peer_calls;
pub(crate) mod runs;
pub(crate) mod silence;
pub(crate) mod sources;
pub(crate) mod superseded_log;
pub(crate) mod tasks;
pub(crate) mod world;

use crate::metrics::Metrics;
use crate::{Liveness, NodeConfig, World};
use arc_swap::{ArcSwap, ArcSwapOption, Guard};
use clocks::PeerClocks;
use conditions::Conditions;
use fence::Fence;
use in_progress::Requests;
use quorate_cluster::{
    Keyspace, Metadata, Node as ClusterNode, NodeState, PeerHistories, TableSchema,
};
use quorate_coordinator::{HybridClock, LatencyTracker};
use quorate_data::Mutation;
use quorate_engine::{Engine, TableStats};
use quorate_gossip::{ApplicationState, EndpointState, Generation, Gossip, Verdict};
use quorate_internode::Destination;
use quorate_request::Memory;
use quorate_types::sync::lock;
use quorate_types::{Endpoint, Epoch, HostId, Monotonic, NowInSeconds, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

/// The reason for not serving until startup has a more specific one.
pub(crate) const STARTING: &str = "the node is starting";
/// The interval at which the reason for a wait is logged.
const WAIT_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The identity, addresses and location of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The host id, which never changes.
    pub host_id: HostId,
    /// The address for peers.
    pub internode: Endpoint,
    /// The address for gRPC clients.
    pub client: Endpoint,
    /// The address for native protocol clients, if that protocol is enabled.
    pub native: Option<Endpoint>,
    /// The name of the datacenter.
    pub datacenter: Arc<str>,
    /// The name of the rack.
    pub rack: Arc<str>,
    /// The version of the running build.
    pub build: String,
}

/// How often a paused range movement checks whether it was resumed.
const PAUSE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Is notified when a message shows that a peer has newer metadata than this node.
pub(crate) trait EpochListener: Send + Sync {
    /// Starts fetching the entries up to `epoch` from the peer.
    fn peer_is_ahead(self: Arc<Self>, peer: HostId, epoch: Epoch);
}

/// The state that all services share. A clone is another handle to the same state.
///
/// Every service dereferences to its context, so it calls these methods as its own.
#[derive(Clone)]
pub(crate) struct NodeContext<W: World>(Arc<Inner<W>>);

struct Inner<W: World> {
    world: W,
    identity: Identity,
    config: NodeConfig,
    live: live_settings::LiveSettings,
    leader_memory: Arc<Memory>,
    overflow_memory: Arc<Memory>,
    metadata: ArcSwap<Metadata>,
    gossip: Mutex<Gossip>,
    liveness: Liveness,
    silence: silence::Silence,
    critical_failure: jobs::CriticalFailure,
    /// The peers that have gossiped that their disk is full.
    full_peers: ArcSwap<Vec<HostId>>,
    conditions: Conditions,
    fence: Fence,
    clock: HybridClock,
    peer_clocks: PeerClocks,
    latencies: Mutex<LatencyTracker>,
    requests: Requests,
    lag: lag::Lag,
    runs: runs::Runs,
    peer_histories: Mutex<PeerHistories>,
    losses: losses::LossStore,
    history: history::History,
    superseded_log: superseded_log::SupersededLog,
    tasks: tasks::TaskRegistry,
    metrics: Metrics,
    /// A cache of peer addresses, cleared whenever an address may have changed.
    routes: ArcSwap<BTreeMap<HostId, Arc<Destination>>>,
    in_flight: AtomicUsize,
    serving: AtomicBool,
    has_served: AtomicBool,
    admits_operators: AtomicBool,
    /// The reason why a starting node does not serve clients yet, or `None` once it does.
    waits_for: ArcSwapOption<String>,
    /// Counts changes. This is not a `watch` channel, which wakes its receivers in random order and would
    /// make the simulator nondeterministic.
    changes: (AtomicU64, Notify),
    epoch_listener: OnceLock<Weak<dyn EpochListener>>,
}

impl<W: World> NodeContext<W> {
    pub(crate) fn new(
        world: W,
        identity: Identity,
        config: NodeConfig,
        metadata: Metadata,
        gossip: Gossip,
        fence: Fence,
    ) -> Self {
        Self(Arc::new(Inner {
            leader_memory: Memory::new(config.leader_memory_bytes),
            overflow_memory: Memory::new(config.overflow_memory_bytes),
            live: live_settings::LiveSettings::new(&config, &metadata),
            lag: lag::Lag::new(identity.host_id, fence.incarnation),
            runs: runs::Runs::default(),
            peer_clocks: PeerClocks::new(&world),
            peer_histories: Mutex::new(PeerHistories::new(identity.host_id, &metadata)),
            losses: losses::LossStore::load(&world, &metadata, identity.host_id),
            history: history::History::new(&world, identity.host_id),
            superseded_log: superseded_log::SupersededLog::default(),
            tasks: tasks::TaskRegistry::new(identity.host_id),
            world,
            identity,
            config,
            fence,
            metadata: ArcSwap::from_pointee(metadata),
            gossip: Mutex::new(gossip),
            liveness: Liveness::default(),
            silence: silence::Silence::default(),
            critical_failure: jobs::CriticalFailure::default(),
            full_peers: ArcSwap::default(),
            conditions: Conditions::default(),
            clock: HybridClock::new(),
            latencies: Mutex::new(LatencyTracker::new()),
            requests: Requests::default(),
            metrics: Metrics::default(),
            routes: ArcSwap::default(),
            in_flight: AtomicUsize::new(0),
            serving: AtomicBool::new(false),
            has_served: AtomicBool::new(false),
            admits_operators: AtomicBool::new(false),
            waits_for: ArcSwapOption::from_pointee(STARTING.to_owned()),
            changes: (AtomicU64::new(1), Notify::new()),
            epoch_listener: OnceLock::new(),
        }))
    }

    fn inner(&self) -> &Inner<W> {
        &self.0
    }

    /// Returns the clock for write timestamps.
    pub(crate) fn clock(&self) -> &HybridClock {
        &self.0.clock
    }

    /// Returns the number of client requests in progress.
    pub(crate) fn in_flight(&self) -> &AtomicUsize {
        &self.0.in_flight
    }

    /// Returns which peers are up.
    pub(crate) fn liveness(&self) -> &Liveness {
        &self.0.liveness
    }

    /// Returns the nodes that are up but have stopped answering.
    pub(crate) fn silence(&self) -> &silence::Silence {
        &self.0.silence
    }

    /// Returns the supervisor of background jobs.
    pub(crate) const fn jobs(&self) -> jobs::Jobs<'_, W> {
        jobs::Jobs(self)
    }

    /// Returns the offsets of the peers' clocks.
    pub(crate) fn peer_clocks(&self) -> &PeerClocks {
        &self.0.peer_clocks
    }

    /// Returns the runs and monotonic times that barrier replies have reported.
    pub(crate) fn runs(&self) -> &runs::Runs {
        &self.0.runs
    }

    /// Returns the reads and writes in progress.
    pub(crate) fn requests(&self) -> &Requests {
        &self.0.requests
    }

    /// Returns the reason why a starting node does not serve clients yet, or `None` once it does.
    pub(crate) fn waits_for(&self) -> &ArcSwapOption<String> {
        &self.0.waits_for
    }

    /// Admits admin commands during a step of startup that can take hours or need an operator.
    pub(crate) fn admit_operators(&self) {
        self.0.admits_operators.store(true, Ordering::Release);
    }

    pub(crate) fn admits_operators(&self) -> bool {
        self.0.admits_operators.load(Ordering::Acquire)
    }

    /// Makes `metadata` the current snapshot. Only the metadata service calls this.
    pub(crate) fn store_metadata(&self, metadata: Metadata) {
        self.update_lag_state(&metadata);
        self.live().update(self.config(), &metadata);
        self.0.metadata.store(Arc::new(metadata));
        self.lag().repair_due.notify_one();
    }

    /// Registers the receiver of newer epochs. It holds this context, so the reference is weak.
    pub(crate) fn set_epoch_listener(&self, listener: Weak<dyn EpochListener>) {
        self.0.epoch_listener.get_or_init(|| listener);
    }

    #[cold]
    fn report_newer_epoch(&self, peer: HostId, epoch: Epoch) {
        if let Some(listener) = self.0.epoch_listener.get().and_then(Weak::upgrade) {
            listener.peer_is_ahead(peer, epoch);
        }
    }

    /// Returns the node's environment.
    pub(crate) fn world(&self) -> &W {
        &self.0.world
    }

    /// Returns the storage engine.
    pub(crate) fn engine(&self) -> &W::Engine {
        self.0.world.engine()
    }

    /// Returns the node's identity.
    pub(crate) fn identity(&self) -> &Identity {
        &self.0.identity
    }

    /// Returns the node's settings.
    pub(crate) fn config(&self) -> &NodeConfig {
        &self.0.config
    }

    pub(crate) fn me(&self) -> HostId {
        self.0.identity.host_id
    }

    /// Returns the current metadata. The snapshot is immutable, so a request can use it throughout.
    pub(crate) fn current_metadata(&self) -> Arc<Metadata> {
        self.0.metadata.load_full()
    }

    /// Like [`Self::current_metadata`], but cheaper. The guard must be held only briefly.
    pub(crate) fn peek(&self) -> Guard<Arc<Metadata>> {
        self.0.metadata.load()
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.0.metadata.load().epoch
    }

    pub(crate) fn notify_change(&self) {
        self.0.changes.0.fetch_add(1, Ordering::SeqCst);
        self.0.changes.1.notify_waiters();
    }

    /// Returns the sequence number of the last change.
    pub(crate) fn last_change(&self) -> u64 {
        self.0.changes.0.load(Ordering::SeqCst)
    }

    /// Waits for a change after `seen`, and returns its sequence number.
    pub(crate) async fn change_after(&self, seen: u64) -> u64 {
        loop {
            // Create the future before checking, so that no notification is missed.
            let notified = self.0.changes.1.notified();
            let last = self.last_change();
            if last > seen {
                return last;
            }
            notified.await;
        }
    }

    pub(crate) fn gossip(&self) -> MutexGuard<'_, Gossip> {
        lock(&self.0.gossip)
    }

    pub(crate) fn latencies(&self) -> MutexGuard<'_, LatencyTracker> {
        lock(&self.0.latencies)
    }

    pub(crate) fn now(&self) -> Monotonic {
        self.0.world.monotonic()
    }

    pub(crate) fn unix_millis(&self) -> u64 {
        u64::try_from(self.unix_micros() / 1_000).unwrap_or(0)
    }

    /// Returns the time at which a request that starts now evaluates TTLs.
    pub(crate) fn now_in_seconds(&self) -> NowInSeconds {
        NowInSeconds(u32::try_from(self.unix_millis() / 1_000).unwrap_or(u32::MAX))
    }

    /// Returns whether requests should be sent to a node: it is reachable and not fenced.
    pub(crate) fn is_peer_up(&self, host: HostId) -> bool {
        self.liveness_check()(host)
    }

    /// Returns a predicate that is true for the nodes to which requests should be sent now.
    pub(crate) fn liveness_check(&self) -> impl Fn(HostId) -> bool {
        let now = self.now();
        move |host| {
            if host == self.me() {
                !self.0.fence.is_raised()
            } else {
                self.0.liveness.is_up(host, now)
            }
        }
    }

    /// Like [`Self::destination_of`], but cached, because every request needs it.
    fn route_to(&self, host: HostId) -> Option<Arc<Destination>> {
        if let Some(route) = self.0.routes.load().get(&host) {
            return Some(Arc::clone(route));
        }
        let route = Arc::new(self.destination_of(host)?);
        self.0.routes.rcu(|routes| {
            let mut routes = BTreeMap::clone(routes);
            routes.insert(host, Arc::clone(&route));
            routes
        });
        Some(route)
    }

    /// Clears the address cache. A stale address that is inserted concurrently remains until the next gossip
    /// message.
    pub(crate) fn clear_routes(&self) {
        self.0.routes.store(Arc::default());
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
            cluster: self.0.metadata.load().cluster_id,
        }
    }

    /// Returns the address that a node has gossiped, or else its address in the metadata.
    pub(crate) fn address_of(&self, host: HostId) -> Option<Endpoint> {
        if host == self.me() {
            return Some(self.0.identity.internode.clone());
        }
        let gossiped = self
            .gossip()
            .endpoint(host)
            .and_then(EndpointState::internode_address);
        gossiped.or_else(|| {
            self.0
                .metadata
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

    /// Returns whether the node accepts client requests.
    pub(crate) fn is_serving(&self) -> bool {
        self.0.serving.load(Ordering::Acquire)
    }

    /// Returns whether this node has served clients since it started.
    pub(crate) fn has_served(&self) -> bool {
        self.0.has_served.load(Ordering::Acquire)
    }

    pub(crate) fn set_serving(&self, serving: bool) {
        self.0.has_served.fetch_or(serving, Ordering::AcqRel);
        self.0.serving.store(serving, Ordering::Release);
        self.notify_change();
    }

    /// Returns the generation in which gossip knows a node.
    pub(crate) fn generation_of(&self, host: HostId) -> Option<Generation> {
        Some(self.gossip().endpoint(host)?.generation)
    }

    /// Runs `work` on its own task. Work that takes the metadata log's lock must do so. The lock is fair, so
    /// a future that holds or awaits it and is no longer polled would block the log for everyone. That
    /// happens to a round that was decided without this node, and to a stream whose peer does not read.
    pub(crate) async fn on_own_task<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (done, outcome) = oneshot::channel();
        self.world().spawn(async move {
            // The caller may have been dropped.
            let _ = done.send(work.await);
        });
        outcome.await.ok()
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.inner().metrics
    }

    pub(crate) async fn wait_while_paused(&self) {
        while is_paused(&self.current_metadata()) {
            self.world().sleep(PAUSE_POLL_INTERVAL).await;
        }
    }

    /// Returns whether a node is not, or no longer, a member of the cluster.
    pub(crate) fn has_left(&self, host: HostId) -> bool {
        let metadata = self.current_metadata();
        let node = metadata.nodes.get(&host);
        node.is_none_or(|node| node.state == NodeState::Left)
    }

    /// Returns the size in bytes of a keyspace's data on this node.
    pub(crate) fn bytes_of(&self, keyspace: &Keyspace) -> u64 {
        let tables = keyspace.tables.values();
        let bytes = tables.map(|table| {
            let stats = self.table_stats(table);
            stats.bytes_on_disk + stats.memtable_bytes
        });
        bytes.sum()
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

    /// Returns the local statistics of a table.
    pub(crate) fn table_stats(&self, table: &TableSchema) -> TableStats {
        self.engine().table_stats(table.id)
    }

    /// Stops accepting client requests. Requests in progress continue.
    pub(crate) fn stop_serving(&self) {
        self.set_serving(false);
    }

    /// Waits until all requests in progress are answered, or until `timeout` expires.
    pub(crate) async fn wait_for_requests(&self, timeout: Duration) {
        let ends = self.now().after(timeout);
        while self.inner().in_flight.load(Ordering::Relaxed) > 0 && self.now() < ends {
            self.world().sleep(Duration::from_millis(10)).await;
        }
    }

    /// Splits data read from a replica into mutations that fit into the commit log.
    pub(crate) fn split_mutation(&self, mutation: Mutation) -> Vec<Mutation> {
        mutation.pieces(self.config().mutation_bytes_max)
    }

    /// Returns whether this node is the first live replica of a range.
    pub(crate) fn is_first_live_replica(&self, table: &TableSchema, range: TokenRange) -> bool {
        let set = self.peek().replicas_in(table.id, range.end());
        let is_up = self.liveness_for(table.id);
        let mut replicas = set.iter().flat_map(|set| set.natural.iter());
        let first = replicas.find(|one| is_up(one.host_id));
        first.is_some_and(|first| first.host_id == self.me())
    }

    /// Logs the reason for a wait, at a limited rate, and stores it for clients of a node that is still
    /// starting.
    pub(crate) fn log_wait(&self, last_logged: &mut Option<Monotonic>, what: String) {
        let now = self.now();
        if last_logged.is_none_or(|last_logged| now.since(last_logged) >= WAIT_LOG_INTERVAL) {
            *last_logged = Some(now);
            tracing::warn!("{what}");
        }
        // A node that has served before answers operators regardless of what it waits for.
        let waits_for = &self.inner().waits_for;
        if waits_for.load().is_some() {
            waits_for.store(Some(Arc::new(what)));
        }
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

pub(crate) fn is_paused(metadata: &Metadata) -> bool {
    let movement = metadata.movement.as_ref();
    movement.is_some_and(|movement| movement.is_paused)
}
