//! Decides when the data directory of a node that has left the cluster may be erased.
//!
//! This matters where hostnames outlive disks, as with Kubernetes pods. There, an empty node may also replace the
//! member with the same name, which `node/startup/replacement.rs` decides.
//!
//! # Invariants
//!
//! * **NS1** A node may start with an erased directory only if the others have all of its data: it left voluntarily or
//!   never owned a range, and its hints and batches are delivered. A node that was declared dead, or that was cut off
//!   while leaving and may have been given up, can hold the only copy of a write.
//! * **NS2** No node is replaced automatically if its disk may hold the only copy of a write that a quorum
//!   acknowledged.

use crate::World;
use crate::context::liveness::DOWN_NODE_TIMEOUT;
use crate::context::world::BlobError;
use crate::context::{NodeContext, state_files};
use bytes::Bytes;
use quorate_cluster::{Metadata, NodeState};
use quorate_types::sync::lock;
use quorate_types::{HostId, Monotonic};
use std::sync::{Arc, Mutex};

/// The stage in which other nodes have taken over the ranges.
const HANDED_OVER: &[u8] = b"handed over";
/// The stage in which all hints and batches are delivered too.
const RETIRED: &[u8] = b"retired";

/// Tracks whether a leaving node was out of contact for so long that the movement may have ended without it.
#[derive(Debug, Default)]
pub(crate) struct Departure {
    last_contact: Option<Monotonic>,
    was_cut_off: bool,
}

impl Departure {
    fn observe(&mut self, now: Monotonic, is_in_contact: bool) {
        let last_contact = *self.last_contact.get_or_insert(now);
        self.was_cut_off |= now.since(last_contact) > DOWN_NODE_TIMEOUT / 2;
        if is_in_contact {
            self.last_contact = Some(now);
        }
    }
}

/// Returns whether a node's blobs show that its data directory is no longer needed (**NS1**).
pub fn may_erase_data_directory(
    load_blob: impl Fn(&str) -> Result<Option<Bytes>, BlobError>,
) -> bool {
    state_files::LEAVING
        .load_from(load_blob, Some)
        .is_ok_and(|stored| stored.as_deref() == Some(RETIRED))
}

/// Returns whether the next entry completes the departure of a live node, or cancels its join.
fn has_handed_over(host: HostId, before: &Metadata, after: &Metadata) -> bool {
    let state = |metadata: &Metadata| metadata.nodes.get(&host).map(|node| node.state);
    let is_alive = || match &before.movement {
        Some(movement) => !movement.dead.contains(&host),
        // If no data has to move, the entry that starts a movement also ends it.
        None => before.keyspaces.values().all(|keyspace| {
            let mut ranges = before.topology().replica_ranges(keyspace).into_iter();
            keyspace.tables.is_empty() || !ranges.any(|(_, set)| set.contains(host))
        }),
    };
    after.epoch == before.epoch.next()
        && state(after) == Some(NodeState::Left)
        && state(before)
            .is_some_and(|was| was == NodeState::Joining || was.owns_ranges() && is_alive())
}

/// Records how far this node has got in leaving the cluster.
pub(crate) struct DepartureTracker<W: World> {
    context: Arc<NodeContext<W>>,
    departure: Mutex<Departure>,
}

impl<W: World> DepartureTracker<W> {
    pub(crate) fn new(context: &Arc<NodeContext<W>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            departure: Mutex::default(),
        })
    }

    /// Records durably that this node has left voluntarily, if `after` says so. Called before `after` is
    /// published.
    pub(crate) async fn record_handover(&self, before: &Metadata, after: &Metadata) {
        // A node that learns of its departure during startup was absent when it happened.
        let owned = before
            .nodes
            .get(&self.context.me())
            .is_some_and(|me| me.state.owns_ranges());
        let was_cut_off = self.track_departure();
        if (self.context.status.is_serving() && !was_cut_off || !owned)
            && has_handed_over(self.context.me(), before, after)
        {
            self.persist_stage(HANDED_OVER).await;
        }
    }

    /// Records whether this node is in contact with its peers while it leaves. Returns whether it was cut off.
    pub(crate) fn track_departure(&self) -> bool {
        let metadata = self.context.current_metadata();
        let me = metadata.nodes.get(&self.context.me());
        let is_leaving = me.is_some_and(|me| me.state == NodeState::Leaving);
        // Only the side with the metadata majority can end the movement.
        let replicas = &metadata.metadata_replicas;
        let is_in_contact = replicas
            .iter()
            .filter(|host| self.context.is_peer_up(**host))
            .count()
            > replicas.len() / 2;
        let mut departure = lock(&self.departure);
        if is_leaving {
            departure.observe(self.context.now(), is_in_contact);
        } else {
            *departure = Departure::default();
        }
        departure.was_cut_off
    }

    /// Records that the data directory may be erased, if this node left voluntarily. Called once its hints
    /// and batches are delivered.
    pub(crate) async fn record_retired(&self) {
        if let Ok(Some(_)) = state_files::LEAVING.load(&self.context.world, Some) {
            self.persist_stage(RETIRED).await;
        }
    }

    async fn persist_stage(&self, stage: &'static [u8]) {
        if let Err(why) = self
            .context
            .world
            .persist_blob(state_files::LEAVING.name, Bytes::from_static(stage))
            .await
        {
            tracing::warn!(
                why = why.to_string(),
                "failed to record that this node is leaving; its data directory must be emptied by hand before it can join again"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LayoutChange;
    use crate::testing::{host, with_nodes};
    use quorate_cluster::{MovementChange, Transformation};
    use std::collections::BTreeSet;
    use std::time::Duration;

    #[test]
    fn a_leaving_node_that_was_cut_off_does_not_erase_itself() {
        for (absence, may_erase) in [(Duration::from_secs(30), true), (DOWN_NODE_TIMEOUT, false)] {
            with_nodes(3, async |cluster| {
                cluster.create_table(2, 0);
                let node = cluster.node(3);
                let leave = LayoutChange::TakeOut {
                    hosts: BTreeSet::from([host(3)]),
                    are_dead: false,
                };
                let planned = node
                    .movements()
                    .plan_movement(&node.current_metadata(), &leave);
                let mut metadata = planned.unwrap().next.unwrap();
                cluster.publish(&metadata);
                node.departure_tracker().track_departure();
                cluster.sleep(absence).await;
                while let Some(movement) = metadata.movement.clone() {
                    let report = Transformation::Movement(MovementChange::Report {
                        movement: movement.id,
                        step: movement.step,
                        host: *movement.waits_for.first().unwrap(),
                    });
                    metadata = metadata.apply(&report).unwrap().0;
                    cluster.publish(&metadata);
                }
                node.departure_tracker().record_retired().await;
                let erases = may_erase_data_directory(|name| node.world().load_blob(name));
                assert_eq!(erases, may_erase, "NS1: {absence:?}");
            });
        }
    }

    #[test]
    fn same_name_node_is_replaced_only_if_other_replicas_hold_all_quorum_writes() {
        for (replicas, down, is_lost) in [(3, 1, false), (3, 2, true), (2, 1, false), (1, 1, true)]
        {
            with_nodes(3, async |cluster| {
                cluster.create_table(replicas, 0);
                (1..=down).for_each(|number| cluster.set_up(number, false));
                assert_eq!(
                    cluster.node(3).startup().would_lose_rows(host(1)).is_some(),
                    is_lost,
                    "NS2: {down} of {replicas}"
                );
            });
        }
    }
}
