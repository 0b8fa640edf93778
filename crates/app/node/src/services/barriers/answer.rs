//! Answers barriers, and the requests by which a repair closes gaps.

use super::BarrierService;
use crate::World;
use crate::context::in_progress::wait_for_writes;
use bytes::Bytes;
use quorate_lag::{Barrier, BarrierReply, LagRequest, Wire};
use quorate_types::HostId;
use std::sync::Arc;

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
        let has_drained = wait_for_writes(&self.context, replica).await;
        let hurry_hints = || self.hint_store.hints().dispatch_soon();
        self.context
            .lag
            .reply_to(replica, barrier, arrived_micros, has_drained, hurry_hints)
    }
}
