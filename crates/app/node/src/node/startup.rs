//! Startup: recovers the node's state, creates or joins a cluster, and starts the background jobs.
//!
//! ```text
//!   open ──▶ recovered ──no cluster yet──▶ ask the seeds ──one knows it────▶ join ──▶ member ──▶ serving
//!                │                              └─none does, all said so──▶ found ──▶ │
//!                └──known cluster──────────────────────────── update my addresses ───▶┘
//! ```

mod joining;
mod replacement;

use super::StoredState;
use super::adoption::Adoption;
use crate::admin::operations::Admin;
use crate::context::fence::Fence;
use crate::context::peer_calls::ping;
use crate::context::probes::Prober;
use crate::context::world::BlobError;
use crate::context::{NodeContext, state_files};
use crate::coordinator::batch_log::BatchReplayer;
use crate::coordinator::hint_dispatcher::HintDispatcher;
use crate::membership::gossip::peer_progress::PeerProgress;
use crate::membership::gossip::{Gossiper, persist_generation};
use crate::membership::metadata_log;
use crate::membership::metadata_log::drain::cancel_abandoned_drains;
use crate::membership::metadata_log::{
    CommitError, LoadError, LogWriteError, MetadataService, TransferTimeout,
};
use crate::membership::readiness::ReadinessProbe;
use crate::replica::acceptor::Acceptor;
use crate::replica::storage_error::StorageError;
use crate::replica::watermarks::RepairState;
use crate::services::backup::{ArchiveService, BackupService};
use crate::services::barriers::BarrierService;
use crate::services::catch_up::CatchUpService;
use crate::services::counters::{CounterService, Counters};
use crate::services::feed::FeedService;
use crate::services::movement::MovementService;
use crate::services::recovery::{Recovery, RecoveryService};
use crate::services::repair::RepairService;
use crate::services::tombstone_gc::TombstoneGc;
use crate::services::transactions::TransactionService;
use crate::services::verify::share_losses;
use crate::services::views::ViewService;
use crate::statements::access::AccessControl;
use crate::statements::requests::truncate::Truncator;
use crate::{Identity, Node, NodeConfig, World};
use arc_swap::ArcSwap;
use quorate_gossip::{ApplicationState, Config as GossipConfig, Generation, Gossip, WallSeconds};
use quorate_internode::{Destination, MessageHeader};
use quorate_types::{Endpoint, Epoch, HostId};
use replacement::HeartbeatWatch;
use std::sync::Arc;
use std::time::Duration;

/// How long a seed may take to answer.
const SEED_TIMEOUT: Duration = Duration::from_secs(1);
/// The error message for a node that is no longer a member.
const LEFT: &str = "it was decommissioned, removed or replaced, or its join was aborted; start it with an empty data directory";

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
    /// The Paxos state, the repair watermarks or the gained ranges cannot be prepared.
    #[error("{reason}")]
    Replica {
        /// The text of the error.
        reason: String,
        /// Whether the disk is at fault.
        is_disk_fault: bool,
    },
    /// A change of the metadata log failed, although it was not refused.
    #[error(transparent)]
    Commit(CommitError),
    /// The metadata of another node was not adopted.
    #[error("--adopt-metadata failed: {reason}")]
    Adoption {
        /// The text of the error.
        reason: String,
        /// Whether the disk is at fault.
        is_disk_fault: bool,
    },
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

impl StartError {
    /// Returns whether the disk is at fault. An unreadable metadata log does not count, because it can be renewed.
    pub fn is_disk_fault(&self) -> bool {
        match self {
            Self::Blob(error) | Self::Commit(CommitError::Disk(LogWriteError::Blob(error))) => {
                error.is_disk_fault()
            }
            Self::Replica { is_disk_fault, .. } | Self::Adoption { is_disk_fault, .. } => {
                *is_disk_fault
            }
            _ => false,
        }
    }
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
        && !metadata
            .nodes
            .is_in_rack(metadata.movement.as_ref(), host_id, datacenter, rack)
    {
        return Err(StartError::Moved {
            datacenter: joined.datacenter.clone(),
            rack: joined.rack.clone(),
        });
    }
    Ok(())
}

