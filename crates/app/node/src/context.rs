//! One node: its outside, its view of the cluster, and what its services share.

pub(crate) mod clocks;
pub(crate) mod conditions;
pub(crate) mod config;
pub(crate) mod detach_on_drop;
mod disk_space;
pub(crate) mod fence;
pub(crate) mod in_progress;
pub(crate) mod liveness;
pub(crate) mod peer_calls;
pub(crate) mod sources;
pub(crate) mod world;

use crate::Liveness;
use crate::NodeConfig;
use crate::World;
use crate::metrics::Metrics;
use arc_swap::ArcSwap;
use arc_swap::ArcSwapOption;
use arc_swap::Guard;
use clocks::PeerClocks;
use conditions::Conditions;
use fence::Fence;
use in_progress::Requests;
use quorate_cluster::Keyspace;
use quorate_cluster::Metadata;
use quorate_cluster::Node as ClusterNode;
use quorate_cluster::NodeState;
use quorate_cluster::TableSchema;
use quorate_coordinator::HybridClock;
use quorate_coordinator::LatencyTracker;
use quorate_data::Mutation;
use quorate_engine::Engine;
use quorate_engine::TableStats;
use quorate_gossip::ApplicationState;
use quorate_gossip::EndpointState;
use quorate_gossip::Generation;
use quorate_gossip::Gossip;
use quorate_gossip::Verdict;
use quorate_internode::Destination;
use quorate_types::Endpoint;
use quorate_types::Epoch;
use quorate_types::HostId;
use quorate_types::Monotonic;
use quorate_types::NowInSeconds;
use quorate_types::TokenRange;
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::MutexGuard;
use std::sync::OnceLock;
use std::sync::PoisonError;
use std::sync::Weak;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::sync::oneshot;

