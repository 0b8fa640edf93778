//! Starts and cancels queued schema changes, and says why they wait.

use super::MovementService;
use super::guard::{is_harmed_by_links, is_harmed_by_movement};
use super::layout::estimate;
use crate::World;
use crate::context::NodeContext;
use quorate_cluster::{Metadata, MovementChange, PlanError, QueuedChange, Transformation};
use quorate_types::{Monotonic, RequestError};
use std::time::Duration;

/// The time that each node has to start a queued change before the next one tries.
const TURN: Duration = Duration::from_secs(5);

/// Returns why a queued change could not start now even though no movement is running.
pub(crate) fn queue_obstacle<W: World>(
    context: &NodeContext<W>,
    metadata: &Metadata,
    change: &QueuedChange,
) -> Option<PlanError> {
    if metadata.movement.is_some() {
        return None;
    }
    match metadata.plan_queued(change, context.liveness_check()) {
        Err(error) => Some(error),
        Ok(next) if next.movement.is_none() => None,
        Ok(next)
            if is_harmed_by_movement(&context.peers, &next)
                || is_harmed_by_links(&context.peers, &next) =>
        {
            Some(PlanError::ReducesAvailability)
        }
        Ok(next) => estimate(context, &next).err(),
    }
}

impl<W: World> MovementService<W> {
    /// Returns why a queued change could not start now even though no movement is running.
    pub fn queue_obstacle(&self, metadata: &Metadata, change: &QueuedChange) -> Option<PlanError> {
        queue_obstacle(&self.context, metadata, change)
    }

    /// Cancels the changes that are queued in `metadata`.
    pub(super) async fn cancel_queued(&self, metadata: &Metadata) -> Result<(), RequestError> {
        if metadata.queue.is_empty() {
            return Err(RequestError::Invalid(
                "no range movement is in progress".to_owned(),
            ));
        }
        let changes = metadata.queue.changes().collect();
        let cancel = Transformation::Movement(MovementChange::CancelQueued { changes });
        let (_, after) = self.metadata_service.commit(cancel).await?;
        if after.layout.changed != metadata.layout.changed {
            return Err(RequestError::Invalid(
                "a range movement started before the command took effect, and may be that of a queued change; see `quorate admin movement`"
                    .to_owned(),
            ));
        }
        Ok(())
    }

    /// Starts the first queued change that can start. `ready_since` is the time since which this node has seen one.
    ///
    /// The nodes take turns, because all of them at once would contend for the metadata log, and the first alone may be
    /// cut off from a node that the others reach.
    pub(super) async fn start_queued(
        &self,
        metadata: &Metadata,
        ready_since: &mut Option<Monotonic>,
    ) {
        let context = &self.context;
        let ready = metadata
            .queue
            .changes()
            .find(|change| self.queue_obstacle(metadata, change).is_none());
        let Some(change) = ready else {
            *ready_since = None;
            return;
        };
        let ahead = metadata
            .present_nodes()
            .filter(|node| node.host_id < context.me() && context.is_peer_up(node.host_id))
            .count();
        let waited = context
            .now()
            .since(*ready_since.get_or_insert(context.now()));
        if waited >= TURN * ahead as u32
            && let Err(error) = self.metadata_service.commit(change.start()).await
        {
            tracing::warn!(%error, subject = change.subject(metadata), "failed to start a queued schema change; will retry");
        }
    }
}
