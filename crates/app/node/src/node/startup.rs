//! Startup: recovers the node's state, creates or joins a cluster, and starts the background jobs.
//!
//! ```text
//!   open ──▶ recovered ──no cluster yet──▶ ask the seeds ──one knows it────▶ join ──▶ member ──▶ serving
//!                │                              └─none does, all said so──▶ found ──▶ │
//!                └──known cluster──────────────────────────── update my addresses ───▶┘
//! ```
//!
//! A node joins only after a member has contacted it, which proves that its advertised address works.
//!
//! Only one seed creates the cluster, and only when every other seed has confirmed that it is not in one. A node that
//! has lost its disk must not create a second cluster while the others are unreachable.

use super::StoredState;
use super::adoption::Adoption;
use crate::admin::operations::Admin;
use crate::context::NodeContext;
use crate::context::fence::Fence;
use crate::context::silence::probe_rounds;
use crate::context::world::BlobError;
use crate::coordinator::batch_log::BatchReplayer;
use crate::coordinator::hint_dispatcher::HintDispatcher;
use crate::membership::gossip::peer_progress::PeerProgress;
use crate::membership::gossip::{
    GENERATION_BLOB, Gossiper, STARTUP_GOSSIP_INTERVAL, persist_generation,
};
use crate::membership::metadata_log;
use crate::membership::metadata_log::{CommitError, LoadError, MetadataService};
use crate::membership::readiness::ReadinessProbe;
use crate::replica::acceptor::Acceptor;
use crate::replica::watermarks::RepairState;
use crate::services::backup::BackupService;
use crate::services::barriers::BarrierService;
use crate::services::counters::{CounterService, Counters};
use crate::services::movement::{LayoutChange, MovementService, SILENCE};
use crate::services::recovery::{Recovery, RecoveryService};
use crate::services::repair::RepairService;
use crate::services::tombstone_gc::TombstoneGc;
use crate::services::verify::share_losses;
use crate::services::views::ViewService;
use crate::statements::access::AccessControl;
use crate::statements::requests::Executor;
use crate::{Identity, Node, NodeConfig, World};
use arc_swap::ArcSwap;
use bytes::Bytes;
use futures_util::future::{Either, join_all, select};
use quorate_cluster::{MovementChange, NodeChange, NodeState, ReplicationStrategy, Transformation};
use quorate_gossip::{
    ApplicationState, Config as GossipConfig, Generation, Gossip, HeartbeatVersion, WallSeconds,
};
use quorate_internode::{Answered, Destination, PeerReply, PeerRequest};
use quorate_types::{ClusterId, Endpoint, Epoch, HostId, Monotonic, RequestError};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::ops::Deref;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use uuid::Uuid;

/// The pause between attempts to reach the seeds or to commit an entry.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// How long a joining node waits for other nodes to join in the same range movement.
const RANGES_PAUSE: Duration = Duration::from_secs(1);
/// The time within which the last heartbeat of a dead node has reached every node.
const HEARTBEAT_DELAY_MAX: Duration = Duration::from_secs(4);
/// The time within which a dead node is marked down.
const FAILURE_DETECTION_DELAY: Duration = Duration::from_secs(30);
/// How long a seed may take to answer.
const SEED_TIMEOUT: Duration = Duration::from_secs(1);
/// The error message for a node that is no longer a member.
const LEFT: &str = "it was decommissioned, removed or replaced, or its join was aborted; start it with an empty data directory";
/// How long a member with this node's name must be silent before it is replaced. No operator has declared it
/// dead.
pub(crate) const SAME_NAME_SILENCE: Duration = Duration::from_mins(1);

/// The heartbeats of a node that is to be replaced, received directly or through other nodes.
#[derive(Debug, Default)]
struct HeartbeatWatch {
    /// The start of the observation.
    begun: Monotonic,
    last: Option<(Generation, HeartbeatVersion)>,
    heard: Monotonic,
    /// The number of consecutive new heartbeats.
    count: u32,
}

impl HeartbeatWatch {
    /// Records the latest known heartbeat. Returns whether the node is alive, which requires two consecutive
    /// new heartbeats long after the last one of a dead node would have arrived.
    fn observe(&mut self, now: Monotonic, sign: Option<(Generation, HeartbeatVersion)>) -> bool {
        if sign <= self.last {
            return false;
        }
        let is_first = self.last.is_none();
        let silence = now.since(std::mem::replace(&mut self.heard, now));
        self.last = sign;
        self.count = if is_first || now.since(self.begun) <= HEARTBEAT_DELAY_MAX {
            0
        } else if silence > HEARTBEAT_DELAY_MAX {
            1
        } else {
            self.count + 1
        };
        self.count >= 2
    }
}