/// The reason for not serving until startup has a more specific one.
pub(crate) const STARTING: &str = "the node is starting";
/// How often the log says what a start waits for.
const WAIT_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Locks a mutex whose data stays usable after a panic.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Who a node is and where it is reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// Its identity, for life.
    pub host_id: HostId,
    /// Where peers reach it.
    pub internode: Endpoint,
    /// Where gRPC clients reach it.
    pub client: Endpoint,
    /// Where drivers of the CQL protocol reach it, when it serves them.
    pub native: Option<Endpoint>,
    /// Its datacenter.
    pub datacenter: Arc<str>,
    /// Its rack.
    pub rack: Arc<str>,
    /// The build it runs.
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
    metadata: ArcSwap<Metadata>,
    gossip: Mutex<Gossip>,
    liveness: Liveness,
    /// Who has said that its disk is full.
    full_peers: ArcSwap<Vec<HostId>>,
    conditions: Conditions,
    fence: Fence,
    clock: HybridClock,
    peer_clocks: PeerClocks,
    latencies: Mutex<LatencyTracker>,
    requests: Requests,
    metrics: Metrics,
    /// Where peers are reached, as far as it was looked up since something may have changed that.
    routes: ArcSwap<BTreeMap<HostId, Arc<Destination>>>,
    in_flight: AtomicUsize,
    serving: AtomicBool,
    /// What keeps a node that starts from serving clients; `None` once it does.
    waits_for: ArcSwapOption<String>,
    /// Counts changes. No `watch`: that wakes its receivers in a random order, and a seed of the simulator must be one run.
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
            world,
            identity,
            config,
            fence,
            metadata: ArcSwap::from_pointee(metadata),
            gossip: Mutex::new(gossip),
            liveness: Liveness::default(),
            full_peers: ArcSwap::default(),
            conditions: Conditions::default(),
            clock: HybridClock::new(),
            peer_clocks: PeerClocks::default(),
            latencies: Mutex::new(LatencyTracker::new()),
            requests: Requests::default(),
            metrics: Metrics::default(),
            routes: ArcSwap::default(),
            in_flight: AtomicUsize::new(0),
            serving: AtomicBool::new(false),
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

    /// Returns the offsets of the peers' clocks.
    pub(crate) fn peer_clocks(&self) -> &PeerClocks {
        &self.0.peer_clocks
    }

    /// Returns the reads and writes in progress.
    pub(crate) fn requests(&self) -> &Requests {
        &self.0.requests
    }

    /// Returns the reason why a starting node does not serve clients yet, or `None` once it does.
    pub(crate) fn waits_for(&self) -> &ArcSwapOption<String> {
        &self.0.waits_for
    }

    /// Makes `metadata` the current snapshot. Only the metadata service calls this.
    pub(crate) fn store_metadata(&self, metadata: Metadata) {
        self.0.metadata.store(Arc::new(metadata));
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

    /// The outside it runs in.
    pub(crate) fn world(&self) -> &W {
        &self.0.world
    }

    /// Its rows.
    pub(crate) fn engine(&self) -> &W::Engine {
        self.0.world.engine()
    }

    /// Who it is.
    pub(crate) fn identity(&self) -> &Identity {
        &self.0.identity
    }

    /// Its settings.
    pub(crate) fn config(&self) -> &NodeConfig {
        &self.0.config
    }

    pub(crate) fn me(&self) -> HostId {
        self.0.identity.host_id
    }

    /// The cluster as this node knows it: one immutable state, good for a whole request.
    pub(crate) fn current_metadata(&self) -> Arc<Metadata> {
        self.0.metadata.load_full()
    }

    /// As [`Self::current_metadata`], for a moment.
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

    /// The number of the last change.
    pub(crate) fn last_change(&self) -> u64 {
        self.0.changes.0.load(Ordering::SeqCst)
    }

    /// Waits for a change after that one, and gives its number.
    pub(crate) async fn change_after(&self, seen: u64) -> u64 {
        loop {
            // Made first: it hears whatever is notified from now on.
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
        u64::try_from(self.0.world.unix_micros() / 1_000).unwrap_or(0)
    }

    /// The second by which a request that starts now judges expiry.
    pub(crate) fn now_in_seconds(&self) -> NowInSeconds {
        NowInSeconds(u32::try_from(self.unix_millis() / 1_000).unwrap_or(u32::MAX))
    }

    /// Returns whether requests should be sent to a node: it is reachable and not fenced.
    pub(crate) fn is_peer_up(&self, host: HostId) -> bool {
        self.liveness_check()(host)
    }

    /// Tells of nodes whether requests should be sent to them now.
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

    /// As [`Self::destination_of`], remembered for a moment: requests ask again and again.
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

    /// An address may have changed. One that is remembered just now, as it was before, lasts until the next message of the
    /// gossip.
    pub(crate) fn clear_routes(&self) {
        self.0.routes.store(Arc::default());
    }

    /// The way to a node of this cluster; `None` when its address is not known.
    pub(crate) fn destination_of(&self, host: HostId) -> Option<Destination> {
        Some(Destination {
            host: Some(host),
            ..self.destination_at(self.address_of(host)?)
        })
    }

    /// The way to an address, for words that any node may answer.
    pub(crate) fn destination_at(&self, address: Endpoint) -> Destination {
        Destination {
            address,
            host: None,
            cluster: self.0.metadata.load().cluster_id,
        }
    }

    /// Where a node is reached: what it gossips in this life, else what the metadata says.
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

    /// A node as log lines name it: its host id, and where it is reached.
    pub(crate) fn named(&self, host: HostId) -> String {
        match self.address_of(host) {
            Some(address) => format!("{host} at {address}"),
            None => host.to_string(),
        }
    }

    /// Whether client requests are taken.
    pub(crate) fn is_serving(&self) -> bool {
        self.0.serving.load(Ordering::Acquire)
    }

    pub(crate) fn set_serving(&self, serving: bool) {
        self.0.serving.store(serving, Ordering::Release);
        self.notify_change();
    }

    /// Returns the generation in which gossip knows a node.
    pub(crate) fn generation_of(&self, host: HostId) -> Option<Generation> {
        Some(self.gossip().endpoint(host)?.generation)
    }

    /// Runs what takes the log's lock on a task of its own. The lock is fair: a future that is granted
    /// it, or waits for it, and that nobody polls (a round that was decided without it, a stream whose
    /// peer does not read) would stop the log for everybody.
    pub(crate) async fn on_own_task<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (done, outcome) = oneshot::channel();
        self.world().spawn(async move {
            // Whoever asked may have gone.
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

    /// Whether the node belongs to the cluster no more.
    pub(crate) fn has_left(&self, host: HostId) -> bool {
        let metadata = self.current_metadata();
        let node = metadata.nodes.get(&host);
        node.is_none_or(|node| node.state == NodeState::Left)
    }

    /// Bytes of a keyspace's rows on this node.
    pub(crate) fn bytes_of(&self, keyspace: &Keyspace) -> u64 {
        let tables = keyspace.tables.values();
        let bytes = tables.map(|table| {
            let stats = self.table_stats(table);
            stats.bytes_on_disk + stats.memtable_bytes
        });
        bytes.sum()
    }

    /// A number that a node has told of itself.
    pub(crate) fn gossiped_number(&self, host: HostId, what: ApplicationState) -> Option<u64> {
        let gossip = self.gossip();
        gossip.endpoint(host)?.value(what)?.parse().ok()
    }

    /// What gossip knows of everybody, this node first.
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

    /// The tables of a keyspace (or of all), or one of them.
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

    /// Numbers of a table on this node.
    pub(crate) fn table_stats(&self, table: &TableSchema) -> TableStats {
        self.engine().table_stats(table.id)
    }

    /// Takes no more client requests; those in progress go on.
    pub(crate) fn stop_serving(&self) {
        self.set_serving(false);
    }

    /// Waits until the requests in progress are answered, at most `patience`.
    pub(crate) async fn wait_for_requests(&self, timeout: Duration) {
        let ends = self.now().after(timeout);
        while self.inner().in_flight.load(Ordering::Relaxed) > 0 && self.now() < ends {
            self.world().sleep(Duration::from_millis(10)).await;
        }
    }

    /// What was read of a replica, in mutations that the log of another one has room for.
    pub(crate) fn split_mutation(&self, mutation: Mutation) -> Vec<Mutation> {
        mutation.pieces(self.config().mutation_bytes_max)
    }

    /// Whether this node is the first replica of a range that is up.
    pub(crate) fn is_first_live_replica(&self, table: &TableSchema, range: TokenRange) -> bool {
        let set = self.peek().replicas_in(table.id, range.end());
        let is_up = self.liveness_check();
        let mut replicas = set.iter().flat_map(|set| set.natural.iter());
        let first = replicas.find(|one| is_up(one.host_id));
        first.is_some_and(|first| first.host_id == self.me())
    }

    /// Says in the log now and then what is waited for, and keeps it for whoever asks a node that does not serve.
    pub(crate) fn log_wait(&self, last_logged: &mut Option<Monotonic>, what: String) {
        let now = self.now();
        if last_logged.is_none_or(|last_logged| now.since(last_logged) >= WAIT_LOG_INTERVAL) {
            *last_logged = Some(now);
            tracing::warn!("{what}");
        }
        // One that has served answers operators whatever it waits for.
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
