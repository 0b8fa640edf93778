//! An in-process cluster for unit tests. It runs the real services with virtual time, an in-memory engine, and direct
//! calls between nodes.
//!
//! Nothing is random, and nothing fails unless the test injects it. Randomized faults belong in the simulator.

use crate::context::state_files;
use crate::context::world::BlobError;
use crate::membership::metadata_log::STATE_BLOB;
use crate::{Identity, Node, NodeConfig, World};
use bytes::Bytes;
use futures_util::future::{BoxFuture, Either, join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorate_cluster::{
    DrainChange, DrainStep, Level, Metadata, MovementChange, Node as ClusterNode, NodeChange,
    NodeState, SchemaChange, TableSchema, Transformation,
};
use quorate_data::memory::MemoryTable;
use quorate_data::outbox::{OutboxId, OutboxPage, OutboxQuery, OutboxSummary};
use quorate_data::partition::{Pairs, PartitionEstimate, estimate_partitions};
use quorate_data::read::ReadMemory;
use quorate_data::reconcile::newest_timestamp;
use quorate_data::{DataReply, EncodedMutation, Mutation, PartitionData, ReadCommand};
use quorate_engine::journal::{ChangePage, Cursor, Visit};
use quorate_engine::prelude::*;
use quorate_engine::{
    DiskAdmission, EngineError, FileGarbage, Hint, HintPosition, HintSummary, IndexState,
    Ingestion, LargePartition, LogPage, PurgePolicy, ReadOrigin, SnapshotRequest, StoredSnapshot,
    SweepReport, TableStats, WriteMark,
};
use quorate_internode::{
    Answered, CallError, Destination, Handler, MessageHeader, PeerReply, PeerRequest,
};
use quorate_query::Plan;
use quorate_request::{Execute, Frontend, Operation, Options, Response, Statement};
use quorate_types::sync::lock;
use quorate_types::{
    ClusterId, ConsistencyLevel, Endpoint, Epoch, HostId, Monotonic, NowInSeconds, RequestError,
    TableId, Token, TokenRange,
};
use std::collections::{BTreeMap, BTreeSet};
use std::future::{Future, ready};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
use tokio::sync::oneshot;
use uuid::Uuid;

/// The initial wall clock time in microseconds since 1970.
const WALL_BEGIN_MICROS: i64 = 1_750_000_000_000_000;

/// The nodes of one test, and their time.
#[derive(Clone, Default)]
pub(crate) struct TestCluster(Arc<Shared>);

#[derive(Default)]
struct Shared {
    time: Mutex<Time>,
    nodes: Mutex<Vec<Node<TestWorld>>>,
    /// The nodes that receive messages but never reply.
    silent: Mutex<BTreeSet<HostId>>,
    latency: Mutex<Duration>,
    /// The calls between nodes, if a test has asked for them.
    calls: Mutex<Option<Vec<RecordedCall>>>,
    call_faults: Mutex<Option<Box<CallFaults>>>,
}

/// A fault that is injected into a call between nodes.
#[derive(Clone, Copy)]
pub(crate) enum CallFault {
    /// The request arrives this much later.
    Delay(Duration),
    /// The request is not sent, because the queue for the peer is full.
    QueueFull,
    /// The connection breaks before the request arrives.
    Broken,
    /// The peer ignores the request, and replies as if to a claim that got no copy.
    NotForwarded,
}

/// Chooses the fault of a call from its sender, receiver and request.
type CallFaults = dyn Fn(HostId, HostId, &PeerRequest) -> Option<CallFault> + Send;

/// A request with its sender and its receiver.
type RecordedCall = (HostId, HostId, PeerRequest);

#[derive(Default)]
struct Time {
    now_micros: u64,
    /// How far the wall clocks are behind, microseconds.
    behind_micros: i64,
    sequence: u64,
    timers: BTreeMap<(u64, u64), Waker>,
    spawned: Vec<BoxFuture<'static, ()>>,
}

/// Runs a test on a cluster of `count` nodes.
pub(crate) fn with_nodes<T>(count: u32, test: impl AsyncFnOnce(&TestCluster) -> T) -> T {
    with_datacenters(count, 0, test)
}

/// Like [`with_nodes`], with `near` nodes in `dc1` and `far` nodes in `dc2`.
pub(crate) fn with_datacenters<T>(
    near: u32,
    far: u32,
    test: impl AsyncFnOnce(&TestCluster) -> T,
) -> T {
    with_config(near, far, &NodeConfig::default(), test)
}

/// As [`with_datacenters`], with other settings.
pub(crate) fn with_config<T>(
    near: u32,
    far: u32,
    config: &NodeConfig,
    test: impl AsyncFnOnce(&TestCluster) -> T,
) -> T {
    let (cluster, count) = (TestCluster::default(), near + far);
    cluster.run(async {
        let mut metadata = Metadata::empty("test");
        for number in 1..=count {
            let identity = identity(number, if number <= near { "dc1" } else { "dc2" });
            let node = Node::open(
                TestWorld::new(cluster.clone(), identity.host_id),
                identity,
                config.clone(),
            );
            let node = node.await.unwrap();
            metadata = metadata.apply(&joining(&node, number)).unwrap().0;
            lock(&cluster.0.nodes).push(node);
        }
        cluster.publish(&metadata);
        for number in 1..=count {
            cluster.node(number).context().status.set_serving(true);
            cluster.set_up(number, true);
        }
        test(&cluster).await
    })
}

pub(crate) fn host(number: u32) -> HostId {
    HostId(Uuid::from_u128(u128::from(number)))
}

fn identity(number: u32, datacenter: &str) -> Identity {
    let endpoint = |port| Endpoint {
        host: format!("10.0.0.{number}"),
        port,
    };
    Identity {
        host_id: host(number),
        internode: endpoint(7000),
        client: endpoint(9040),
        native: None,
        datacenter: Arc::from(datacenter),
        rack: Arc::from("r1"),
        build: "test".to_owned(),
    }
}

fn joining(node: &Node<TestWorld>, number: u32) -> Transformation {
    let identity = node.identity().clone();
    let node = ClusterNode {
        host_id: identity.host_id,
        internode: identity.internode,
        client: identity.client,
        native: identity.native,
        datacenter: identity.datacenter.to_string(),
        rack: identity.rack.to_string(),
        state: NodeState::Normal,
        tokens: BTreeSet::new(),
        build: identity.build,
    };
    let num_tokens = 16;
    if number == 1 {
        Transformation::Nodes(NodeChange::Initialize {
            cluster_id: ClusterId(Uuid::from_u128(1)),
            cluster_name: "test".to_owned(),
            first: node,
            num_tokens,
        })
    } else {
        Transformation::Nodes(NodeChange::Join { node, num_tokens })
    }
}

impl TestCluster {
    pub(crate) fn nodes(&self) -> Vec<Node<TestWorld>> {
        lock(&self.0.nodes).clone()
    }

    /// Returns the node with this number, counted from 1.
    pub(crate) fn node(&self, number: u32) -> Node<TestWorld> {
        let nodes = self.nodes();
        let node = nodes.into_iter().find(|node| node.me() == host(number));
        node.unwrap()
    }

    /// Opens a node again from its engine and blobs. The node must not be running background jobs.
    pub(crate) async fn restart(&self, number: u32) {
        self.restart_adopting(number, None).await;
    }

    /// Like [`Self::restart`], with `--adopt-metadata` if `source` is the number of a node.
    pub(crate) async fn restart_adopting(&self, number: u32, source: Option<u32>) {
        let old = self.node(number);
        let (world, state) = (old.world().clone(), old.current_metadata().encode());
        world.persist_blob(STATE_BLOB, state).await.unwrap();
        let config = NodeConfig {
            cluster_name: old.current_metadata().cluster_name.clone(),
            adopt_metadata_from: source
                .map(|source| self.node(source).identity().internode.clone()),
            ..old.config().clone()
        };
        let node = Node::open(world, old.identity().clone(), config)
            .await
            .unwrap();
        node.context().status.set_serving(true);
        node.context().forks.peer_histories().confirm();
        for peer in self.nodes() {
            node.context().fence.mark_checked(peer.me());
            node.context().liveness.set(peer.me(), true, node.now());
        }
        lock(&self.0.nodes)[number as usize - 1] = node;
    }

    /// Returns the calls between nodes since this method was last called.
    pub(crate) fn take_calls(&self) -> Vec<RecordedCall> {
        lock(&self.0.calls).replace(Vec::new()).unwrap_or_default()
    }

    /// Delays the reply to every later call between nodes.
    pub(crate) fn set_latency(&self, latency: Duration) {
        *lock(&self.0.latency) = latency;
    }

    /// Injects faults into later calls between nodes.
    pub(crate) fn set_call_faults(
        &self,
        faults: impl Fn(HostId, HostId, &PeerRequest) -> Option<CallFault> + Send + 'static,
    ) {
        *lock(&self.0.call_faults) = Some(Box::new(faults));
    }

    /// Gives each node a pool of this size for replies. Reads then take a millisecond, so that concurrent ones overlap.
    pub(crate) fn limit_reply_memory(&self, bytes: usize) {
        for node in self.nodes() {
            let mut stored = lock(&node.engine().0);
            stored.faults.reply_memory = Some(ReadMemory::new(bytes));
            stored.faults.read_delay = Some((self.clone(), Duration::from_millis(1)));
        }
    }

    /// Makes a node stop replying to messages, or reply again.
    pub(crate) fn silence(&self, number: u32, is_silent: bool) {
        let mut silent = lock(&self.0.silent);
        if is_silent {
            silent.insert(host(number));
        } else {
            silent.remove(&host(number));
        }
    }

    /// Marks a node as up or down on all other nodes.
    pub(crate) fn set_up(&self, number: u32, up: bool) {
        for node in self.nodes() {
            if node.me() != host(number) {
                let liveness = &node.context().liveness;
                liveness.set(host(number), up, node.now());
                if up {
                    node.context()
                        .clock
                        .observe_peer_clock(host(number), node.world().unix_micros());
                    node.context().clock.update_cluster_time();
                }
            }
        }
    }

    /// Publishes this metadata on every node.
    pub(crate) fn publish(&self, metadata: &Metadata) {
        for node in self.nodes() {
            Self::publish_on(&node, metadata);
        }
    }

    /// Raises the cluster to the newest format level.
    pub(crate) fn finalize(&self) {
        let mut metadata = Metadata::clone(&self.node(1).current_metadata());
        metadata.level = Level::NEWEST;
        self.publish(&metadata);
    }

    /// Runs one round of barriers on every node.
    pub(crate) async fn barriers(&self) {
        join_all(
            self.nodes()
                .iter()
                .map(|node| node.barriers().clone().round()),
        )
        .await;
    }

    /// Starts the background jobs that send barriers and repair gaps.
    pub(crate) fn start_lag_services(&self) {
        for node in self.nodes() {
            node.world().spawn(node.barriers().clone().barrier_rounds());
            node.world().spawn(node.repairer().clone().repair_gaps());
        }
    }

    /// Publishes this metadata on one node.
    pub(crate) fn publish_on(node: &Node<TestWorld>, metadata: &Metadata) {
        let published = node
            .metadata_service()
            .publish(metadata.clone())
            .now_or_never();
        published.expect("this engine waits for nothing");
    }

    /// Returns the metadata after a schema statement, without publishing it.
    pub(crate) fn changed(&self, text: &str) -> Metadata {
        let metadata = self.node(1).current_metadata();
        let transformation = match quorate_query::prepare(text, &metadata, None).unwrap().plan {
            Plan::Schema(plan) => {
                let id = Uuid::from_u128(u128::from(metadata.epoch.0));
                plan.transformation(id, WALL_BEGIN_MICROS)
            }
            Plan::Truncate { table } => {
                Transformation::Schema(SchemaChange::Truncate { table: table.id })
            }
            _ => panic!("a schema statement"),
        };
        metadata.apply(&transformation).unwrap().0
    }

    /// Publishes a drain of the table `ks.t` at a step, and starts one if there is none.
    pub(crate) fn drain_to(&self, step: DrainStep) {
        let publish = |change| {
            let metadata = self.node(1).current_metadata();
            self.publish(&metadata.apply(&Transformation::Drain(change)).unwrap().0);
        };
        let drain = || {
            let metadata = self.node(1).current_metadata();
            metadata.transactions.drains.keys().next().copied()
        };
        if drain().is_none() {
            publish(DrainChange::Start {
                tables: [self.table().id].into(),
                owner: self.node(1).me(),
            });
        }
        let drain = drain().unwrap();
        publish(DrainChange::Advance { drain, step });
    }

    /// Returns the metadata after the current movement has finished.
    pub(crate) fn moved(mut metadata: Metadata) -> Metadata {
        while let Some(movement) = metadata.movement.clone() {
            let report = Transformation::Movement(MovementChange::Report {
                movement: movement.id,
                step: movement.step,
                host: *movement.waits_for.first().unwrap(),
            });
            metadata = metadata.apply(&report).unwrap().0;
        }
        metadata
    }

    /// Creates the keyspace `ks` with this many replicas, and the table `t` in it, on all nodes.
    pub(crate) fn create_table(&self, replicas: u32, gc_grace_secs: u32) -> Arc<TableSchema> {
        self.publish(&self.changed(&format!(
            "CREATE KEYSPACE ks WITH replication = \
             {{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}"
        )));
        self.publish(&self.changed(&format!(
            "CREATE TABLE ks.t (k int PRIMARY KEY, v int) WITH gc_grace_seconds = {gc_grace_secs}"
        )));
        self.table()
    }

    pub(crate) fn table(&self) -> Arc<TableSchema> {
        let metadata = self.node(1).current_metadata();
        metadata.table("ks", "t").unwrap().clone()
    }

    /// Runs a statement through a node.
    pub(crate) async fn execute(
        &self,
        number: u32,
        text: &str,
        level: ConsistencyLevel,
    ) -> Result<Response, RequestError> {
        self.execute_named(number, text, level, None).await
    }

    /// Like [`TestCluster::execute`], with an operation id.
    pub(crate) async fn execute_named(
        &self,
        number: u32,
        text: &str,
        level: ConsistencyLevel,
        operation: Option<Operation>,
    ) -> Result<Response, RequestError> {
        let request = Execute {
            statement: Statement::Text(text.to_owned()),
            values: Vec::new(),
            names: None,
            options: Options {
                consistency: Some(level),
                operation,
                ..Options::default()
            },
        };
        self.node(number).execute(request).await
    }

    /// Sets the wall clocks this far behind the virtual time.
    pub(crate) fn set_clocks_behind(&self, duration: Duration) {
        lock(&self.0.time).behind_micros = duration.as_micros() as i64;
    }

    pub(crate) fn sleep(&self, duration: Duration) -> Sleep {
        let due = lock(&self.0.time).now_micros + duration.as_micros() as u64;
        Sleep {
            cluster: self.clone(),
            due,
        }
    }

    /// Delivers a call, which the called node answers on its own task.
    fn ask(
        &self,
        called: Node<TestWorld>,
        (from, header, timeout, request): (HostId, MessageHeader, Duration, PeerRequest),
        transit: Duration,
        tell: oneshot::Sender<Answered>,
    ) {
        let arrival = self.sleep(transit);
        let delay = self.sleep(transit + *lock(&self.0.latency));
        let answer = Box::pin(async move {
            arrival.await;
            let reply = called.handle(from, header, timeout, request).await;
            delay.await;
            let header = called.context().calls.message_header();
            drop(tell.send(Answered::new(header, reply)));
        });
        lock(&self.0.time).spawned.push(answer);
    }

    fn run<T>(&self, main: impl Future<Output = T>) -> T {
        let woken = Arc::new(Woken::default());
        let waker = Waker::from(woken.clone());
        let mut context = Context::from_waker(&waker);
        let mut main = pin!(main);
        let mut tasks = FuturesUnordered::new();
        loop {
            woken.0.store(false, Ordering::Relaxed);
            if let Poll::Ready(done) = main.as_mut().poll(&mut context) {
                return done;
            }
            tasks.extend(std::mem::take(&mut lock(&self.0.time).spawned));
            while let Poll::Ready(Some(())) = tasks.poll_next_unpin(&mut context) {}
            let mut time = lock(&self.0.time);
            if !woken.0.load(Ordering::Relaxed) && time.spawned.is_empty() {
                let ((due, _), waker) = time.timers.pop_first().expect("somebody waits for a time");
                time.now_micros = time.now_micros.max(due);
                drop(time);
                waker.wake();
            }
        }
    }
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

pub(crate) struct Sleep {
    cluster: TestCluster,
    due: u64,
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut time = lock(&self.cluster.0.time);
        if time.now_micros >= self.due {
            return Poll::Ready(());
        }
        time.sequence += 1;
        let key = (self.due, time.sequence);
        time.timers.insert(key, context.waker().clone());
        Poll::Pending
    }
}

/// The environment of one test node.
#[derive(Clone)]
pub(crate) struct TestWorld {
    cluster: TestCluster,
    me: HostId,
    engine: Arc<TestEngine>,
    blobs: Arc<Mutex<BTreeMap<String, Result<Bytes, BlobError>>>>,
}

impl TestWorld {
    fn new(cluster: TestCluster, me: HostId) -> Self {
        Self {
            cluster,
            me,
            engine: Arc::default(),
            blobs: Arc::default(),
        }
    }

    /// Makes reads of a blob fail until it is replaced.
    pub(crate) fn make_unreadable(&self, name: &str) {
        let error = BlobError::read(name, "wrong checksum");
        lock(&self.blobs).insert(name.to_owned(), Err(error));
    }
}

impl World for TestWorld {
    type Engine = TestEngine;

    fn monotonic(&self) -> Monotonic {
        Monotonic(lock(&self.cluster.0.time).now_micros)
    }

    fn unix_micros(&self) -> i64 {
        let time = lock(&self.cluster.0.time);
        WALL_BEGIN_MICROS + time.now_micros as i64 - time.behind_micros
    }

    fn random(&self) -> u64 {
        let mut time = lock(&self.cluster.0.time);
        time.sequence += 1;
        quorate_random::fibonacci_hash(time.sequence)
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send + 'static {
        self.cluster.sleep(duration)
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        lock(&self.cluster.0.time).spawned.push(Box::pin(task));
    }

    fn call(
        &self,
        to: Destination,
        header: MessageHeader,
        timeout: Duration,
        request: PeerRequest,
    ) -> impl Future<Output = Result<Answered, CallError>> + Send + 'static {
        let nodes = self.cluster.nodes();
        let called = nodes
            .into_iter()
            .find(|node| node.identity().internode == to.address);
        let cluster = self.cluster.clone();
        let fault = lock(&cluster.0.call_faults)
            .as_ref()
            .zip(called.as_ref())
            .and_then(|(faults, called)| faults(self.me, called.me(), &request));
        let transit = match fault {
            Some(CallFault::QueueFull) => return Either::Left(ready(Err(CallError::Overloaded))),
            Some(CallFault::Broken) => return Either::Left(ready(Err(CallError::Broken))),
            Some(CallFault::NotForwarded) => {
                return Either::Left(ready(Ok(Answered::new(header, PeerReply::NotForwarded))));
            }
            Some(CallFault::Delay(transit)) => transit,
            None => Duration::ZERO,
        };
        if let (Some(calls), Some(called)) = (&mut *lock(&cluster.0.calls), &called) {
            calls.push((self.me, called.me(), request.clone()));
        }
        let is_silent = called
            .as_ref()
            .is_some_and(|node| lock(&cluster.0.silent).contains(&node.me()));
        let (reply_tx, reply_rx) = oneshot::channel();
        if let Some(called) = called.filter(|_| !is_silent) {
            cluster.ask(
                called,
                (self.me, header, timeout, request),
                transit,
                reply_tx,
            );
        }
        Either::Right(async move {
            if is_silent {
                cluster.sleep(timeout).await;
                return Err(CallError::TimedOut);
            }
            reply_rx.await.map_err(|_| CallError::Unreachable)
        })
    }

    fn send(&self, _: &Destination, _: MessageHeader, _: PeerRequest) {}

    fn engine(&self) -> &TestEngine {
        &self.engine
    }

    fn load_blob(&self, name: &str) -> Result<Option<Bytes>, BlobError> {
        lock(&self.blobs).get(name).cloned().transpose()
    }

    async fn persist_blob(&self, name: &str, bytes: Bytes) -> Result<(), BlobError> {
        if lock(&self.engine.0).faults.blobs_fail {
            return Err(BlobError::Engine(Box::new(disk_full())));
        }
        let is_listed = state_files::ALL.iter().any(|file| file.name == name);
        assert!(is_listed, "{name} is not in the catalogue of state files");
        lock(&self.blobs).insert(name.to_owned(), Ok(bytes));
        Ok(())
    }
}