/// The reason why a node cannot start.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StartError {
    /// One of the node's small files cannot be read or written.
    #[error(transparent)]
    Blob(#[from] BlobError),
    /// The stored metadata cannot be loaded.
    #[error(transparent)]
    Metadata(#[from] LoadError),
    /// The stored metadata has another cluster name than the settings.
    #[error("the data directory belongs to cluster '{stored}', but cluster_name is '{configured}'")]
    OtherCluster {
        /// The name in the metadata.
        stored: String,
        /// The name in the settings.
        configured: String,
    },
    /// The Paxos state, the repair watermarks or the gained ranges cannot be prepared, for this reason.
    #[error("{0}")]
    Replica(String),
    /// A change of the metadata log failed, although it was not refused.
    #[error(transparent)]
    Commit(CommitError),
    /// The metadata of another node was not adopted, for this reason.
    #[error("--adopt-metadata failed: {0}")]
    Adoption(String),
    /// No seeds are configured.
    #[error(
        "no seeds are configured: set seeds to this node's own address to create a cluster, or to existing nodes to join one"
    )]
    NoSeeds,
    /// The new cluster would require authentication but have no role.
    #[error(
        "authentication is on, but a new cluster has no role that can log in: set \
         initial_superuser and QUORATE_INITIAL_SUPERUSER_PASSWORD, or set authentication=false"
    )]
    NoSuperuser,
    /// The configured datacenter or rack differs from the one that determines data placement.
    #[error(
        "this node joined in datacenter '{datacenter}', rack '{rack}', and its data is placed \
         accordingly: restore these values in the datacenter and rack settings"
    )]
    Moved {
        /// The datacenter in which the node joined.
        datacenter: String,
        /// The rack in which the node joined.
        rack: String,
    },
    /// Another node is running with the same host id.
    #[error(
        "this data directory is a copy of the node that is running at {0}; to add a node, start it with an \
         empty data directory, and to move that node, stop it first"
    )]
    Cloned(Endpoint),
    /// The cluster rejected this node.
    #[error("the cluster rejected this node: {0}")]
    Refused(String),
}

/// Checks that a node's settings agree with the metadata that it has stored.
///
/// # Errors
/// [`StartError::OtherCluster`] or [`StartError::Moved`].
pub fn check_membership(
    metadata: &quorate_cluster::Metadata,
    host_id: HostId,
    cluster_name: &str,
    datacenter: &str,
    rack: &str,
) -> Result<(), StartError> {
    if metadata.epoch != Epoch::NONE && metadata.cluster_name != cluster_name {
        return Err(StartError::OtherCluster {
            stored: metadata.cluster_name.clone(),
            configured: cluster_name.to_owned(),
        });
    }
    if let Some(joined) = metadata.nodes.get(&host_id)
        && !metadata.is_in_rack(host_id, datacenter, rack)
    {
        return Err(StartError::Moved {
            datacenter: joined.datacenter.clone(),
            rack: joined.rack.clone(),
        });
    }
    Ok(())
}

/// Finds or creates the cluster, joins it and starts the background jobs.
#[derive(Clone)]
pub(crate) struct Startup<W: World>(Arc<StartupInner<W>>);

struct StartupInner<W: World> {
    context: NodeContext<W>,
    metadata_service: MetadataService<W>,
    gossiper: Gossiper<W>,
    readiness_probe: ReadinessProbe<W>,
    hint_dispatcher: HintDispatcher<W>,
    batch_replayer: BatchReplayer<W>,
    counter_service: CounterService<W>,
    views: ViewService<W>,
    backups: BackupService<W>,
    barriers: BarrierService<W>,
    repairer: RepairService<W>,
    tombstone_gc: TombstoneGc<W>,
    movements: MovementService<W>,
    recovery: RecoveryService<W>,
    access: AccessControl<W>,
    executor: Executor<W>,
    admin: Admin<W>,
    /// The seeds that are other names of this node.
    own_names: ArcSwap<Vec<Endpoint>>,
}

impl<W: World> Deref for Startup<W> {
    type Target = NodeContext<W>;

    fn deref(&self) -> &NodeContext<W> {
        &self.0.context
    }
}

