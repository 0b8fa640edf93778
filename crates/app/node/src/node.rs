//! [`Node`], which dispatches calls to the services. `node/assembly.rs` constructs them.
//!
//! Logic belongs in a service. A service never holds a `Node`. Methods return the futures of the services
//! unchanged, because an `async fn` around them would enlarge them.

mod adoption;
mod assembly;
mod peer_admission;
mod peer_handler;
pub(crate) mod startup;

use crate::admin::consistency::ConsistencyAdmin;
use crate::admin::operations::{Admin, OutOfService};
use crate::admin::reports::ReportService;
use crate::context::Identity;
use crate::context::condition::Condition;
use crate::context::fence::Fence;
use crate::membership::gossip::peer_progress::PeerProgress;
use crate::membership::metadata_log::{CommitError, MetadataLog, MetadataService};
use crate::membership::readiness::NotReady;
use crate::metrics::samples::Samples;
use crate::replica::acceptor::Acceptor;
use crate::replica::watermarks::RepairState;
use crate::services::counters::Counters;
use crate::services::movement::MovementService;
use crate::services::repair::RepairService;
use crate::services::tombstone_gc::TombstoneGc;
use crate::{BackupService, NodeConfig, World};
use assembly::Services;
use quorate_cluster::{Change, Metadata, TableSchema, Transformation};
use quorate_data::partition::PartitionEstimate;
use quorate_engine::{EngineError, TableStats};
use quorate_feed::FeedError;
use quorate_gossip::{EndpointState, Gossip, Verdict};
use quorate_internode::{
    AdmissionError, Certificate, Handler, Introduction, MessageHeader, PeerReply, PeerRequest,
};
use quorate_request::{
    Batch, ChangePage, Connected, ConsumerReply, ConsumerRequest, Execute, Failure, Frontend, Load,
    Loaded, Login, Options, PreparedStatement, Refusal, Response, RoleConnection, Subscription,
};
use quorate_system::IndexView;
use quorate_types::{ClusterId, Endpoint, HostId, RequestError};
use startup::StartError;
use std::collections::BTreeSet;
use std::future::Future;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The parts of a node that are loaded from its blobs.
pub(crate) struct StoredState {
    pub(crate) counters: Counters,
    pub(crate) acceptor: Acceptor,
    pub(crate) repair_state: RepairState,
    pub(crate) fence: Fence,
    pub(crate) peer_progress: PeerProgress,
}

/// One node of the cluster. A clone is another handle to the same node.
#[derive(Clone)]
pub struct Node<W: World>(Arc<Services<W>>);

impl<W: World> Node<W> {
    /// Constructs the services.
    fn assemble(
        world: W,
        identity: Identity,
        config: NodeConfig,
        metadata: Metadata,
        log: MetadataLog,
        gossip: Gossip,
        stored: StoredState,
    ) -> Self {
        Self(Arc::new(Services::new(
            world, identity, config, metadata, log, gossip, stored,
        )))
    }

    /// Returns the conditions of this node, or those that a peer has published.
    pub fn conditions_of(&self, host: HostId) -> Vec<Condition> {
        self.0.context.health.conditions_of(host)
    }

    /// Returns whether this node has restarted, and waits for other members before it changes the metadata.
    pub fn holds_metadata_changes(&self) -> bool {
        !self.0.context.forks.awaited_members().is_empty()
    }

    /// Returns the service for snapshots, backups and restores.
    pub fn backups(&self) -> &Arc<BackupService<W>> {
        &self.0.data.backups
    }

    /// Returns the service that measures and verifies consistency.
    pub fn consistency(&self) -> &ConsistencyAdmin<W> {
        &self.0.consistency
    }

    /// Returns the service that builds reports.
    pub fn reports(&self) -> &Arc<ReportService<W>> {
        &self.0.reports
    }

    /// Returns the service that replicates the metadata log.
    pub fn metadata_service(&self) -> &Arc<MetadataService<W>> {
        &self.0.base.metadata_service
    }

    /// Returns the service that changes the topology.
    pub fn movements(&self) -> &Arc<MovementService<W>> {
        &self.0.data.movements
    }

