//! Repairs a fenced node from the other replicas, and rebuilds tables that have a corrupt file.
//!
//! # Invariants
//!
//! * **RC1** The fence is lifted only after every range has been compared with enough replicas to find each write
//!   that a quorum acknowledged.
//! * **RC2** A range whose repair watermark has advanced elsewhere is emptied before it is compared, and only the
//!   writes that the repair cannot have seen are kept. Other rows may have been deleted by tombstones that no longer exist.
//! * **RC3** A corrupt table is discarded only while healthy replicas can restore all of its ranges, or after all
//!   other replicas have taken over its rows (`handover.rs`).
//! * **RC4** A node waits for a fenced peer only in a range that the peer has yet to repair, and every node empties its
//!   own copy before it waits. Recoveries therefore cannot wait for each other in a cycle.

mod error;
mod handover;
mod sources;
mod watermark;

use crate::World;
use crate::context::NodeContext;
use crate::context::fence::{Cause, PARTIAL_FENCES};
use crate::membership::gossip::Gossiper;
use crate::membership::metadata_log::{MetadataService, VoteRecovery, engine_snapshots};
use crate::replica::LocalReplica;
use crate::replica::storage_error::StorageError;
use crate::services::backup::invalidate_restore_checkpoint;
use crate::services::counters::CounterService;
use crate::services::repair::session::{RangeComparer, RepairSession, RepairTrigger};
use error::RecoveryError;
use quorate_engine::Engine;
use quorate_gossip::Generation;
use quorate_repair::{first_part, remainder};
use quorate_types::{Epoch, HostId, Monotonic, TableId, TokenRange};
use sources::Sources;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

/// The pause after a step that failed or has to wait.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The ratio of the pause after a postponed rebuild to the time that the attempt took, in which it read the table.
const POSTPONE_FACTOR: u32 = 4;

/// The state of the recovery task.
pub(crate) struct Recovery<W: World> {
    service: Arc<RecoveryService<W>>,
    last_logged: Option<Monotonic>,
}

/// Repairs a fenced node and rebuilds corrupt tables.
pub(crate) struct RecoveryService<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    gossiper: Arc<Gossiper<W>>,
    replica: Arc<LocalReplica<W>>,
    counter_service: Arc<CounterService<W>>,
    comparer: Arc<RangeComparer<W>>,
    epoch_at_start: Epoch,
}

impl<W: World> RecoveryService<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        gossiper: &Arc<Gossiper<W>>,
        replica: &Arc<LocalReplica<W>>,
        counter_service: &Arc<CounterService<W>>,
        comparer: &Arc<RangeComparer<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            gossiper: gossiper.clone(),
            replica: replica.clone(),
            counter_service: counter_service.clone(),
            comparer: comparer.clone(),
            epoch_at_start: context.epoch(),
        })
    }
}

impl<W: World> Recovery<W> {
    /// Runs until the node stops.
    pub(crate) async fn run(service: Arc<RecoveryService<W>>) {
        let mut recovery = Self {
            service: service.clone(),
            last_logged: None,
        };
        let mut postponed = BTreeMap::new();
        loop {
            match service.context.fence.cause() {
                Some((Cause::Table(table, _), attempt)) => {
                    recovery.resume_rebuild(table, attempt).await;
                }
                Some((_, attempt)) => recovery.recover_everything(attempt).await,
                None => {
                    recovery.rebuild_corrupt_tables(&mut postponed).await;
                    // Each gossip round notifies while a table is corrupt.
                    service.context.fence.work.notified().await;
                }
            }
        }
    }

    /// Rebuilds the corrupt tables that can be rebuilt now. `postponed` has the earliest time for another attempt.
    async fn rebuild_corrupt_tables(&mut self, postponed: &mut BTreeMap<TableId, Monotonic>) {
        let service = self.service.clone();
        postponed.retain(|table, until| {
            *until > service.context.now() && !service.context.fence.accepts_loss_in(*table)
        });
        for table in service.context.engine().corrupt_tables() {
            let is_due = self.can_rebuild(table)
                || !postponed.contains_key(&table) && self.can_hand_over(table);
            let started_at = service.context.now();
            if is_due
                && service.context.fence.cause().is_none()
                && let Err(reason) = self.rebuild(table).await
            {
                service.context.log_wait(
                    &mut self.last_logged,
                    format!(
                        "cannot rebuild table {} yet: {reason}",
                        name_of(&service.context, table)
                    ),
                );
                let pause = service.context.now().since(started_at) * POSTPONE_FACTOR;
                postponed.insert(table, service.context.now().after(pause.max(RETRY_PAUSE)));
            }
        }
        service
            .context
            .fence
            .limit_accepted_loss_to(&service.context.engine().corrupt_tables());
    }

