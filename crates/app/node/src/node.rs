//! [`Node`], which constructs the services and dispatches calls to them.
//!
//! Logic belongs in a service. A service never holds a `Node`. Methods return the futures of the services
//! unchanged, because an `async fn` around them would enlarge them.

mod peer_handler;
pub(crate) mod startup;

use crate::NodeConfig;
use crate::World;
use crate::admin::metrics::MetricsReader;
use crate::admin::operations::Admin;
use crate::admin::operations::HintTarget;
use crate::admin::operations::NodeStatus;
use crate::context::Identity;
use crate::context::NodeContext;
use crate::context::conditions::Condition;
use crate::context::fence::Fence;
use crate::context::world::random_bytes;
use crate::coordinator::batch_log::BatchReplayer;
use crate::coordinator::hints::HintDispatcher;
use crate::coordinator::hints::HintStore;
use crate::coordinator::read_path::Reader;
use crate::coordinator::write_path::Writer;
use crate::membership::departure::DepartureTracker;
use crate::membership::gossip::GossipListener;
use crate::membership::gossip::Gossiper;
use crate::membership::metadata_log::CommitError;
use crate::membership::metadata_log::MetadataLog;
use crate::membership::metadata_log::MetadataService;
use crate::membership::peer_progress::PeerProgress;
use crate::membership::readiness::ReadinessProbe;
use crate::metrics::samples::Samples;
use crate::replica::LocalReplica;
use crate::replica::acceptor::Acceptor;
use crate::replica::watermarks::RepairState;
use crate::services::counters::CounterService;
use crate::services::counters::Counters;
use crate::services::lwt::LwtService;
use crate::services::movement::MovementService;
use crate::services::movement::layout::LayoutChange;
use crate::services::movement::layout::MovementPlan;
use crate::services::movement_progress::ProgressTracker;
use crate::services::prepared::PreparedStatements;
use crate::services::recovery::RecoveryService;
use crate::services::repair::Equality;
use crate::services::repair::RepairService;
use crate::services::repair::Repaired;
use crate::services::repair::session::RangeComparer;
use crate::services::tombstone_gc::CompactReport;
use crate::services::tombstone_gc::TombstoneGc;
use crate::services::views::ViewService;
use crate::statements::access::AccessControl;
use crate::statements::passwords::Passwords;
use crate::statements::requests::Executor;
use crate::statements::system_tables::SystemTables;
use crate::statements::traces::Tracer;
use futures_util::Stream;
use peer_handler::PeerHandler;
use quorate_cluster::Change;
use quorate_cluster::Level;
use quorate_cluster::Metadata;
use quorate_cluster::TableSchema;
use quorate_cluster::Transformation;
use quorate_engine::EngineError;
use quorate_engine::TableStats;
use quorate_gossip::EndpointState;
use quorate_gossip::Gossip;
use quorate_gossip::Verdict;
use quorate_internode::Certificate;
use quorate_internode::Handler;
use quorate_internode::Introduction;
use quorate_internode::PeerReply;
use quorate_internode::PeerRequest;
use quorate_internode::Standing;
use quorate_request::Batch;
use quorate_request::Connected;
use quorate_request::Execute;
use quorate_request::Frontend;
use quorate_request::Login;
use quorate_request::Options;
use quorate_request::PreparedStatement;
use quorate_request::Response;
use quorate_system::IndexView;
use quorate_types::ClusterId;
use quorate_types::Endpoint;
use quorate_types::Epoch;
use quorate_types::HostId;
use quorate_types::RequestError;
use startup::StartError;
use startup::Startup;
use std::collections::BTreeSet;
use std::future::Future;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::Weak;
use std::time::Duration;

/// The parts of a node that are loaded from its blobs.
pub(crate) struct StoredState {
    pub(crate) counters: Counters,
    pub(crate) registers: Acceptor,
    pub(crate) repair_state: RepairState,
    pub(crate) fence: Fence,
    pub(crate) peer_progress: PeerProgress,
}

/// One node of the cluster. A clone is another handle to the same node.
#[derive(Clone)]
pub struct Node<W: World>(Arc<Services<W>>);

