//! One node: its outside, its view of the cluster, and what its services share.

use crate::Liveness;
use crate::NodeConfig;
use crate::World;
use crate::clients::Clients;
use crate::clocks::PeerClocks;
use crate::conditional::home::Homes;
use crate::conditions::Conditions;
use crate::counters::Counters;
use crate::fence::Fence;
use crate::functions::Functions;
use crate::hints::HintBook;
use crate::in_progress::Requests;
use crate::metadata_log::ENGINE_RETRY_PAUSE;
use crate::metadata_log::MetadataLog;
use crate::metadata_log::engine_tables;
use crate::metrics::Metrics;
use crate::movement::Copied;
use crate::namesakes::Departure;
use crate::passwords::Passwords;
use crate::passwords::at_once_max;
use crate::peer_progress::PeerProgress;
use crate::prepared::PreparedStatements;
use crate::proving::RangeKnowledge;
use crate::readiness::Readiness;
use crate::readiness::STARTING;
use crate::registers::Registers;
use crate::traces::Traces;
use crate::views::CLEANERS_MAX;
use crate::world::random_bytes;
use arc_swap::ArcSwap;
use arc_swap::ArcSwapOption;
use arc_swap::Guard;
use quorate_cluster::Metadata;
use quorate_coordinator::HybridClock;
use quorate_coordinator::LatencyTracker;
use quorate_engine::Engine;
use quorate_gossip::ApplicationState;
use quorate_gossip::Gossip;
use quorate_internode::Destination;
use quorate_types::Endpoint;
use quorate_types::Epoch;
use quorate_types::HostId;
use quorate_types::Monotonic;
use quorate_types::NowInSeconds;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::MutexGuard;
use std::sync::PoisonError;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering;
use tokio::sync::Notify;
use tokio::sync::Semaphore;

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

/// One node. A clone is another handle to it.
pub struct Node<W: World>(Arc<Inner<W>>);

impl<W: World> Clone for Node<W> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

pub(crate) struct Inner<W: World> {
    pub(crate) world: W,
    pub(crate) identity: Identity,
    pub(crate) config: NodeConfig,
    metadata: ArcSwap<Metadata>,
    pub(crate) log: MetadataLog,
    gossip: Mutex<Gossip>,
    pub(crate) liveness: Liveness,
    /// Who has said that its disk is full.
    pub(crate) full_peers: ArcSwap<Vec<HostId>>,
    pub(crate) conditions: Conditions,
    pub(crate) fence: Fence,
    pub(crate) peer_progress: PeerProgress,
    pub(crate) clock: HybridClock,
    pub(crate) peer_clocks: PeerClocks,
    latencies: Mutex<LatencyTracker>,
    pub(crate) prepared: PreparedStatements,
    pub(crate) passwords: Passwords,
    pub(crate) functions: Functions,
    pub(crate) clients: Clients,
    pub(crate) traces: Traces,
    pub(crate) hints: HintBook,
    pub(crate) counters: Counters,
    pub(crate) requests: Requests,
    pub(crate) registers: Registers,
    pub(crate) homes: Homes,
    pub(crate) knowledge: RangeKnowledge,
    pub(crate) copied: Copied,
    pub(crate) metrics: Metrics,
    pub(crate) readiness: Readiness,
    pub(crate) departure: Mutex<Departure>,
    /// Where peers are reached, as far as it was looked up since something may have changed that.
    ways: ArcSwap<BTreeMap<HostId, Arc<Destination>>>,
    pub(crate) in_flight: AtomicUsize,
    /// A permit for each task that deletes stale pointers which a reader of a view has found.
    pub(crate) cleaners: Semaphore,
    pub(crate) serving: AtomicBool,
    /// What keeps a node that starts from serving clients; `None` once it does.
    pub(crate) waits_for: ArcSwapOption<String>,
    /// It has left the cluster and owes it nothing any more.
    pub(crate) has_retired: AtomicBool,
    /// Seeds that are this node under another name.
    pub(crate) own_names: ArcSwap<Vec<Endpoint>>,
    /// Whether a member of the cluster has called this node in this life.
    pub(crate) was_called: AtomicBool,
    /// Counts changes. No `watch`: that wakes its receivers in a random order, and a seed of the simulator must be one run.
    changes: (AtomicU64, Notify),
}