    /// Continues a rebuild that a restart has interrupted.
    async fn resume_rebuild(&mut self, table: TableId, attempt: u64) {
        self.service.gossiper.wait_for_gossip().await;
        self.service.metadata_service.catch_up().await;
        self.repair(vec![table], &[], attempt).await;
        self.finish(attempt).await;
    }

    async fn recover_everything(&mut self, attempt: u64) {
        let service = self.service.clone();
        self.persist_fence().await;
        self.discard_late_snapshots().await;
        for host in &service.context.config.lost_for_good {
            if service.context.cluster.has_left(*host) {
                tracing::warn!(%host, "--accept-data-loss names a node that is not in the cluster");
            } else {
                tracing::warn!(%host, "--accept-data-loss: recovery will not wait for the lost node");
            }
        }
        while service.context.gossip().is_superseded() {
            self.wait("another process is running with this node's host id; stop one of them")
                .await;
        }
        service.gossiper.wait_for_gossip().await;
        self.outlast_writes().await;
        let mut votes = VoteRecovery::default();
        while let Err(reason) = service
            .metadata_service
            .recover_metadata_votes(&mut votes)
            .await
        {
            self.note_missing_sources();
            self.wait(reason).await;
        }
        service.context.fence.restore_votes(attempt);
        service.context.fence.set_blocked_by(None);
        // Only now is the metadata known to be current.
        service.context.live.outlast_live_write_timeout().await;
        let staging = service.context.current_metadata().staging_schemas();
        let staging: Vec<TableId> = staging.iter().map(|table| table.id).collect();
        let tables = service
            .context
            .tables("", "")
            .into_iter()
            .map(|table| table.id);
        self.repair(tables.collect(), &staging, attempt).await;
        if !staging.is_empty() {
            while let Err(reason) = invalidate_restore_checkpoint(&service.context.world).await {
                self.wait(reason).await;
            }
            // The restore starts over, unless it was published meanwhile on this node's earlier report.
            self.repair(staging, &[], attempt).await;
        }
        self.finish(attempt).await;
    }

    /// Deletes the snapshots that this node has exported since it started. It may have done so before it learned of
    /// its loss, and they would then lack writes or hold deleted rows.
    async fn discard_late_snapshots(&self) {
        let _log = self.service.metadata_service.log().lock().await;
        let mut snapshots = engine_snapshots(&self.service.context.current_metadata());
        let count = snapshots.len();
        snapshots.retain(|snapshot| snapshot.epoch <= self.service.epoch_at_start);
        if snapshots.len() < count {
            self.service.context.engine().set_snapshots(snapshots).await;
        }
    }

    async fn rebuild(&mut self, table: TableId) -> Result<(), RecoveryError> {
        let service = self.service.clone();
        if self.can_rebuild(table) {
            self.salvage(table).await;
        }
        // This check precedes the fence too, so that a rebuild that has to wait does not keep taking the replica away.
        self.prepare_discard(table).await?;
        if !service.context.engine().corrupt_tables().contains(&table) {
            // The table was truncated or dropped meanwhile.
            return Ok(());
        }
        let reason = format!(
            "table {} has a corrupt file",
            name_of(&service.context, table)
        );
        let cause = if service.context.peek().level >= PARTIAL_FENCES {
            Cause::Table(table, reason)
        } else {
            Cause::Rebuild(reason)
        };
        service.gossiper.raise_fence(cause);
        let Some((Cause::Rebuild(_) | Cause::Table(..), attempt)) = service.context.fence.cause()
        else {
            return Ok(());
        };
        self.outlast_writes().await;
        service.context.live.outlast_live_write_timeout().await;
        if let Err(reason) = self.prepare_discard(table).await {
            service.context.fence.lift(attempt);
            service.gossiper.publish_conditions();
            return Err(reason);
        }
        self.persist_fence().await;
        let everything = BTreeMap::from([(table, vec![TokenRange::FULL])]);
        if service.context.fence.set_unrepaired(attempt, everything)
            && let Err(reason) = self.discard(table).await
        {
            // The repair tries again.
            self.wait(reason).await;
        }
        self.repair(vec![table], &[], attempt).await;
        self.finish(attempt).await;
        Ok(())
    }