/// Rows and hints in memory. Everything is durable at once.
#[derive(Default)]
pub(crate) struct TestEngine(Mutex<Stored>);

#[derive(Default)]
struct Stored {
    tables: BTreeMap<TableId, MemoryTable>,
    truncated: BTreeMap<TableId, Epoch>,
    hints: BTreeMap<HostId, BTreeMap<u64, Hint>>,
    last_hint: u64,
    faults: Faults,
    is_closed: bool,
    applied: usize,
    read_bytes: usize,
    stalled: usize,
    incarnation: u64,
    sweeps: u64,
    has_lost_writes: bool,
}

/// The faults injected into an engine.
#[derive(Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is true or false whatever the others are"
)]
pub(crate) struct Faults {
    /// Mutations are refused.
    pub(crate) writes_fail: bool,
    /// Mutations of Paxos state are refused.
    pub(crate) paxos_state_fails: bool,
    /// Mutations never complete.
    pub(crate) writes_stall: bool,
    /// The engine reports that its compactions are behind, and refuses mutations.
    pub(crate) is_behind_on_writes: bool,
    /// Schema changes never complete.
    pub(crate) schema_stalls: bool,
    /// State files cannot be written.
    pub(crate) blobs_fail: bool,
    /// Hints are refused.
    pub(crate) hints_fail: bool,
    /// Reading hints panics.
    pub(crate) hints_panic: bool,
    /// Hint writes never complete.
    pub(crate) hints_stall: bool,
    /// Reads that include one of these tokens fail as corrupt.
    pub(crate) corrupt_tokens: Vec<Token>,
    /// The tables that are reported to have a corrupt file.
    pub(crate) corrupt_tables: Vec<TableId>,
    /// A read returns its rows this much later than it took them.
    pub(crate) read_delay: Option<(TestCluster, Duration)>,
    /// A filtered read takes this much of the cluster's time for each row.
    pub(crate) time_per_row: Option<(TestCluster, Duration)>,
    /// The pool to which replies are charged, as the real engine does.
    pub(crate) reply_memory: Option<Arc<ReadMemory>>,
}