/// The services to which `Node` dispatches. They keep the other services alive.
struct Services<W: World> {
    context: NodeContext<W>,
    #[cfg(test)]
    departure_tracker: DepartureTracker<W>,
    metadata_service: MetadataService<W>,
    gossiper: Gossiper<W>,
    readiness_probe: ReadinessProbe<W>,
    replica: LocalReplica<W>,
    #[cfg(test)]
    hint_store: HintStore<W>,
    #[cfg(test)]
    writer: Writer<W>,
    #[cfg(test)]
    hint_dispatcher: HintDispatcher<W>,
    #[cfg(test)]
    batch_replayer: BatchReplayer<W>,
    #[cfg(test)]
    lwt: LwtService<W>,
    #[cfg(test)]
    counter_service: CounterService<W>,
    #[cfg(test)]
    views: ViewService<W>,
    #[cfg(test)]
    comparer: RangeComparer<W>,
    repairer: RepairService<W>,
    tombstone_gc: TombstoneGc<W>,
    movements: MovementService<W>,
    access: AccessControl<W>,
    system_tables: SystemTables<W>,
    executor: Executor<W>,
    admin: Admin<W>,
    metrics_reader: MetricsReader<W>,
    peer_handler: PeerHandler<W>,
    startup: Startup<W>,
}

impl<W: World> Node<W> {
    /// Constructs the services, each after those that it calls.
    fn assemble(
        world: W,
        identity: Identity,
        config: NodeConfig,
        metadata: Metadata,
        log: MetadataLog,
        gossip: Gossip,
        stored: StoredState,
    ) -> Self {
        let prepared = Arc::new(PreparedStatements::new(
            config.prepared_statements_max,
            config.prepared_statements_bytes_max,
        ));
        let secret = [random_bytes(&world), random_bytes(&world)].concat();
        let counters = Arc::new(stored.counters);
        let context = NodeContext::new(world, identity, config, metadata, gossip, stored.fence);
        let departure_tracker = DepartureTracker::new(&context);
        let replica = LocalReplica::new(
            &context,
            stored.registers,
            stored.repair_state,
            counters.clone(),
        );
        let metadata_service =
            MetadataService::new(&context, &departure_tracker, log, Box::new(replica.clone()));
        let hint_store = HintStore::new(&context);
        let gossiper = Gossiper::new(
            &context,
            &departure_tracker,
            &metadata_service,
            stored.peer_progress,
            Box::new(GossipSubscribers {
                hint_store: hint_store.clone(),
                counters: counters.clone(),
            }),
        );
        let readiness_probe = ReadinessProbe::new(&context, &gossiper);
        let writer = Writer::new(&context, &metadata_service, &replica, &hint_store);
        let hint_dispatcher = HintDispatcher::new(&context, &replica, &hint_store, &writer);
        let batch_replayer = BatchReplayer::new(&context, &writer);
        let lwt = LwtService::new(
            &context,
            &metadata_service,
            &replica,
            &writer,
            prepared.clone(),
        );
        let reader = Reader::new(&context, &metadata_service, &replica, Box::new(lwt.clone()));
        let counter_service = CounterService::new(
            &context,
            &metadata_service,
            &replica,
            &writer,
            counters.clone(),
        );
        let views = ViewService::new(&context, &metadata_service, &replica, &writer, &reader);
        let progress_tracker = ProgressTracker::new(&context);
        let comparer = RangeComparer::new(&context, &replica, &progress_tracker);
        let repairer = RepairService::new(&context, &replica, &views, &comparer);
        let tombstone_gc = TombstoneGc::new(&context, &replica);
        let movements = MovementService::new(
            &context,
            &departure_tracker,
            &metadata_service,
            &replica,
            &hint_store,
            &batch_replayer,
            &progress_tracker,
            &comparer,
        );
        let recovery = RecoveryService::new(
            &context,
            &metadata_service,
            &gossiper,
            &replica,
            &counter_service,
            &comparer,
        );
        let access = AccessControl::new(&context, &metadata_service, Passwords::new(&secret));
        let tracer = Tracer::new(&context);
        let system_tables = SystemTables::new(&context, &tracer, prepared.clone());
        let executor = Executor::new(
            &context,
            &metadata_service,
            &readiness_probe,
            &writer,
            &reader,
            &lwt,
            &counter_service,
            &views,
            &movements,
            &access,
            &tracer,
            &system_tables,
            prepared.clone(),
        );
        let admin = Admin::new(&context, &metadata_service, &gossiper, &counter_service);
        let metrics_reader =
            MetricsReader::new(&context, &readiness_probe, &repairer, &system_tables);
        let peer_handler = PeerHandler::new(
            &context,
            &metadata_service,
            &gossiper,
            &replica,
            &writer,
            &lwt,
            &counter_service,
            &system_tables,
        );
        let startup = Startup::new(
            &context,
            &metadata_service,
            &gossiper,
            &readiness_probe,
            &hint_dispatcher,
            &batch_replayer,
            &counter_service,
            &views,
            &repairer,
            &tombstone_gc,
            &movements,
            &recovery,
            &access,
            &executor,
            &admin,
        );
        Self(Arc::new(Services {
            context,
            #[cfg(test)]
            departure_tracker,
            metadata_service,
            gossiper,
            readiness_probe,
            replica,
            #[cfg(test)]
            hint_store,
            #[cfg(test)]
            writer,
            #[cfg(test)]
            hint_dispatcher,
            #[cfg(test)]
            batch_replayer,
            #[cfg(test)]
            lwt,
            #[cfg(test)]
            counter_service,
            #[cfg(test)]
            views,
            #[cfg(test)]
            comparer,
            repairer,
            tombstone_gc,
            movements,
            access,
            system_tables,
            executor,
            admin,
            metrics_reader,
            peer_handler,
            startup,
        }))
    }