impl<W: World> Startup<W> {
    #[expect(
        clippy::too_many_arguments,
        reason = "one argument for each service that it calls"
    )]
    pub(crate) fn new(
        context: &NodeContext<W>,
        metadata_service: &MetadataService<W>,
        gossiper: &Gossiper<W>,
        readiness_probe: &ReadinessProbe<W>,
        hint_dispatcher: &HintDispatcher<W>,
        batch_replayer: &BatchReplayer<W>,
        counter_service: &CounterService<W>,
        views: &ViewService<W>,
        backups: &BackupService<W>,
        barriers: &BarrierService<W>,
        repairer: &RepairService<W>,
        tombstone_gc: &TombstoneGc<W>,
        movements: &MovementService<W>,
        recovery: &RecoveryService<W>,
        access: &AccessControl<W>,
        executor: &Executor<W>,
        admin: &Admin<W>,
    ) -> Self {
        Self(Arc::new(StartupInner {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            gossiper: gossiper.clone(),
            readiness_probe: readiness_probe.clone(),
            hint_dispatcher: hint_dispatcher.clone(),
            batch_replayer: batch_replayer.clone(),
            counter_service: counter_service.clone(),
            views: views.clone(),
            backups: backups.clone(),
            barriers: barriers.clone(),
            repairer: repairer.clone(),
            tombstone_gc: tombstone_gc.clone(),
            movements: movements.clone(),
            recovery: recovery.clone(),
            access: access.clone(),
            executor: executor.clone(),
            admin: admin.clone(),
            own_names: ArcSwap::default(),
        }))
    }

    fn inner(&self) -> &StartupInner<W> {
        &self.0
    }

    fn metadata_service(&self) -> &MetadataService<W> {
        &self.0.metadata_service
    }

    fn gossiper(&self) -> &Gossiper<W> {
        &self.0.gossiper
    }

    fn readiness_probe(&self) -> &ReadinessProbe<W> {
        &self.0.readiness_probe
    }

    fn hint_dispatcher(&self) -> &HintDispatcher<W> {
        &self.0.hint_dispatcher
    }

    fn batch_replayer(&self) -> &BatchReplayer<W> {
        &self.0.batch_replayer
    }

    fn counter_service(&self) -> &CounterService<W> {
        &self.0.counter_service
    }

    fn views(&self) -> &ViewService<W> {
        &self.0.views
    }

    fn repairer(&self) -> &RepairService<W> {
        &self.0.repairer
    }

    fn tombstone_gc(&self) -> &TombstoneGc<W> {
        &self.0.tombstone_gc
    }

    fn movements(&self) -> &MovementService<W> {
        &self.0.movements
    }

    fn recovery(&self) -> &RecoveryService<W> {
        &self.0.recovery
    }

    fn access(&self) -> &AccessControl<W> {
        &self.0.access
    }

    fn executor(&self) -> &Executor<W> {
        &self.0.executor
    }

    fn admin(&self) -> &Admin<W> {
        &self.0.admin
    }
}

impl<W: World> Node<W> {
    /// Recovers the node's state from disk. The node can then answer peers, but does not serve clients yet.
    ///
    /// # Errors
    /// [`StartError`].
    pub async fn open(
        world: W,
        identity: Identity,
        config: NodeConfig,
    ) -> Result<Self, StartError> {
        let (mut metadata, mut log) =
            metadata_log::recover(|name| world.load_blob(name), &config.cluster_name)?;
        check_membership(
            &metadata,
            identity.host_id,
            &config.cluster_name,
            &identity.datacenter,
            &identity.rack,
        )?;
        let (generation, previous) = next_generation(&world).await?;
        let mut gossip = Gossip::new(
            GossipConfig {
                phi_threshold: config.phi_threshold,
                ..GossipConfig::new(config.cluster_name.clone(), identity.host_id)
                    .with_interval(config.gossip_interval)
            },
            generation,
            gossiped_identity(&identity, metadata.epoch),
        );
        gossip.set(
            ApplicationState::SyncsLog,
            config.log_syncs_before_ack.to_string(),
        );
        if let Some(previous) = previous {
            gossip.outlive(previous);
        }
        let fence = Fence::open(&world, generation, metadata.epoch, previous.is_some()).await?;
        if let Some(source) = &config.adopt_metadata_from {
            let adoption = Adoption {
                world: &world,
                config: &config,
                fence: &fence,
                me: identity.host_id,
                own: &metadata,
            };
            Box::pin(adoption.run(source))
                .await
                .map_err(|error| StartError::Adoption(error.to_string()))?;
            (metadata, log) =
                metadata_log::recover(|name| world.load_blob(name), &config.cluster_name)?;
            gossip.set(ApplicationState::Epoch, metadata.epoch.to_string());
        }
        let stored = StoredState {
            fence,
            counters: Counters::open(&world).await?,
            acceptor: Acceptor::open(&world).map_err(replica_error)?,
            repair_state: RepairState::load(&world, config.purge_delay).map_err(replica_error)?,
            peer_progress: PeerProgress::load(&world),
        };
        let node = Self::assemble(world, identity, config, metadata, log, gossip, stored);
        node.0.context.open_lag_state().await?;
        node.0.startup.refuse_if_cloned().await?;
        node.0.base.gossiper.publish_conditions();
        // The previous run may have ended between learning of a movement and publishing it.
        let cleared = node
            .0
            .base
            .replica
            .clear_gained(&node.0.context.current_metadata())
            .await;
        cleared.map_err(replica_error)?;
        Ok(node)
    }
}