impl TestEngine {
    /// Returns the number of entries in a table.
    pub(crate) fn count(&self, table: TableId) -> usize {
        lock(&self.0).tables.get(&table).map_or(0, MemoryTable::len)
    }

    /// Simulates a restart in which all data of a table is lost because it was not synced.
    pub(crate) fn lose_power(&self, table: TableId) {
        let mut stored = lock(&self.0);
        stored.incarnation += 1;
        stored.tables.insert(table, MemoryTable::default());
    }

    /// Simulates a restart in which acknowledged writes to a table are lost, which the engine then reports.
    pub(crate) fn lose_log(&self, table: TableId) {
        self.lose_power(table);
        lock(&self.0).has_lost_writes = true;
    }

    /// Sets the injected faults.
    pub(crate) fn set_faults(&self, faults: Faults) {
        lock(&self.0).faults = faults;
    }

    /// Returns the number of applied mutations.
    pub(crate) fn applied(&self) -> usize {
        lock(&self.0).applied
    }

    /// Returns the size of the replies to reads since the last call.
    pub(crate) fn take_read_bytes(&self) -> usize {
        std::mem::take(&mut lock(&self.0).read_bytes)
    }

    /// Returns the number of mutations that were submitted while writes stalled.
    pub(crate) fn stalled(&self) -> usize {
        lock(&self.0).stalled
    }