    /// Returns the conditions of this node, or those that a peer has published.
    pub fn conditions_of(&self, host: HostId) -> Vec<Condition> {
        self.0.context.conditions_of(host)
    }

    /// The outside it runs in.
    pub fn world(&self) -> &W {
        self.0.context.world()
    }

    /// Its rows.
    pub fn engine(&self) -> &W::Engine {
        self.0.context.engine()
    }

    /// Who it is.
    pub fn identity(&self) -> &Identity {
        self.0.context.identity()
    }

    /// Its settings.
    pub fn config(&self) -> &NodeConfig {
        self.0.context.config()
    }

    /// The cluster as this node knows it: one immutable state, good for a whole request.
    pub fn current_metadata(&self) -> Arc<Metadata> {
        self.0.context.current_metadata()
    }

    /// Returns whether requests should be sent to a node: it is reachable and not fenced.
    pub fn is_peer_up(&self, host: HostId) -> bool {
        self.0.context.is_peer_up(host)
    }

    /// Whether client requests are taken.
    pub fn is_serving(&self) -> bool {
        self.0.context.is_serving()
    }

    /// What gossip knows of everybody, this node first.
    pub fn gossip_states(&self) -> Vec<(HostId, EndpointState, Option<Verdict>)> {
        self.0.context.gossip_states()
    }

    /// The tables of a keyspace (or of all), or one of them.
    pub fn tables(&self, keyspace: &str, table: &str) -> Vec<Arc<TableSchema>> {
        self.0.context.tables(keyspace, table)
    }

    /// Numbers of a table on this node.
    pub fn table_stats(&self, table: &TableSchema) -> TableStats {
        self.0.context.table_stats(table)
    }

    /// Takes no more client requests; those in progress go on.
    pub fn stop_serving(&self) {
        self.0.context.stop_serving();
    }

    /// Waits until the requests in progress are answered, at most `patience`.
    pub fn wait_for_requests(&self, timeout: Duration) -> impl Future<Output = ()> {
        self.0.context.wait_for_requests(timeout)
    }

    /// Whether a node takes no new rows; of others that is known a few rounds of the gossip later.
    pub fn is_full(&self, host: HostId) -> bool {
        self.0.context.is_full(host)
    }

    /// Makes a transformation the next entry of the log, and waits until the nodes that are up know
    /// it. An entry that changes nothing is not written.
    ///
    /// # Errors
    /// [`CommitError`].
    pub fn commit(
        &self,
        transformation: Transformation,
    ) -> impl Future<Output = Result<(Change, Arc<Metadata>), CommitError>> {
        self.0.metadata_service.commit(transformation)
    }

    /// Has other nodes decide about the metadata in the place of these, which will never come back. What they alone have decided is
    /// lost.
    ///
    /// # Errors
    /// When enough of the others can decide without that, when one of them is up, or another node knows more than this one.
    pub fn recover_metadata(
        &self,
        lost: &BTreeSet<HostId>,
    ) -> impl Future<Output = Result<(), RequestError>> {
        self.0.metadata_service.recover_metadata(lost)
    }

    /// A connection to whoever is reached at `at` broke, or was refused.
    pub fn doubt(&self, at: &Endpoint, is_refused: bool) {
        self.0.gossiper.doubt(at, is_refused);
    }

    /// Whether another node may be stopped as far as this one is concerned.
    ///
    /// # Errors
    /// Why not.
    pub fn readiness(&self) -> Result<(), String> {
        self.0.readiness_probe.readiness()
    }

