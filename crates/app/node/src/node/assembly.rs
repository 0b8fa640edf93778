//! Constructs the services of a node, each after those that it calls.

use super::StoredState;
use super::peer_handler::PeerHandler;
use super::startup::Startup;
use crate::admin::consistency::ConsistencyAdmin;
use crate::admin::metrics::MetricsReader;
use crate::admin::operations::Admin;
use crate::admin::reports::ReportService;
use crate::context::history::History;
use crate::context::world::random_bytes;
use crate::context::{Identity, NodeContext};
use crate::coordinator::batch_log::BatchReplayer;
use crate::coordinator::hint_dispatcher::HintDispatcher;
use crate::coordinator::hints::HintStore;
use crate::coordinator::read_path::Reader;
use crate::coordinator::write_path::Writer;
use crate::membership::departure::DepartureTracker;
use crate::membership::gossip::peer_progress::PeerProgress;
use crate::membership::gossip::{GossipListener, Gossiper};
use crate::membership::metadata_log::{MetadataLog, MetadataService, TransferTimeout};
use crate::membership::readiness::ReadinessProbe;
use crate::replica::LocalReplica;
use crate::replica::acceptor::Acceptor;
use crate::replica::watermarks::RepairState;
use crate::services::backup::BackupService;
use crate::services::barriers::BarrierService;
use crate::services::catch_up::CatchUpService;
use crate::services::counters::{CounterService, Counters};
use crate::services::feed::FeedService;
use crate::services::lwt::LwtService;
use crate::services::movement::MovementService;
use crate::services::movement_progress::ProgressTracker;
use crate::services::prepared::PreparedStatements;
use crate::services::recovery::RecoveryService;
use crate::services::repair::RepairService;
use crate::services::repair::session::RangeComparer;
use crate::services::reports::LocalReporter;
use crate::services::request_monitor::RequestMonitor;
use crate::services::tombstone_gc::TombstoneGc;
use crate::services::transactions::TransactionService;
use crate::services::verify::Verifier;
use crate::services::views::ViewService;
use crate::statements::access::AccessControl;
use crate::statements::passwords::Passwords;
use crate::statements::requests::Executor;
use crate::statements::system_tables::SystemTables;
use crate::statements::traces::Tracer;
use crate::{NodeConfig, World};
use arc_swap::ArcSwap;
use quorate_cluster::Metadata;
use quorate_gossip::Gossip;
use std::sync::Arc;

/// All services of a node.
pub(super) struct Services<W: World> {
    pub(super) context: Arc<NodeContext<W>>,
    pub(super) base: BaseServices<W>,
    pub(super) data: DataServices<W>,
    pub(super) access: Arc<AccessControl<W>>,
    pub(super) system_tables: Arc<SystemTables<W>>,
    pub(super) executor: Arc<Executor<W>>,
    pub(super) admin: Arc<Admin<W>>,
    pub(super) consistency: ConsistencyAdmin<W>,
    pub(super) metrics_reader: Arc<MetricsReader<W>>,
    pub(super) reports: Arc<ReportService<W>>,
    pub(super) peer_handler: PeerHandler<W>,
    pub(super) startup: Startup<W>,
}

/// The services for membership and local storage, on which all others build.
pub(super) struct BaseServices<W: World> {
    pub(super) departure_tracker: Arc<DepartureTracker<W>>,
    pub(super) replica: Arc<LocalReplica<W>>,
    pub(super) metadata_service: Arc<MetadataService<W>>,
    pub(super) hint_store: Arc<HintStore<W>>,
    pub(super) gossiper: Arc<Gossiper<W>>,
    pub(super) readiness_probe: Arc<ReadinessProbe<W>>,
}