/// Finds or creates the cluster, joins it and starts the background jobs.
pub(crate) struct Startup<W: World> {
    pub(super) context: Arc<NodeContext<W>>,
    pub(super) metadata_service: Arc<MetadataService<W>>,
    pub(super) gossiper: Arc<Gossiper<W>>,
    pub(super) readiness_probe: Arc<ReadinessProbe<W>>,
    pub(super) hint_dispatcher: Arc<HintDispatcher<W>>,
    pub(super) batch_replayer: Arc<BatchReplayer<W>>,
    pub(super) transactions: Arc<TransactionService<W>>,
    pub(super) counter_service: Arc<CounterService<W>>,
    pub(super) feeds: Arc<FeedService<W>>,
    pub(super) views: Arc<ViewService<W>>,
    pub(super) backups: Arc<BackupService<W>>,
    pub(super) barriers: Arc<BarrierService<W>>,
    pub(super) repairer: Arc<RepairService<W>>,
    pub(super) tombstone_gc: Arc<TombstoneGc<W>>,
    pub(super) movements: Arc<MovementService<W>>,
    pub(super) recovery: Arc<RecoveryService<W>>,
    pub(super) catch_up: Arc<CatchUpService<W>>,
    pub(super) access: Arc<AccessControl<W>>,
    pub(super) truncator: Arc<Truncator<W>>,
    pub(super) admin: Arc<Admin<W>>,
    /// The seeds that are other names of this node.
    pub(super) own_names: ArcSwap<Vec<Endpoint>>,
    pub(super) snapshot_timeout: TransferTimeout,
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
                .map_err(|error| StartError::Adoption {
                    reason: error.to_string(),
                    is_disk_fault: error.is_disk_fault(),
                })?;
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
        node.0.startup.feeds.before_start().await;
        node.0.context.lag.open(&node.0.context.runs).await?;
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
        let context = &self.context;
        let metadata = context.current_metadata();
        let recorded = metadata
            .nodes
            .get(&context.me())
            .map(|me| me.internode.clone());
        let Some(recorded) = recorded.filter(|address| *address != context.identity().internode)
        else {
            return Ok(());
        };
        let original = Destination {
            host: Some(context.me()),
            ..self.context.cluster.destination_at(recorded.clone())
        };
        // A timeout counts as the absence of the original, so its reply must wait neither for its disk nor for an epoch.
        let header = MessageHeader {
            epoch: Epoch::NONE,
            history: 0,
            ..context.calls.message_header()
        };
        match context
            .world
            .call(original, header, SEED_TIMEOUT, ping())
            .await
        {
            Ok(_) => Err(StartError::Cloned(recorded)),
            Err(_) => Ok(()),
        }
    }

    /// Waits until recovery has lifted the fence of the node, if there is one, or the node may serve level ONE.
    async fn wait_until_unfenced(&self) {
        if self.context.fence.is_raised() {
            // Logins must be checked against the newest roles within reach.
            self.metadata_service.catch_up().await;
            self.context.status.admit_operators();
        }
        let mut seen = self.context.changes.last();
        while self.context.fence.is_raised()
            && !self.context.cluster.has_left(self.context.me())
            && !self.context.fencing.serves_level_one(self.context.me())
        {
            seen = self.context.changes.after(seen).await;
        }
    }

    /// Creates or joins the cluster if necessary, and starts the background jobs. The node serves clients
    /// when this completes.
    ///
    /// # Errors
    /// [`StartError`].
    pub(crate) async fn bring_up(&self) -> Result<(), StartError> {
        let context = &self.context;
        // Metadata that was loaded from the disk is not published.
        let patterns = &self.metadata_service.patterns;
        patterns.follow(&context.current_metadata()).await;
        context
            .jobs()
            .spawn_critical("gossip", self.gossiper.clone().gossip_rounds());
        context.jobs().spawn("probes", &context.prober, Prober::run);
        if context.epoch() == Epoch::NONE {
            self.find_cluster().await?;
        }
        context.jobs().spawn(
            "peer progress",
            &self.gossiper,
            PeerProgress::persist_periodically,
        );
        context
            .jobs()
            .spawn_critical("recovery", Recovery::run(self.recovery.clone()));
        context.jobs().spawn(
            "log archive",
            &self.backups.archive,
            ArchiveService::archive_log,
        );
        self.transactions.start_jobs();
        context
            .jobs()
            .spawn("catch-up", &self.catch_up, CatchUpService::run);
        self.feeds.start_publishing();
        let mut heartbeats = HeartbeatWatch::new(context.now());
        if !context.current_metadata().nodes.contains_key(&context.me()) {
            self.join(&mut heartbeats).await?;
        } else if context.cluster.has_left(context.me()) {
            return Err(self.end_as_left().await);
        } else {
            context.jobs().spawn(
                "address registration",
                &self.gossiper,
                Gossiper::announce_addresses,
            );
        }
        context.jobs().spawn(
            "movement guard",
            &self.movements,
            MovementService::guard_movements,
        );
        context.jobs().spawn(
            "truncation guard",
            &self.truncator,
            Truncator::cancel_abandoned_truncations,
        );
        context.jobs().spawn(
            "range movements",
            &self.movements,
            MovementService::follow_movements,
        );
        context
            .jobs()
            .spawn("load reports", &self.admin, Admin::gossip_load);
        self.wait_for_ranges(&mut heartbeats).await?;
        self.gossiper.wait_for_gossip().await;
        self.wait_until_unfenced().await;
        if self.reaches_no_peer() {
            // No peer can confirm that this data directory is current, and the shards of an old copy are outdated.
            self.counter_service
                .counters()
                .renew_shard_id(&context.world);
        }
        // Fetch the entries that were committed while this node was down.
        self.metadata_service.catch_up().await;
        if context.cluster.has_left(context.me()) {
            return Err(self.end_as_left().await);
        }
        self.start_maintenance();
        if context.config.authentication {
            // No client can log in until the role exists.
            self.access.clone().create_initial_superuser().await;
        }
        context
            .gossip()
            .set(ApplicationState::Ready, "true".to_owned());
        context.status.set_serving(true);
        self.readiness_probe.record_serving();
        context.status.waits_for.store(None);
        // Without authentication, startup need not wait for the role.
        context.jobs().spawn(
            "initial superuser",
            &self.access,
            AccessControl::create_initial_superuser,
        );
        context.changes.notify();
        Ok(())
    }

    /// Starts the jobs of a node that has its ranges and the current metadata.
    fn start_maintenance(&self) {
        let jobs = self.context.jobs();
        jobs.spawn(
            "hint dispatch",
            &self.hint_dispatcher,
            HintDispatcher::dispatch_hints,
        );
        jobs.spawn(
            "batch replay",
            &self.batch_replayer,
            BatchReplayer::replay_batches,
        );
        jobs.spawn(
            "tombstone GC",
            &self.tombstone_gc,
            TombstoneGc::sweep_rounds,
        );
        jobs.spawn(
            "tombstone GC of large rows",
            &self.tombstone_gc,
            TombstoneGc::sweep_urgent,
        );
        jobs.spawn("repair", &self.repairer, RepairService::repair_rounds);
        jobs.spawn("gap repair", &self.repairer, RepairService::repair_gaps);
        jobs.spawn(
            "repair checkpoints",
            &self.repairer,
            RepairService::keep_checkpoints,
        );
        jobs.spawn("barriers", &self.barriers, BarrierService::barrier_rounds);
        jobs.spawn(
            "abandoned drains",
            &self.metadata_service,
            cancel_abandoned_drains,
        );
        jobs.spawn("loss records", &self.context, share_losses);
        self.feeds.start_maintenance();
        jobs.spawn("view builds", &self.views, ViewService::build_views);
        jobs.spawn("view cleanup", &self.views, ViewService::clean_views);
        jobs.spawn("backup jobs", &self.backups, BackupService::follow_jobs);
    }

    fn reaches_no_peer(&self) -> bool {
        let metadata = self.context.current_metadata();
        let mut peers = metadata
            .present_nodes()
            .filter(|node| node.host_id != self.context.me())
            .peekable();
        peers.peek().is_some() && !peers.any(|node| self.context.is_peer_up(node.host_id))
    }

    /// Fails the start of a node that has left, after delivering any hints and batches from its previous run.
    async fn end_as_left(&self) -> StartError {
        self.context.jobs().spawn(
            "hint dispatch",
            &self.hint_dispatcher,
            HintDispatcher::dispatch_hints,
        );
        self.context.jobs().spawn(
            "batch replay",
            &self.batch_replayer,
            BatchReplayer::replay_batches,
        );
        self.movements.retire().await;
        StartError::Refused(LEFT.to_owned())
    }
}