/// The parts of a node that are loaded from its blobs.
pub(crate) struct StoredState {
    pub(crate) counters: Counters,
    pub(crate) registers: Registers,
    pub(crate) knowledge: RangeKnowledge,
    pub(crate) fence: Fence,
    pub(crate) peer_progress: PeerProgress,
}

impl<W: World> Node<W> {
    pub(crate) fn assemble(
        world: W,
        identity: Identity,
        config: NodeConfig,
        metadata: Metadata,
        log: MetadataLog,
        gossip: Gossip,
        stored: StoredState,
    ) -> Self {
        let prepared = PreparedStatements::new(
            config.prepared_statements_max,
            config.prepared_statements_bytes_max,
        );
        let secret = [random_bytes(&world), random_bytes(&world)].concat();
        Self(Arc::new(Inner {
            traces: Traces::default(),
            world,
            identity,
            metadata: ArcSwap::from_pointee(metadata),
            log,
            gossip: Mutex::new(gossip),
            liveness: Liveness::default(),
            full_peers: ArcSwap::default(),
            conditions: Conditions::default(),
            fence: stored.fence,
            peer_progress: stored.peer_progress,
            clock: HybridClock::new(),
            peer_clocks: PeerClocks::default(),
            latencies: Mutex::new(LatencyTracker::new()),
            prepared,
            clients: Clients::default(),
            passwords: Passwords::new(&secret),
            functions: Functions::new(at_once_max()),
            hints: HintBook::default(),
            counters: stored.counters,
            requests: Requests::default(),
            registers: stored.registers,
            homes: Homes::default(),
            knowledge: stored.knowledge,
            copied: Copied::default(),
            metrics: Metrics::default(),
            readiness: Readiness::default(),
            departure: Mutex::default(),
            ways: ArcSwap::default(),
            in_flight: AtomicUsize::new(0),
            cleaners: Semaphore::new(CLEANERS_MAX),
            serving: AtomicBool::new(false),
            has_retired: AtomicBool::new(false),
            waits_for: ArcSwapOption::from_pointee(STARTING.to_owned()),
            own_names: ArcSwap::default(),
            was_called: AtomicBool::new(false),
            changes: (AtomicU64::new(1), Notify::new()),
            config,
        }))
    }

    pub(crate) fn inner(&self) -> &Inner<W> {
        &self.0
    }

    /// The outside it runs in.
    pub fn world(&self) -> &W {
        &self.0.world
    }

    /// Its rows.
    pub fn engine(&self) -> &W::Engine {
        self.0.world.engine()
    }

    /// Who it is.
    pub fn identity(&self) -> &Identity {
        &self.0.identity
    }

    /// Its settings.
    pub fn config(&self) -> &NodeConfig {
        &self.0.config
    }

    pub(crate) fn me(&self) -> HostId {
        self.0.identity.host_id
    }

    /// The cluster as this node knows it: one immutable state, good for a whole request.
    pub fn current_metadata(&self) -> Arc<Metadata> {
        self.0.metadata.load_full()
    }

    /// As [`Node::current_metadata`], for a moment.
    pub(crate) fn peek(&self) -> Guard<Arc<Metadata>> {
        self.0.metadata.load()
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.0.metadata.load().epoch
    }

