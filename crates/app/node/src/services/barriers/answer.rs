//! Answers barriers, and the requests by which a repair closes gaps.

use super::BarrierService;
use crate::World;
use bytes::Bytes;
use quorate_lag::{Barrier, BarrierReply, LagRequest, Wire};
use quorate_types::{Deadline, HostId};
use std::sync::Arc;
use std::sync::atomic::{Ordering, fence};
use std::time::Duration;

/// The limits of the interval at which a barrier polls pending writes. Polling adds no work to the write path.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(1);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(16);

impl<W: World> BarrierService<W> {
    /// Returns the encoded reply to a request.
    pub(crate) async fn answer(self: &Arc<Self>, from: HostId, request: LagRequest) -> Bytes {
        let context = &self.context;
        match request {
            LagRequest::Barrier(barrier) => self.answer_barrier(from, &barrier).await.encode(),
            LagRequest::Mark(range, planned) => {
                self.metadata_service.catch_up_to(from, planned).await;
                context.lag.mark_gaps(range, planned).encode()
            }
            LagRequest::CatchUp(age) => {
                let is_current = context.lag.delivery_lag().lag.is_some_and(|lag| lag < age)
                    || context.on_own_task(self.clone().round()).await == Some(true);
                is_current.encode()
            }
            LagRequest::Clocks => context.runs.export(context.now()).encode(),
            LagRequest::Close(range, mark) => {
                context.lag.close_gaps(range, mark);
                Bytes::new()
            }
        }
    }

    /// Replies once the writes that are pending for `replica` have ended (**DW5**).
    pub(super) async fn answer_barrier(&self, replica: HostId, barrier: &Barrier) -> BarrierReply {
        let arrived_micros = self.context.world.unix_micros();
        let has_drained = self.wait_for_writes(replica).await;
        let hurry_hints = || self.hint_store.hints().dispatch_soon();
        self.context
            .lag
            .reply_to(replica, barrier, arrived_micros, has_drained, hurry_hints)
    }

    /// Waits until each write begun so far is acknowledged, hinted or lost. Returns `false` after the write timeout.
    async fn wait_for_writes(&self, replica: HostId) -> bool {
        let deadline = Deadline(self.context.now().after(self.context.config.write_timeout));
        self.wait_for_all(self.context.lag.changes_in_progress(), deadline, |group| {
            group.strong_count() == 0
        })
        .await
            && self
                .wait_for_all(
                    self.context.requests.writes_pending_for(replica),
                    deadline,
                    |write| write.is_over_for(replica),
                )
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
            if deadline.has_passed(self.context.now()) {
                return false;
            }
            self.context.world.sleep(pause).await;
            pause = POLL_INTERVAL_MAX.min(2 * pause);
            pending.retain(|one| !has_ended(one));
        }
        // Reading a reference count does not synchronize with the thread that released the reference.
        fence(Ordering::Acquire);
        true
    }
}
