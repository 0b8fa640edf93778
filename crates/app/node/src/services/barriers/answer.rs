//! Answers barriers, and the requests by which a repair closes gaps.

use super::BarrierService;
use crate::World;
use bytes::Bytes;
use quorate_lag::{Backlog, Barrier, BarrierReply, LagRequest, Wire};
use quorate_types::{Deadline, HostId, ProtocolBug};
use std::sync::atomic::{Ordering, fence};
use std::time::Duration;

/// The limits of the interval at which a barrier polls pending writes. Polling adds no work to the write path.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(1);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(16);

impl<W: World> BarrierService<W> {
    /// Returns the encoded reply to a request.
    pub(crate) async fn answer(&self, from: HostId, request: LagRequest) -> Bytes {
        match request {
            LagRequest::Barrier(barrier) => self.answer_barrier(from, &barrier).await.encode(),
            LagRequest::Mark(range, planned) => {
                self.0.metadata_service.catch_up_to(from, planned).await;
                let (state, now) = self.lag_state();
                state.tracker.mark(range, planned, now).encode()
            }
            LagRequest::CatchUp(age) => {
                let is_current = self.delivery_lag().lag.is_some_and(|lag| lag < age)
                    || self.on_own_task(self.clone().round()).await == Some(true);
                is_current.encode()
            }
            LagRequest::Clocks => self.runs().export(self.now()).encode(),
            LagRequest::Close(range, mark) => {
                self.lag_state().0.tracker.close(range, mark);
                Bytes::new()
            }
        }
    }

    /// Replies once the writes that are pending for `replica` have ended (**DW5**).
    pub(super) async fn answer_barrier(&self, replica: HostId, barrier: &Barrier) -> BarrierReply {
        let arrived_micros = self.world().unix_micros();
        let has_drained = self.wait_for_writes(replica).await;
        // Any peer may be the one that knows that this data directory is an old copy.
        let is_checked = self
            .peek()
            .present_nodes()
            .all(|node| node.host_id == self.me() || self.fence().has_checked(node.host_id));
        let (mut state, now) = self.lag_state();
        if state.demand.on_barrier(barrier, now) {
            self.lag().barriers_due.notify_one();
            self.lag().repair_due.notify_one();
        }
        let has_hints = self.audit_hints(&mut state, replica) != Some(0);
        if has_hints
            && barrier.is_urgent
            && state
                .hints
                .get_mut(&replica)
                .is_some_and(|ledger| ledger.may_hurry(now))
        {
            self.0.hint_store.hints().dispatch_soon();
        }
        let backlog = if !is_checked || state.is_fenced || state.is_saved {
            Some(Backlog::NotReady)
        } else if has_hints && !ProtocolBug::BarrierIgnoresHints.is_injected() {
            Some(Backlog::Hints)
        } else {
            (!has_drained).then_some(Backlog::Writes)
        };
        BarrierReply {
            backlog,
            losses: state.losses.report(replica, barrier.acknowledged),
            epoch: state.tracker.epoch(),
            lags: barrier
                .tables
                .iter()
                .map(|table| (*table, state.table_lag(*table, now)))
                .collect(),
            run: self.run(),
            monotonic: now,
            wall_micros: (arrived_micros, self.world().unix_micros()),
        }
    }

    /// Waits until each write begun so far is acknowledged, hinted or lost. Returns `false` after the write timeout.
    async fn wait_for_writes(&self, replica: HostId) -> bool {
        let deadline = Deadline(self.now().after(self.config().write_timeout));
        self.wait_for_all(self.changes_in_progress(), deadline, |group| {
            group.strong_count() == 0
        })
        .await
            && self
                .wait_for_all(self.writes_pending_for(replica), deadline, |write| {
                    write.is_over_for(replica)
                })
                .await
    }

    async fn wait_for_all<T>(
        &self,
        mut pending: Vec<T>,
        deadline: Deadline,
        has_ended: impl Fn(&T) -> bool,
    ) -> bool {
        let mut pause = POLL_INTERVAL_MIN;
        while !pending.is_empty() {
            if deadline.has_passed(self.now()) {
                return false;
            }
            self.world().sleep(pause).await;
            pause = POLL_INTERVAL_MAX.min(2 * pause);
            pending.retain(|one| !has_ended(one));
        }
        // Reading a reference count does not synchronize with the thread that released the reference.
        fence(Ordering::Acquire);
        true
    }
}
