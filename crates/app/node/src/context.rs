//! The context layer: the state and helpers that all services of a node share.
//!
//! [`NodeContext`] holds the `World`, the settings, and one part for each kind of shared state. A part owns its state and
//! names the parts that it reads. No part holds the context.

pub(crate) mod changes;
pub(crate) mod clocks;
pub(crate) mod cluster;
pub(crate) mod condition;
pub(crate) mod conditions;
pub(crate) mod config;
pub(crate) mod detach_on_drop;
pub(crate) mod digests;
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
pub(crate) mod peers;
pub(crate) mod probes;
pub(crate) mod published;
mod restores;
pub(crate) mod row_parts;
pub(crate) mod runs;
pub(crate) mod service_levels;
pub(crate) mod silence;
pub(crate) mod state_files;
pub(crate) mod status;
pub(crate) mod superseded_log;
pub(crate) mod tasks;
pub(crate) mod value_sizes;
pub(crate) mod world;

use crate::metrics::Metrics;
use crate::{Liveness, NodeConfig, World};
use arc_swap::Guard;
use clocks::Clock;
use cluster::ClusterView;
use conditions::Health;
use fence::{Fence, Fencing};
use forks::Forks;
use in_progress::Requests;
use live_settings::LiveSettings;
use peer_calls::PeerCalls;
use peers::Peers;
use quorate_cluster::{Keyspace, Metadata, TableSchema};
use quorate_data::Mutation;
use quorate_engine::TableStats;
use quorate_engine::prelude::*;
use quorate_gossip::Gossip;
use quorate_types::{Endpoint, Epoch, HostId, Monotonic, TableId};
use std::future::Future;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use tokio::sync::oneshot;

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

/// The state that all services share.
pub(crate) struct NodeContext<W: World> {
    pub(crate) world: W,
    pub(crate) config: Arc<NodeConfig>,
    pub(crate) live: Arc<LiveSettings<W>>,
    pub(crate) cluster: Arc<ClusterView>,
    pub(crate) clock: Arc<Clock<W>>,
    pub(crate) liveness: Arc<Liveness>,
    pub(crate) silence: Arc<silence::Silence>,
    pub(crate) links: Arc<links::Links>,
    pub(crate) peers: Arc<Peers<W>>,
    pub(crate) calls: Arc<PeerCalls<W>>,
    pub(crate) prober: Arc<probes::Prober<W>>,
    pub(crate) health: Health<W>,
    pub(crate) fence: Arc<Fence>,
    pub(crate) fencing: Fencing<W>,
    pub(crate) forks: Arc<Forks<W>>,
    pub(crate) namesakes: namesakes::Namesakes,
    pub(crate) forwarding: forwarding::Forwarding,
    pub(crate) requests: Arc<Requests>,
    pub(crate) service_levels: Arc<service_levels::ServiceLevelGate<W>>,
    pub(crate) lag: lag::Lag<W>,
    pub(crate) runs: runs::Runs,
    pub(crate) last_restore: restores::LastRestore,
    pub(crate) loss_store: losses::LossStore,
    pub(crate) superseded_log: superseded_log::SupersededLog,
    pub(crate) tasks: tasks::TaskRegistry,
    pub(crate) markers: markers::Markers,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) accounts: Arc<evaluation::Accounts<W>>,
    critical_failure: jobs::CriticalFailure,
    pub(crate) latencies: latencies::Latencies,
    pub(crate) status: status::Status<W>,
    pub(crate) changes: Arc<changes::Changes>,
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
        let (liveness, links) = (Arc::default(), Arc::default());
        let (requests, metrics) = (Arc::default(), Arc::default());
        let peers = Peers::new(&world, &cluster, &fence, &liveness, &silence, &links);
        let calls = PeerCalls::new(&world, &cluster, &clock, &liveness, &silence, &metrics);
        let changes = Arc::new(changes::Changes::new());
        let live = Arc::new(LiveSettings::new(&world, &config, &cluster));
        Arc::new(Self {
            accounts: evaluation::Accounts::new(&world, &config),
            service_levels: service_levels::ServiceLevelGate::new(
                &world,
                config.requests_in_flight_max,
            ),
            prober: probes::Prober::new(
                &world, &config, &live, &clock, &silence, &peers, &calls, &requests,
            ),
            fencing: Fencing::new(&world, &config, &cluster, &fence, &forks),
            status: status::Status::new(&world, &changes),
            live,
            health: Health::new(&world, &config, &cluster, &fence, &clock, &silence, &forks),
            lag: lag::Lag::new(&world, &cluster, &fence),
            forwarding: forwarding::Forwarding::new(&cluster.peek(), fence.incarnation),
            runs: runs::Runs::default(),
            last_restore: restores::LastRestore::new(&cluster.peek(), world.monotonic()),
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
            liveness,
            links,
            peers,
            calls,
            requests,
            metrics,
            changes,
            critical_failure: jobs::CriticalFailure::default(),
            latencies: latencies::Latencies::new(),
        })
    }

    /// Returns the supervisor of background jobs.
    pub(crate) const fn jobs(self: &Arc<Self>) -> jobs::Jobs<'_, W> {
        jobs::Jobs(self)
    }

    /// Makes `metadata` the current snapshot. Only the metadata service calls this.
    pub(crate) fn store_metadata(&self, metadata: Metadata) {
        self.lag.on_metadata(&metadata);
        self.forwarding.on_metadata(&metadata);
        self.last_restore.on_metadata(&metadata, self.now());
        self.live.update(&metadata);
        self.cluster.store_metadata(metadata);
        self.lag.wake_repair();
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

    pub(crate) fn gossip(&self) -> MutexGuard<'_, Gossip> {
        self.cluster.gossip()
    }

    pub(crate) fn now(&self) -> Monotonic {
        self.world.monotonic()
    }

    /// See [`Peers::is_peer_up`].
    pub(crate) fn is_peer_up(&self, host: HostId) -> bool {
        self.peers.is_peer_up(host)
    }

    /// See [`Peers::liveness_check`].
    pub(crate) fn liveness_check(&self) -> impl Fn(HostId) -> bool {
        self.peers.liveness_check()
    }

    /// See [`Peers::liveness_for`].
    #[inline]
    pub(crate) fn liveness_for(&self, table: TableId) -> impl Fn(HostId) -> bool {
        self.peers.liveness_for(table)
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

    /// Returns the local statistics of a table.
    pub(crate) fn table_stats(&self, table: &TableSchema) -> TableStats {
        self.engine().table_stats(table.id)
    }

    /// Splits data read from a replica into mutations that fit into the commit log.
    pub(crate) fn split_mutation(&self, mutation: Mutation) -> Vec<Mutation> {
        mutation.pieces(self.config.mutation_bytes_max)
    }
}

pub(crate) fn is_paused(metadata: &Metadata) -> bool {
    let movement = metadata.movement.as_ref();
    movement.is_some_and(|movement| movement.is_paused)
}
