//! The simulated cluster. It starts, crashes, pauses and stops nodes, and routes client requests to them. A
//! node's disk and clock persist across its incarnations.

pub(crate) mod convergence;
mod founding;
mod losses;

use crate::bugs::InjectedBug;
use crate::checkers::receipts::ReceiptChecker;
use crate::checkers::stored_hints_arrive::HintRecord;
use crate::disk::Disk;
use crate::disk_profile::DiskProfile;
use crate::engine::{EngineParts, SimEngine};
use crate::executor::{Executor, Group};
use crate::history::{History, MetadataSeen};
use crate::network::{CLUSTER_NAME, Network, Sender};
use crate::plan::{Disaster, NodeIndex, Plan};
use crate::rng::Rng;
use crate::store::SimStore;
use crate::world::{Incarnation, SimWorld, WallClock};
use bytes::Bytes;
use futures_util::future::{Either, select};
pub(crate) use losses::DiskCopy;
use quorate_cluster::Level;
use quorate_coordinator::HintPolicy;
use quorate_node::{
    Identity, Node, NodeConfig, StartError, engine_snapshots, engine_tables, recorded_metadata,
};
use quorate_request::Frontend;
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, Endpoint, HostId};
use std::future::Future;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use uuid::Uuid;

/// The time for which a stopping node waits for in-flight requests.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The nodes of a simulation. Clones share the same state.
#[derive(Clone)]
pub struct Cluster(Arc<Inner>);

struct Inner {
    executor: Executor,
    network: Network,
    store: SimStore,
    plan: Plan,
    injected: Option<InjectedBug>,
    history: Arc<Mutex<History>>,
    receipts: Arc<Mutex<ReceiptChecker>>,
    stored_hints: Arc<Mutex<Vec<HintRecord>>>,
    machines: Mutex<Vec<Machine>>,
}

/// The state of one node that persists across restarts.
struct Machine {
    host: HostId,
    address: Endpoint,
    disk: Arc<Mutex<Disk>>,
    profile: Arc<Mutex<DiskProfile>>,
    clock: Arc<WallClock>,
    incarnations: u64,
    incarnation: Option<RunningNode>,
    /// Whether the node has failed permanently.
    is_dead: bool,
    /// The dead node that this one replaces.
    replaces: Option<HostId>,
    /// The node whose disk this one has a copy of.
    clone_of: Option<NodeIndex>,
    /// The node whose metadata this one adopts at its next start.
    adopts_from: Option<Endpoint>,
}

/// One incarnation of a node, from its start to its crash.
#[derive(Clone)]
struct RunningNode {
    group: Group,
    ended: Arc<Notify>,
    engine: SimEngine,
    /// `None` until the node has been opened.
    node: Option<Node<SimWorld>>,
}

/// The reason why a client received no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoAnswer {
    /// The node accepts no connections, so the request was not executed.
    NotConnected,
    /// The node crashed or the request timed out.
    Lost,
}

/// Returns the host ID of a node, which is the same for every seed. `disk` is 0 for its first disk, and a
/// replacement disk gives it a new identity. The IDs are not consecutive, so that each leader can continue its rounds.
pub(crate) fn host_id(index: NodeIndex, disk: u128) -> HostId {
    HostId(Uuid::from_u128(
        0x5100_0000_4000_8000 << 64 | disk << 32 | ((index as u128 + 1) * 2),
    ))
}

/// Returns the index of the node with this host ID.
pub(crate) const fn index_of(host: HostId) -> NodeIndex {
    (host.0.as_u128() as u32 / 2 - 1) as NodeIndex
}

pub(crate) fn address(index: NodeIndex, incarnation: u64) -> Endpoint {
    Endpoint {
        host: format!("10.0.{incarnation}.{}", index + 1),
        port: 7000,
    }
}

