//! Plans and starts the changes of replica placement that operators request. The rules are in [`Planner`].

use super::{MovementService, liveness};
use crate::World;
use crate::context::NodeContext;
use quorate_cluster::{
    LayoutChange, Metadata, MovementPlan, PlanError, PlannedChange, Planner, Transformation,
};
use quorate_gossip::ApplicationState;
use quorate_types::{Epoch, RequestError};

impl<W: World> MovementService<W> {
    /// Returns the data movement that a change would cause.
    ///
    /// # Errors
    /// The reason why the change would be rejected.
    pub fn plan_layout(&self, change: &LayoutChange) -> Result<MovementPlan, RequestError> {
        let metadata = self.context.current_metadata();
        let next = self.plan_movement(&metadata, change)?.next;
        let mut plan = estimate(&self.context, &next.map_err(PlanError::Refused)?)?;
        plan.epoch = metadata.epoch;
        Ok(plan)
    }

    /// Starts a topology change. It is rejected if replica placement has changed since the epoch `planned`.
    ///
    /// # Errors
    /// If the change is rejected or cannot be committed.
    pub async fn change_layout(
        &self,
        change: &LayoutChange,
        planned: Option<Epoch>,
    ) -> Result<(), RequestError> {
        if matches!(change, LayoutChange::Join { .. }) {
            return Err(PlanError::JoinApplied.into());
        }
        self.metadata_service.catch_up().await;
        let metadata = self.context.current_metadata();
        if let Some(planned) = planned {
            metadata.layout.check_plan_epoch(metadata.epoch, planned)?;
        }
        // Even if this node's metadata rejects the entry, newer metadata may allow it.
        let PlannedChange { entry, next } = self.plan_movement(&metadata, change)?;
        if let Ok(next) = next {
            estimate(&self.context, &next)?;
        }
        self.metadata_service.commit(entry).await?;
        Ok(())
    }

    /// Returns the entry that starts a movement, and the result of applying it. Fails if this node knows a
    /// reason against it.
    pub(crate) fn plan_movement(
        &self,
        metadata: &Metadata,
        change: &LayoutChange,
    ) -> Result<PlannedChange, PlanError> {
        let planner = Planner {
            metadata,
            liveness: liveness::view(&self.context),
            local_node: self.context.cluster.as_cluster_node(),
            num_tokens: self.context.config.num_tokens,
        };
        planner.plan(change)
    }

    /// Checks that the movement for a change of replication or quorum policy can start now.
    pub(crate) fn check_replication(&self, entry: &Transformation) -> Result<(), RequestError> {
        let metadata = self.context.current_metadata();
        let id = |metadata: &Metadata| metadata.movement.as_ref().map(|movement| movement.id);
        // Do not check a movement that is already in progress.
        if let Ok((next, _)) = metadata.apply(entry)
            && id(&next) != id(&metadata)
        {
            next.participants()
                .check_participants_are_up(self.context.liveness_check())?;
            estimate(&self.context, &next)?;
        }
        Ok(())
    }
}

/// Estimates the movement that has just started in `next`. Fails if a node has too little disk space for
/// it.
pub(super) fn estimate<W: World>(
    context: &NodeContext<W>,
    next: &Metadata,
) -> Result<MovementPlan, PlanError> {
    MovementPlan::estimate(
        next,
        context.me(),
        |keyspace| context.bytes_of(keyspace),
        |host| {
            context
                .cluster
                .gossiped_number(host, ApplicationState::Free)
        },
    )
}