    /// Describes a problem of a node's disk that makes it count as one failed replica.
    pub fn disk_problem(&self, host: HostId) -> Option<&'static str> {
        self.0.readiness_probe.disk_problem(host)
    }

    /// Nobody new is to be sent here: peers tell their drivers, and whoever looks whether this node is ready finds out. What comes
    /// even so is served.
    pub fn announce_end(&self) {
        self.0.readiness_probe.announce_end();
    }

    /// Has all replicas of these tables compared, now, as long as somebody listens: gives how many ranges there are, and again and
    /// again what has come of it so far.
    pub fn repair(
        &self,
        tables: &[Arc<TableSchema>],
    ) -> (u64, impl Stream<Item = Repaired> + Send + 'static + use<W>) {
        self.0.repairer.repair(tables)
    }

    /// Like [`Node::repair`], and then restores missing entries in the views of these tables.
    pub fn repair_with_views(
        &self,
        tables: &[Arc<TableSchema>],
    ) -> (u64, impl Stream<Item = Repaired> + Send + 'static + use<W>) {
        self.0.repairer.repair_with_views(tables)
    }

    /// Since when the replicas of a table's ranges that lie here, and elsewhere too, are known to be equal.
    pub fn equality(&self, table: &TableSchema) -> Equality {
        self.0.repairer.equality(table)
    }

    /// Sweeps what may be purged of a table on this node, then compacts it.
    ///
    /// # Errors
    /// What the engine said.
    pub fn compact(
        &self,
        table: &Arc<TableSchema>,
    ) -> impl Future<Output = Result<CompactReport, EngineError>> {
        self.0.tombstone_gc.compact(table)
    }

    /// Takes the movement under way back: everybody replicates what they did before, and nodes that were to join are out.
    ///
    /// # Errors
    /// There is none, or that could not be written down.
    pub fn abort_movement(&self) -> impl Future<Output = Result<(), RequestError>> {
        self.0.movements.abort_movement()
    }

    /// Has the movement under way wait, or go on.
    ///
    /// # Errors
    /// There is none, or that could not be written down.
    pub fn pause_movement(
        &self,
        is_paused: bool,
    ) -> impl Future<Output = Result<(), RequestError>> {
        self.0.movements.pause_movement(is_paused)
    }

    /// Whether this node has left the cluster and owes the others nothing any more.
    pub fn has_retired(&self) -> bool {
        self.0.movements.has_retired()
    }

    /// Completes when this node has left the cluster: drivers had better be elsewhere soon.
    pub fn left(&self) -> impl Future<Output = ()> {
        self.0.movements.left()
    }

    /// What a change would move.
    ///
    /// # Errors
    /// Why it would be refused.
    pub fn plan_layout(&self, change: &LayoutChange) -> Result<MovementPlan, RequestError> {
        self.0.movements.plan_layout(change)
    }

    /// Begins a change. It is refused when who replicates what has changed since the epoch it was planned for.
    ///
    /// # Errors
    /// Refused, or it could not be written down.
    pub fn change_layout(
        &self,
        change: &LayoutChange,
        planned: Option<Epoch>,
    ) -> impl Future<Output = Result<(), RequestError>> {
        self.0.movements.change_layout(change, planned)
    }

    /// Logs in as the role of this name, if the password is its. The answer does not tell whether it is
    /// the name or the password that is wrong.
    ///
    /// # Errors
    /// It is not, or too many try at once.
    pub fn log_in(
        &self,
        name: String,
        password: String,
        from: IpAddr,
    ) -> impl Future<Output = Result<Login, RequestError>> {
        self.0.access.log_in(name, password, from)
    }

    /// Estimates how many partitions of a table this node replicates.
    pub fn estimate_partitions(&self, table: &TableSchema) -> impl Future<Output = u64> {
        self.0.system_tables.estimate_partitions(table)
    }

    /// The indexes of a table, and how far this node is with each.
    pub fn indexes_of(&self, table: &TableSchema) -> Vec<IndexView> {
        self.0.system_tables.indexes_of(table)
    }

    /// Every node that has not left, with its share of the ring (or of `keyspace`'s replicas).
    pub fn statuses(&self, keyspace: Option<&str>) -> Vec<NodeStatus> {
        self.0.admin.statuses(keyspace)
    }

    /// Hints that wait here.
    pub fn pending_hints(&self) -> Vec<HintTarget> {
        self.0.admin.pending_hints()
    }

    /// Writes a table's memtables to files.
    ///
    /// # Errors
    /// What the engine said.
    pub fn flush(&self, table: &TableSchema) -> impl Future<Output = Result<(), EngineError>> {
        self.0.admin.flush(table)
    }

    /// Ends an upgrade: the cluster writes the formats of this build from now on. Gives its level.
    ///
    /// # Errors
    /// A node cannot read them, or is down: it may be on its way back to the old build. Or it could not be written down.
    pub fn finalize(&self) -> impl Future<Output = Result<Level, RequestError>> {
        self.0.admin.finalize()
    }

    /// Waits for the failure after which the engine takes no writes, and says what failed. By then
    /// this node takes no more clients, and its peers know that it stops: they keep hints at once.
    pub fn out_of_service(&self) -> impl Future<Output = String> {
        self.0.admin.out_of_service()
    }

    /// Stops taking clients, tells the peers, and makes everything durable, hints for replicas that are
    /// late among it: the process may end.
    ///
    /// # Errors
    /// What the engine said.
    pub fn drain(&self) -> impl Future<Output = Result<(), EngineError>> {
        self.0.admin.drain()
    }

    /// Everything that this node knows and has counted.
    pub fn read_metrics(&self, samples: &mut Samples) {
        self.0.metrics_reader.read_metrics(samples);
    }

    /// Tells which of the seeds are this node, which looks for its cluster, under another name.
    pub fn is_also_called(&self, own_names: Vec<Endpoint>) {
        self.0.startup.is_also_called(own_names);
    }

    /// Founds or joins the cluster if need be, starts the background services, and serves clients
    /// when it returns.
    ///
    /// # Errors
    /// [`StartError`].
    pub fn bring_up(&self) -> impl Future<Output = Result<(), StartError>> {
        self.0.startup.bring_up()
    }
}