    /// Returns the number of hints stored for a node.
    pub(crate) fn hints_for(&self, target: HostId) -> usize {
        lock(&self.0).hints.get(&target).map_or(0, BTreeMap::len)
    }
}

fn disk_full() -> EngineError {
    EngineError::DiskFull("as asked".to_owned())
}

impl Stored {
    fn apply(&mut self, mutation: &Mutation) -> Result<(), EngineError> {
        let fails =
            self.faults.writes_fail || self.faults.paxos_state_fails && mutation.has_paxos_state();
        if self.is_closed || fails {
            return Err(disk_full());
        }
        if self.faults.is_behind_on_writes {
            return Err(EngineError::Overloaded(quorate_engine::COMPACTIONS_BEHIND));
        }
        if self.truncated.get(&mutation.table) > Some(&mutation.epoch) {
            return Err(EngineError::Stale(mutation.table));
        }
        self.applied += 1;
        let table = self.tables.get_mut(&mutation.table);
        let table = table.ok_or(EngineError::UnknownTable(mutation.table))?;
        table.apply(mutation);
        table.outboxes.apply(mutation);
        Ok(())
    }
}

struct TestIngestion<'a>(&'a TestEngine, (TableId, Epoch));

impl Ingestion for TestIngestion<'_> {
    async fn add(&mut self, partitions: Vec<PartitionData>) -> Result<(), EngineError> {
        let Self(engine, (table, epoch)) = *self;
        Mutation::of_pages(table, epoch, partitions)
            .try_for_each(|mutation| lock(&engine.0).apply(&mutation))
    }

    async fn finish(self) -> Result<(), EngineError> {
        Ok(())
    }
}

