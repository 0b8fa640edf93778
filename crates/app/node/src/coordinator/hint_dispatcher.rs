//! Hinted handoff: [`HintDispatcher`] delivers the hints that `hints.rs` has stored.
//!
//! Each target is served by its own task, in rounds that send every hint once. A hint that the target rejects is
//! appended again, so that it does not block the others. It expires after its table's `gc_grace_seconds` at the latest.

use crate::World;
use crate::context::NodeContext;
use crate::context::peer_calls::PeerFailure;
use crate::coordinator::hints::{HintStore, accepts_late_writes};
use crate::coordinator::write_path::Writer;
use crate::metrics::HintOutcome;
use crate::replica::LocalReplica;
use futures_util::future::join_all;
use quorate_cluster::Setting;
use quorate_coordinator::is_past_gc_grace;
use quorate_data::Mutation;
use quorate_engine::{Engine, EngineError, Hint};
use quorate_types::sync::lock;
use quorate_types::{Deadline, Epoch, HostId};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The bytes of hints that are sent before waiting for acknowledgements.
const PAGE_BYTES_MAX: usize = 1 << 20;
/// The maximum bytes of hints appended again in one round. This bounds the cost of a target that rejects all
/// hints.
const REWRITTEN_BYTES_MAX: u64 = 16 << 20;
/// The number of hints appended again concurrently. It is below the capacity of the engine's queue.
const REWRITTEN_AT_ONCE: usize = 512;

/// The recipient of a hint.
enum HintRoute {
    /// The original target, which is a replica as of this epoch.
    ToTarget(Epoch),
    /// The current replicas of the row.
    ToOthers,
    /// None until the range movement ends: data delivered to a single replica now might be lost with that
    /// replica.
    Later,
}

/// Delivers stored hints in the background.
pub(crate) struct HintDispatcher<W: World> {
    context: Arc<NodeContext<W>>,
    replica: Arc<LocalReplica<W>>,
    hint_store: Arc<HintStore<W>>,
    writer: Arc<Writer<W>>,
    /// The targets for which a delivery task is running.
    served: Mutex<BTreeSet<HostId>>,
}

