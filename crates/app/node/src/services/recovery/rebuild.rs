//! Rebuilds the damaged ranges of a table that has corrupt files (**RC3**, **RC5**).

use super::error::RecoveryError;
use super::handover::send_readable_parts;
use super::sources::Sources;
use super::{RANGES_AT_ONCE, RETRY_PAUSE, Recovery};
use crate::World;
use crate::context::cluster::ClusterView;
use crate::context::fence::{Cause, PARTIAL_FENCES};
use quorate_engine::equal_parts;
use quorate_engine::prelude::*;
use quorate_repair::{first_part, remainder};
use quorate_types::{Monotonic, TableId, TokenRange};
use std::collections::BTreeMap;

/// The ratio of the pause after a postponed rebuild to the time that the attempt took.
const POSTPONE_FACTOR: u32 = 4;
/// The size of a part of a range that is worth a session of its own.
const PART_BYTES_MIN: f64 = 2e6;

/// The pause after a failed rebuild. It ends early if the other replicas become able or unable to restore the table.
pub(super) struct Postponement {
    until: Monotonic,
    could_rebuild: bool,
}

impl<W: World> Recovery<W> {
    /// Rebuilds the corrupt tables that can be rebuilt now.
    pub(super) async fn rebuild_corrupt_tables(
        &mut self,
        postponed: &mut BTreeMap<TableId, Postponement>,
    ) {
        let service = self.service.clone();
        postponed.retain(|table, pause| {
            pause.until > service.context.now()
                && pause.could_rebuild == self.can_rebuild(*table)
                && (pause.could_rebuild || !service.context.fence.accepts_loss_in(*table))
        });
        for table in service.context.engine().corrupt_tables() {
            let could_rebuild = self.can_rebuild(table);
            let is_due =
                !postponed.contains_key(&table) && (could_rebuild || self.can_hand_over(table));
            let started_at = service.context.now();
            if is_due
                && service.context.fence.cause().is_none()
                && let Err(reason) = self.rebuild(table).await
            {
                service.context.status.log_wait(
                    &mut self.last_logged,
                    format!(
                        "cannot rebuild table {} yet: {reason}",
                        name_of(&service.context.cluster, table)
                    ),
                );
                let pause = service.context.now().since(started_at) * POSTPONE_FACTOR;
                let until = service.context.now().after(pause.max(RETRY_PAUSE));
                postponed.insert(
                    table,
                    Postponement {
                        until,
                        could_rebuild,
                    },
                );
            }
        }
        service
            .context
            .fence
            .limit_accepted_loss_to(&service.context.engine().corrupt_tables());
    }

    /// Continues a rebuild that a restart has interrupted.
    pub(super) async fn resume_rebuild(&mut self, table: TableId, attempt: u64) {
        let context = self.service.context.clone();
        let damaged = context.fence.damaged_ranges();
        context.lag.lose_rows(table, &damaged);
        self.service.gossiper.wait_for_gossip().await;
        self.service.metadata_service.catch_up().await;
        let pending = BTreeMap::from([(table, self.parts_to_fetch(table, &damaged))]);
        self.repair_pending(pending, &[], attempt).await;
        self.finish(attempt).await;
    }

    async fn rebuild(&mut self, table: TableId) -> Result<(), RecoveryError> {
        let service = self.service.clone();
        let context = &service.context;
        let damaged = context.engine().confine_damage(table).await?;
        if damaged.is_empty() {
            // Every row was readable, so the table needs no fence. Its outboxes may be lost all the same. The first note
            // survives a crash, and the second follows the loss.
            service.loss_listener.note_loss(table).await?;
            context.engine().discard_damage(table, damaged).await?;
            return Ok(service.loss_listener.note_loss(table).await?);
        }
        if self.can_rebuild(table) {
            for range in &damaged {
                self.salvage(table, *range).await;
            }
        }
        // This check precedes the fence too, so that a rebuild that has to wait does not keep taking the replica away.
        if !self.can_rebuild(table) {
            self.hand_over(table, &damaged).await?;
        }
        if !context.engine().corrupt_tables().contains(&table) {
            // The table was truncated or dropped meanwhile.
            return Ok(());
        }
        let reason = format!(
            "table {} has a corrupt file",
            name_of(&context.cluster, table)
        );
        let cause = if context.peek().level >= PARTIAL_FENCES {
            Cause::Table(table, reason)
        } else {
            Cause::Rebuild(reason)
        };
        service.gossiper.raise_fence(cause);
        let Some((Cause::Rebuild(_) | Cause::Table(..), attempt)) = context.fence.cause() else {
            return Ok(());
        };
        context.lag.lose_rows(table, &damaged);
        self.outlast_writes().await;
        context.live.outlast_live_write_timeout().await;
        if let Err(reason) = self.prepare_discard(table, &damaged).await {
            context.fence.lift(attempt);
            service.gossiper.publish_conditions();
            return Err(reason);
        }
        context.fence.add_damaged_ranges(table, &damaged);
        self.persist_fence().await;
        let pending = BTreeMap::from([(table, self.parts_to_fetch(table, &damaged))]);
        if context.fence.set_unrepaired(attempt, pending.clone())
            && let Err(reason) = self.discard(table, damaged).await
        {
            // The repair tries again.
            self.wait(reason).await;
        }
        self.repair_pending(pending, &[], attempt).await;
        self.finish(attempt).await;
        Ok(())
    }