impl Engine for TestEngine {}

impl quorate_engine::Rows for TestEngine {
    fn apply(
        &self,
        mutation: EncodedMutation,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + 'static {
        let mut stored = lock(&self.0);
        if stored.faults.writes_stall {
            stored.stalled += 1;
            return Either::Left(std::future::pending());
        }
        Either::Right(ready(stored.apply(&mutation)))
    }

    fn apply_group(
        &self,
        mutations: Vec<EncodedMutation>,
    ) -> impl Future<Output = Vec<Result<bool, EngineError>>> + Send + 'static {
        let writes = mutations.into_iter().map(|one| self.apply(one));
        join_all(writes.map(|applied| applied.map(|result| result.map(|()| false))))
    }

    fn read(
        &self,
        command: ReadCommand,
    ) -> impl Future<Output = Result<DataReply, EngineError>> + Send + 'static {
        let mut stored = lock(&self.0);
        let mut corrupt = stored.faults.corrupt_tokens.iter();
        if corrupt.any(|token| command.target.tokens().contains(*token)) {
            return ready(Err(EngineError::Corrupt {
                table: command.table,
                key: Bytes::new(),
                what: "injected".to_owned(),
                is_file: false,
            }))
            .boxed();
        }
        let table = stored.tables.get(&command.table).unwrap();
        let mut reply = quorate_data::partition::read(table, &command).unwrap();
        stored.read_bytes += reply.bytes();
        if let Some(memory) = &stored.faults.reply_memory {
            let Some(charge) = memory.charge(reply.memory_bytes()) else {
                return ready(Err(EngineError::Overloaded("injected"))).boxed();
            };
            reply.charge = charge;
        }
        if let Some((cluster, delay)) = &stored.faults.read_delay {
            return cluster.sleep(*delay).map(|()| Ok(reply)).boxed();
        }
        let Some(((cluster, each), chosen)) = stored
            .faults
            .time_per_row
            .as_ref()
            .zip(reply.chosen.as_ref())
        else {
            return ready(Ok(reply)).boxed();
        };
        cluster
            .sleep(*each * chosen.rows_read)
            .map(|()| Ok(reply))
            .boxed()
    }

    fn read_for(
        &self,
        _origin: ReadOrigin,
        command: ReadCommand,
    ) -> impl Future<Output = Result<DataReply, EngineError>> + Send {
        self.read(command)
    }

    fn outboxes(&self, table: TableId) -> Vec<OutboxSummary> {
        let stored = lock(&self.0);
        stored
            .tables
            .get(&table)
            .map_or_else(Vec::new, |table| table.outboxes.summaries())
    }

    async fn read_outbox(
        &self,
        table: TableId,
        outbox: OutboxId,
        query: OutboxQuery,
    ) -> Result<OutboxPage, EngineError> {
        let stored = lock(&self.0);
        let table = stored
            .tables
            .get(&table)
            .ok_or(EngineError::UnknownTable(table))?;
        Ok(table.outboxes.read(outbox, query))
    }

    async fn set_tables(&self, tables: Vec<Arc<TableSchema>>) -> Result<(), EngineError> {
        if lock(&self.0).faults.schema_stalls {
            std::future::pending::<()>().await;
        }
        let mut stored = lock(&self.0);
        let Stored {
            tables: known,
            truncated,
            ..
        } = &mut *stored;
        known.retain(|id, _| tables.iter().any(|schema| schema.id == *id));
        for schema in tables {
            let table = known.entry(schema.id).or_default();
            let last = truncated.entry(schema.id).or_default();
            if *last < schema.truncated {
                *last = schema.truncated;
                *table = MemoryTable::default();
            }
        }
        Ok(())
    }

    fn ingest(&self, target: (TableId, Epoch)) -> impl Ingestion {
        TestIngestion(self, target)
    }

    async fn clear(&self, table: TableId, ranges: Vec<TokenRange>) -> Result<(), EngineError> {
        let mut stored = lock(&self.0);
        if let Some(table) = stored.tables.get_mut(&table) {
            for range in ranges {
                table.clear(range);
            }
        }
        Ok(())
    }

    fn timestamp_bound(&self, _table: TableId) -> i64 {
        i64::MAX
    }

    fn row_timestamp_bound(&self, table: TableId, storage_key: &[u8]) -> i64 {
        let stored = lock(&self.0);
        let table = stored.tables.get(&table);
        let row = table.and_then(|table| Pairs::get(table, storage_key).unwrap());
        row.map_or(i64::MIN, |row| newest_timestamp(&row).unwrap_or(i64::MAX))
    }

    fn limit_read_waits(&self, _partition: Duration, _range: Duration) {}

    fn is_behind_on_writes(&self, _table: TableId) -> bool {
        lock(&self.0).faults.is_behind_on_writes
    }

    fn legacy_truncation_millis(&self, _table: TableId) -> Option<u64> {
        None
    }
}