impl Cluster {
    pub(crate) fn new(
        executor: Executor,
        network: Network,
        plan: Plan,
        injected: Option<InjectedBug>,
        history: Arc<Mutex<History>>,
    ) -> Self {
        let mut rng = Rng::stream(plan.seed, "clocks", 0);
        // The last slot is for a clone.
        let machines = (0..=plan.nodes).map(|index| {
            let clock = WallClock::default();
            clock.set(
                plan.clock_offset(rng.between(0, 160_000) as i64 - 80_000),
                rng.between(0, 200) as i64 - 100,
            );
            Machine {
                host: host_id(index, 0),
                address: address(index, 0),
                disk: Arc::default(),
                profile: Arc::new(Mutex::new(plan.disk)),
                clock: Arc::new(clock),
                incarnations: 0,
                incarnation: None,
                is_dead: false,
                replaces: None,
                clone_of: None,
                adopts_from: None,
            }
        });
        let machines = Mutex::new(machines.collect());
        Self(Arc::new(Inner {
            receipts: Arc::new(Mutex::new(ReceiptChecker::new(&plan))),
            store: SimStore::new(executor.clone(), plan.seed, injected),
            executor,
            network,
            plan,
            injected,
            history,
            stored_hints: Arc::default(),
            machines,
        }))
    }

    /// Returns the plan of this run.
    pub fn plan(&self) -> &Plan {
        &self.0.plan
    }

    /// Returns the executor.
    pub fn executor(&self) -> &Executor {
        &self.0.executor
    }

    /// Returns the network.
    pub fn network(&self) -> &Network {
        &self.0.network
    }

    /// Returns the object store that all nodes share.
    pub(crate) fn store(&self) -> &SimStore {
        &self.0.store
    }

    /// Returns the history recorded so far.
    pub fn history(&self) -> &Mutex<History> {
        &self.0.history
    }

    /// Returns the receipt checker.
    pub(crate) fn receipts(&self) -> &Mutex<ReceiptChecker> {
        &self.0.receipts
    }

    /// Makes the receipt checker follow those of `tables` that exist. Each has the index by which cells name it.
    pub(crate) fn check_receipts_of(&self, keyspace: &str, tables: &[(usize, &str)]) {
        let Some(metadata) = self.newest_metadata() else {
            return;
        };
        for (index, name) in tables {
            if let Ok(schema) = metadata.table(keyspace, name) {
                lock(self.receipts()).copies.watch(*index, schema);
            }
        }
    }

    /// Returns every hint that was ever stored.
    pub(crate) fn stored_hints(&self) -> Vec<HintRecord> {
        lock(&self.0.stored_hints).clone()
    }

    /// Returns the indexes of all nodes.
    pub fn indices(&self) -> std::ops::Range<NodeIndex> {
        0..self.0.plan.nodes
    }

    /// Records a failure that no checker covers.
    pub fn record_failure(&self, what: String) {
        self.0.executor.note(format_args!("trouble: {what}"));
        lock(&self.0.history).failures.push(what);
    }

    fn with<T>(&self, index: NodeIndex, act: impl FnOnce(&mut Machine) -> T) -> Option<T> {
        lock(&self.0.machines).get_mut(index).map(act)
    }

    fn incarnation(&self, index: NodeIndex) -> Option<RunningNode> {
        self.with(index, |machine| machine.incarnation.clone())
            .flatten()
    }

    /// Returns a node if it accepts connections.
    pub fn node(&self, index: NodeIndex) -> Option<Node<SimWorld>> {
        self.incarnation(index)?.node
    }

    /// Returns a node's host ID.
    pub fn host(&self, index: NodeIndex) -> HostId {
        let host = self.with(index, |machine| machine.host);
        host.unwrap_or_else(|| host_id(index, 0))
    }

    /// Returns the seed addresses.
    fn seeds(&self) -> Vec<Endpoint> {
        (0..self.0.plan.seeds)
            .map(|seed| address(seed, 0))
            .collect()
    }

    /// Returns a node's disk.
    pub(crate) fn disk(&self, index: NodeIndex) -> Option<Arc<Mutex<Disk>>> {
        self.with(index, |machine| machine.disk.clone())
    }

    /// Sets the latency and fault state of a node's disk.
    pub fn set_disk_profile(&self, index: NodeIndex, profile: DiskProfile) {
        self.with(index, |machine| *lock(&machine.profile) = profile);
    }

    /// Sets a node's wall clock.
    pub fn set_clock(&self, index: NodeIndex, offset_micros: i64, drift_per_million: i64) {
        self.with(index, |machine| {
            machine.clock.set(offset_micros, drift_per_million);
        });
    }

    /// Sets a node's wall clock ahead, or behind if `hours` is negative. Zero corrects it again.
    pub(crate) fn set_clock_ahead(&self, index: NodeIndex, hours: i64) {
        self.set_clock_error(index, hours * 3_600_000_000);
    }