    /// Discards the damage that was found behind a fence, and adds its ranges to `pending`.
    pub(super) async fn discard_further_damage(
        &self,
        table: TableId,
        pending: &mut Vec<TokenRange>,
    ) -> Result<(), RecoveryError> {
        if !self.can_rebuild(table) && !self.can_hand_over(table) {
            return Err(RecoveryError::NoRecipients);
        }
        let damaged = self.service.context.engine().confine_damage(table).await?;
        self.prepare_discard(table, &damaged).await?;
        let is_within = |part: TokenRange, ranges: &[TokenRange]| {
            ranges
                .iter()
                .any(|range| range.intersection(part) == Some(part))
        };
        pending.retain(|part| !is_within(*part, &damaged));
        for part in self.parts_to_fetch(table, &damaged) {
            if !is_within(part, pending) {
                pending.push(part);
            }
        }
        self.discard(table, damaged).await
    }

    async fn discard(&self, table: TableId, damaged: Vec<TokenRange>) -> Result<(), RecoveryError> {
        let context = &self.service.context;
        context.lag.lose_rows(table, &damaged);
        // RC5
        context.fence.add_damaged_ranges(table, &damaged);
        context.fence.prepare_to_delete_rows(&context.world).await?;
        let ranges = BTreeMap::from([(table, damaged.clone())]);
        self.service.replica.watermarks.remove(&ranges).await?;
        let fraction: f64 = damaged.iter().map(|range| range.fraction()).sum();
        tracing::info!(
            table = name_of(&context.cluster, table),
            ranges = damaged.len(),
            ring_percent = (fraction * 1e6).round() / 1e4,
            "discarding the damaged ranges of a table to fetch them again"
        );
        Ok(context.engine().discard_damage(table, damaged).await?)
    }

    /// Splits the damaged ranges at the ring's tokens, and large parts further, so that several are fetched at once.
    /// The parts of other nodes are included, because this node may gain them before they are discarded.
    pub(super) fn parts_to_fetch(&self, table: TableId, damaged: &[TokenRange]) -> Vec<TokenRange> {
        let context = &self.service.context;
        let owned = self.ranges_of(table);
        let share: f64 = owned.iter().map(|range| range.fraction()).sum();
        let bytes = context.engine().table_stats(table).bytes_on_disk as f64;
        let mut parts = Vec::new();
        for range in context.current_metadata().ranges() {
            let density = if owned.contains(&range) {
                bytes / share
            } else {
                0.0
            };
            for part in damaged
                .iter()
                .filter_map(|damaged| damaged.intersection(range))
            {
                let count = (density * part.fraction() / PART_BYTES_MIN) as usize;
                parts.extend(equal_parts(part, count.min(RANGES_AT_ONCE)));
            }
        }
        parts
    }

    /// Sends the readable rows of a damaged range to the replicas that lack them. This is best effort: it saves
    /// writes at level ONE that reached no other replica.
    pub(super) async fn salvage(&self, table: TableId, damaged: TokenRange) {
        let mut left = Some(damaged);
        while let Some(rest) = left {
            // Ranges may move meanwhile, so each range and its replicas must come from the same metadata.
            let metadata = self.service.context.current_metadata();
            let Some((range, set)) = first_part(&metadata, table, rest) else {
                return;
            };
            left = remainder(rest, range, None);
            if !set.contains(self.service.context.me()) {
                continue;
            }
            let others = Sources::of(&self.service.context, table, &set).healthy();
            let mut session = self.session(table, metadata.epoch, others);
            session.read_only.push(self.service.context.me());
            if let Err(failure) = send_readable_parts(&session, range).await {
                tracing::warn!(
                    error = failure.to_string(),
                    "failed to copy the readable rows of a corrupt table"
                );
            }
        }
    }
}

fn name_of(cluster: &ClusterView, table: TableId) -> String {
    cluster
        .peek()
        .table_by_id(table)
        .map_or_else(|| table.to_string(), |table| table.full_name())
}
