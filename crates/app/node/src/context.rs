//! The context layer: the state and helpers that all services of a node share.
//!
//! [`NodeContext`] holds the `World`, the settings, and one part for each kind of shared state. A part owns its state and
//! names the parts that it reads. The context's own methods, such as calls to peers, combine several parts.

pub(crate) mod clocks;
pub(crate) mod cluster;
pub(crate) mod condition;
pub(crate) mod conditions;
pub(crate) mod config;
pub(crate) mod detach_on_drop;
mod evaluation;
pub(crate) mod events;
pub(crate) mod fence;
pub(crate) mod forks;
pub(crate) mod forwarding;
pub(crate) mod history;
pub(crate) mod in_progress;
pub(crate) mod jobs;
pub(crate) mod lag;
mod latencies;
pub(crate) mod links;
pub(crate) mod live_settings;
pub(crate) mod liveness;
pub(crate) mod losses;
pub(crate) mod markers;
mod namesakes;
pub(crate) mod peer_calls;
pub(crate) mod published;
pub(crate) mod row_parts;
pub(crate) mod runs;
pub(crate) mod silence;
pub(crate) mod sources;
pub(crate) mod state_files;
pub(crate) mod superseded_log;
pub(crate) mod tasks;
pub(crate) mod value_sizes;
pub(crate) mod world;

use crate::metrics::Metrics;
use crate::{Liveness, NodeConfig, World};
use arc_swap::{ArcSwapOption, Guard};
use clocks::Clock;
use cluster::ClusterView;
use conditions::Health;
use fence::Fence;
use forks::Forks;
use in_progress::Requests;
use live_settings::LiveSettings;
use quorate_cluster::{Keyspace, Metadata, TableSchema};
use quorate_data::Mutation;
use quorate_engine::TableStats;
use quorate_engine::prelude::*;
use quorate_gossip::Gossip;
use quorate_request::Memory;
use quorate_types::{Endpoint, Epoch, HostId, Monotonic, TokenRange};
use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard, OnceLock, Weak};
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