/// The services that read, write, repair and move replicated data.
pub(super) struct DataServices<W: World> {
    verifier: Verifier<W>,
    pub(super) writer: Arc<Writer<W>>,
    pub(super) hint_dispatcher: Arc<HintDispatcher<W>>,
    pub(super) batch_replayer: Arc<BatchReplayer<W>>,
    pub(super) lwt: Arc<LwtService<W>>,
    pub(super) transactions: Arc<TransactionService<W>>,
    pub(super) reader: Arc<Reader<W>>,
    pub(super) counter_service: Arc<CounterService<W>>,
    pub(super) feeds: Arc<FeedService<W>>,
    pub(super) views: Arc<ViewService<W>>,
    #[cfg(test)]
    pub(super) comparer: Arc<RangeComparer<W>>,
    pub(super) repairer: Arc<RepairService<W>>,
    pub(super) tombstone_gc: Arc<TombstoneGc<W>>,
    pub(super) movements: Arc<MovementService<W>>,
    pub(super) recovery: Arc<RecoveryService<W>>,
    pub(super) catch_up: Arc<CatchUpService<W>>,
    pub(super) backups: Arc<BackupService<W>>,
    pub(super) barriers: Arc<BarrierService<W>>,
}

impl<W: World> Services<W> {
    pub(super) fn new(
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
        let history = Arc::new(History::new(&context));
        let base = BaseServices::new(
            &context,
            log,
            stored.acceptor,
            stored.repair_state,
            stored.peer_progress,
            &counters,
        );
        let data = DataServices::new(&context, &base, &prepared, &counters, &history);
        let access = AccessControl::new(&context, &base.metadata_service, Passwords::new(&secret));
        let tracer = Tracer::new(&context);
        let request_monitor = RequestMonitor::new(&context, prepared.clone());
        let reporter = LocalReporter::new(
            &context,
            &base.readiness_probe,
            &data.repairer,
            &data.backups,
            &data.feeds,
            &request_monitor,
        );
        let system_tables = SystemTables::new(&context, &tracer, prepared.clone(), &reporter);
        let executor = Executor::new(
            &context,
            &base.metadata_service,
            &base.readiness_probe,
            &data.writer,
            &data.reader,
            &data.lwt,
            &data.transactions,
            &data.counter_service,
            &data.feeds,
            &data.views,
            &data.movements,
            &access,
            &tracer,
            &system_tables,
            &prepared,
            &request_monitor,
            &history,
        );
        let admin = Admin::new(
            &context,
            &base.metadata_service,
            &base.gossiper,
            &data.counter_service,
        );
        let metrics_reader = MetricsReader::new(
            &context,
            &base.readiness_probe,
            &data.repairer,
            &data.backups,
            vec![data.transactions.clone(), data.feeds.clone()],
            &system_tables,
        );
        let reports = ReportService::new(
            &context,
            &reporter,
            &base.metadata_service,
            &data.backups,
            &system_tables,
        );
        let peer_handler = PeerHandler {
            context: context.clone(),
            metadata_service: base.metadata_service.clone(),
            gossiper: base.gossiper.clone(),
            replica: base.replica.clone(),
            writer: data.writer.clone(),
            lwt: data.lwt.clone(),
            feeds: data.feeds.clone(),
            counter_service: data.counter_service.clone(),
            backups: data.backups.clone(),
            barriers: data.barriers.clone(),
            system_tables: system_tables.clone(),
            reports: reports.clone(),
            history,
        };
        let startup = Startup {
            context: context.clone(),
            metadata_service: base.metadata_service.clone(),
            gossiper: base.gossiper.clone(),
            readiness_probe: base.readiness_probe.clone(),
            hint_dispatcher: data.hint_dispatcher.clone(),
            batch_replayer: data.batch_replayer.clone(),
            transactions: data.transactions.clone(),
            counter_service: data.counter_service.clone(),
            feeds: data.feeds.clone(),
            views: data.views.clone(),
            backups: data.backups.clone(),
            barriers: data.barriers.clone(),
            repairer: data.repairer.clone(),
            tombstone_gc: data.tombstone_gc.clone(),
            movements: data.movements.clone(),
            recovery: data.recovery.clone(),
            catch_up: data.catch_up.clone(),
            access: access.clone(),
            truncator: executor.truncator().clone(),
            admin: admin.clone(),
            own_names: ArcSwap::default(),
            snapshot_timeout: TransferTimeout::default(),
        };
        Self {
            consistency: ConsistencyAdmin::new(&context, data.verifier.clone()),
            context,
            base,
            data,
            access,
            system_tables,
            executor,
            admin,
            metrics_reader,
            reports,
            peer_handler,
            startup,
        }
    }
}