fn replica_error(error: impl Into<StorageError>) -> StartError {
    let error: StorageError = error.into();
    StartError::Replica {
        reason: error.to_string(),
        is_disk_fault: error.is_disk_fault(),
    }
}

/// Persists and returns a generation larger than that of every earlier run. Also returns the previous
/// generation.
async fn next_generation<W: World>(
    world: &W,
) -> Result<(Generation, Option<Generation>), StartError> {
    let previous = state_files::GENERATION.load(world, |bytes| {
        Some(Generation(u64::from_be_bytes(*bytes.first_chunk()?)))
    })?;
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
    use crate::testing::with_nodes;

    #[test]
    fn copy_of_a_node_is_refused_while_the_original_writes_its_metadata_log() {
        with_nodes(1, async |cluster| {
            let original = cluster.node(1);
            let (world, metadata) = (original.world().clone(), original.current_metadata());
            world
                .persist_blob(metadata_log::STATE_BLOB, metadata.encode())
                .await
                .unwrap();
            let config = NodeConfig {
                cluster_name: metadata.cluster_name.clone(),
                ..original.config().clone()
            };
            let mut identity = original.identity().clone();
            identity.internode.port += 1;
            let service = original.metadata_service();
            let _writing = service.log().lock().await;
            let copy = Node::open(world, identity, config).await;
            assert!(matches!(copy, Err(StartError::Cloned(_))));
        });
    }
}