/// The state that all services share.
pub(crate) struct NodeContext<W: World> {
    pub(crate) world: W,
    pub(crate) config: Arc<NodeConfig>,
    pub(crate) live: LiveSettings<W>,
    pub(crate) cluster: Arc<ClusterView>,
    pub(crate) clock: Arc<Clock<W>>,
    pub(crate) liveness: Liveness,
    pub(crate) silence: Arc<silence::Silence>,
    pub(crate) links: links::Links,
    pub(crate) health: Health<W>,
    pub(crate) fence: Arc<Fence>,
    pub(crate) forks: Arc<Forks<W>>,
    pub(crate) namesakes: namesakes::Namesakes,
    pub(crate) forwarding: forwarding::Forwarding,
    pub(crate) requests: Requests,
    pub(crate) lag: lag::Lag<W>,
    pub(crate) runs: runs::Runs,
    pub(crate) loss_store: losses::LossStore,
    pub(crate) superseded_log: superseded_log::SupersededLog,
    pub(crate) tasks: tasks::TaskRegistry,
    /// The partitions with a lock or a commit record of a transaction.
    pub(crate) markers: markers::Markers,
    pub(crate) metrics: Metrics,
    leader_memory: Arc<Memory>,
    overflow_memory: Arc<Memory>,
    critical_failure: jobs::CriticalFailure,
    pub(crate) latencies: latencies::Latencies,
    serving: AtomicBool,
    has_served: AtomicBool,
    admits_operators: AtomicBool,
    /// The reason why a starting node does not serve clients yet, or `None` once it does.
    pub(crate) waits_for: ArcSwapOption<String>,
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
    ) -> Arc<Self> {
        let (config, fence, silence) = (Arc::new(config), Arc::new(fence), Arc::default());
        let cluster = Arc::new(ClusterView::new(identity, metadata, gossip));
        let clock = Arc::new(Clock::new(&world, &cluster));
        let forks = Arc::new(Forks::new(&world, &config, &cluster));
        Arc::new(Self {
            leader_memory: Memory::new(config.leader_memory_bytes),
            overflow_memory: Memory::new(config.overflow_memory_bytes),
            live: LiveSettings::new(&world, &config, &cluster),
            health: Health::new(&world, &config, &cluster, &fence, &clock, &silence, &forks),
            lag: lag::Lag::new(&world, &cluster, &fence),
            forwarding: forwarding::Forwarding::new(&cluster.peek(), fence.incarnation),
            links: links::Links::default(),
            runs: runs::Runs::default(),
            namesakes: namesakes::Namesakes::default(),
            markers: markers::Markers::default(),
            loss_store: losses::LossStore::load(&world, &cluster.peek(), cluster.me()),
            superseded_log: superseded_log::SupersededLog::default(),
            tasks: tasks::TaskRegistry::new(cluster.me()),
            world,
            config,
            cluster,
            clock,
            silence,
            fence,
            forks,
            liveness: Liveness::default(),
            critical_failure: jobs::CriticalFailure::default(),
            latencies: latencies::Latencies::new(),
            requests: Requests::default(),
            metrics: Metrics::default(),
            serving: AtomicBool::new(false),
            has_served: AtomicBool::new(false),
            admits_operators: AtomicBool::new(false),
            waits_for: ArcSwapOption::from_pointee(STARTING.to_owned()),
            changes: (AtomicU64::new(1), Notify::new()),
            epoch_listener: OnceLock::new(),
        })
    }

    /// Returns the supervisor of background jobs.
    pub(crate) const fn jobs(self: &Arc<Self>) -> jobs::Jobs<'_, W> {
        jobs::Jobs(self)
    }

    /// Admits admin commands during a step of startup that can take hours or need an operator.
    pub(crate) fn admit_operators(&self) {
        self.admits_operators.store(true, Ordering::Release);
    }

    pub(crate) fn admits_operators(&self) -> bool {
        self.admits_operators.load(Ordering::Acquire)
    }

    /// Makes `metadata` the current snapshot. Only the metadata service calls this.
    pub(crate) fn store_metadata(&self, metadata: Metadata) {
        self.lag.on_metadata(&metadata);
        self.forwarding.on_metadata(&metadata);
        self.live.update(&metadata);
        self.cluster.store_metadata(metadata);
        self.lag.wake_repair();
    }

    /// Registers the receiver of newer epochs. It holds this context, so the reference is weak.
    pub(crate) fn set_epoch_listener(&self, listener: Weak<dyn EpochListener>) {
        self.epoch_listener.get_or_init(|| listener);
    }

    #[cold]
    fn report_newer_epoch(&self, peer: HostId, epoch: Epoch) {
        if let Some(listener) = self.epoch_listener.get().and_then(Weak::upgrade) {
            listener.peer_is_ahead(peer, epoch);
        }
    }

    /// Returns the storage engine.
    pub(crate) fn engine(&self) -> &W::Engine {
        self.world.engine()
    }

    /// Returns the node's identity.
    pub(crate) fn identity(&self) -> &Identity {
        self.cluster.identity()
    }

    pub(crate) fn me(&self) -> HostId {
        self.cluster.me()
    }

    /// Returns the current metadata. The snapshot is immutable, so a request can use it throughout.
    pub(crate) fn current_metadata(&self) -> Arc<Metadata> {
        self.cluster.current_metadata()
    }

    /// Like [`Self::current_metadata`], but cheaper. The guard must be held only briefly.
    pub(crate) fn peek(&self) -> Guard<Arc<Metadata>> {
        self.cluster.peek()
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.cluster.epoch()
    }

    pub(crate) fn notify_change(&self) {
        self.changes.0.fetch_add(1, Ordering::SeqCst);
        self.changes.1.notify_waiters();
    }

    /// Returns the sequence number of the last change.
    pub(crate) fn last_change(&self) -> u64 {
        self.changes.0.load(Ordering::SeqCst)
    }

    /// Waits for a change after `seen`, and returns its sequence number.
    pub(crate) async fn change_after(&self, seen: u64) -> u64 {
        loop {
            // Create the future before checking, so that no notification is missed.
            let notified = self.changes.1.notified();
            let last = self.last_change();
            if last > seen {
                return last;
            }
            notified.await;
        }
    }

    pub(crate) fn gossip(&self) -> MutexGuard<'_, Gossip> {
        self.cluster.gossip()
    }

    pub(crate) fn now(&self) -> Monotonic {
        self.world.monotonic()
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
                !self.fence.is_raised()
            } else {
                self.liveness.is_up(host, now)
            }
        }
    }

    /// Returns whether the node accepts client requests.
    pub(crate) fn is_serving(&self) -> bool {
        self.serving.load(Ordering::Acquire)
    }

    /// Returns whether this node has served clients since it started.
    pub(crate) fn has_served(&self) -> bool {
        self.has_served.load(Ordering::Acquire)
    }

    pub(crate) fn set_serving(&self, serving: bool) {
        self.has_served.fetch_or(serving, Ordering::AcqRel);
        self.serving.store(serving, Ordering::Release);
        self.notify_change();
    }

    /// Runs `work` on its own task. Work that takes the metadata log's lock must do so. The lock is fair, so
    /// a future that holds or awaits it and is no longer polled would block the log for everyone. That
    /// happens to a round that was decided without this node, and to a stream whose peer does not read.
    pub(crate) async fn on_own_task<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (done, outcome) = oneshot::channel();
        self.world.spawn(async move {
            // The caller may have been dropped.
            let _ = done.send(work.await);
        });
        outcome.await.ok()
    }

    pub(crate) async fn wait_while_paused(&self) {
        while is_paused(&self.current_metadata()) {
            self.world.sleep(PAUSE_POLL_INTERVAL).await;
        }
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
        while self.requests.in_flight.load(Ordering::Relaxed) > 0 && self.now() < ends {
            self.world.sleep(Duration::from_millis(10)).await;
        }
    }

    /// Splits data read from a replica into mutations that fit into the commit log.
    pub(crate) fn split_mutation(&self, mutation: Mutation) -> Vec<Mutation> {
        mutation.pieces(self.config.mutation_bytes_max)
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
        let waits_for = &self.waits_for;
        if waits_for.load().is_some() {
            waits_for.store(Some(Arc::new(what)));
        }
    }
}

pub(crate) fn is_paused(metadata: &Metadata) -> bool {
    let movement = metadata.movement.as_ref();
    movement.is_some_and(|movement| movement.is_paused)
}
