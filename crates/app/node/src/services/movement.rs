//! This node's part in range movements: streaming the ranges that it gains, post-streaming repair, and cleanup of the
//! ranges that it loses. `quorate_cluster::movement` defines the steps and makes the decisions.
//!
//! # Invariants
//!
//! * **MO1** A node that gains a range deletes its old data there, once, before it publishes the movement. Old rows may
//!   be covered by tombstones that every replica has purged.
//! * **MO2** Streaming is only an optimization: streamed data does not count until it has been repaired.

mod delivery;
mod distance;
mod error;
mod guard;
mod handover;
mod lanes;
mod layout;
mod liveness;
mod queue;
mod streaming;

pub(crate) use queue::queue_obstacle;
pub(crate) use quorate_cluster::SILENCE;
pub use quorate_cluster::{LayoutChange, MovementPlan, NodePlan};

use crate::context::liveness::DOWN_NODE_TIMEOUT;
use crate::context::{NodeContext, is_paused};
use crate::coordinator::batch_log::BatchReplayer;
use crate::coordinator::hints::HintStore;
use crate::membership::departure::DepartureTracker;
use crate::membership::metadata_log::MetadataService;
use crate::replica::LocalReplica;
use crate::replica::cleanup::CleanupState;
use crate::replica::storage_error::StorageError;
use crate::services::movement_progress::ProgressTracker;
use crate::services::repair::session::{RangeComparer, RepairSession, RepairTrigger};
use crate::services::verify::Verifier;
use crate::services::views::ViewService;
use crate::{Condition, World};
use error::MovementError;
use futures_util::future::{BoxFuture, Either, select};
use quorate_cluster::{
    Assignment, Metadata, MissingParticipants, Movement, MovementChange, MovementStep, ReplicaSet,
    TableSchema, Takeovers, Transformation,
};
use quorate_engine::prelude::*;
use quorate_types::sync::lock;
use quorate_types::{Epoch, HostId, Monotonic, RequestError, TokenRange};
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How long a node that has left keeps serving, so that drivers can be notified and move to other nodes.
const RETIREMENT_PAUSE: Duration = Duration::from_secs(3);
/// The pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// A longer wait for earlier writes is logged as a warning.
const DELIVERY_USUAL: Duration = Duration::from_mins(1);

fn has_ended(movement: Epoch) -> RequestError {
    RequestError::Invalid(format!(
        "range movement {movement} ended before the command took effect; `quorate admin movement` shows whether another has started"
    ))
}

/// Hands over data that a leaving node has besides its rows, hints and batches.
pub(crate) trait LeaveListener: Send + Sync {
    /// Called as soon as this node has left the ring.
    fn begin_leave(&self) -> BoxFuture<'_, ()>;

    /// Called after all hints and batches are delivered. The node retires only after this completes. `last_logged` is
    /// the time of the last message about a wait.
    fn before_leave<'a>(&'a self, last_logged: &'a mut Option<Monotonic>) -> BoxFuture<'a, ()>;
}

/// Plans range movements and performs this node's part of them.
pub struct MovementService<W: World> {
    context: Arc<NodeContext<W>>,
    departure_tracker: Arc<DepartureTracker<W>>,
    metadata_service: Arc<MetadataService<W>>,
    replica: Arc<LocalReplica<W>>,
    hint_store: Arc<HintStore<W>>,
    batch_replayer: Arc<BatchReplayer<W>>,
    progress_tracker: Arc<ProgressTracker<W>>,
    comparer: Arc<RangeComparer<W>>,
    verifier: Verifier<W>,
    leave_listener: Arc<dyn LeaveListener>,
    views: Arc<ViewService<W>>,
    /// Whether this node has left the cluster and delivered all its hints and batches.
    has_retired: AtomicBool,
    stalls: liveness::Stalls,
    distances: distance::Distances,
}