    /// Returns the service that runs anti-entropy repair.
    pub fn repairer(&self) -> &Arc<RepairService<W>> {
        &self.0.data.repairer
    }

    /// Returns the service that runs tombstone GC and manual compactions.
    pub fn tombstone_gc(&self) -> &Arc<TombstoneGc<W>> {
        &self.0.data.tombstone_gc
    }

    /// Returns the service that executes the admin commands that belong to no other service.
    pub fn admin(&self) -> &Arc<Admin<W>> {
        &self.0.admin
    }

    /// Returns the node's environment.
    pub fn world(&self) -> &W {
        &self.0.context.world
    }

    /// Returns the storage engine.
    pub fn engine(&self) -> &W::Engine {
        self.0.context.engine()
    }

    /// Returns the node's identity.
    pub fn identity(&self) -> &Identity {
        self.0.context.identity()
    }

    /// Returns the node's settings.
    pub fn config(&self) -> &NodeConfig {
        &self.0.context.config
    }

    /// Returns the current metadata. The snapshot is immutable, so a request can use it throughout.
    pub fn current_metadata(&self) -> Arc<Metadata> {
        self.0.context.current_metadata()
    }

    /// Returns whether requests should be sent to a node: it is reachable and not fenced.
    pub fn is_peer_up(&self, host: HostId) -> bool {
        self.0.context.is_peer_up(host)
    }

    /// Returns whether a node is up, and has answered this node's recent probes.
    pub fn is_peer_responsive(&self, host: HostId) -> bool {
        self.0.context.peers.is_responsive(host)
    }

    /// Returns whether the node accepts client requests.
    pub fn is_serving(&self) -> bool {
        self.0.context.status.is_serving()
    }

    /// Returns the gossip state of every known node, starting with this one.
    pub fn gossip_states(&self) -> Vec<(HostId, EndpointState, Option<Verdict>)> {
        self.0.context.cluster.gossip_states()
    }

    /// Returns the tables with these names. An empty name matches every keyspace or table.
    pub fn tables(&self, keyspace: &str, table: &str) -> Vec<Arc<TableSchema>> {
        self.0.context.cluster.tables(keyspace, table)
    }

    /// Returns the local statistics of a table.
    pub fn table_stats(&self, table: &TableSchema) -> TableStats {
        self.0.context.table_stats(table)
    }

    /// Stops accepting client requests. Requests in progress continue.
    pub fn stop_serving(&self) {
        self.0.context.status.stop_serving();
    }

    /// Waits until all requests in progress are answered, or until `timeout` expires.
    pub fn wait_for_requests(&self, timeout: Duration) -> impl Future<Output = ()> {
        self.0
            .context
            .requests
            .wait_until_answered(&self.0.context.world, timeout)
    }

    /// Returns whether a node rejects new data. For a peer, the result lags by a few gossip rounds.
    pub fn is_full(&self, host: HostId) -> bool {
        self.0.context.health.is_full(host)
    }

    /// Commits a transformation as the next entry of the log, and waits until the live nodes have it. A
    /// transformation that changes nothing is not written.
    ///
    /// # Errors
    /// [`CommitError`].
    pub fn commit(
        &self,
        transformation: Transformation,
    ) -> impl Future<Output = Result<(Change, Arc<Metadata>), CommitError>> {
        self.0.base.metadata_service.commit(transformation)
    }

    /// Lets the current recovery finish without the `lost` nodes and, if `corrupt_rows`, without the rows that several
    /// replicas cannot read.
    ///
    /// # Errors
    /// If one of the nodes is running or is not a member, or if no replica is left to rebuild from.
    pub fn accept_data_loss(
        &self,
        lost: &BTreeSet<HostId>,
        corrupt_rows: bool,
    ) -> Result<(), RequestError> {
        self.0.context.fencing.accept_data_loss(lost, corrupt_rows)
    }

    /// Reports that a connection to the node at `at` broke or was refused.
    pub fn suspect(&self, at: &Endpoint, is_refused: bool) {
        self.0.base.gossiper.suspect(at, is_refused);
    }