    /// Offers requests at level ONE, if the rules of the fence allow that.
    fn note_missing_sources(&self) {
        self.service.context.fence.note_missing_sources();
        self.service.gossiper.publish_conditions();
    }

    async fn persist_fence(&mut self) {
        while let Err(reason) = self
            .service
            .context
            .fence
            .persist(&self.service.context.world)
            .await
        {
            self.wait(reason).await;
        }
    }

    /// Waits until the writes that this node acknowledged before the fence have reached the other replicas.
    async fn outlast_writes(&self) {
        let context = &self.service.context;
        if context.current_metadata().present_nodes().count() > 1 {
            context.world.sleep(context.config.write_timeout).await;
        }
    }

    /// Repairs all ranges of these tables, however long that takes (**RC1**). Returns early if the fence is raised
    /// again, because `attempt` can then no longer lift it. The `deferred` tables remain marked as unrepaired.
    async fn repair(&mut self, tables: Vec<TableId>, deferred: &[TableId], attempt: u64) {
        let ranges = tables
            .into_iter()
            .map(|table| (table, self.ranges_of(table)));
        let mut pending: BTreeMap<TableId, Vec<TokenRange>> = ranges.collect();
        loop {
            let mut unrepaired = pending.clone();
            unrepaired.extend(
                deferred
                    .iter()
                    .map(|table| (*table, vec![TokenRange::FULL])),
            );
            if !self
                .service
                .context
                .fence
                .set_unrepaired(attempt, unrepaired)
                || pending.is_empty()
            {
                return;
            }
            let mut obstacle = None;
            for table in self.service.context.engine().corrupt_tables() {
                if !pending.contains_key(&table) {
                    continue;
                }
                match self.prepare_discard(table).await {
                    Ok(()) => {
                        obstacle = self.discard(table).await.err().or(obstacle);
                        pending.insert(table, self.ranges_of(table));
                    }
                    // The repair reports the replicas that it needs.
                    Err(RecoveryError::NoRecipients) => {}
                    Err(reason) => obstacle = Some(reason),
                }
            }
            for (table, ranges) in &mut pending {
                let outcome = self.repair_ranges(*table, ranges).await;
                obstacle = obstacle.or(outcome.err());
            }
            pending.retain(|_, ranges| !ranges.is_empty());
            if let Some(reason) = obstacle {
                if matches!(reason, RecoveryError::SourcesUnreachable(_)) {
                    self.note_missing_sources();
                }
                self.wait(reason).await;
            }
        }
    }

    async fn discard(&self, table: TableId) -> Result<(), RecoveryError> {
        let context = &self.service.context;
        context.fence.prepare_to_delete_rows(&context.world).await?;
        let everything = BTreeMap::from([(table, vec![TokenRange::FULL])]);
        self.service.replica.remove_watermarks(&everything).await?;
        Ok(context.engine().discard(table).await?)
    }

    /// Tries to repair each range once, and leaves the parts that remain in `ranges`. A part that has to wait must not
    /// hold up the others: fenced peers may be waiting for them.
    async fn repair_ranges(
        &self,
        table: TableId,
        ranges: &mut Vec<TokenRange>,
    ) -> Result<(), RecoveryError> {
        let mut outcome = Ok(());
        for range in std::mem::take(ranges) {
            let mut left = Some(range);
            while let Err(error) = self.repair_range(table, &mut left).await {
                if let RecoveryError::SourceOutdated { part, .. } = error {
                    ranges.push(part);
                    left = remainder(range, part, None);
                } else {
                    ranges.extend(left.take());
                }
                outcome = Err(error);
            }
        }
        outcome
    }