    /// Like [`Self::set_clock_ahead`], in microseconds.
    pub(crate) fn set_clock_error(&self, index: NodeIndex, micros: i64) {
        self.with(index, |machine| machine.clock.set_gross_error(micros));
    }

    /// Starts a node unless it is running or dead. If `moved` is true, it gets a new address, except that
    /// seeds keep theirs so that the nodes can always find each other.
    pub fn start(&self, index: NodeIndex, moved: bool) {
        let plan = &self.0.plan;
        let seeds = self.seeds();
        let begun = self.with(index, |machine| {
            if machine.incarnation.is_some() || machine.is_dead {
                return None;
            }
            machine.incarnations += 1;
            // With both a new disk and a new address, it would be an additional node.
            let is_member = machine.host == host_id(index, 0);
            if moved && is_member && !seeds.contains(&machine.address) {
                machine.address = address(index, machine.incarnations);
            }
            let group = self.0.executor.new_group();
            let ended = Arc::new(Notify::new());
            let number = index as u64 * 1_000 + machine.incarnations;
            let disk = machine.disk.clone();
            lock(self.receipts())
                .copies
                .attach(index, machine.host, disk.clone());
            if self.0.injected == Some(InjectedBug::KeepShardId) {
                let id = Bytes::copy_from_slice(machine.host.0.as_bytes());
                lock(&disk).blobs.insert("counter-shard".to_owned(), id);
            }
            let metadata = recorded_metadata(|name| Ok(lock(&disk).blobs.get(name).cloned()));
            let engine = SimEngine::open(
                EngineParts {
                    executor: self.0.executor.clone(),
                    group,
                    disk: disk.clone(),
                    profile: machine.profile.clone(),
                    injected: self.0.injected,
                    rng: Rng::stream(plan.seed, "disk", number),
                    incarnation: number,
                    clock: machine.clock.clone(),
                    stored_hints: self.0.stored_hints.clone(),
                    host: machine.host,
                    history: self.0.history.clone(),
                    receipts: self.0.receipts.clone(),
                    has_periodic_sync: plan.periodic_sync,
                },
                &metadata.as_ref().map_or_default(engine_tables),
                metadata.as_ref().map_or_default(engine_snapshots),
            );
            let world = SimWorld::new(Incarnation {
                executor: self.0.executor.clone(),
                group,
                network: self.0.network.clone(),
                store: self.0.store.clone(),
                sender: Sender {
                    index,
                    host: machine.host,
                    group,
                    ended: ended.clone(),
                },
                engine: engine.clone(),
                disk,
                clock: machine.clock.clone(),
                began_micros: self.0.executor.now_micros(),
                random: Mutex::new(Rng::stream(plan.seed, "node", number)),
            });
            let incarnation = RunningNode {
                group,
                ended,
                engine,
                node: None,
            };
            machine.incarnation = Some(incarnation);
            Some((group, world, machine.address.clone(), metadata.err()))
        });
        let Some(Some((group, world, address, corruption))) = begun else {
            return;
        };
        self.0
            .executor
            .note(format_args!("n{index} starts as {address}"));
        if let Some(corruption) = corruption {
            self.record_failure(format!(
                "node {index} cannot read its metadata: {corruption}"
            ));
        }
        let cluster = self.clone();
        self.0.executor.spawn(group, async move {
            cluster.bring_up(index, group, world, address).await;
        });
    }