impl quorate_engine::Snapshots for TestEngine {
    // This engine has no snapshots and no commit log. The simulator's has both.
    async fn set_snapshots(&self, _: Vec<SnapshotRequest>) {}

    async fn resume_snapshots_after(&self, _: Epoch) -> Result<(), EngineError> {
        Ok(())
    }

    fn stored_snapshots(&self) -> Vec<StoredSnapshot> {
        Vec::new()
    }

    async fn import_snapshot(
        &self,
        _: Epoch,
        _: TableId,
        _: (TableId, Epoch),
    ) -> Result<bool, EngineError> {
        Ok(false)
    }
}

impl quorate_engine::LogTail for TestEngine {
    fn hold_log(&self, _: Option<u64>) {}

    async fn log_catalog(&self, _: Bytes) -> Result<u64, EngineError> {
        Ok(0)
    }

    async fn read_log(&self, _: u64) -> Result<Option<LogPage>, EngineError> {
        Ok(None)
    }
}

impl quorate_engine::Journals for TestEngine {
    fn journal_cursors(
        &self,
        _tables: Vec<TableId>,
    ) -> impl Future<Output = Result<Vec<(TableId, Cursor)>, EngineError>> + Send {
        ready(Ok(Vec::new()))
    }

    fn changes(
        &self,
        _table: TableId,
        _range: TokenRange,
        _since: Visit,
    ) -> impl Future<Output = Result<Option<ChangePage>, EngineError>> + Send {
        ready(Ok(None))
    }