impl<W: World> Startup<W> {
    /// Fails if this node has a new address and its host id still answers at the recorded one. This runs before
    /// the node answers peers, so it cannot reach itself under another name.
    async fn refuse_if_cloned(&self) -> Result<(), StartError> {
        let metadata = self.current_metadata();
        let recorded = metadata
            .nodes
            .get(&self.me())
            .map(|me| me.internode.clone());
        let Some(recorded) = recorded.filter(|address| *address != self.identity().internode)
        else {
            return Ok(());
        };
        let original = Destination {
            host: Some(self.me()),
            ..self.destination_at(recorded.clone())
        };
        let probe = PeerRequest::MetadataSnapshot;
        match self
            .world()
            .call(original, self.message_header(), SEED_TIMEOUT, probe)
            .await
        {
            Ok(_) => Err(StartError::Cloned(recorded)),
            Err(_) => Ok(()),
        }
    }

    /// Waits until recovery has lifted the fence of the node, if there is one, or the node may serve level ONE.
    async fn wait_until_unfenced(&self) {
        if self.fence().is_raised() {
            // Logins must be checked against the newest roles within reach.
            self.metadata_service().catch_up().await;
            self.admit_operators();
        }
        let mut seen = self.last_change();
        while self.fence().is_raised()
            && !self.has_left(self.me())
            && !self.serves_level_one(self.me())
        {
            seen = self.change_after(seen).await;
        }
    }

    /// Creates or joins the cluster if necessary, and starts the background jobs. The node serves clients
    /// when this completes.
    ///
    /// # Errors
    /// [`StartError`].
    pub(crate) async fn bring_up(&self) -> Result<(), StartError> {
        self.jobs()
            .spawn_critical("gossip", self.gossiper().clone().gossip_rounds());
        self.jobs().spawn("probes", &self.0.context, probe_rounds);
        if self.epoch() == Epoch::NONE {
            self.find_cluster().await?;
        }
        self.jobs().spawn(
            "peer progress",
            self.gossiper(),
            PeerProgress::persist_periodically,
        );
        self.jobs()
            .spawn_critical("recovery", Recovery::run(self.recovery().clone()));
        self.jobs()
            .spawn("log archive", &self.0.backups, BackupService::archive_log);
        let mut heartbeats = HeartbeatWatch {
            begun: self.now(),
            ..HeartbeatWatch::default()
        };
        if !self.current_metadata().nodes.contains_key(&self.me()) {
            self.join(&mut heartbeats).await?;
        } else if self.has_left(self.me()) {
            return Err(self.end_as_left().await);
        } else {
            self.jobs().spawn(
                "address registration",
                self.gossiper(),
                Gossiper::announce_addresses,
            );
        }
        self.jobs().spawn(
            "movement guard",
            self.movements(),
            MovementService::guard_movements,
        );
        self.jobs().spawn(
            "truncation guard",
            self.executor(),
            Executor::cancel_abandoned_truncations,
        );
        self.jobs().spawn(
            "range movements",
            self.movements(),
            MovementService::follow_movements,
        );
        self.jobs()
            .spawn("load reports", self.admin(), Admin::gossip_load);
        self.wait_for_ranges(&mut heartbeats).await?;
        self.gossiper().wait_for_gossip().await;
        self.wait_until_unfenced().await;
        if self.reaches_no_peer() {
            // No peer can confirm that this data directory is current, and the shards of an old copy are outdated.
            self.counter_service()
                .counters()
                .renew_shard_id(self.world());
        }
        // Fetch the entries that were committed while this node was down.
        self.metadata_service().catch_up().await;
        if self.has_left(self.me()) {
            return Err(self.end_as_left().await);
        }
        self.start_maintenance();
        if self.config().authentication {
            // No client can log in until the role exists.
            self.access().clone().create_initial_superuser().await;
        }
        self.gossip()
            .set(ApplicationState::Ready, "true".to_owned());
        self.set_serving(true);
        self.readiness_probe().record_serving();
        self.waits_for().store(None);
        // Without authentication, startup need not wait for the role.
        self.jobs().spawn(
            "initial superuser",
            self.access(),
            AccessControl::create_initial_superuser,
        );
        self.notify_change();
        Ok(())
    }

    /// Starts the jobs of a node that has its ranges and the current metadata.
    fn start_maintenance(&self) {
        let jobs = self.jobs();
        jobs.spawn(
            "hint dispatch",
            self.hint_dispatcher(),
            HintDispatcher::dispatch_hints,
        );
        jobs.spawn(
            "batch replay",
            self.batch_replayer(),
            BatchReplayer::replay_batches,
        );
        jobs.spawn(
            "tombstone GC",
            self.tombstone_gc(),
            TombstoneGc::sweep_rounds,
        );
        jobs.spawn("repair", self.repairer(), RepairService::repair_rounds);
        jobs.spawn("gap repair", self.repairer(), RepairService::repair_gaps);
        jobs.spawn("barriers", &self.0.barriers, BarrierService::barrier_rounds);
        jobs.spawn("loss records", &self.0.context, share_losses);
        jobs.spawn("view builds", self.views(), ViewService::build_views);
        jobs.spawn("view cleanup", self.views(), ViewService::clean_views);
        jobs.spawn("backup jobs", &self.0.backups, BackupService::follow_jobs);
    }