    async fn bring_up(self, index: NodeIndex, group: Group, world: SimWorld, address: Endpoint) {
        let plan = &self.0.plan;
        let clone_of = self.with(index, |machine| machine.clone_of).flatten();
        let level = match self.0.injected {
            Some(InjectedBug::SkipTruncatePreparation) => Level(3),
            Some(InjectedBug::ForgetRunClocks) => Level(4),
            _ => Level::NEWEST,
        };
        let identity = Identity {
            native: None,
            host_id: self.host(index),
            internode: address.clone(),
            client: Endpoint {
                port: 9040,
                ..address.clone()
            },
            datacenter: Arc::from(format!(
                "dc{}",
                plan.datacenter_of(clone_of.unwrap_or(index))
            )),
            rack: Arc::from(plan.rack_of(clone_of.unwrap_or(index))),
            build: level.build("sim"),
        };
        let config = NodeConfig {
            replaces: self.with(index, |machine| machine.replaces).flatten(),
            adopt_metadata_from: self
                .with(index, |machine| machine.adopts_from.take())
                .flatten(),
            ..self.config()
        };
        let engine = quorate_node::World::engine(&world).clone();
        let node = match Node::open(world, identity, config).await {
            Ok(node) => node,
            Err(error) if clone_of.is_some() => {
                return self
                    .0
                    .executor
                    .note(format_args!("the clone exits: {error}"));
            }
            // Its clone has taken over. The process exits, and is started again later.
            Err(StartError::Cloned(_)) if plan.disaster == Some(Disaster::Clone) => {
                let cluster = self.clone();
                return self
                    .0
                    .executor
                    .after(Duration::from_secs(1), Group::WORLD, move || {
                        cluster.crash(index);
                        cluster.start(index, false);
                    });
            }
            Err(error) => {
                return self.record_failure(format!("node {index} does not open: {error}"));
            }
        };
        engine.end_startup();
        let network = &self.0.network;
        network.listen(address, index, group, node.clone());
        self.with(index, |machine| {
            if let Some(incarnation) = machine
                .incarnation
                .as_mut()
                .filter(|incarnation| incarnation.group == group)
            {
                incarnation.node = Some(node.clone());
            }
        });
        let executor = &self.0.executor;
        if clone_of.is_none() {
            executor.spawn(group, self.clone().watch_metadata(index, node.clone()));
        }
        match node.bring_up().await {
            Ok(()) => executor.note(format_args!("n{index} serves")),
            Err(error)
                if self
                    .with(index, |machine| machine.replaces.take())
                    .flatten()
                    .is_some() =>
            {
                executor.note(format_args!("n{index} joins as one more: {error}"));
                let cluster = self.clone();
                executor.after(Duration::from_secs(1), Group::WORLD, move || {
                    cluster.crash(index);
                    cluster.start(index, false);
                });
            }
            Err(error) if self.is_member(index) && !self.has_left(index) => {
                self.record_failure(format!("node {index} does not start: {error}"));
            }
            Err(error) => executor.note(format_args!("n{index} stays outside: {error}")),
        }
    }

    /// Records every metadata state that the node learns.
    async fn watch_metadata(self, index: NodeIndex, node: Node<SimWorld>) {
        let mut seen = 0;
        let mut epoch = None;
        loop {
            let metadata = node.metadata();
            if epoch != Some(metadata.epoch) {
                epoch = Some(metadata.epoch);
                lock(self.receipts()).note_metadata(&metadata);
                let at = self.0.executor.now_micros();
                self.0
                    .executor
                    .note(format_args!("n{index} is at epoch {}", metadata.epoch));
                let mut history = lock(&self.0.history);
                let emptied = metadata.table("ks", "emptied");
                history
                    .truncation_epochs
                    .extend(emptied.map(|table| table.truncated));
                history.restored.note_late_parts(&metadata.catch_up);
                history.metadata.push(MetadataSeen {
                    host: self.host(index),
                    at,
                    epoch: metadata.epoch.0,
                    bytes: metadata.encode(),
                });
            }
            seen = node.changed(seen).await;
        }
    }

    fn config(&self) -> NodeConfig {
        let plan = &self.0.plan;
        NodeConfig {
            cluster_name: CLUSTER_NAME.to_owned(),
            seeds: self.seeds(),
            num_tokens: plan.num_tokens,
            default_consistency: ConsistencyLevel::Quorum,
            read_timeout: plan.request_timeout,
            range_timeout: plan.request_timeout * 2,
            write_timeout: plan.request_timeout,
            truncate_timeout: Duration::from_secs(5),
            metadata_timeout: Duration::from_secs(5),
            requests_in_flight_max: 256,
            hints_in_flight_max: 128,
            hints: HintPolicy {
                enabled: !plan.hint_window.is_zero(),
                window: plan.hint_window,
                bytes_per_host_max: 1 << 30,
            },
            hint_dispatch_interval: plan.hint_interval,
            hint_bytes_per_second: 16 << 20,
            gossip_interval: plan.gossip_interval,
            probe_interval: if self.0.injected == Some(InjectedBug::SkipProbes) {
                Duration::from_hours(1)
            } else {
                // Scenarios with long timeouts idle for many minutes, and would consist mostly of probes.
                NodeConfig::default()
                    .probe_interval
                    .max(plan.request_timeout / 10)
            },
            mutation_bytes_max: 1 << 20,
            sweep_interval: plan.sweep_interval,
            full_sweep_interval: plan.sweep_interval * 3,
            repair_interval: plan.repair_interval,
            // Longer than any read takes, including the write of its read repair on a slow disk.
            purge_delay: plan.request_timeout * 2 + Duration::from_secs(4),
            barrier_interval: plan.barrier_interval,
            barrier_interval_min: plan.barrier_interval_min,
            patched_table_bytes_min: 0,
            log_syncs_before_ack: !plan.periodic_sync,
            history_sample_rate: if plan.tuned.is_some() { 2 } else { 0 },
            ..NodeConfig::default()
        }
    }

