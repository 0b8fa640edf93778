//! Late writes: hints, replayed batches and LWT commits that reach a replica after they were planned.

use crate::World;
use crate::context::peer_calls::PeerFailure;
use crate::coordinator::hints::{accepts_late_writes, predates_legacy_truncation};
use crate::coordinator::write_path::Writer;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use quorate_cluster::{Access, Metadata};
use quorate_coordinator::is_past_gc_grace;
use quorate_data::{EncodedMutation, Mutation};
use quorate_engine::{DiskAdmission, EngineError};
use quorate_feed::change_entries;
use quorate_internode::PeerRequest;
use quorate_repair::ceiling::{lower_to_ceiling, newest_after};
use quorate_types::{Deadline, Epoch, FailureReason, HostId, TokenRange};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// A timestamp that leads the creation of its write by less is not in the future.
const LEAD_MAX_MILLIS: u64 = 1_000;

/// Lowers the future timestamps of a plain write that the start of a table's `transactional_mode` did not wait for.
/// They would override the transactions since then.
fn lower_future_timestamps(
    metadata: &Metadata,
    mutation: EncodedMutation,
    created_millis: u64,
) -> Result<EncodedMutation, PeerFailure> {
    let Some(ceiling) = metadata
        .participants()
        .ceiling_for(mutation.table, mutation.epoch)
    else {
        return Ok(mutation);
    };
    let usual_max = created_millis
        .saturating_add(LEAD_MAX_MILLIS)
        .saturating_mul(1_000);
    let usual_max = i64::try_from(usual_max).unwrap_or(i64::MAX).max(ceiling);
    if mutation.has_paxos_state() || newest_after(&mutation.entries, usual_max).is_none() {
        return Ok(mutation);
    }
    let mut lowered = Mutation::clone(&mutation);
    lower_to_ceiling(&mut lowered.entries, ceiling).map_err(PeerFailure::corrupt)?;
    Ok(lowered.into())
}

impl<W: World> Writer<W> {
    /// Sends a late write to a replica, as planned at an epoch. The replica checks whether it is too old.
    pub(crate) fn send_late(
        self: &Arc<Self>,
        host: HostId,
        mutation: Bytes,
        (created_millis, epoch): (u64, Epoch),
        deadline: Deadline,
    ) -> BoxFuture<'static, Result<(), PeerFailure>> {
        if host == self.context.me() {
            let writer = self.clone();
            return Box::pin(async move {
                writer
                    .apply_late(host, mutation, created_millis, epoch)
                    .await
            });
        }
        let request = PeerRequest::Hint {
            mutation,
            created_millis,
            epoch,
        };
        let call = self.context.calls.ask_peer(host, request, deadline);
        Box::pin(async move { call.await.map(drop) })
    }

    /// Applies a late write, such as a hint or a part of a replayed batch.
    ///
    /// If the table was dropped or truncated since, there is nothing to do. A write older than
    /// `gc_grace_seconds` is rejected, because it could resurrect deleted rows. The sender expires it by its
    /// own clock, so a single wrong clock loses nothing. The write is planned again for each delivery, at
    /// `epoch`, and that plan is checked like any other.
    pub(crate) async fn apply_late(
        self: &Arc<Self>,
        from: HostId,
        mutation: Bytes,
        created_millis: u64,
        epoch: Epoch,
    ) -> Result<(), PeerFailure> {
        let mutation = EncodedMutation::decode(mutation)?;
        self.metadata_service
            .wait_for_plan_epoch(from, epoch.max(mutation.epoch), None)
            .await?;
        let metadata = self.context.current_metadata();
        if metadata.table_by_id(mutation.table).is_none()
            || predates_legacy_truncation(self.context.engine(), mutation.table, created_millis)
        {
            return Ok(());
        }
        if self.lacks_view_entries(&mutation) {
            self.write_entries_for_late(&metadata, &mutation).await?;
        }
        // The wait follows the view entries, which may need places themselves, and precedes the checks, which it could outlast.
        let timeout = self.context.config.write_timeout;
        let age = Duration::from_millis(
            self.context
                .clock
                .unix_millis()
                .saturating_sub(created_millis),
        );
        let shares = &self.replica.queue_shares;
        let share = if age < timeout {
            &shares.recent_writes
        } else {
            &shares.old_writes
        };
        let place = share
            .enter_within(&self.context.world, mutation.bytes().len(), timeout / 2)
            .await?;
        let metadata = self.context.current_metadata();
        let Some(schema) = metadata.table_by_id(mutation.table) else {
            return Ok(());
        };
        let range = || TokenRange::only(mutation.token());
        let admitted = self
            .replica
            .admit_planned(Access::Write, (mutation.table, epoch), range);
        let admitted = admitted.ok_or_else(PeerFailure::stale)?;
        let token = mutation.token();
        let replicas = metadata.replicas_in(mutation.table, token);
        let late_after = if replicas.is_some_and(|set| set.is_natural(self.context.me())) {
            self.replica.watermarks.grace_secs(schema)
        } else {
            // A pending replica does not know which tombstones the others have purged.
            schema.options.gc_grace_secs()
        };
        let can_resurrect =
            !accepts_late_writes(schema) && mutation.stored_entries().next().is_some();
        if can_resurrect
            && is_past_gc_grace(created_millis, late_after, self.context.clock.unix_millis())
        {
            let message =
                "the write was rejected because it is older than the table's gc_grace_seconds";
            return Err(PeerFailure::new(FailureReason::Unknown, message));
        }
        let watermark = self
            .replica
            .watermarks
            .newest(mutation.table, TokenRange::only(token));
        if can_resurrect && created_millis / 1_000 < u64::from(watermark.purge_before_secs) {
            // The range was repaired long after this write, and tombstones that cover it may have been
            // purged.
            self.context.lag.drop_late_write(mutation.table, token);
            return Ok(());
        }
        // A commit is as recent as its round, but the rows that it re-proposes can be much older.
        let mutation = self.replica.watermarks.trim_decided(mutation);
        let mutation = lower_future_timestamps(&metadata, mutation, created_millis)?;
        let now_millis = self.context.clock.unix_millis();
        let mutation = change_entries::update_late(&metadata, mutation, created_millis, now_millis);
        let (reply_tx, reply_rx) = oneshot::channel();
        // A broken connection cancels this future, but the write stays in the queue.
        self.replica
            .apply_here_then(mutation, DiskAdmission::Everything, move |applied| {
                drop(place);
                drop(reply_tx.send(applied));
            });
        match reply_rx.await.unwrap_or(Err(EngineError::Closed)) {
            Ok(()) | Err(EngineError::Stale(_)) if !self.replica.is_still_valid(admitted) => {
                Err(PeerFailure::stale())
            }
            Ok(()) | Err(EngineError::Stale(_)) => Ok(()),
            Err(failure) => Err(failure.into()),
        }
    }
}