impl<W: World> BaseServices<W> {
    fn new(
        context: &Arc<NodeContext<W>>,
        log: MetadataLog,
        acceptor: Acceptor,
        repair_state: RepairState,
        peer_progress: PeerProgress,
        counters: &Arc<Counters>,
    ) -> Self {
        let departure_tracker = DepartureTracker::new(context);
        let replica = LocalReplica::new(context, acceptor, repair_state, counters.clone());
        let metadata_service =
            MetadataService::new(context, &departure_tracker, log, Box::new(replica.clone()));
        let hint_store = HintStore::new(context);
        let gossiper = Gossiper::new(
            context,
            &departure_tracker,
            &metadata_service,
            peer_progress,
            Box::new(GossipSubscribers {
                hint_store: hint_store.clone(),
                counters: counters.clone(),
            }),
        );
        let readiness_probe = ReadinessProbe::new(context, &gossiper);
        Self {
            departure_tracker,
            replica,
            metadata_service,
            hint_store,
            gossiper,
            readiness_probe,
        }
    }
}

impl<W: World> DataServices<W> {
    fn new(
        context: &Arc<NodeContext<W>>,
        base: &BaseServices<W>,
        prepared: &Arc<PreparedStatements>,
        counters: &Arc<Counters>,
        history: &Arc<History<W>>,
    ) -> Self {
        let writer = Writer::new(
            context,
            &base.metadata_service,
            &base.replica,
            &base.hint_store,
        );
        let hint_dispatcher =
            HintDispatcher::new(context, &base.replica, &base.hint_store, &writer);
        let batch_replayer = BatchReplayer::new(context, &writer);
        let progress_tracker = ProgressTracker::new(context);
        let comparer = RangeComparer::new(context, &base.replica, &progress_tracker);
        let lwt = LwtService::new(
            context,
            &base.metadata_service,
            &base.replica,
            &writer,
            &batch_replayer,
            &comparer,
            prepared.clone(),
        );
        let reader = Reader::new(
            context,
            &base.metadata_service,
            &base.replica,
            Box::new(lwt.clone()),
        );
        let counter_service = CounterService::new(
            context,
            &base.metadata_service,
            &base.replica,
            &writer,
            counters.clone(),
        );
        let views = ViewService::new(
            context,
            &base.metadata_service,
            &base.replica,
            &writer,
            &reader,
        );
        let feeds = FeedService::new(
            context,
            &base.metadata_service,
            &base.replica,
            &writer,
            &reader,
            &lwt,
            &batch_replayer,
        );
        let barriers = BarrierService::new(context, &base.metadata_service, &base.hint_store);
        let repairer = RepairService::new(
            context,
            &base.replica,
            &views,
            &comparer,
            &barriers,
            Box::new(lwt.clone()),
        );
        let tombstone_gc = TombstoneGc::new(context, &base.replica);
        let verifier = Verifier::new(context, history, &base.replica, &repairer);
        let movements = MovementService::new(
            context,
            &base.departure_tracker,
            &base.metadata_service,
            &base.replica,
            &base.hint_store,
            &batch_replayer,
            &progress_tracker,
            &comparer,
            &verifier,
            feeds.clone(),
            &views,
        );
        let recovery = RecoveryService::new(
            context,
            &base.metadata_service,
            &base.gossiper,
            &base.replica,
            &counter_service,
            feeds.clone(),
            &comparer,
        );
        Self {
            catch_up: CatchUpService::new(context, &base.metadata_service, &comparer, &views),
            backups: BackupService::new(context, &base.metadata_service, &comparer),
            barriers,
            verifier,
            transactions: TransactionService::new(context, &writer, &lwt),
            writer,
            hint_dispatcher,
            batch_replayer,
            lwt,
            reader,
            counter_service,
            feeds,
            views,
            #[cfg(test)]
            comparer,
            repairer,
            tombstone_gc,
            movements,
            recovery,
        }
    }
}

/// Forwards gossip events to the hint store and the counter leader.
struct GossipSubscribers<W: World> {
    hint_store: Arc<HintStore<W>>,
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
