//! Hinted handoff: [`HintDispatcher`] delivers the hints that `hints.rs` has stored.
//!
//! Each target is served by its own task, in rounds that send every hint once. A hint that the target rejects, or
//! whose range is moving, is appended again, so that it does not block the others.
//! It expires after its table's `gc_grace_seconds` at the latest.

use crate::World;
use crate::context::NodeContext;
use crate::context::peer_calls::PeerFailure;
use crate::coordinator::hints::{HintStore, accepts_late_writes};
use crate::coordinator::write_path::Writer;
use crate::membership::gossip::MISSED_MAX;
use crate::metrics::HintOutcome;
use crate::replica::LocalReplica;
use crate::replica::queue_shares::{BUSY_PAUSE, is_busy};
use futures_util::future::join_all;
use quorate_cluster::Setting;
use quorate_coordinator::{HeldHints, HintShare, is_past_gc_grace};
use quorate_data::Mutation;
use quorate_engine::prelude::*;
use quorate_engine::{EngineError, Hint, HintPosition};
use quorate_gossip::ApplicationState;
use quorate_pace::Window;
use quorate_types::sync::lock;
use quorate_types::{Deadline, Epoch, FailureReason, HostId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use tokio::sync::{Semaphore, SemaphorePermit};

/// The bytes of hints that are read, and then deleted, together.
const PAGE_BYTES_MAX: usize = 1 << 20;
/// The bytes of the ordinary pages that are being delivered to all targets, and separately of the large ones.
const DELIVERED_BYTES_MAX: usize = 16 << 20;
/// The size above which a page is large, because it ends with a large hint.
const ORDINARY_PAGE_BYTES_MAX: usize = 2 * PAGE_BYTES_MAX;
/// The maximum bytes of hints appended again in one round. This bounds the cost of a target that rejects all
/// hints.
const REWRITTEN_BYTES_MAX: u64 = 16 << 20;
/// The number of hints appended again concurrently. It is below the capacity of the engine's queue.
const REWRITTEN_AT_ONCE: usize = 512;
/// How often a hint is offered to a busy target in one round. The pause grows after each attempt.
const BUSY_ATTEMPTS_MAX: u32 = 8;

/// The recipient of a hint.
enum HintRoute {
    /// The original target, which is a replica as of this epoch.
    ToTarget(Epoch),
    /// The current replicas of the row.
    ToOthers,
}

/// The reason why a hint is kept.
enum Undelivered {
    /// Its range is moving. Data delivered to a single replica now might be lost with that replica.
    RangeMoves,
    /// The target is rebuilding its table.
    TableRebuilds,
    Failed(PeerFailure),
}

/// The result of sending a page.
#[derive(Default)]
struct PageOutcome {
    /// The hints to retry.
    left: Vec<Hint>,
    /// The number of those whose range is moving.
    held: u64,
}

/// Some hints, each with the position after it.
type HintPage = Vec<(HintPosition, Hint)>;

/// Limits the memory of the pages of all targets. A page can end with a hint of any size, which is known only after the
/// read. Large pages have their own pool, so that one for a slow target does not hold up the ordinary pages of others.
struct PageMemory {
    /// Held during a read, so that only one page is in neither pool.
    reading: tokio::sync::Mutex<()>,
    ordinary: Semaphore,
    large: Semaphore,
}

impl PageMemory {
    fn new() -> Self {
        Self {
            reading: tokio::sync::Mutex::new(()),
            ordinary: Semaphore::new(DELIVERED_BYTES_MAX),
            large: Semaphore::new(DELIVERED_BYTES_MAX),
        }
    }

    /// Reads a target's next page. One that does not fit is dropped, and read again when it has its memory.
    async fn read<W: World>(
        &self,
        context: &NodeContext<W>,
        target: HostId,
    ) -> Result<(HintPage, Option<SemaphorePermit<'_>>), EngineError> {
        let reading = self.reading.lock().await;
        let page = context.engine().hints(target, PAGE_BYTES_MAX).await?;
        let bytes: usize = page.iter().map(|(_, hint)| hint.mutation.len()).sum();
        let pool = if bytes > ORDINARY_PAGE_BYTES_MAX {
            &self.large
        } else {
            &self.ordinary
        };
        let bytes = bytes.min(DELIVERED_BYTES_MAX) as u32;
        if let Ok(permit) = pool.try_acquire_many(bytes) {
            return Ok((page, Some(permit)));
        }
        let count = page.len();
        drop(page);
        drop(reading);
        let permit = pool.acquire_many(bytes).await.ok();
        let _reading = self.reading.lock().await;
        let mut page = context.engine().hints(target, PAGE_BYTES_MAX).await?;
        // The permit does not cover the hints that were stored meanwhile.
        page.truncate(count);
        Ok((page, permit))
    }
}

/// Delivers stored hints in the background.
pub(crate) struct HintDispatcher<W: World> {
    context: Arc<NodeContext<W>>,
    replica: Arc<LocalReplica<W>>,
    hint_store: Arc<HintStore<W>>,
    writer: Arc<Writer<W>>,
    /// The targets for which a delivery task is running.
    served: Mutex<BTreeSet<HostId>>,
    held: Mutex<BTreeMap<HostId, HeldHints>>,
    /// The bytes of a group for each target. They fall below this node's share if the target or its link is slow.
    windows: Mutex<BTreeMap<HostId, Window>>,
    memory: PageMemory,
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
            held: Mutex::default(),
            windows: Mutex::default(),
            memory: PageMemory::new(),
        })
    }

    /// Delivers hints to the targets that are up, until the node stops.
    pub(crate) async fn dispatch_hints(self: Arc<Self>) {
        while !self.context.requests.is_stopping() {
            for (target, count) in self.refresh_backlogs() {
                let is_due = self.context.is_peer_up(target) || self.is_bypassed(target);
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

    /// Returns whether the hints for a target go to the other replicas instead.
    fn is_bypassed(&self, target: HostId) -> bool {
        self.context.cluster.has_left(target) || self.hint_store.has_given_up(target)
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

    /// Sends each of the `backlog` hints of a target once, page by page.
    async fn deliver_round(&self, target: HostId, backlog: u64) {
        let context = &self.context;
        let layout = context.current_metadata().layout.changed;
        let (mut offered, mut refused, mut rewritten_bytes) = (0, 0, 0);
        while offered < backlog && rewritten_bytes < REWRITTEN_BYTES_MAX {
            let (page, permit) = match self.memory.read(context, target).await {
                Ok(admitted) => admitted,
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
            let share = self.share_of(target);
            let started_at = context.now();
            let PageOutcome { left, held } = self.deliver_page(target, page, share).await;
            let is_gone = !context.is_peer_up(target) && !self.is_bypassed(target);
            // A movement applies this node's hints for itself (DV1), so they must not change places meanwhile.
            let may_be_diverted =
                target == context.me() && context.current_metadata().movement.is_some();
            if !left.is_empty() && (is_gone || may_be_diverted) {
                return;
            }
            if held < count {
                lock(&self.held).remove(&target);
            } else if !lock(&self.held)
                .entry(target)
                .or_default()
                .may_hide_others(layout, backlog, count)
            {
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
            drop(permit);
            change.finish(count);
            context.metrics.hints(HintOutcome::Expired, expired);
            context.metrics.hints(HintOutcome::Delivered, delivered);
            let rate = context.live.get(Setting::HintRate);
            let pause = share
                .time_for(bytes, rate)
                .saturating_sub(context.now().since(started_at));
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

    /// Returns this node's share of a target, from the number of live peers that gossip that it has missed writes.
    fn share_of(&self, target: HostId) -> HintShare {
        let name = target.to_string();
        // A full list may have been cut off before the target.
        let may_name_target =
            |missed: &str| missed.contains(&name) || missed.split(' ').count() >= MISSED_MAX;
        let gossip = self.context.gossip();
        let senders = gossip.peers().filter(|(_, state, verdict)| {
            verdict.up
                && state
                    .value(ApplicationState::Missed)
                    .is_some_and(may_name_target)
        });
        HintShare::beside(senders.count())
    }

    /// Sends one page, in groups that fit this node's share.
    async fn deliver_page(&self, target: HostId, page: Vec<Hint>, share: HintShare) -> PageOutcome {
        let (expired, live): (Vec<_>, Vec<_>) =
            page.into_iter().partition(|hint| self.has_expired(hint));
        for hint in expired {
            self.context.lag.record_lost_write(target, &hint.mutation);
        }
        let mut outcome = PageOutcome::default();
        let mut first_failure = None;
        let mut unsent = live.as_slice();
        while !unsent.is_empty() {
            let (group, rest) = unsent.split_at(self.group_len(target, unsent, share));
            unsent = rest;
            let results = self.deliver_group(target, group).await;
            let mut is_stuck = false;
            let is_any_accepted = results.iter().any(Result::is_ok);
            for (hint, result) in group.iter().zip(results) {
                match result {
                    Ok(()) => continue,
                    Err(Undelivered::RangeMoves) => outcome.held += 1,
                    Err(Undelivered::TableRebuilds) => {}
                    Err(Undelivered::Failed(failure)) => {
                        is_stuck |= failure.reason == FailureReason::Timeout || is_busy(&failure);
                        first_failure.get_or_insert(failure);
                    }
                }
                outcome.left.push(hint.clone());
            }
            if is_stuck && !is_any_accepted {
                // Each further group would wait just as long.
                break;
            }
        }
        if let Some(PeerFailure { message, .. }) = first_failure {
            tracing::warn!(
                target = self.context.cluster.named(target),
                count = outcome.left.len() as u64 - outcome.held,
                error = message,
                "failed to deliver hints; will retry"
            );
        }
        // The unsent hints come first next time, in case the failed ones always time out.
        outcome.left = [unsent, outcome.left.as_slice()].concat();
        outcome
    }

    fn window_of(&self, target: HostId) -> Window {
        let timeout = self.context.config.write_timeout;
        *lock(&self.windows)
            .entry(target)
            .or_insert_with(|| Window::for_pages(u32::MAX.into(), timeout))
    }

    /// Returns how many of these hints fit this node's share and the target's window. The first always does.
    fn group_len(&self, target: HostId, hints: &[Hint], share: HintShare) -> usize {
        let window = self.window_of(target);
        let mut bytes = 0;
        let sizes = hints.iter().map(|hint| hint.mutation.len());
        share.group_len(sizes.take_while(|size| {
            let has_room = window.admits(bytes, *size as u64);
            bytes += *size as u64;
            has_room
        }))
    }

    /// Sends hints at once, and adapts the target's window to their latency.
    async fn deliver_group(&self, target: HostId, group: &[Hint]) -> Vec<Result<(), Undelivered>> {
        let bytes = bytes_of(group);
        let window = self.window_of(target);
        let is_full = 2 * bytes >= window.size();
        let sends: Vec<_> = group
            .iter()
            .map(|hint| self.deliver_hint(target, hint))
            .collect();
        let sent_at = self.context.now();
        let results = join_all(sends).await;
        let took = self.context.now().since(sent_at);
        let has_timed_out = results.iter().any(|result| {
            matches!(result, Err(Undelivered::Failed(failure)) if failure.reason == FailureReason::Timeout)
        });
        if let Some(current) = lock(&self.windows).get_mut(&target) {
            if has_timed_out {
                current.on_overload(&window.at_most(bytes));
            } else if results.iter().any(Result::is_ok) {
                current.on_reply(
                    &window.at_most(bytes),
                    if is_full { bytes } else { 0 },
                    took,
                );
            }
        }
        results
    }

    async fn deliver_hint(&self, target: HostId, hint: &Hint) -> Result<(), Undelivered> {
        let context = &self.context;
        let mut attempts = 0;
        loop {
            let epoch = match self.route_of_hint(target, hint)? {
                HintRoute::ToTarget(epoch) => epoch,
                HintRoute::ToOthers if self.write_to_current_replicas(hint).await => return Ok(()),
                HintRoute::ToOthers => return Err(Undelivered::Failed(PeerFailure::stale())),
            };
            let deadline = Deadline(context.now().after(context.config.write_timeout));
            let sent = self.writer.send_late(
                target,
                hint.mutation.clone(),
                (hint.created_millis, epoch),
                deadline,
            );
            attempts += 1;
            match sent.await {
                Err(failure) if is_busy(&failure) && attempts < BUSY_ATTEMPTS_MAX => {
                    context.world.sleep(BUSY_PAUSE * attempts).await;
                }
                result => return result.map_err(Undelivered::Failed),
            }
        }
    }

    fn route_of_hint(&self, target: HostId, hint: &Hint) -> Result<HintRoute, Undelivered> {
        let metadata = self.context.current_metadata();
        let partition = Mutation::peek(&hint.mutation).ok();
        let replicas = partition.and_then(|(table, _, token)| metadata.replicas_in(table, token));
        match replicas {
            _ if self.is_bypassed(target) => Ok(HintRoute::ToOthers),
            _ if partition
                .is_some_and(|(table, ..)| self.context.peers.is_rebuilding(target, table)) =>
            {
                Err(Undelivered::TableRebuilds)
            }
            Some(set) if set.gaining().chain(set.losing()).next().is_some() => {
                Err(Undelivered::RangeMoves)
            }
            Some(set) if !set.is_natural(target) => Ok(HintRoute::ToOthers),
            // The target reports a corrupt hint, or a hint for a dropped table.
            Some(_) | None => Ok(HintRoute::ToTarget(metadata.epoch)),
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
        let current = table.map_or(hint.gc_grace_secs, |table| {
            self.replica.watermarks.grace_secs(table)
        });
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{host, with_nodes};
    use futures_util::FutureExt;
    use std::pin::pin;

    #[test]
    fn large_hints_for_slow_targets_do_not_delay_the_ordinary_hints_of_another() {
        with_nodes(1, async |cluster| {
            let node = cluster.node(1);
            for (target, bytes) in [(2, 17 << 20), (3, 17 << 20), (4, 100)] {
                let hint = Hint {
                    created_millis: 0,
                    gc_grace_secs: 0,
                    mutation: vec![0_u8; bytes].into(),
                };
                node.engine().store_hint(host(target), hint).await.unwrap();
            }
            let memory = PageMemory::new();
            let slow = memory.read(node.context(), host(2)).await.unwrap();
            let mut waiting = pin!(memory.read(node.context(), host(3)));
            assert!(waiting.as_mut().now_or_never().is_none());
            let ordinary = memory.read(node.context(), host(4)).now_or_never();
            assert_eq!(ordinary.unwrap().unwrap().0.len(), 1);
            drop(slow);
            assert_eq!(waiting.await.unwrap().0.len(), 1);
        });
    }
}
