//! Lets range movements go on without nodes that are down, and aborts those that reduce availability. Also replaces
//! metadata replicas that are down, so that the metadata log survives a second failure.

use super::{MovementService, RETRY_PAUSE, liveness};
use crate::World;
use crate::context::cluster::ClusterView;
use crate::context::liveness::DOWN_NODE_TIMEOUT;
use crate::context::peers::Peers;
use quorate_cluster::{
    AbsenceWatch, Change, Level, Metadata, MovementChange, MovementStep, QueueBackoff, ReplicaSet,
    Transformation,
};
use quorate_coordinator::write::WritePlan;
use quorate_types::{ConsistencyLevel, HostId};
use std::sync::Arc;
use std::time::Duration;

/// How long a movement may make writes unavailable before it is aborted.
const HARM_MAX: Duration = Duration::from_secs(10);

impl<W: World> MovementService<W> {
    /// Aborts harmful movements, starts queued ones and replaces metadata replicas, until the node stops.
    pub(crate) async fn guard_movements(self: Arc<Self>) {
        let mut harmed_since = None;
        let mut backoff = QueueBackoff::default();
        let mut ready_since = None;
        let mut absences = AbsenceWatch::default();
        loop {
            self.context.world.sleep(RETRY_PAUSE).await;
            let metadata = self.context.current_metadata();
            let exchange = metadata.metadata_replicas.next_exchange(
                &metadata.nodes,
                metadata.movement.as_ref(),
                self.context.me(),
                &liveness::view(&self.context),
            );
            if let Some(exchange) = exchange
                && let Err(error) = self
                    .metadata_service
                    .commit(Transformation::Nodes(exchange))
                    .await
            {
                tracing::warn!(%error, "failed to replace a metadata replica that is down; will retry");
            }
            excuse_absent_node(&self, &metadata, &mut absences).await;
            if backoff.poll(&metadata, self.context.now()) {
                self.start_queued(&metadata, &mut ready_since).await;
            } else {
                ready_since = None;
            }
            let Some(movement) = &metadata.movement else {
                harmed_since = None;
                continue;
            };
            let since = *harmed_since.get_or_insert(self.context.now());
            // A running node that the movement treats as dead aborts it, because data that only it has would
            // be lost. It waits first, in case it keeps failing.
            let is_declared_dead = metadata.topology().is_declared_dead(self.context.me());
            let is_urgent = is_declared_dead && movement.step == MovementStep::Settling;
            if !is_declared_dead && !is_harmed_by_movement(&self.context.peers, &metadata) {
                harmed_since = None;
                continue;
            }
            if !is_urgent && self.context.now().since(since) < HARM_MAX {
                continue;
            }
            tracing::warn!(
                movement = movement.id.0,
                treated_as_dead = is_declared_dead,
                "aborting the range movement: nodes that it needs are down, or it treats this running node as dead"
            );
            let movement = movement.id;
            // The statement of a schema change has already succeeded, so the change must not be lost (MQ1).
            let abort = if metadata.level >= Level::MOVEMENT_QUEUE {
                MovementChange::Postpone { movement }
            } else {
                MovementChange::Abort { movement }
            };
            if let Err(error) = self
                .metadata_service
                .commit(Transformation::Movement(abort))
                .await
            {
                tracing::warn!(%error, "failed to abort the range movement; will retry");
            }
        }
    }
}

/// Lets the current movement go on without a node that is down, if a majority can finish it.
async fn excuse_absent_node<W: World>(
    service: &MovementService<W>,
    metadata: &Metadata,
    absences: &mut AbsenceWatch,
) {
    let context = &service.context;
    if metadata.level < Level::ABSENCES {
        return;
    }
    let absent = absences.poll(
        metadata,
        context.me(),
        &service.stalls.view(context),
        context.now(),
    );
    let Some((host, movement)) = absent.zip(metadata.movement.as_ref()) else {
        return;
    };
    let excuse = Transformation::Movement(MovementChange::Excuse {
        movement: movement.id,
        host,
        micros: context.clock.unix_micros(),
        after: metadata.absences.excused.keys().copied().collect(),
    });
    let node = context.cluster.named(host);
    match service.metadata_service.commit(excuse).await {
        // Another excuse came first, so the next poll decides again.
        Ok((Change::None, _)) => {}
        Ok(_) => tracing::info!(
            node,
            "the range movement goes on without a node that is down"
        ),
        Err(error) => {
            tracing::warn!(%error, node, "failed to let the range movement go on without a node; will retry");
        }
    }
}