/// Forwards gossip events to the hint store and the counter leader.
struct GossipSubscribers<W: World> {
    hint_store: HintStore<W>,
    counters: Arc<Counters>,
}

impl<W: World> GossipListener<W> for GossipSubscribers<W> {
    fn peer_is_up(&self) {
        self.hint_store.hints().dispatch_soon();
    }

    fn may_have_missed_writes(&self, context: &NodeContext<W>) {
        self.counters.suspect_missed_deletions(context);
    }
}

impl<W: World> Frontend for Node<W> {
    fn execute(
        &self,
        request: Execute,
    ) -> impl Future<Output = Result<Response, RequestError>> + Send {
        self.0.executor.execute(request)
    }

    fn prepare(
        &self,
        text: String,
        options: Options,
    ) -> impl Future<Output = Result<PreparedStatement, RequestError>> + Send {
        self.0.executor.prepare(text, options)
    }

    fn batch(&self, request: Batch) -> impl Future<Output = Result<Response, RequestError>> + Send {
        self.0.executor.batch(request)
    }

    fn waits_for(&self) -> Option<Arc<String>> {
        Frontend::waits_for(&self.0.executor)
    }

    fn requires_authentication(&self) -> bool {
        self.0.executor.requires_authentication()
    }

    fn authenticate(
        &self,
        name: String,
        password: String,
        from: IpAddr,
    ) -> impl Future<Output = Result<Login, RequestError>> + Send {
        self.0.executor.authenticate(name, password, from)
    }

    fn note_connection(&self, connection: Weak<dyn Connected>) {
        self.0.executor.note_connection(connection);
    }

    fn metadata(&self) -> Arc<Metadata> {
        self.0.executor.metadata()
    }

    fn is_up(&self, host: HostId) -> bool {
        self.0.executor.is_up(host)
    }

    fn is_ready(&self, host: HostId) -> bool {
        self.0.executor.is_ready(host)
    }

    fn host_id(&self) -> HostId {
        self.0.executor.host_id()
    }

    fn changed(&self, seen: u64) -> impl Future<Output = u64> + Send {
        self.0.executor.changed(seen)
    }
}

impl<W: World> Handler for Node<W> {
    fn admit(
        &self,
        caller: &Introduction,
        certificate: Option<&Certificate>,
    ) -> Result<(), String> {
        self.0.peer_handler.admit(caller, certificate)
    }

    fn handle(
        &self,
        from: HostId,
        standing: Standing,
        timeout: Duration,
        request: PeerRequest,
    ) -> impl Future<Output = PeerReply> + Send {
        self.0.peer_handler.handle(from, standing, timeout, request)
    }

    fn address(&self) -> Option<&Endpoint> {
        self.0.peer_handler.address()
    }

    fn cluster(&self) -> ClusterId {
        self.0.peer_handler.cluster()
    }

    fn standing(&self) -> Standing {
        self.0.context.standing()
    }
}

#[cfg(test)]
mod test_access;