    /// Reports that the node at `at` has refused a connection because it belongs to another cluster with the same name.
    pub fn record_namesake(&self, at: &Endpoint) {
        self.0.context.namesakes.record(at, self.0.context.now());
    }

    /// Checks whether this node is ready, so that another node may be stopped.
    ///
    /// # Errors
    /// The reason why it is not ready.
    pub fn readiness(&self) -> Result<(), NotReady> {
        self.0.base.readiness_probe.readiness()
    }

    /// Describes a problem of a node's disk that makes it count as one failed replica.
    pub fn disk_problem(&self, host: HostId) -> Option<&'static str> {
        self.0.base.readiness_probe.disk_problem(host)
    }

    /// Announces that this node is about to stop. Peers notify their drivers, and the readiness check fails.
    /// Requests that still arrive are served.
    pub fn announce_shutdown(&self) {
        self.0.base.readiness_probe.announce_shutdown();
    }

    /// Authenticates a role by its password or a token. The error does not reveal whether the name or the password is
    /// wrong.
    ///
    /// # Errors
    /// If the credentials are wrong, or if too many logins are in progress.
    pub fn log_in(
        &self,
        name: String,
        password: String,
        from: IpAddr,
    ) -> impl Future<Output = Result<Login, RequestError>> {
        self.0.access.log_in(name, password, from, false)
    }

    /// Estimates how many partitions and rows of a table this node replicates.
    pub fn estimate_partitions(
        &self,
        table: &TableSchema,
    ) -> impl Future<Output = PartitionEstimate> {
        self.0.system_tables.estimate_partitions(table)
    }

    /// Returns the indexes of a table, with their build progress on this node.
    pub fn indexes_of(&self, table: &TableSchema) -> Vec<IndexView> {
        self.0.system_tables.indexes_of(table)
    }

    /// Waits until the engine or a critical job has failed, and returns the reason. By then this node has stopped
    /// serving clients and has announced its shutdown, so that peers store hints at once.
    pub fn out_of_service(&self) -> impl Future<Output = OutOfService> {
        self.0.admin.out_of_service()
    }

    /// Stops serving clients, announces the shutdown and makes all data durable, including hints for replicas
    /// that have not replied. The process may then exit.
    ///
    /// # Errors
    /// The engine's error.
    pub fn drain(&self) -> impl Future<Output = Result<(), EngineError>> {
        self.0.admin.drain()
    }

    /// Adds the node's counters and gauges to `samples`.
    pub fn read_metrics(&self, samples: &mut Samples) {
        self.0.metrics_reader.read_metrics(samples);
    }

    /// Sets the seeds that are other names of this node, for use while it looks for its cluster.
    pub fn set_seed_aliases(&self, own_names: Vec<Endpoint>) {
        self.0.startup.set_seed_aliases(own_names);
    }

    /// Creates or joins the cluster if necessary, and starts the background jobs. The node serves clients
    /// when this completes.
    ///
    /// # Errors
    /// [`StartError`].
    pub fn bring_up(&self) -> impl Future<Output = Result<(), StartError>> {
        self.0.startup.bring_up()
    }
}

/// Wraps a task of the server that a node cannot do without. If it panics, [`Node::out_of_service`] completes.
pub fn critical_job<W: World, F: Future>(
    node: &Node<W>,
    name: &'static str,
    job: F,
) -> impl Future<Output = F::Output> + use<W, F> {
    node.0.context.jobs().critical(name, job)
}

impl<W: World> Frontend for Node<W> {
    fn execute_reported(
        &self,
        request: Execute,
    ) -> impl Future<Output = Result<Response, Failure>> + Send {
        self.0.executor.execute_reported(request)
    }

    async fn prepare(
        &self,
        text: String,
        options: Options,
    ) -> Result<PreparedStatement, RequestError> {
        self.0.executor.prepare(text, options)
    }

    fn batch_reported(
        &self,
        request: Batch,
    ) -> impl Future<Output = Result<Response, Failure>> + Send {
        self.0.executor.batch_reported(request)
    }