    fn end_journals(&self) -> impl Future<Output = Result<(), EngineError>> + Send {
        ready(Ok(()))
    }

    async fn write_mark(&self, _: TableId, _: TokenRange) -> Result<WriteMark, EngineError> {
        let stored = lock(&self.0);
        Ok(WriteMark {
            incarnation: stored.incarnation,
            write: stored.applied as u64,
        })
    }
}

impl quorate_engine::Hints for TestEngine {
    fn store_hint(
        &self,
        target: HostId,
        hint: Hint,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + 'static {
        let mut stored = lock(&self.0);
        if stored.faults.hints_stall {
            return Either::Left(std::future::pending());
        }
        if stored.faults.hints_fail || stored.is_closed {
            return Either::Right(ready(Err(disk_full())));
        }
        stored.last_hint += 1;
        let number = stored.last_hint;
        let hints = stored.hints.entry(target).or_default();
        hints.insert(number, hint);
        Either::Right(ready(Ok(())))
    }

    async fn hints(
        &self,
        target: HostId,
        bytes_max: usize,
    ) -> Result<Vec<(HintPosition, Hint)>, EngineError> {
        let stored = lock(&self.0);
        assert!(!stored.faults.hints_panic, "injected");
        let (mut page, mut bytes) = (Vec::new(), 0);
        for (number, hint) in stored.hints.get(&target).into_iter().flatten() {
            bytes += hint.mutation.len();
            let after = HintPosition {
                file: *number,
                offset: 0,
            };
            page.push((after, hint.clone()));
            if bytes >= bytes_max {
                break;
            }
        }
        Ok(page)
    }