/// Returns whether the movement makes writes unavailable that would otherwise succeed, or cannot finish
/// because nodes have been down for long.
pub(super) fn is_harmed_by_movement<W: World>(peers: &Peers<W>, metadata: &Metadata) -> bool {
    let is_up = peers.liveness_check();
    if metadata.present_nodes().all(|node| is_up(node.host_id)) {
        return false;
    }
    let is_gone = |host: HostId| !is_up(host) && peers.down_for(host) > DOWN_NODE_TIMEOUT;
    is_stuck(metadata, is_gone) || blocks_writes(&peers.cluster, metadata, &is_up)
}

/// Returns whether the movement makes writes unavailable on some live node because of its broken links. That node
/// would abort the movement.
pub(super) fn is_harmed_by_links<W: World>(peers: &Peers<W>, metadata: &Metadata) -> bool {
    let (links, is_up) = (&peers.links, peers.liveness_check());
    let hosts = || metadata.present_nodes().map(|node| node.host_id);
    links.has_faults()
        && hosts()
            .filter(|from| is_up(*from))
            .filter(|from| hosts().any(|to| is_up(to) && !links.reaches(*from, to)))
            .any(|from| {
                blocks_writes(&peers.cluster, metadata, |to| {
                    is_up(to) && links.reaches(from, to)
                })
            })
}

/// Returns whether writes fail that would succeed without the movement, if only the nodes that satisfy `is_up` answer.
fn blocks_writes(
    cluster: &ClusterView,
    metadata: &Metadata,
    is_up: impl Fn(HostId) -> bool,
) -> bool {
    let here = &cluster.identity().datacenter;
    let mut keyspaces = metadata.keyspaces.values();
    keyspaces.any(|keyspace| {
        metadata
            .topology()
            .moving_sets(keyspace)
            .into_iter()
            .any(|set| {
                let is_available = |set: &ReplicaSet, level, here| {
                    WritePlan::new(level, &keyspace.replication, set, here, &is_up).is_ok()
                };
                let everywhere = set.natural.iter().map(|one| &one.datacenter);
                let mut levels = everywhere
                    .map(|there| (ConsistencyLevel::LocalQuorum, there))
                    .chain([(ConsistencyLevel::Quorum, here)]);
                let current_only = ReplicaSet {
                    next: None,
                    ..set.clone()
                };
                levels.any(|(level, here)| {
                    // In a datacenter that is being abandoned, the level is unavailable whichever nodes
                    // are up. The operator asked for that.
                    let strategy = &keyspace.replication;
                    WritePlan::new(level, strategy, &set, here, |_| true).is_ok()
                        && is_available(&current_only, level, here)
                        && !is_available(&set, level, here)
                })
            })
    })
}

/// Returns whether the movement cannot finish without the nodes that are gone.
fn is_stuck(metadata: &Metadata, is_gone: impl Fn(HostId) -> bool) -> bool {
    let remains = |host| !is_gone(host);
    if metadata.level >= Level::ABSENCES {
        return metadata
            .participants()
            .check_participants_are_up(remains)
            .is_err();
    }
    // A node that only loses ranges is given up instead.
    let lacks_replicas = |set: ReplicaSet| {
        set.gaining().any(|replica| is_gone(replica.host_id))
            || metadata
                .participants()
                .datacenter_without_majority(&set, remains)
                .is_some()
            || metadata
                .topology()
                .policy_shortfall(&set, remains)
                .is_some()
    };
    metadata.participants().table_gaining_mode().is_some()
        && metadata.present_nodes().any(|node| is_gone(node.host_id))
        || metadata
            .keyspaces
            .values()
            .flat_map(|keyspace| metadata.topology().moving_sets(keyspace))
            .any(lacks_replicas)
}