    fn next_changes(
        &self,
        subscription: &mut Subscription,
    ) -> impl Future<Output = Result<ChangePage, FeedError>> + Send {
        Box::pin(self.0.executor.feed_reader().next_changes(subscription))
    }

    fn consumers(
        &self,
        request: ConsumerRequest,
    ) -> impl Future<Output = Result<ConsumerReply, FeedError>> + Send {
        Box::pin(self.0.executor.feed_reader().consumers(request))
    }

    fn load_rows(&self, request: Load) -> impl Future<Output = Result<Loaded, Failure>> + Send {
        self.0.executor.load_rows(request)
    }

    fn waits_for(&self) -> Option<Arc<String>> {
        self.0.context.status.waits_for.load_full()
    }

    fn answers_operators(&self) -> bool {
        self.0.executor.answers_operators()
    }

    fn requires_authentication(&self) -> bool {
        self.config().authentication
    }

    fn authenticate(
        &self,
        name: String,
        password: String,
        from: IpAddr,
    ) -> impl Future<Output = Result<Login, RequestError>> + Send {
        self.0.executor.authenticate(name, password, from, false)
    }

    fn authenticate_again(
        &self,
        name: String,
        password: String,
        from: IpAddr,
    ) -> impl Future<Output = Result<Login, RequestError>> + Send {
        self.0.executor.authenticate(name, password, from, true)
    }

    fn accepts_tokens(&self) -> bool {
        self.config().token_verifier.is_some()
    }

    fn authenticate_certificate(
        &self,
        names: &[String],
        from: IpAddr,
    ) -> Result<Option<Login>, RequestError> {
        self.0.access.logins.log_in_with_certificate(names, from)
    }

    fn check_login_rules(&self, login: &Login, from: IpAddr) -> Result<(), RequestError> {
        self.0.access.logins.check_current_rules(login, from)
    }

    fn login_time_left(&self, login: &Login) -> Option<Duration> {
        self.0.access.logins.time_left(login)
    }

    fn admit_connection(&self, login: &Login) -> Result<RoleConnection, RequestError> {
        self.0.executor.admit_connection(login)
    }

    fn count_refusal(&self, refusal: Refusal<'_>) {
        self.0.executor.count_refusal(refusal);
    }

    fn track_connection(&self, connection: Weak<dyn Connected>) {
        self.0.executor.track_connection(connection);
    }

    fn metadata(&self) -> Arc<Metadata> {
        self.0.context.current_metadata()
    }

    fn is_up(&self, host: HostId) -> bool {
        self.0.context.is_peer_up(host)
    }

    fn is_ready(&self, host: HostId) -> bool {
        self.0.executor.is_ready(host)
    }

    fn host_id(&self) -> HostId {
        self.0.context.me()
    }

    fn changed(&self, seen: u64) -> impl Future<Output = u64> + Send {
        self.0.context.changes.after(seen)
    }
}

impl<W: World> Handler for Node<W> {
    fn admit(
        &self,
        caller: &Introduction,
        certificate: Option<&Certificate>,
    ) -> Result<(), AdmissionError> {
        peer_admission::admit(&self.0.context, caller, certificate)
    }

    fn handle(
        &self,
        from: HostId,
        header: MessageHeader,
        timeout: Duration,
        request: PeerRequest,
    ) -> impl Future<Output = PeerReply> + Send {
        self.0.peer_handler.handle(from, header, timeout, request)
    }

    fn address(&self) -> Option<&Endpoint> {
        Some(&self.identity().internode)
    }

    fn datacenter(&self) -> Option<&str> {
        Some(&self.identity().datacenter)
    }

    fn peer_count(&self) -> usize {
        self.current_metadata().present_nodes().skip(1).count()
    }

    fn cluster(&self) -> ClusterId {
        self.current_metadata().cluster_id
    }

    fn sends_trailers(&self) -> bool {
        self.0.base.replica.sends_trailers()
    }

    fn header(&self) -> MessageHeader {
        self.0.context.calls.message_header()
    }
}

#[cfg(test)]
mod test_access;
