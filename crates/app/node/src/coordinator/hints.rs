//! Hinted handoff: [`HintStore`] stores the writes that a replica missed. `hint_dispatcher.rs` delivers them.

use crate::World;
use crate::context::NodeContext;
use crate::metrics::HintOutcome;
use quorate_cluster::TableSchema;
use quorate_coordinator::HintRefusal;
use quorate_coordinator::write::{Input, WritePlan};
use quorate_data::MutationBytes;
use quorate_engine::Hint;
use quorate_engine::prelude::*;
use quorate_types::sync::lock;
use quorate_types::{HostId, RequestError, TableId};
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;

/// The pause before retrying when the engine's hint queue is full.
const STORE_RETRY_PAUSE: Duration = Duration::from_millis(20);
/// How long a node that has left the cluster keeps its hints for a node that is down.
const DEPARTURE_WAIT: Duration = Duration::from_secs(30);

/// The data needed to store a hint for a replica that misses a write.
#[derive(Debug, Clone)]
pub(crate) struct PendingHint {
    /// The encoded mutation.
    pub(crate) mutation: MutationBytes,
    pub(crate) created_millis: u64,
    pub(crate) gc_grace_secs: u32,
}

/// In-memory bookkeeping for stored hints, which saves a call to the engine on each write.
#[derive(Debug, Default)]
pub(crate) struct HintState {
    /// The bytes stored for each target.
    bytes: Mutex<BTreeMap<HostId, u64>>,
    in_flight: AtomicUsize,
    dispatch_requested: Notify,
}

// The locked data is consistent between any two statements, so poisoning is ignored.
impl HintState {
    /// Starts a dispatch now, for example because a peer has come up.
    pub(crate) fn dispatch_soon(&self) {
        self.dispatch_requested.notify_one();
    }

    /// Completes after a call of [`Self::dispatch_soon`].
    pub(super) fn dispatch_requested(&self) -> impl Future<Output = ()> + '_ {
        self.dispatch_requested.notified()
    }

    /// Replaces the number of bytes stored for each target.
    pub(super) fn set_stored_bytes(&self, bytes: BTreeMap<HostId, u64>) {
        *lock(&self.bytes) = bytes;
    }
}

/// Counts a hint while it is being stored, and is released even if the future is dropped.
struct InFlight<'a>(&'a AtomicUsize);

impl<'a> InFlight<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(count)
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Returns whether a hint or logged batch was written before a `TRUNCATE` by a legacy build.
///
/// The time of such a truncation is not in the metadata. Only nodes that were members then know it, so
/// the sender must check it as well as the replica, which may have joined later.
pub(crate) fn predates_legacy_truncation(
    engine: &impl Engine,
    table: TableId,
    created_millis: u64,
) -> bool {
    let truncated_at = engine.legacy_truncation_millis(table);
    truncated_at.is_some_and(|at| created_millis <= at)
}

/// Returns whether writes to a table are delivered however late they are. A view entry cannot resurrect a row,
/// because the base row decides, whereas a dropped entry would hide its row (**VN1**).
pub(crate) const fn accepts_late_writes(table: &TableSchema) -> bool {
    table.view.is_some()
}

/// Stores hints for replicas that missed a write.
pub(crate) struct HintStore<W: World> {
    context: Arc<NodeContext<W>>,
    hints: HintState,
}

impl<W: World> HintStore<W> {
    pub(crate) fn new(context: &Arc<NodeContext<W>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            hints: HintState::default(),
        })
    }

    /// Returns the bookkeeping for stored hints.
    pub(crate) fn hints(&self) -> &HintState {
        &self.hints
    }

    /// Rejects a write that would need hints while too many hints are being written.
    pub(crate) fn refuse_when_hints_overflow(&self, plan: &WritePlan) -> Result<(), RequestError> {
        let in_flight = self.hints.in_flight.load(Ordering::Relaxed);
        match plan.down.first() {
            Some(replica) if in_flight > self.context.config.hints_in_flight_max => {
                Err(RequestError::Overloaded(format!(
                    "Too many in flight hints: {in_flight} destination: {}",
                    replica.host_id
                )))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Stores a hint durably if the policy allows it. Completes with the input for the write's state machine.
    pub(crate) fn write_hint(
        self: &Arc<Self>,
        target: HostId,
        work: PendingHint,
    ) -> impl Future<Output = Input> + Send + 'static {
        let service = self.clone();
        async move {
            let refusal = service.may_hint(target).err();
            if refusal.is_some() || service.has_given_up(target) {
                tracing::debug!(%target, ?refusal, "not storing a hint for this replica");
                service.context.metrics.hints(HintOutcome::Refused, 1);
                service
                    .context
                    .lag
                    .record_lost_write(target, work.mutation.joined());
                return Input::HintRefused(target);
            }
            if service.context.health.is_full(service.context.me()) {
                service.context.metrics.hints(HintOutcome::Refused, 1);
                service
                    .context
                    .lag
                    .record_lost_write(target, work.mutation.joined());
                return Input::HintFailed(target);
            }
            let bytes = work.mutation.joined().len() as u64;
            let hint = Hint {
                created_millis: work.created_millis,
                gc_grace_secs: work.gc_grace_secs,
                mutation: work.mutation.joined().clone(),
            };
            let book = &service.hints;
            let counted = InFlight::new(&book.in_flight);
            let _change = service.context.lag.change_hints(target, 1);
            let stored = loop {
                match service
                    .context
                    .engine()
                    .store_hint(target, hint.clone())
                    .await
                {
                    // Many writes may time out at once, so wait for space in the queue.
                    Err(error) if error.is_overloaded() => {
                        service.context.world.sleep(STORE_RETRY_PAUSE).await;
                    }
                    stored => break stored,
                }
            };
            drop(counted);
            match stored {
                Ok(()) => {
                    *lock(&book.bytes).entry(target).or_default() += bytes;
                    service.context.metrics.hints(HintOutcome::Stored, 1);
                    Input::HintStored(target)
                }
                Err(failure) => {
                    tracing::error!(target = service.context.cluster.named(target), %failure, "failed to store a hint; the replica will miss the write until it is repaired");
                    service
                        .context
                        .lag
                        .record_lost_write(target, &hint.mutation);
                    Input::HintFailed(target)
                }
            }
        }
    }

    /// Returns whether this node has left the cluster, and no longer waits for a node that is down. The hints for that
    /// node go to the other replicas, which record that it needs a repair.
    pub(super) fn has_given_up(&self, target: HostId) -> bool {
        let context = &self.context;
        context.cluster.has_left(context.me())
            && target != context.me()
            && context.liveness.down_for(target, context.now()) > DEPARTURE_WAIT
    }

    fn may_hint(&self, target: HostId) -> Result<(), HintRefusal> {
        let context = &self.context;
        let down_for = if target == context.me() {
            Duration::ZERO
        } else {
            context.liveness.down_for(target, context.now())
        };
        let bytes = lock(&self.hints.bytes).get(&target).copied();
        context.config.hints.check(down_for, bytes.unwrap_or(0))
    }
}

#[cfg(test)]
mod tests;
