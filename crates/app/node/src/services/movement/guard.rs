//! Aborts range movements that reduce availability, and replaces metadata replicas that are down, so that the metadata
//! log survives a second failure.

use super::{MovementService, RETRY_PAUSE, lacks_majority};
use crate::World;
use crate::context::liveness::DOWN_NODE_TIMEOUT;
use quorate_cluster::{
    Metadata, MovementChange, MovementStep, NodeChange, ReplicaSet, Transformation,
};
use quorate_coordinator::write::WritePlan;
use quorate_types::{ConsistencyLevel, HostId};
use std::time::Duration;

/// How long a metadata replica may be down before it is replaced.
const ABSENCE_MAX: Duration = Duration::from_mins(1);
/// How long a node must be up before it becomes a metadata replica for a better spread.
const PRESENCE_MIN: Duration = Duration::from_secs(10);
/// How long a movement may make writes unavailable before it is aborted.
const HARM_MAX: Duration = Duration::from_secs(10);

impl<W: World> MovementService<W> {
    /// Returns the next exchange of a metadata replica: one that has been down for long is replaced, and the
    /// replicas spread over datacenters and racks again when nodes return.
    fn relief(&self, metadata: &Metadata) -> Option<NodeChange> {
        let is_up = self.liveness_check();
        let replicas = &metadata.metadata_replicas;
        let first = replicas.iter().find(|host| is_up(**host));
        first.filter(|host| **host == self.me())?;
        let absent = replicas.iter().find(|host| {
            let down_for = self.liveness().down_for(**host, self.now());
            !is_up(**host) && down_for > ABSENCE_MAX
        });
        let (absent, by) = if let Some(absent) = absent {
            (*absent, metadata.substitute(*absent, &is_up)?)
        } else if metadata.movement.is_none() && replicas.iter().all(|host| is_up(*host)) {
            let liveness = self.liveness();
            metadata.better_spread(|host| liveness.up_for(host, self.now()) > PRESENCE_MIN)?
        } else {
            return None;
        };
        Some(NodeChange::Relieve { absent, by })
    }

    /// Aborts harmful movements and replaces metadata replicas, until the node stops.
    pub(crate) async fn guard_movements(self) {
        let mut harmed_since = None;
        loop {
            self.world().sleep(RETRY_PAUSE).await;
            let metadata = self.current_metadata();
            if let Some(relief) = self.relief(&metadata)
                && let Err(error) = self
                    .metadata_service()
                    .commit(Transformation::Nodes(relief))
                    .await
            {
                tracing::warn!(%error, "failed to replace a metadata replica that is down; will retry");
            }
            let Some(movement) = &metadata.movement else {
                harmed_since = None;
                continue;
            };
            let since = *harmed_since.get_or_insert(self.now());
            // A running node that the movement treats as dead aborts it, because data that only it has would
            // be lost. It waits first, in case it keeps failing.
            let is_wronged = movement.dead.contains(&self.me());
            let is_urgent = is_wronged && movement.step == MovementStep::Settling;
            if !is_wronged && !self.is_harmed_by_movement(&metadata) {
                harmed_since = None;
                continue;
            }
            if !is_urgent && self.now().since(since) < HARM_MAX {
                continue;
            }
            tracing::warn!(
                movement = movement.id.0,
                treated_as_dead = is_wronged,
                "aborting the range movement: nodes that it needs are down, or it treats this running node as dead"
            );
            let abort = MovementChange::Abort {
                movement: movement.id,
            };
            if let Err(error) = self
                .metadata_service()
                .commit(Transformation::Movement(abort))
                .await
            {
                tracing::warn!(%error, "failed to abort the range movement; will retry");
            }
        }
    }

    /// Returns whether the movement makes writes unavailable that would otherwise succeed, or cannot finish
    /// because nodes have been down for long.
    pub(super) fn is_harmed_by_movement(&self, metadata: &Metadata) -> bool {
        let is_up = self.liveness_check();
        if metadata.present_nodes().all(|node| is_up(node.host_id)) {
            return false;
        }
        let here = &self.identity().datacenter;
        let mut keyspaces = metadata.keyspaces.values();
        keyspaces.any(|keyspace| {
            let mut ranges = metadata.moving_ranges(keyspace).into_iter();
            !keyspace.tables.is_empty()
                && ranges.any(|(_, set)| {
                    let is_available = |set: &ReplicaSet, level, here| {
                        WritePlan::new(level, &keyspace.replication, set, here, &is_up).is_ok()
                    };
                    let everywhere = set.natural.iter().map(|one| &one.datacenter);
                    let mut levels = everywhere
                        .map(|there| (ConsistencyLevel::LocalQuorum, there))
                        .chain([(ConsistencyLevel::Quorum, here)]);
                    let still = ReplicaSet {
                        next: None,
                        ..set.clone()
                    };
                    let is_gone = |host: HostId| {
                        let liveness = self.liveness();
                        !is_up(host) && liveness.down_for(host, self.now()) > DOWN_NODE_TIMEOUT
                    };
                    let is_harmed = levels.any(|(level, here)| {
                        // In a datacenter that is being abandoned, the level is unavailable whichever nodes
                        // are up. The operator asked for that.
                        let strategy = &keyspace.replication;
                        WritePlan::new(level, strategy, &set, here, |_| true).is_ok()
                            && is_available(&still, level, here)
                            && !is_available(&set, level, here)
                    });
                    is_harmed
                        || set.gaining().any(|one| is_gone(one.host_id))
                        || lacks_majority(metadata, &set, |host| !is_gone(host)).is_some()
                })
        })
    }
}