    async fn hints_delivered(
        &self,
        target: HostId,
        up_to: HintPosition,
    ) -> Result<(), EngineError> {
        if let Some(hints) = lock(&self.0).hints.get_mut(&target) {
            *hints = hints.split_off(&(up_to.file + 1));
        }
        Ok(())
    }

    fn hint_summary(&self) -> Vec<HintSummary> {
        let stored = lock(&self.0);
        let kept = stored.hints.iter().filter(|(_, hints)| !hints.is_empty());
        kept.map(|(target, hints)| HintSummary {
            target: *target,
            files: 1,
            hints: hints.len() as u64,
            bytes: hints.values().map(|hint| hint.mutation.len() as u64).sum(),
            oldest_millis: hints.values().map(|hint| hint.created_millis).min(),
        })
        .collect()
    }
}

impl quorate_engine::Maintenance for TestEngine {
    fn limit_expiry(&self, _now: NowInSeconds) {}

    async fn flush(&self, _: Option<TableId>) -> Result<(), EngineError> {
        Ok(())
    }

    async fn sweep(
        &self,
        table: TableId,
        range: TokenRange,
        policy: PurgePolicy,
    ) -> Result<SweepReport, EngineError> {
        assert!((policy.is_still_valid)());
        let mut stored = lock(&self.0);
        stored.sweeps += 1;
        if let Some(table) = stored.tables.get_mut(&table) {
            table.purge_paxos_states(range, policy.paxos_before_secs);
            let swept = table.sweep(range, policy.now, policy.purge_before_secs);
            swept.unwrap();
        }
        Ok(SweepReport::default())
    }

    async fn garbage(&self, table: TableId) -> Result<Vec<FileGarbage>, EngineError> {
        let stored = lock(&self.0);
        let file = stored
            .tables
            .get(&table)
            .and_then(|rows| FileGarbage::of_memory(rows, TokenRange::FULL));
        Ok(file.into_iter().collect())
    }

    fn reclaim(
        &self,
        _table: TableId,
        _range: TokenRange,
    ) -> impl Future<Output = Result<(), EngineError>> + Send {
        ready(Ok(()))
    }

    fn verify(
        &self,
        _table: TableId,
        _range: TokenRange,
    ) -> impl Future<Output = Result<(), EngineError>> + Send {
        ready(Ok(()))
    }

    async fn compact(&self, _: TableId) -> Result<(), EngineError> {
        Ok(())
    }
}

impl quorate_engine::Statistics for TestEngine {
    fn table_stats(&self, _: TableId) -> TableStats {
        TableStats {
            sweeps: lock(&self.0).sweeps,
            ..TableStats::default()
        }
    }

    fn large_partitions(&self, _table: TableId) -> Vec<LargePartition> {
        Vec::new()
    }

    fn max_partition_bytes(&self, _table: TableId) -> Option<u64> {
        None
    }

    async fn estimate_partitions(
        &self,
        table: TableId,
        ranges: Vec<TokenRange>,
    ) -> Result<PartitionEstimate, EngineError> {
        let stored = lock(&self.0);
        let rows = stored.tables.get(&table).unwrap();
        Ok(estimate_partitions(rows, &ranges, rows.len() as u64).unwrap())
    }

    fn index_state(&self, _table: TableId, _index: Epoch) -> IndexState {
        IndexState::default()
    }
}

impl quorate_engine::Health for TestEngine {
    fn disk_admission(&self) -> DiskAdmission {
        DiskAdmission::Everything
    }

    fn log_position(&self) -> u64 {
        0
    }

    fn lost_writes(&self) -> Option<String> {
        let has_lost_writes = lock(&self.0).has_lost_writes;
        has_lost_writes.then(|| "the commit log was missing".to_owned())
    }

    async fn clear_lost_writes(&self) -> Result<(), EngineError> {
        lock(&self.0).has_lost_writes = false;
        Ok(())
    }

    fn batches_if_waiting(&self) -> Option<u64> {
        None
    }

    fn current_sync_duration(&self) -> Duration {
        Duration::ZERO
    }

    fn corrupt_tables(&self) -> Vec<TableId> {
        lock(&self.0).faults.corrupt_tables.clone()
    }

    fn confine_damage(
        &self,
        _table: TableId,
    ) -> impl Future<Output = Result<Vec<TokenRange>, EngineError>> + Send {
        ready(Ok(vec![TokenRange::FULL]))
    }

    fn discard_damage(
        &self,
        table: TableId,
        ranges: Vec<TokenRange>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.clear(table, ranges)
    }

    fn discard(&self, table: TableId) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.clear(table, vec![TokenRange::FULL])
    }

    fn poisoned(&self) -> impl Future<Output = String> + Send {
        std::future::pending()
    }

    async fn close(&self) -> Result<(), EngineError> {
        lock(&self.0).is_closed = true;
        Ok(())
    }
}