    /// Crashes a node as a power failure would.
    pub fn crash(&self, index: NodeIndex) {
        let Some(Some(incarnation)) = self.with(index, |machine| machine.incarnation.take()) else {
            return;
        };
        self.0.executor.note(format_args!("n{index} crashes"));
        incarnation.engine.lose_power();
        self.0.network.close(index);
        self.0.executor.kill(incarnation.group);
        // Break its connections, which cancels its requests on other nodes.
        incarnation.ended.notify_waiters();
    }

    /// Crashes a node and starts it again, unless it is down.
    pub(crate) fn restart_if_running(&self, index: NodeIndex) {
        if self.incarnation(index).is_some() {
            self.crash(index);
            self.start(index, false);
        }
    }

    /// Shuts a node down cleanly: it finishes in-flight requests and flushes its data.
    pub async fn stop(&self, index: NodeIndex) {
        let goodbye = |node: Node<SimWorld>| async move {
            node.stop_serving();
            node.wait_for_requests(DRAIN_TIMEOUT).await;
            node.drain().await
        };
        let outcome = self.request(index, DRAIN_TIMEOUT * 2, goodbye).await;
        let executor = &self.0.executor;
        executor.note(format_args!("n{index} stops: {outcome:?}"));
        self.crash(index);
    }

    /// Suspends a node.
    pub fn pause(&self, index: NodeIndex) {
        if let Some(incarnation) = self.incarnation(index) {
            self.0.executor.note(format_args!("n{index} stands still"));
            self.0.executor.pause(incarnation.group);
        }
    }

    /// Resumes a suspended node.
    pub fn resume(&self, index: NodeIndex) {
        if let Some(incarnation) = self.incarnation(index) {
            self.0.executor.note(format_args!("n{index} goes on"));
            self.0.executor.resume(incarnation.group);
        }
    }

    /// Sends a client request to a node and waits up to `timeout` for the response. The request runs as a
    /// task of the node, so a crash cancels it.
    pub async fn request<T, F>(
        &self,
        index: NodeIndex,
        timeout: Duration,
        ask: impl FnOnce(Node<SimWorld>) -> F,
    ) -> Result<T, NoAnswer>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        // Such a node cannot learn the time if it restarts without peers. Scenarios do use it as a coordinator.
        let has_wrong_clock =
            self.with(index, |machine| machine.clock.is_grossly_wrong()) == Some(true);
        if has_wrong_clock && self.0.plan.has_wrong_clocks {
            return Err(NoAnswer::NotConnected);
        }
        let incarnation = self.incarnation(index).ok_or(NoAnswer::NotConnected)?;
        let node = incarnation.node.ok_or(NoAnswer::NotConnected)?;
        let (answer, answered) = oneshot::channel();
        let (waiting, gone) = oneshot::channel::<()>();
        let asked = Box::pin(ask(node));
        let executor = &self.0.executor;
        executor.spawn(incarnation.group, async move {
            // A client that disconnects cancels its request at any point.
            if let Either::Left((summary_text, _)) = select(asked, gone).await {
                let _ = answer.send(summary_text);
            }
        });
        let timer = executor.sleep(timeout);
        let outcome = match select(answered, timer).await {
            Either::Left((Ok(answer), _)) => Ok(answer),
            Either::Left((Err(_), _)) | Either::Right(_) => Err(NoAnswer::Lost),
        };
        drop(waiting);
        outcome
    }

    /// Drops all running nodes and tasks, to break the reference cycles between them.
    pub(crate) fn shut_down(&self) {
        for index in 0..=self.0.plan.nodes {
            let incarnation = self.with(index, |machine| machine.incarnation.take());
            drop(incarnation);
            self.0.network.close(index);
        }
        self.0.executor.shut_down();
    }
}