    /// Takes a newer state of the cluster into use; the caller holds the metadata log. Engine first:
    /// who sees the new epoch may write to its tables, and finds no row that was truncated.
    pub(crate) async fn publish(&self, metadata: Metadata) {
        let known = self.current_metadata();
        let has_truncated = metadata.truncated() > known.truncated();
        if metadata.schema_epoch != known.schema_epoch || has_truncated {
            self.metrics().keep_tables_of(&metadata);
            while !self.engine_follows(&metadata).await {
                if !has_truncated {
                    self.world().spawn(self.clone().make_engine_follow());
                    break;
                }
                self.world().sleep(ENGINE_RETRY_PAUSE).await;
            }
        }
        while let Err(why) = self.clear_gained(&metadata).await {
            tracing::error!(
                why,
                "failed to clear old data from the ranges that this node gains; will retry"
            );
            self.world().sleep(ENGINE_RETRY_PAUSE).await;
        }
        self.note_handing_over(&known, &metadata).await;
        self.gossip()
            .set(ApplicationState::Epoch, metadata.epoch.to_string());
        self.0.metadata.store(Arc::new(metadata));
        self.0.log.moved.notify_waiters();
        self.forget_ways();
        self.notify_change();
    }

    pub(crate) async fn engine_follows(&self, metadata: &Metadata) -> bool {
        let followed = self.engine().set_tables(engine_tables(metadata)).await;
        if let Err(failure) = &followed {
            tracing::error!(%failure, epoch = metadata.epoch.0, "failed to apply a schema change to local storage; will retry");
        }
        followed.is_ok()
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
    pub fn is_peer_up(&self, host: HostId) -> bool {
        self.who_is_up()(host)
    }

    /// Tells of nodes whether requests should be sent to them now.
    pub(crate) fn who_is_up(&self) -> impl Fn(HostId) -> bool {
        let now = self.now();
        move |host| {
            if host == self.me() {
                !self.0.fence.is_raised()
            } else {
                self.0.liveness.is_up(host, now)
            }
        }
    }

    /// As [`Node::destination_of`], remembered for a moment: requests ask again and again.
    pub(crate) fn way_to(&self, host: HostId) -> Option<Arc<Destination>> {
        if let Some(way) = self.0.ways.load().get(&host) {
            return Some(Arc::clone(way));
        }
        let way = Arc::new(self.destination_of(host)?);
        self.0.ways.rcu(|ways| {
            let mut ways = BTreeMap::clone(ways);
            ways.insert(host, Arc::clone(&way));
            ways
        });
        Some(way)
    }

    /// An address may have changed. One that is remembered just now, as it was before, lasts until the next message of the
    /// gossip.
    pub(crate) fn forget_ways(&self) {
        self.0.ways.store(Arc::default());
    }

    /// The way to a node of this cluster; `None` when its address is not known.
    pub(crate) fn destination_of(&self, host: HostId) -> Option<Destination> {
        Some(Destination {
            host: Some(host),
            ..self.whoever_is_at(self.address_of(host)?)
        })
    }

    /// The way to an address, for words that any node may answer.
    pub(crate) fn whoever_is_at(&self, address: Endpoint) -> Destination {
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
            .and_then(quorate_gossip::EndpointState::internode_address);
        gossiped.or_else(|| {
            self.0
                .metadata
                .load()
                .nodes
                .get(&host)
                .map(|node| node.internode.clone())
        })
    }

    /// Tells which of the seeds are this node, which looks for its cluster, under another name.
    pub fn is_also_called(&self, own_names: Vec<Endpoint>) {
        self.0.own_names.store(Arc::new(own_names));
    }

    /// A node as log lines name it: its host id, and where it is reached.
    pub(crate) fn named(&self, host: HostId) -> String {
        match self.address_of(host) {
            Some(address) => format!("{host} at {address}"),
            None => host.to_string(),
        }
    }

    /// Whether client requests are taken.
    pub fn is_serving(&self) -> bool {
        self.0.serving.load(Ordering::Acquire)
    }

    pub(crate) fn set_serving(&self, serving: bool) {
        self.0.serving.store(serving, Ordering::Release);
        self.notify_change();
    }
}
