//! Repairs a fenced node from the other replicas, and rebuilds tables that have a corrupt file.
//!
//! # Invariants
//!
//! * **RC1** The fence is lifted only after every range in doubt has been compared with enough replicas to find each write
//!   that a quorum acknowledged.
//! * **RC2** After a loss of writes, a range whose repair watermark has advanced elsewhere is emptied before it is compared,
//!   and only the writes that the repair cannot have seen are kept. Other rows may have been deleted by tombstones that
//!   no longer exist.
//! * **RC3** The damaged ranges of a table are discarded only after enough healthy replicas have read them
//!   (`source_check.rs`), or after all other replicas have taken over their rows (`handover.rs`).
//! * **RC4** A node waits for a fenced peer only in a range that the peer has yet to repair, and every node empties its
//!   own copy before it waits. Recoveries therefore cannot wait for each other in a cycle.
//! * **RC5** The stored fence covers a damaged range before any of its rows is discarded.
//! * **RC6** After a loss of writes, the unseen data of a table with a ceiling is lowered before it is compared, if the
//!   sources have every commit. An old copy of the directory has the future timestamps that catching up had lowered.

mod error;
mod handover;
mod rebuild;
mod source_check;
mod sources;
mod watermark;

pub(crate) use watermark::discard_if_outdated;

use crate::World;
use crate::context::NodeContext;
use crate::context::fence::Cause;
use crate::context::world::BlobError;
use crate::membership::gossip::Gossiper;
use crate::membership::metadata_log::{MetadataService, VoteRecovery, engine_snapshots};
use crate::replica::LocalReplica;
use crate::replica::markers::MarkerStore;
use crate::replica::storage_error::StorageError;
use crate::services::backup::invalidate_restore_checkpoint;
use crate::services::counters::CounterService;
use crate::services::repair::session::unseen::lower_unseen_writes;
use crate::services::repair::session::{RangeComparer, RepairSession, RepairTrigger};
use error::RecoveryError;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use quorate_engine::prelude::*;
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
/// The number of ranges that are repaired at once. Their pages of small rows must fit into the queue of writes.
const RANGES_AT_ONCE: usize = 3;

/// Records the loss of data that is stored with a table, but that no repair brings back.
pub(crate) trait LossListener: Send + Sync {
    /// Called after the fenced tables have been repaired. The fence stays until this succeeds.
    fn before_lifting_fence(&self) -> BoxFuture<'_, Result<(), StorageError>>;

    /// Called before and after a table's corrupt files are discarded without a fence.
    fn note_loss(&self, table: TableId) -> BoxFuture<'_, Result<(), BlobError>>;
}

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
    loss_listener: Arc<dyn LossListener>,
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
        loss_listener: Arc<dyn LossListener>,
        comparer: &Arc<RangeComparer<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            gossiper: gossiper.clone(),
            replica: replica.clone(),
            counter_service: counter_service.clone(),
            loss_listener,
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
        let staging = service.context.current_metadata().backups.staging_schemas();
        let staging: Vec<TableId> = staging.iter().map(|table| table.id).collect();
        let tables = service
            .context
            .cluster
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
        let pending = ranges.collect();
        self.repair_pending(pending, deferred, attempt).await;
    }

    /// Like [`Self::repair`], for some ranges of each table.
    async fn repair_pending(
        &mut self,
        mut pending: BTreeMap<TableId, Vec<TokenRange>>,
        deferred: &[TableId],
        attempt: u64,
    ) {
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
                let Some(ranges) = pending.get_mut(&table) else {
                    continue;
                };
                match self.discard_further_damage(table, ranges).await {
                    // The repair reports the replicas that it needs.
                    Ok(()) | Err(RecoveryError::NoRecipients) => {}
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

    /// Tries to repair each range once, and leaves the parts that remain in `ranges`. A part that has to wait must not
    /// hold up the others: fenced peers may be waiting for them.
    async fn repair_ranges(
        &self,
        table: TableId,
        ranges: &mut Vec<TokenRange>,
    ) -> Result<(), RecoveryError> {
        let tries: Vec<_> = stream::iter(std::mem::take(ranges))
            .map(|range| self.try_range(table, range))
            .buffer_unordered(RANGES_AT_ONCE)
            .collect()
            .await;
        let mut outcome = Ok(());
        for (part, error) in tries.into_iter().flatten() {
            ranges.extend(part);
            outcome = Err(error);
        }
        outcome
    }

    /// Tries to repair a range once, and returns each failure with the part that it has left.
    async fn try_range(
        &self,
        table: TableId,
        range: TokenRange,
    ) -> Vec<(Option<TokenRange>, RecoveryError)> {
        let (mut failures, mut left) = (Vec::new(), Some(range));
        while let Err(error) = self.repair_range(table, &mut left).await {
            if let RecoveryError::SourceOutdated { part, .. } = error {
                failures.push((Some(part), error));
                left = remainder(range, part, None);
            } else {
                failures.push((left.take(), error));
            }
        }
        failures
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
                let ceiling = sources.ceiling(&metadata, &hosts);
                let session = self.session(table, metadata.epoch, hosts);
                part = watermark::adopt(&session, part, ceiling).await?;
                // RC6. Only the repair can go on past a corrupt block.
                if ceiling.is_some()
                    && let Err(failure) = Box::pin(lower_unseen_writes(&session, part)).await
                    && !failure.is_corruption()
                {
                    return Err(failure.into());
                }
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
        service.loss_listener.before_lifting_fence().await?;
        MarkerStore(&service.context).note_loss().await?;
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
            .status
            .log_wait(&mut self.last_logged, message);
        self.service.context.world.sleep(RETRY_PAUSE).await;
    }
}

#[cfg(test)]
mod tests;