    fn reaches_no_peer(&self) -> bool {
        let metadata = self.current_metadata();
        let mut peers = metadata
            .present_nodes()
            .filter(|node| node.host_id != self.me())
            .peekable();
        peers.peek().is_some() && !peers.any(|node| self.is_peer_up(node.host_id))
    }

    /// Fails the start of a node that has left, after delivering any hints and batches from its previous run.
    async fn end_as_left(&self) -> StartError {
        self.jobs().spawn(
            "hint dispatch",
            self.hint_dispatcher(),
            HintDispatcher::dispatch_hints,
        );
        self.jobs().spawn(
            "batch replay",
            self.batch_replayer(),
            BatchReplayer::replay_batches,
        );
        self.movements().retire().await;
        StartError::Refused(LEFT.to_owned())
    }

    /// Fetches the metadata from a seed, or creates the cluster if this node is the seed that must do so.
    async fn find_cluster(&self) -> Result<(), StartError> {
        let me = &self.identity().internode;
        let seeds = &self.config().seeds;
        // Compare the configured names, which are the same on all nodes, and not the addresses that they
        // resolve to here.
        let founder = seeds.iter().min().ok_or(StartError::NoSeeds)?;
        let mut last_logged = None;
        loop {
            let own_names = self.inner().own_names.load_full();
            let is_me = |seed: &Endpoint| seed == me || own_names.contains(seed);
            let founds = is_me(founder);
            let others: Vec<&Endpoint> = seeds.iter().filter(|seed| !is_me(seed)).collect();
            let answers = join_all(others.iter().map(|seed| self.ask_seed(seed))).await;
            if let Some(bytes) = answers.iter().find_map(|answer| answer.as_ref()?.as_ref()) {
                match self.metadata_service().install_snapshot(bytes).await {
                    Err(error @ CommitError::Refused(_)) => return Err(start_error(error)),
                    Err(error) => {
                        tracing::warn!(%error, "failed to install the cluster's metadata from a seed; will retry");
                        self.world().sleep(RETRY_PAUSE).await;
                        continue;
                    }
                    Ok(()) => return Ok(()),
                }
            }
            let silent: Vec<&Endpoint> = others
                .iter()
                .zip(&answers)
                .filter(|(_, answer)| answer.is_none())
                .map(|(seed, _)| *seed)
                .collect();
            if self.config().found_cluster || (founds && silent.is_empty()) {
                return self.found().await;
            }
            self.log_wait(&mut last_logged, wait_for_cluster(founds, founder, &silent));
            self.world().sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns a seed's metadata, `Some(None)` if the seed is in no cluster, or `None` if it does not reply.
    async fn ask_seed(&self, seed: &Endpoint) -> Option<Option<Bytes>> {
        let call = self.world().call(
            self.destination_at(seed.clone()),
            self.message_header(),
            SEED_TIMEOUT,
            PeerRequest::MetadataSnapshot,
        );
        match call.await {
            Ok(Answered {
                reply: PeerReply::MetadataSnapshot(state),
                ..
            }) => Some(state),
            Ok(_) | Err(_) => None,
        }
    }

    async fn found(&self) -> Result<(), StartError> {
        if self.config().authentication && self.config().initial_superuser.is_none() {
            return Err(StartError::NoSuperuser);
        }
        let (high, low) = (self.world().random(), self.world().random());
        let cluster_id = ClusterId(Uuid::from_u64_pair(high, low));
        tracing::info!(cluster = self.config().cluster_name, %cluster_id, "creating a new cluster");
        let founding = Transformation::Nodes(NodeChange::Initialize {
            cluster_id,
            cluster_name: self.config().cluster_name.clone(),
            first: self.as_cluster_node(),
            num_tokens: self.config().num_tokens,
        });
        match self.metadata_service().commit(founding).await {
            Ok(_) => Ok(()),
            // The creation that a previous run of this node had started was completed instead.
            Err(CommitError::Refused(_)) if self.epoch() != Epoch::NONE => Ok(()),
            Err(error) => Err(start_error(error)),
        }
    }

    /// Waits until a member has contacted this node at its advertised address.
    async fn wait_to_be_called(&self) {
        // Do not log a short wait.
        let mut last_logged = Some(self.now());
        while !self.gossiper().was_contacted().load(Ordering::Relaxed) {
            self.gossiper().gossip_round();
            self.world().sleep(STARTUP_GOSSIP_INTERVAL).await;
            let me = &self.identity().internode;
            let what = format!(
                "waiting to join: no node of the cluster has connected to this node at {me}; if this persists, \
                 check advertise_address, the firewall rules for that port and, with TLS, this node's \
                 certificate"
            );
            self.log_wait(&mut last_logged, what);
        }
    }

    async fn join(&self, heartbeats: &mut HeartbeatWatch) -> Result<(), StartError> {
        tracing::info!(cluster = self.config().cluster_name, "joining the cluster");
        self.wait_to_be_called().await;
        self.admit_operators();
        heartbeats.begun = self.now();
        let mut last_logged = None;
        loop {
            self.refresh_from_seeds().await;
            if self.current_metadata().nodes.contains_key(&self.me()) {
                // A previous run joined, possibly with another address, but did not learn the outcome.
                self.jobs().spawn(
                    "address registration",
                    self.gossiper(),
                    Gossiper::announce_addresses,
                );
                return Ok(());
            }
            let node = self.as_cluster_node();
            let same_name_node = self
                .same_name_node()
                .filter(|_| self.config().replaces.is_none());
            if let Some(same_name_node) = same_name_node
                && let Some(what) = self
                    .wait_for_same_name_node(same_name_node, heartbeats)
                    .await
            {
                self.log_wait(&mut last_logged, what);
                self.world().sleep(RANGES_PAUSE).await;
                continue;
            }
            let joining = match self
                .config()
                .replaces
                .or(same_name_node.map(|(host, _)| host))
            {
                Some(dead) if self.is_alive(dead, heartbeats) => {
                    let why = format!(
                        "node {dead} is up and cannot be replaced; to decommission it, run `quorate admin leave` on it"
                    );
                    return Err(StartError::Refused(why));
                }
                Some(dead) if self.is_leaving(dead) => {
                    let what = format!(
                        "node {dead} is leaving the cluster and cannot be replaced while that is in progress"
                    );
                    self.log_wait(&mut last_logged, what);
                    self.world().sleep(RANGES_PAUSE).await;
                    continue;
                }
                Some(dead)
                    if self.is_peer_up(dead) || self.now().since(heartbeats.begun) < SILENCE =>
                {
                    let what =
                        format!("waiting about 30 seconds to confirm that node {dead} is down");
                    self.log_wait(&mut last_logged, what);
                    self.world().sleep(RANGES_PAUSE).await;
                    continue;
                }
                Some(dead) => NodeChange::Replace { node, dead },
                None => NodeChange::Join {
                    node,
                    num_tokens: self.config().num_tokens,
                },
            };
            match self
                .metadata_service()
                .commit(Transformation::Nodes(joining))
                .await
            {
                Ok(_) => return Ok(()),
                Err(
                    error @ (CommitError::NoMajority { .. }
                    | CommitError::Overtaken
                    | CommitError::Unconfirmed(_)
                    | CommitError::Disk(_)),
                ) => {
                    tracing::warn!(%error, "failed to join the cluster; will retry");
                    self.world().sleep(RETRY_PAUSE).await;
                }
                Err(_) if self.current_metadata().nodes.contains_key(&self.me()) => {}
                Err(error) => return Err(start_error(error)),
            }
        }
    }

    /// Returns the reason why the member with this node's name cannot be replaced yet.
    async fn wait_for_same_name_node(
        &self,
        (host, state): (HostId, NodeState),
        heartbeats: &mut HeartbeatWatch,
    ) -> Option<String> {
        let metadata = self.current_metadata();
        let is_deaf = !metadata
            .present_nodes()
            .any(|node| self.is_peer_up(node.host_id));
        if self.is_alive(host, heartbeats) || self.is_peer_up(host) || is_deaf {
            heartbeats.begun = self.now();
        }
        let silence = self.now().since(heartbeats.begun.max(heartbeats.heard));
        if let Some(left) = SAME_NAME_SILENCE.checked_sub(silence) {
            return Some(format!(
                "this node has an empty data directory and the hostname of node {host}; it will \
                 replace that node unless that node responds within {} s",
                left.as_secs()
            ));
        }
        if state != NodeState::Joining {
            return self.would_lose_rows(host).map(|keyspace| format!(
                "this node has an empty data directory and the hostname of node {host}, but too \
                 few other replicas of keyspace {keyspace} are up to replace that node without \
                 data loss: start them, restore the old disk, or accept the loss with `quorate \
                 admin remove {host}`"
            ));
        }
        Some(match self.give_up_join_of(host).await {
            Ok(()) => {
                // The removed node may have been replacing another one, which is observed next.
                *heartbeats = HeartbeatWatch {
                    begun: self.now(),
                    ..HeartbeatWatch::default()
                };
                format!("removed node {host}, which had not finished joining under this hostname")
            }
            Err(error) => format!(
                "cannot yet remove node {host}, which had not finished joining under this hostname: {error}"
            ),
        })
    }

    /// Returns whether a node is leaving. It stays a member if that is aborted.
    fn is_leaving(&self, host: HostId) -> bool {
        let metadata = self.current_metadata();
        let node = metadata.nodes.get(&host);
        node.is_some_and(|node| node.state == NodeState::Leaving)
    }

    /// Returns whether a node is certainly alive: it sends new heartbeats long after those of a dead node
    /// would have stopped. A node that is restarted during the observation must not be replaced.
    fn is_alive(&self, host: HostId, heartbeats: &mut HeartbeatWatch) -> bool {
        let now = self.now();
        let known = self.gossip().endpoint(host).cloned();
        let sign = known.map(|state| (state.generation, state.heartbeat));
        heartbeats.observe(now, sign)
            || self.is_peer_up(host) && now.since(heartbeats.begun) > FAILURE_DETECTION_DELAY
    }

    /// Waits until the range movement that bootstraps this node has finished.
    async fn wait_for_ranges(&self, heartbeats: &mut HeartbeatWatch) -> Result<(), StartError> {
        let mut last_logged = None;
        loop {
            let moved = pin!(self.metadata_service().log().moved.notified());
            let metadata = self.current_metadata();
            match metadata.nodes.get(&self.me()).map(|node| node.state) {
                Some(NodeState::Joining) => {}
                Some(NodeState::Left) | None => return Err(self.end_as_left().await),
                Some(NodeState::Normal | NodeState::Leaving) => return Ok(()),
            }
            let what = match &metadata.movement {
                Some(movement) => format!(
                    "this node is bootstrapping: range movement {} is in step '{}' and is waiting for {} of the nodes",
                    movement.id,
                    movement.step.name(),
                    movement.waits_for.len()
                ),
                None if self.config().replaces.is_some() => {
                    "waiting to confirm that the node to be replaced is down".to_owned()
                }
                None => "this node is about to start bootstrapping".to_owned(),
            };
            self.log_wait(&mut last_logged, what);
            let pause = pin!(self.world().sleep(RANGES_PAUSE));
            let has_moved = select(moved, pause).await;
            // After a restart, gossip has now had time to bring the current roles.
            self.admit_operators();
            if matches!(has_moved, Either::Left(_)) || metadata.movement.is_some() {
                continue;
            }
            let waiting = metadata.waiting.get(&self.me());
            let replaced = waiting.and_then(|waiting| waiting.replaces);
            // A node that has left needs no replacement.
            let replaced = replaced.filter(|host| !self.has_left(*host));
            if metadata
                .present_nodes()
                .all(|node| node.host_id == self.me() || !self.is_peer_up(node.host_id))
            {
                // This node reaches no peer, so the silence proves nothing.
                heartbeats.begun = self.now();
            }
            if let Some(replaced) = replaced {
                if self.is_alive(replaced, heartbeats) {
                    // Leave permanently. Otherwise a later restart of the other node could be mistaken for
                    // its death.
                    let out = LayoutChange::TakeOut {
                        hosts: BTreeSet::from([self.me()]),
                        are_dead: false,
                    };
                    if let Err(error) = self.movements().change_layout(&out, None).await {
                        tracing::warn!(%error, "failed to cancel the replacement of a node that is up again; will retry");
                        continue;
                    }
                    return Err(StartError::Refused(format!(
                        "node {replaced}, which this node was to replace, is up again"
                    )));
                }
                if self.now().since(heartbeats.begun) < SILENCE {
                    continue;
                }
            }
            // The movement includes all nodes that are waiting to join.
            let nobody_leaves = LayoutChange::TakeOut {
                hosts: BTreeSet::new(),
                are_dead: false,
            };
            if let Err(error) = self.movements().change_layout(&nobody_leaves, None).await {
                self.log_wait(
                    &mut last_logged,
                    format!("this node cannot start bootstrapping yet: {error}"),
                );
            }
        }
    }

    /// Fetches the metadata from a seed again, because it may have changed.
    async fn refresh_from_seeds(&self) {
        for seed in &self.config().seeds {
            if let Some(Some(bytes)) = self.ask_seed(seed).await {
                if let Err(error) = self.metadata_service().install_snapshot(&bytes).await {
                    tracing::warn!(%error, %seed, "failed to install the cluster's metadata from a seed; continuing with the local copy");
                }
                return;
            }
        }
    }

    /// Returns the member that this new node replaces because it has the same hostname, preferring one that
    /// was still joining. An IP address does not count as a name, because addresses are reassigned.
    fn same_name_node(&self) -> Option<(HostId, NodeState)> {
        let me = &self.identity().internode;
        if !self.config().replace_same_name || me.socket_address().is_some() {
            return None;
        }
        let metadata = self.current_metadata();
        let same_name_nodes = metadata
            .present_nodes()
            .filter(|node| node.internode == *me);
        let first = same_name_nodes.min_by_key(|node| node.state.owns_ranges())?;
        Some((first.host_id, first.state))
    }

    /// Returns a keyspace whose live replicas may lack quorum writes that `lost` had (**NS2**).
    pub(crate) fn would_lose_rows(&self, lost: HostId) -> Option<String> {
        let metadata = self.current_metadata();
        let datacenter = &metadata.nodes.get(&lost)?.datacenter;
        let mut keyspaces = metadata
            .keyspaces
            .values()
            .filter(|keyspace| !keyspace.tables.is_empty());
        let losing = keyspaces.find(|keyspace| {
            let is_by_datacenter = matches!(
                keyspace.replication,
                ReplicationStrategy::NetworkTopology { .. }
            );
            let is_complete = |host| {
                self.is_peer_up(host)
                    && !keyspace
                        .tables
                        .values()
                        .any(|table| self.is_rebuilding(host, table.id))
            };
            let tables = metadata.tables_by_policy(keyspace).into_iter();
            tables
                .flat_map(|table| metadata.ranges_of(table))
                .any(|(_, set)| {
                    let near = set
                        .natural
                        .iter()
                        .filter(|one| !is_by_datacenter || *one.datacenter == **datacenter);
                    let away = near.clone().filter(|one| !is_complete(one.host_id));
                    set.is_natural(lost)
                        && away.count()
                            >= set.policy.smallest_quorum(near.count(), is_by_datacenter)
                })
        });
        losing.map(|keyspace| keyspace.name.clone())
    }

    /// Removes a dead node that was still joining. It owns no ranges, so it cannot be replaced.
    async fn give_up_join_of(&self, host: HostId) -> Result<(), RequestError> {
        let metadata = self.current_metadata();
        if metadata.waiting.contains_key(&host) {
            let out = LayoutChange::TakeOut {
                hosts: BTreeSet::from([host]),
                are_dead: false,
            };
            return self.movements().change_layout(&out, None).await;
        }
        if let Some(movement) = metadata.movement.as_ref().map(|movement| movement.id) {
            self.metadata_service()
                .commit(Transformation::Movement(MovementChange::Abort { movement }))
                .await?;
        }
        Ok(())
    }

    /// Sets the seeds that are other names of this node, for use while it looks for its cluster.
    pub(crate) fn set_seed_aliases(&self, own_names: Vec<Endpoint>) {
        self.inner().own_names.store(Arc::new(own_names));
    }
}

fn wait_for_cluster(founds: bool, founder: &Endpoint, silent: &[&Endpoint]) -> String {
    let silent: Vec<String> = silent.iter().map(ToString::to_string).collect();
    let silent = silent.join(", ");
    if founds {
        format!(
            "no cluster found yet; this node will create one when started with --found-cluster, \
             or when these seeds confirm that they are not in a cluster either: {silent}"
        )
    } else if silent.is_empty() {
        format!("no seed is in a cluster yet: waiting for {founder} to create it")
    } else {
        format!(
            "waiting for {founder} to create the cluster, or for a seed that is already in one; no answer from {silent}"
        )
    }
}

fn replica_error(error: impl Display) -> StartError {
    StartError::Replica(error.to_string())
}

fn start_error(error: CommitError) -> StartError {
    match error {
        CommitError::Refused(refused) => StartError::Refused(refused.to_string()),
        other => StartError::Commit(other),
    }
}

/// Persists and returns a generation larger than that of every earlier run. Also returns the previous
/// generation.
async fn next_generation<W: World>(
    world: &W,
) -> Result<(Generation, Option<Generation>), StartError> {
    let previous = world.load_blob(GENERATION_BLOB)?.and_then(|bytes| {
        bytes
            .first_chunk()
            .map(|eight| Generation(u64::from_be_bytes(*eight)))
    });
    let wall = WallSeconds(u64::try_from(world.unix_micros() / 1_000_000).unwrap_or(0));
    let generation = Generation::at_start(wall, previous);
    persist_generation(world, generation).await?;
    Ok((generation, previous))
}

fn gossiped_identity(identity: &Identity, epoch: Epoch) -> Vec<(ApplicationState, String)> {
    vec![
        (
            ApplicationState::InternodeAddress,
            identity.internode.to_string(),
        ),
        (ApplicationState::GrpcAddress, identity.client.to_string()),
        (
            ApplicationState::Datacenter,
            identity.datacenter.to_string(),
        ),
        (ApplicationState::Rack, identity.rack.to_string()),
        (ApplicationState::Build, identity.build.clone()),
        (ApplicationState::Epoch, epoch.to_string()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delayed_heartbeats_of_a_dead_node_do_not_count_as_alive() {
        let second = |secs| Monotonic::default().after(Duration::from_secs(secs));
        let sign = |heartbeat| Some((Generation(1), HeartbeatVersion(heartbeat)));
        let is_alive = |heard: &[(u64, u64)]| {
            let mut heartbeats = HeartbeatWatch::default();
            let mut heard = heard.iter();
            heard.any(|(secs, heartbeat)| heartbeats.observe(second(*secs), sign(*heartbeat)))
        };
        assert!(!is_alive(&[(1, 5), (2, 6), (3, 7), (9, 7), (10, 7)]));
        assert!(!is_alive(&[(6, 5), (7, 6)]), "the first was heard late");
        assert!(
            !is_alive(&[(1, 5), (9, 6), (60, 7)]),
            "late words, far apart"
        );
        assert!(is_alive(&[(1, 5), (6, 9), (7, 10)]));
    }
}