    /// Repairs a range. After a failure, `left` holds the part that remains.
    async fn repair_range(
        &self,
        table: TableId,
        left: &mut Option<TokenRange>,
    ) -> Result<(), RecoveryError> {
        let context = &self.service.context;
        while let Some(rest) = *left {
            let metadata = context.current_metadata();
            let Some((mut part, set)) = first_part(&metadata, table, rest) else {
                *left = None;
                break;
            };
            let mut left_of_part = None;
            let mut outcome = Ok(());
            if set.contains(context.me()) {
                let sources = Sources::of(context, table, &set);
                let hosts = sources.choose()?;
                sources.record_loss(&metadata, part);
                let session = self.session(table, metadata.epoch, hosts);
                part = watermark::adopt(&session, part).await?;
                left_of_part = Some(part);
                outcome = session
                    .repair_around_corruption(&mut left_of_part, |host| host != context.me())
                    .await;
            }
            *left = remainder(rest, part, left_of_part);
            outcome?;
        }
        Ok(())
    }

    /// Returns a session that compares this node, which comes first, with `others`.
    fn session(&self, table: TableId, epoch: Epoch, others: Vec<HostId>) -> RepairSession<'_, W> {
        let service = &self.service;
        RepairSession {
            read_only: others
                .iter()
                .copied()
                .filter(|host| service.context.health.is_full(*host))
                .collect(),
            comparer: &service.comparer,
            table,
            epoch,
            hosts: std::iter::once(service.context.me())
                .chain(others)
                .collect(),
            trigger: RepairTrigger::Requested,
        }
    }

    /// Sends the readable rows of a corrupt table to the replicas that lack them. This is best effort: it saves
    /// writes at level ONE that reached no other replica.
    async fn salvage(&self, table: TableId) {
        let mut left = Some(TokenRange::FULL);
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
            if let Err(failure) = session.repair_readable_parts(range).await {
                tracing::warn!(
                    error = failure.message,
                    "failed to copy the readable rows of a corrupt table"
                );
            }
        }
    }

    /// Makes the repair durable, invalidates what depended on the lost writes, and lifts the fence.
    async fn finish(&mut self, attempt: u64) {
        let service = self.service.clone();
        while let Err(reason) = self.persist_recovery(attempt).await {
            self.wait(reason).await;
        }
        service
            .counter_service
            .counters()
            .assume_lost_writes::<W>(&service.context);
        service.context.fence.lift(attempt);
        service.gossiper.publish_conditions();
    }

    async fn persist_recovery(&self, attempt: u64) -> Result<(), StorageError> {
        let (service, replica) = (&self.service, &self.service.replica);
        service
            .context
            .loss_store
            .persist(&service.context.world)
            .await?;
        service.context.engine().flush(None).await?;
        replica.acceptor().assume_lost_promises(replica).await?;
        let generation = service
            .context
            .cluster
            .generation_of(service.context.me())
            .unwrap_or(Generation::NONE);
        let recorded =
            service
                .context
                .fence
                .persist_recovery(&service.context.world, generation, attempt);
        Ok(recorded.await?)
    }

    fn ranges_of(&self, table: TableId) -> Vec<TokenRange> {
        let metadata = self.service.context.current_metadata();
        let ranges = metadata
            .table_by_id(table)
            .into_iter()
            .flat_map(|table| metadata.ranges_of(table));
        let own = ranges.filter(|(_, set)| set.contains(self.service.context.me()));
        own.map(|(range, _)| range).collect()
    }

    /// **RC3**. The batch log has no other replica; `BatchReplayer` rebuilds it.
    fn can_rebuild(&self, table: TableId) -> bool {
        let metadata = self.service.context.current_metadata();
        metadata.table_by_id(table).is_some_and(|table| {
            let mut sets = metadata.ranges_of(table).into_iter().map(|(_, set)| set);
            sets.all(|set| {
                !set.contains(self.service.context.me())
                    || Sources::of(&self.service.context, table.id, &set).allow_discarding()
            })
        })
    }

    async fn wait(&mut self, reason: impl Display) {
        self.service
            .context
            .fence
            .set_blocked_by(Some(reason.to_string()));
        let message = format!("this node is fenced and cannot repair itself yet: {reason}");
        self.service
            .context
            .log_wait(&mut self.last_logged, message);
        self.service.context.world.sleep(RETRY_PAUSE).await;
    }
}

fn name_of<W: World>(context: &NodeContext<W>, table: TableId) -> String {
    context
        .peek()
        .table_by_id(table)
        .map_or_else(|| table.to_string(), |table| table.full_name())
}

#[cfg(test)]
mod tests;