impl<W: World> HintDispatcher<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        replica: &Arc<LocalReplica<W>>,
        hint_store: &Arc<HintStore<W>>,
        writer: &Arc<Writer<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            replica: replica.clone(),
            hint_store: hint_store.clone(),
            writer: writer.clone(),
            served: Mutex::default(),
        })
    }

    /// Delivers hints to the targets that are up, until the node stops.
    pub(crate) async fn dispatch_hints(self: Arc<Self>) {
        while !self.context.requests.is_stopping() {
            for (target, count) in self.refresh_backlogs() {
                let is_due =
                    self.context.is_peer_up(target) || self.context.cluster.has_left(target);
                if is_due && lock(&self.served).insert(target) {
                    self.context
                        .jobs()
                        .spawn("hint delivery", &self, move |service| async move {
                            service.deliver_round(target, count).await;
                            service.refresh_backlogs();
                            lock(&service.served).remove(&target);
                        });
                }
            }
            let wait = Box::pin(
                self.context
                    .world
                    .sleep(self.context.config.hint_dispatch_interval),
            );
            let requested = Box::pin(self.hint_store.hints().dispatch_requested());
            futures_util::future::select(wait, requested).await;
        }
    }

    /// Reads the engine's backlog and returns the targets that have one, with the number of hints.
    fn refresh_backlogs(&self) -> Vec<(HostId, u64)> {
        let backlogs = self.context.engine().hint_summary();
        let bytes = backlogs
            .iter()
            .map(|backlog| (backlog.target, backlog.bytes));
        self.hint_store.hints().set_stored_bytes(bytes.collect());
        backlogs
            .into_iter()
            .filter(|backlog| backlog.hints > 0)
            .map(|backlog| (backlog.target, backlog.hints))
            .collect()
    }

    /// Sends each of a target's `count` hints once, page by page.
    async fn deliver_round(&self, target: HostId, count: u64) {
        let context = &self.context;
        let (mut offered, mut refused, mut rewritten_bytes) = (0, 0, 0);
        while offered < count && rewritten_bytes < REWRITTEN_BYTES_MAX {
            let page = match context.engine().hints(target, PAGE_BYTES_MAX).await {
                Ok(page) => page,
                Err(failure) => {
                    tracing::error!(target = context.cluster.named(target), %failure, "failed to read hints; delivery will be retried");
                    return;
                }
            };
            let Some((end, _)) = page.last() else {
                break;
            };
            let end = *end;
            let page: Vec<Hint> = page.into_iter().map(|(_, hint)| hint).collect();
            let count = page.len() as u64;
            offered += count;
            let expired = page.iter().filter(|hint| self.has_expired(hint));
            let expired = expired.count() as u64;
            let bytes = bytes_of(&page);
            let left = self.deliver_page(target, page).await;
            let is_gone = !context.is_peer_up(target) && !context.cluster.has_left(target);
            let is_moving = context.current_metadata().movement.is_some();
            if !left.is_empty() && (is_gone || is_moving) {
                // The target has not rejected the hints, so the page stays in place.
                return;
            }
            let delivered = count.saturating_sub(expired + left.len() as u64);
            refused += left.len() as u64;
            rewritten_bytes += bytes_of(&left);
            let change = context.lag.change_hints(target, left.len() as u64);
            // Append the rejected hints before deleting the page. A crash in between only duplicates them.
            let moved = match self.rewrite_hints(target, left).await {
                Ok(()) => context.engine().hints_delivered(target, end).await,
                Err(failure) => Err(failure),
            };
            if let Err(failure) = moved {
                tracing::error!(target = context.cluster.named(target), %failure, "failed to delete delivered hints; they will be delivered again");
                return;
            }
            change.finish(count);
            context.metrics.hints(HintOutcome::Expired, expired);
            context.metrics.hints(HintOutcome::Delivered, delivered);
            let rate = context.live.get(Setting::HintRate);
            let pause = Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64);
            context
                .live
                .sleep_unless_changed(pause, Setting::HintRate, rate)
                .await;
        }
        let delivered = offered - refused;
        if delivered > 0 {
            tracing::info!(
                target = context.cluster.named(target),
                delivered,
                "hints were delivered"
            );
        }
    }

    /// Sends one page. Returns the hints that were not accepted and should be retried.
    async fn deliver_page(&self, target: HostId, page: Vec<Hint>) -> Vec<Hint> {
        let deadline = Deadline(self.context.now().after(self.context.config.write_timeout));
        let (expired, live): (Vec<_>, Vec<_>) =
            page.into_iter().partition(|hint| self.has_expired(hint));
        for hint in expired {
            self.context.lag.record_lost_write(target, &hint.mutation);
        }
        let sends = live.into_iter().map(|hint| async move {
            let mutation = hint.mutation.clone();
            let failure = match self.route_of_hint(target, &hint) {
                HintRoute::ToTarget(epoch) => {
                    let sent = self.writer.send_late(
                        target,
                        mutation,
                        (hint.created_millis, epoch),
                        deadline,
                    );
                    sent.await.err()?
                }
                HintRoute::ToOthers if self.write_to_current_replicas(&hint).await => return None,
                HintRoute::ToOthers => PeerFailure::stale(),
                HintRoute::Later => return Some((hint, None)),
            };
            Some((hint, Some(failure)))
        });
        let left: Vec<_> = join_all(sends).await.into_iter().flatten().collect();
        let mut failures = left.iter().filter_map(|(_, failure)| failure.as_ref());
        if let Some(PeerFailure { message, .. }) = failures.next() {
            tracing::warn!(
                target = self.context.cluster.named(target),
                count = left.len(),
                error = message,
                "failed to deliver hints; will retry"
            );
        }
        left.into_iter().map(|(hint, _)| hint).collect()
    }

    fn route_of_hint(&self, target: HostId, hint: &Hint) -> HintRoute {
        let metadata = self.context.current_metadata();
        let partition = Mutation::peek(&hint.mutation).ok();
        let replicas = partition.and_then(|(table, _, token)| metadata.replicas_in(table, token));
        match replicas {
            _ if self.context.cluster.has_left(target) => HintRoute::ToOthers,
            _ if partition.is_some_and(|(table, ..)| self.context.is_rebuilding(target, table)) => {
                HintRoute::Later
            }
            Some(set) if set.gaining().chain(set.losing()).next().is_some() => HintRoute::Later,
            Some(set) if !set.is_natural(target) => HintRoute::ToOthers,
            // The target reports a corrupt hint, or a hint for a dropped table.
            Some(_) | None => HintRoute::ToTarget(metadata.epoch),
        }
    }

    /// Writes a hint to the current replicas of its row. Returns whether no retry is needed.
    async fn write_to_current_replicas(&self, hint: &Hint) -> bool {
        match Mutation::decode(hint.mutation.clone()) {
            Ok(mutation) => self.writer.write_late(mutation, hint.created_millis).await,
            Err(corruption) => {
                tracing::error!(%corruption, "discarding a corrupt hint; the replica will miss the write until it is repaired");
                true
            }
        }
    }

    async fn rewrite_hints(&self, target: HostId, hints: Vec<Hint>) -> Result<(), EngineError> {
        let mut stores = hints
            .into_iter()
            .map(|hint| self.context.engine().store_hint(target, hint));
        loop {
            let some: Vec<_> = stores.by_ref().take(REWRITTEN_AT_ONCE).collect();
            if some.is_empty() {
                return Ok(());
            }
            join_all(some)
                .await
                .into_iter()
                .collect::<Result<(), _>>()?;
        }
    }

    /// Returns whether a hint has expired, by the smaller of the table's `gc_grace_seconds` at its creation
    /// and now.
    fn has_expired(&self, hint: &Hint) -> bool {
        let table = Mutation::peek(&hint.mutation)
            .ok()
            .map(|(table, _, _)| table);
        let metadata = self.context.current_metadata();
        let table = table.and_then(|table| metadata.table_by_id(table));
        if table.is_some_and(|table| accepts_late_writes(table)) {
            return false;
        }
        let current = table.map_or(hint.gc_grace_secs, |table| self.replica.grace_secs(table));
        let grace_secs = current.min(hint.gc_grace_secs);
        is_past_gc_grace(
            hint.created_millis,
            grace_secs,
            self.context.clock.expiry_millis(),
        )
    }
}

fn bytes_of(hints: &[Hint]) -> u64 {
    hints.iter().map(|hint| hint.mutation.len() as u64).sum()
}
