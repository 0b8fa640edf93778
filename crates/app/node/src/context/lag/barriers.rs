//! Applies barriers and their replies to the lag state. `services/barriers.rs` sends and receives them.

use super::Lag;
use crate::{NodeConfig, World};
use quorate_lag::{Backlog, Barrier, BarrierReply, GapMark, offset_bound};
use quorate_types::{Epoch, HostId, Monotonic, ProtocolBug, TableId, TokenRange};
use std::time::Duration;

impl<W: World> Lag<W> {
    /// Completes when the pause between two rounds should end early.
    pub(crate) fn barriers_due(&self) -> impl Future<Output = ()> {
        self.barriers_due.notified()
    }

    pub(crate) fn barrier_interval(&self, config: &NodeConfig) -> Duration {
        let limits = (config.barrier_interval_min, config.barrier_interval);
        let nodes = self.cluster.peek().present_nodes().count() as u32;
        let (state, now) = self.state();
        state.demand.interval(limits, nodes, now)
    }

    pub(crate) fn next_barrier(&self) -> Barrier {
        let (mut state, now) = self.state();
        state.demand.next_barrier(now)
    }

    /// Completes a barrier for `host`. Returns the time of sending, or `None` if it must not be sent.
    pub(crate) fn begin_barrier(&self, host: HostId, barrier: &mut Barrier) -> Option<Monotonic> {
        let (mut state, now) = self.state();
        barrier.acknowledged = state.tracker.begin_barrier(host)?;
        // A gap that opens after the state was saved must not be acknowledged.
        (!state.is_saved).then_some(now)
    }

    /// Records the outcome of a barrier, and returns whether it confirmed delivery.
    pub(crate) fn end_barrier(
        &self,
        host: HostId,
        sent: Monotonic,
        wall_micros: (i64, i64),
        reply: Option<BarrierReply>,
    ) -> bool {
        let (mut state, now) = self.state();
        if let Some(reply) = &reply {
            state
                .tracker
                .set_clock_error(host, offset_bound(wall_micros, reply.wall_micros));
            self.publish_clock_error(&state.tracker);
            if !reply.losses.is_empty() {
                self.repair_due.notify_one();
            }
        }
        state.tracker.end_barrier(host, sent, reply, now)
    }

    /// Returns the reply to a barrier. Calls `hurry_hints` if the replica needs its hints at once.
    pub(crate) fn reply_to(
        &self,
        replica: HostId,
        barrier: &Barrier,
        arrived_micros: i64,
        has_drained: bool,
        hurry_hints: impl FnOnce(),
    ) -> BarrierReply {
        // Any peer may be the one that knows that this data directory is an old copy.
        let is_checked =
            self.cluster.peek().present_nodes().all(|node| {
                node.host_id == self.cluster.me() || self.fence.has_checked(node.host_id)
            });
        let (mut state, now) = self.state();
        if state.demand.on_barrier(barrier, now) {
            self.barriers_due.notify_one();
            self.repair_due.notify_one();
        }
        let has_hints = self.audit_hints(&mut state, replica) != Some(0);
        if has_hints
            && barrier.is_urgent
            && state
                .hints
                .get_mut(&replica)
                .is_some_and(|ledger| ledger.may_hurry(now))
        {
            hurry_hints();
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
            wall_micros: (arrived_micros, self.world.unix_micros()),
        }
    }

    /// Marks the gaps that a repair which starts now will close.
    pub(crate) fn mark_gaps(
        &self,
        range: (TableId, TokenRange),
        planned: Epoch,
    ) -> Option<GapMark> {
        let (state, now) = self.state();
        state.tracker.mark(range, planned, now)
    }

    pub(crate) fn close_gaps(&self, range: (TableId, TokenRange), mark: GapMark) {
        self.state().0.tracker.close(range, mark);
    }
}