impl<W: World> MovementService<W> {
    #[expect(
        clippy::too_many_arguments,
        reason = "one argument for each service that it calls"
    )]
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        departure_tracker: &Arc<DepartureTracker<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        replica: &Arc<LocalReplica<W>>,
        hint_store: &Arc<HintStore<W>>,
        batch_replayer: &Arc<BatchReplayer<W>>,
        progress_tracker: &Arc<ProgressTracker<W>>,
        comparer: &Arc<RangeComparer<W>>,
        verifier: &Verifier<W>,
        leave_listener: Arc<dyn LeaveListener>,
        views: &Arc<ViewService<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            departure_tracker: departure_tracker.clone(),
            metadata_service: metadata_service.clone(),
            replica: replica.clone(),
            hint_store: hint_store.clone(),
            batch_replayer: batch_replayer.clone(),
            progress_tracker: progress_tracker.clone(),
            comparer: comparer.clone(),
            verifier: verifier.clone(),
            leave_listener,
            views: views.clone(),
            has_retired: AtomicBool::new(false),
            stalls: liveness::Stalls::default(),
            distances: distance::Distances::default(),
        })
    }

    /// Performs this node's part of every range movement, until the node has left.
    pub(crate) async fn follow_movements(self: Arc<Self>) {
        let context = &self.context;
        let (mut takeovers, mut followed) = (Takeovers::default(), None);
        loop {
            let moved = pin!(self.metadata_service.log().moved.notified());
            let metadata = context.current_metadata();
            if context.cluster.has_left(context.me()) {
                return self.retire().await;
            }
            let current = metadata.movement.as_ref().map(|movement| movement.id);
            if std::mem::replace(&mut followed, current) != current || current.is_none() {
                takeovers = Takeovers::default();
                self.stalls.clear();
                self.distances.clear();
            }
            let done = if let Some(movement) = &metadata.movement {
                let assignment =
                    takeovers.next_assignment(&metadata, context.me(), &self.stalls.view(context));
                let Some(assignment) = assignment else {
                    let retry = pin!(context.world.sleep(RETRY_PAUSE));
                    select(moved, retry).await;
                    continue;
                };
                self.perform_step(&metadata, movement, assignment).await
            } else {
                self.clean_up_lost_ranges().await
            };
            match done {
                Err(why) => {
                    tracing::warn!(
                        why = why.to_string(),
                        "a step of the range movement failed; will retry"
                    );
                    context.world.sleep(RETRY_PAUSE).await;
                }
                Ok(()) if metadata.movement.is_none() => moved.await,
                Ok(()) => {}
            }
        }
    }

    /// Aborts the current range movement. The previous replicas keep their ranges, and joining nodes are
    /// removed. If no movement is in progress, cancels the queued schema changes.
    ///
    /// # Errors
    /// If there is nothing to abort or cancel, or if the change cannot be committed.
    pub async fn abort_movement(&self) -> Result<(), RequestError> {
        let metadata = self.context.current_metadata();
        let Some(movement) = metadata.movement.as_ref().map(|movement| movement.id) else {
            return self.cancel_queued(&metadata).await;
        };
        let abort = Transformation::Movement(MovementChange::Abort { movement });
        let (change, metadata) = self.metadata_service.commit(abort).await?;
        if !metadata
            .queue
            .is_cancelled(&metadata.layout, movement, &change)
        {
            return Err(has_ended(movement));
        }
        Ok(())
    }

    /// Pauses or resumes the current range movement.
    ///
    /// # Errors
    /// If no movement is in progress, or if the change cannot be committed.
    pub async fn pause_movement(&self, is_paused: bool) -> Result<(), RequestError> {
        let metadata = self.context.current_metadata();
        let Some(movement) = metadata.movement.as_ref().map(|movement| movement.id) else {
            return Err(RequestError::Invalid(
                "no range movement is in progress".to_owned(),
            ));
        };
        let pause = MovementChange::Pause {
            movement,
            is_paused,
        };
        let (_, metadata) = self
            .metadata_service
            .commit(Transformation::Movement(pause))
            .await?;
        if metadata
            .movement
            .as_ref()
            .is_some_and(|current| current.is_paused != is_paused && current.id != movement)
        {
            return Err(has_ended(movement));
        }
        Ok(())
    }

    /// Logs and gossips why a table's data cannot move, and pauses before the retry.
    async fn report_failure(&self, table: &TableSchema, error: &MovementError) {
        let (table, why) = (table.full_name(), error.to_string());
        if matches!(error, MovementError::Undelivered { waited, .. } if *waited < DELIVERY_USUAL) {
            tracing::info!(table, why, "waiting for earlier writes before the repair");
        } else {
            tracing::warn!(
                table,
                why,
                "failed to stream or repair a moving range; will retry"
            );
        }
        self.progress_tracker
            .report_obstacle(&format!("{table}: {why}"));
        self.context.world.sleep(RETRY_PAUSE).await;
    }

    /// Returns whether this node has left the cluster and delivered all its hints and batches.
    pub fn has_retired(&self) -> bool {
        self.has_retired.load(Ordering::Acquire)
    }

    /// Completes when this node has left the cluster. Drivers should then move to other nodes.
    pub async fn left(&self) {
        let mut seen = self.context.changes.last();
        while !self.context.cluster.has_left(self.context.me()) {
            seen = self.context.changes.after(seen).await;
        }
    }

    /// Stops serving clients after a delay, and waits until all hints, batches and changes are delivered.
    pub(crate) async fn retire(&self) {
        self.leave_listener.begin_leave().await;
        if self.context.status.is_serving() {
            self.context.world.sleep(RETIREMENT_PAUSE).await;
            self.context.status.stop_serving();
            // Requests in progress may still store hints, even after their client was answered.
            self.context
                .requests
                .wait_until_answered(&self.context.world, RETIREMENT_PAUSE)
                .await;
            self.context.world.sleep(RETIREMENT_PAUSE).await;
        }
        let mut last_logged = None;
        loop {
            if let Err(error) = self.replica.drain_diverted().await {
                tracing::warn!(%error, "failed to delete the writes of an aborted bootstrap; will retry");
            }
            let hints = self.context.engine().hint_summary().into_iter();
            let hints: u64 = hints.map(|backlog| backlog.hints).sum();
            match self.batch_replayer.has_stored_batches().await {
                Ok(false) if hints == 0 => break,
                Ok(_) => self.context.status.log_wait(
                    &mut last_logged,
                    format!("this node has left the ring and is still delivering {hints} hints and any logged batches; do not stop it yet"),
                ),
                Err(why) => tracing::warn!(why = why.to_string(), "failed to read the batch log; decommissioning cannot finish until it is readable"),
            }
            self.hint_store.hints().dispatch_soon();
            self.context.world.sleep(RETRY_PAUSE).await;
        }
        self.leave_listener.before_leave(&mut last_logged).await;
        while let Err(error) = handover::hand_over(self).await {
            let message = format!(
                "this node has left the ring and has yet to hand over its rows; do not stop it yet: {error}"
            );
            self.context.status.log_wait(&mut last_logged, message);
            self.context.world.sleep(RETRY_PAUSE).await;
            self.metadata_service.catch_up().await;
        }
        self.departure_tracker.record_retired().await;
        tracing::info!(
            "this node has left the cluster: it can be stopped, and its data directory deleted"
        );
        self.has_retired.store(true, Ordering::Release);
    }

    /// Performs the part of `host` in the current step. If `yields` is set, stops when `host` comes up.
    async fn perform_step(
        &self,
        metadata: &Metadata,
        movement: &Movement,
        Assignment { host, yields }: Assignment,
    ) -> Result<(), MovementError> {
        let (movement, step) = (movement.id, movement.step);
        tracing::info!(
            movement = movement.0,
            step = step.name(),
            "starting a step of the range movement"
        );
        let done = match step {
            MovementStep::Copying => Either::Left(self.stream_ranges(metadata, movement, host)),
            MovementStep::Settling => {
                Either::Right(self.repair_moved_ranges(metadata, movement, host))
            }
        };
        let host_returned = async {
            if !yields {
                pending::<()>().await;
            }
            while !self.context.is_peer_up(host)
                || self
                    .context
                    .health
                    .has_condition(host, Condition::DiskStalled)
            {
                self.context.world.sleep(RETRY_PAUSE).await;
            }
        };
        let done = match select(pin!(done), pin!(host_returned)).await {
            Either::Left((done, _)) => Some(done),
            Either::Right(_) => None,
        };
        self.progress_tracker.end_step();
        if done.transpose()?.is_none() {
            return Ok(());
        }
        self.replica
            .drain_diverted()
            .await
            .map_err(StorageError::Engine)?;
        let report = Transformation::Movement(MovementChange::Report {
            movement,
            step,
            host,
        });
        while let Err(error) = self.metadata_service.commit(report.clone()).await {
            let now = self.context.current_metadata();
            let now = now.movement.as_ref().map(|now| (now.id, now.step));
            if now != Some((movement, step)) {
                break;
            }
            tracing::warn!(%error, "failed to record the progress of the range movement; will retry");
            self.context.world.sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    /// Returns the current replicas of a moving range, or `None` if its table was dropped. Fails if the step
    /// has ended.
    fn moving(
        &self,
        (movement, step): (Epoch, MovementStep),
        table: &TableSchema,
        range: TokenRange,
    ) -> Result<Option<(Arc<Metadata>, ReplicaSet)>, MovementError> {
        let metadata = self.context.current_metadata();
        let present = metadata.movement.as_ref().map(|one| (one.id, one.step));
        if present != Some((movement, step)) {
            return Err(MovementError::StepEnded);
        }
        let set = metadata.replicas_in(table.id, range.end());
        Ok(set.map(|set| (metadata, set)))
    }

    /// Repairs a range across its current and pending replicas.
    async fn repair_moved_range(
        &self,
        movement: Epoch,
        table: &TableSchema,
        range: TokenRange,
    ) -> Result<(), MovementError> {
        let step = (movement, MovementStep::Settling);
        let mut left = Some(range);
        while left.is_some()
            && let Some((metadata, set)) = self.moving(step, table, range)?
        {
            if is_paused(&metadata) {
                self.context.wait_while_paused().await;
                continue;
            }
            let compared = match self.repair_participants(&metadata, &set) {
                Ok(hosts) => {
                    let mut hosts = metadata
                        .participants()
                        .without_behind(table.id, &set, hosts);
                    // Of the replicas with equal digests, the first one sends its rows.
                    let here = &self.context.identity().datacenter;
                    hosts.sort_by_key(|host| {
                        metadata
                            .nodes
                            .get(host)
                            .is_none_or(|node| *node.datacenter != **here)
                    });
                    // A replica that is down may return with the rows of a corrupt block.
                    let is_complete = set.all().all(|one| {
                        hosts.contains(&one.host_id)
                            || metadata.topology().is_declared_dead(one.host_id)
                    });
                    let may_skip = |host| is_complete && set.is_natural(host);
                    let session = RepairSession {
                        read_only: set.spared(&hosts, |host| self.context.health.is_full(host)),
                        comparer: &self.comparer,
                        table: table.id,
                        epoch: metadata.epoch,
                        hosts,
                        trigger: RepairTrigger::PostStreaming,
                    };
                    let compared = session.repair_around_corruption(&mut left, may_skip).await;
                    if compared.as_ref().is_err_and(|failure| !failure.is_stale) {
                        lock(&self.comparer.window).on_failure();
                    }
                    compared.map_err(MovementError::Replica)
                }
                Err(why) => Err(why),
            };
            if let Err(why) = compared {
                self.report_failure(table, &why).await;
            }
        }
        Ok(())
    }

    /// Returns the replicas for the post-streaming repair of a range, or the reason to wait.
    fn repair_participants(
        &self,
        metadata: &Metadata,
        set: &ReplicaSet,
    ) -> Result<Vec<HostId>, MovementError> {
        let context = &self.context;
        let hosts = metadata.participants().repair_participants(
            set,
            &self.stalls.view(context),
            DOWN_NODE_TIMEOUT,
        );
        hosts.map_err(|missing| match missing {
            MissingParticipants::Majority(datacenter) => MovementError::NoMajority { datacenter },
            MissingParticipants::Node(host)
                if context.health.has_condition(host, Condition::DiskStalled) =>
            {
                MovementError::DiskStalled {
                    name: context.cluster.named(host),
                }
            }
            MissingParticipants::Node(host) => MovementError::NodeDown {
                name: context.cluster.named(host),
            },
        })
    }

    /// Returns whether this node has deleted the ranges that it lost in past movements.
    pub fn has_cleaned_up(&self) -> bool {
        let layout = self.context.current_metadata().layout.changed;
        CleanupState::load(&self.context.world).is_ok_and(|cleared| cleared.lost_since == layout)
    }

    /// Hands over the ranges that this node owes, and deletes those that it no longer replicates, to free disk space.
    async fn clean_up_lost_ranges(self: &Arc<Self>) -> Result<(), MovementError> {
        handover::hand_over(self).await?;
        if self.has_cleaned_up() {
            return Ok(());
        }
        let service = self.clone();
        let done = self.context.on_own_task(async move {
            // Holding the log delays any movement in which this node regains a range.
            let _state = service.metadata_service.log().lock().await;
            let metadata = service.context.current_metadata();
            let absences = &metadata.absences;
            // AB2. The caller returns here after every change of the metadata.
            if metadata.movement.is_some()
                || absences.last_missed_by(service.context.me()).is_some()
            {
                return Ok(());
            }
            let lost = metadata.topology().ranges_not_on(service.context.me());
            service.replica.clear(lost).await?;
            let cleared = CleanupState {
                lost_since: metadata.layout.changed,
                ..CleanupState::load(&service.context.world)?
            };
            cleared.persist(&service.context.world).await
        });
        Ok(done.await.unwrap_or(Ok(()))?)
    }
}

#[cfg(test)]
mod tests;
