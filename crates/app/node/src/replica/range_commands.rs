//! Executes the requests of a repair on this replica: writes of missing data, and commands for a range.

use super::LocalReplica;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use quorate_cluster::Access;
use quorate_data::EncodedMutation;
use quorate_engine::prelude::*;
use quorate_internode::RangeCommand;
use quorate_repair::{PAGE_TIMEOUT, ReplicaState, WatermarkError, WatermarkReport};
use quorate_types::{Epoch, FailureReason, NowInSeconds, TableId, TokenRange};
use std::sync::Arc;

impl<W: World> LocalReplica<W> {
    /// Applies repair data, unless tombstones that cover it may have been purged since it was read.
    pub(crate) async fn apply_repair(
        self: &Arc<Self>,
        mutation: EncodedMutation,
        read_at: NowInSeconds,
    ) -> Result<(), PeerFailure> {
        let _place = self
            .queue_shares
            .copies
            .enter_within(&self.context.world, mutation.encoded_len(), PAGE_TIMEOUT)
            .await?;
        let (table, token) = (mutation.table, mutation.token());
        let watermarks = self.watermarks.current();
        if watermarks.is_read_before_watermark(
            table,
            token,
            read_at,
            self.context.clock.now_in_seconds(),
        ) {
            let message = "the repair data was rejected as too old: tombstones that cover it may have been purged since it was read";
            return Err(PeerFailure::new(FailureReason::Timeout, message));
        }
        self.apply_planned(Access::Read, mutation).await
    }

    /// Executes a range command unless the range has started to move, and returns the range's repair state on
    /// this node. Refuses to raise the watermark of a range that is being recovered, because only the old watermark
    /// shows that the range must be emptied (**RC2**).
    pub(crate) async fn state_of_range(
        self: &Arc<Self>,
        (table, epoch): (TableId, Epoch),
        range: TokenRange,
        command: RangeCommand,
    ) -> Result<ReplicaState, PeerFailure> {
        if let RangeCommand::SetWatermark(report) = command
            && self.context.fence.is_recovering(table, range)
            && report.purge_before_secs > self.watermarks.newest(table, range).purge_before_secs
        {
            return Err(WatermarkError::OutdatedRows.into());
        }
        self.execute_range_command((table, epoch), range, command)
            .await
    }

    /// Sets the watermark of a range that recovery has just emptied.
    pub(crate) async fn set_watermark_of_emptied(
        self: &Arc<Self>,
        planned: (TableId, Epoch),
        range: TokenRange,
        report: WatermarkReport,
    ) -> Result<(), PeerFailure> {
        let command = RangeCommand::SetWatermark(report);
        self.execute_range_command(planned, range, command)
            .await
            .map(drop)
    }

    async fn execute_range_command(
        self: &Arc<Self>,
        (table, epoch): (TableId, Epoch),
        range: TokenRange,
        command: RangeCommand,
    ) -> Result<ReplicaState, PeerFailure> {
        let admitted = self.admit_planned(Access::Write, (table, epoch), || range);
        let admitted = admitted.ok_or_else(PeerFailure::stale)?;
        let now = self.context.clock.now_in_seconds();
        match command {
            RangeCommand::GetState => {}
            RangeCommand::Flush => {
                self.context.engine().flush(Some(table)).await?;
                self.participation.record().await;
            }
            RangeCommand::SetWatermark(message) => {
                let watermark = message.accept(now)?;
                self.watermarks.record(table, range, watermark, now);
            }
        }
        // BL6: the mark waits only for the writes that are already queued.
        self.open_batches
            .wait_for_submissions(&self.context.world)
            .await;
        let mark = self.context.engine().write_mark(table, range).await?;
        if !self.is_still_valid(admitted) {
            return Err(PeerFailure::stale());
        }
        let watermarks = self.watermarks.current();
        Ok(ReplicaState {
            watermark: WatermarkReport::of(watermarks.newest(table, range), now),
            watermark_boundary: watermarks.first_boundary(table, range),
            mark,
            is_recovering: self.context.fence.is_recovering(table, range),
        })
    }
}

impl From<WatermarkError> for PeerFailure {
    fn from(error: WatermarkError) -> Self {
        let reason = match error {
            WatermarkError::ClockSkew => FailureReason::Unknown,
            WatermarkError::ReplicaRestarted | WatermarkError::OutdatedRows => {
                FailureReason::NodeDown
            }
        };
        Self::new(reason, &error.to_string())
    }
}
