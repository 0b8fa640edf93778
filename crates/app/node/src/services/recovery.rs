//! Repairs a fenced node from the other replicas, and rebuilds tables that have a corrupt file.
//!
//! # Invariants
//!
//! * **RC1** The fence is lifted only after every range has been compared with enough replicas to find each write
//!   that a quorum acknowledged.
//! * **RC2** A range whose repair watermark has advanced elsewhere is emptied before it is compared, and only the
//!   writes after that watermark are kept. Older rows may have been deleted by tombstones that no longer exist.
//! * **RC3** A corrupt table is discarded only while healthy replicas can restore all of its ranges.

mod sources;
mod watermark;

use crate::World;
use crate::context::NodeContext;
use crate::context::fence::Cause;
use crate::membership::gossip::Gossiper;
use crate::membership::metadata_log::MetadataService;
use crate::membership::metadata_log::VoteRecovery;
use crate::replica::LocalReplica;
use crate::services::counters::CounterService;
use crate::services::repair::session::Comparison;
use crate::services::repair::session::Occasion;
use crate::services::repair::session::RangeComparer;
use quorate_engine::Engine;
use quorate_gossip::Generation;
use quorate_types::Epoch;
use quorate_types::HostId;
use quorate_types::Monotonic;
use quorate_types::TableId;
use quorate_types::TokenRange;
use sources::Sources;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

/// The pause after a step that failed or has to wait.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The service that lifts the fence.
pub(crate) struct Recovery<W: World> {
    node: RecoveryService<W>,
    last_logged: Option<Monotonic>,
}

/// Repairs a fenced node and rebuilds corrupt tables.
#[derive(Clone)]
pub(crate) struct RecoveryService<W: World>(Arc<RecoveryServiceInner<W>>);

struct RecoveryServiceInner<W: World> {
    context: NodeContext<W>,
    metadata_service: MetadataService<W>,
    gossiper: Gossiper<W>,
    replica: LocalReplica<W>,
    counter_service: CounterService<W>,
    comparer: RangeComparer<W>,
}

impl<W: World> Deref for RecoveryService<W> {
    type Target = NodeContext<W>;

    fn deref(&self) -> &NodeContext<W> {
        &self.0.context
    }
}

impl<W: World> RecoveryService<W> {
    pub(crate) fn new(
        context: &NodeContext<W>,
        metadata_service: &MetadataService<W>,
        gossiper: &Gossiper<W>,
        replica: &LocalReplica<W>,
        counter_service: &CounterService<W>,
        comparer: &RangeComparer<W>,
    ) -> Self {
        Self(Arc::new(RecoveryServiceInner {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            gossiper: gossiper.clone(),
            replica: replica.clone(),
            counter_service: counter_service.clone(),
            comparer: comparer.clone(),
        }))
    }

    fn metadata_service(&self) -> &MetadataService<W> {
        &self.0.metadata_service
    }

    fn gossiper(&self) -> &Gossiper<W> {
        &self.0.gossiper
    }

    fn replica(&self) -> &LocalReplica<W> {
        &self.0.replica
    }

    fn counter_service(&self) -> &CounterService<W> {
        &self.0.counter_service
    }

    fn comparer(&self) -> &RangeComparer<W> {
        &self.0.comparer
    }
}

impl<W: World> Recovery<W> {
    /// Runs until the node stops.
    pub(crate) async fn run(node: RecoveryService<W>) {
        let mut recovery = Self {
            node: node.clone(),
            last_logged: None,
        };
        loop {
            let corrupt = node.engine().corrupt_tables();
            if let Some((_, attempt)) = node.fence().cause() {
                recovery.recover_everything(attempt).await;
            } else if let Some(table) = corrupt
                .into_iter()
                .find(|table| recovery.can_rebuild(*table))
            {
                recovery.rebuild(table).await;
            } else {
                node.fence().work.notified().await;
            }
        }
    }

    async fn recover_everything(&mut self, attempt: u64) {
        let node = self.node.clone();
        self.persist_fence().await;
        for host in &node.config().lost_for_good {
            if node.has_left(*host) {
                tracing::warn!(%host, "--accept-data-loss names a node that is not in the cluster");
            } else {
                tracing::warn!(%host, "--accept-data-loss: recovery will not wait for this node");
            }
        }
        while node.gossip().is_superseded() {
            self.wait("another process is running with this node's host id; stop one of them")
                .await;
        }
        node.gossiper().settle_gossip().await;
        self.outlast_writes().await;
        let mut votes = VoteRecovery::default();
        while let Err(reason) = node
            .metadata_service()
            .recover_metadata_votes(&mut votes)
            .await
        {
            self.wait(&reason).await;
        }
        node.fence().restore_votes(attempt);
        let tables = node.tables("", "").into_iter().map(|table| table.id);
        self.repair(tables.collect()).await;
        self.finish(attempt).await;
    }

    async fn rebuild(&mut self, table: TableId) {
        let node = self.node.clone();
        self.salvage(table).await;
        let name = node
            .peek()
            .table_by_id(table)
            .map(|table| table.full_name());
        let reason = format!("table {} has a corrupt file", name.unwrap_or_default());
        node.gossiper().raise_fence(Cause::Rebuild(reason));
        let Some((Cause::Rebuild(_), attempt)) = node.fence().cause() else {
            return;
        };
        self.outlast_writes().await;
        if !self.can_rebuild(table) {
            tracing::warn!("postponing the rebuild because another replica has become unhealthy");
            node.fence().lift(attempt);
            node.gossiper().publish_conditions();
            return node.world().sleep(RETRY_PAUSE).await;
        }
        self.persist_fence().await;
        self.repair(vec![table]).await;
        self.finish(attempt).await;
    }

    async fn persist_fence(&mut self) {
        while let Err(reason) = self.node.fence().persist(self.node.world()).await {
            self.wait(&reason).await;
        }
    }

    /// Waits until the writes that this node acknowledged before the fence have reached the other replicas.
    async fn outlast_writes(&self) {
        if self.node.current_metadata().present_nodes().count() > 1 {
            self.node
                .world()
                .sleep(self.node.config().write_timeout)
                .await;
        }
    }

    /// Repairs all ranges of these tables, however long that takes (**RC1**).
    async fn repair(&mut self, tables: Vec<TableId>) {
        let ranges = tables
            .into_iter()
            .map(|table| (table, self.ranges_of(table)));
        let mut pending: BTreeMap<TableId, Vec<TokenRange>> = ranges.collect();
        loop {
            let mut obstacle = None;
            for table in self.node.engine().corrupt_tables() {
                if pending.contains_key(&table) && self.can_rebuild(table) {
                    obstacle = self.discard(table).await.err().or(obstacle);
                    pending.insert(table, self.ranges_of(table));
                }
            }
            // A range that has to wait must not hold up the others: fenced peers may be waiting for them.
            for (table, ranges) in &mut pending {
                for range in std::mem::take(ranges) {
                    let mut left = Some(range);
                    obstacle = self
                        .repair_range(*table, &mut left)
                        .await
                        .err()
                        .or(obstacle);
                    ranges.extend(left);
                }
            }
            pending.retain(|_, ranges| !ranges.is_empty());
            match obstacle {
                Some(reason) => self.wait(&reason).await,
                None => return,
            }
        }
    }

    async fn discard(&self, table: TableId) -> Result<(), String> {
        let everything = BTreeMap::from([(table, vec![TokenRange::FULL])]);
        self.node.replica().forget_proofs(&everything).await?;
        let discarded = self.node.engine().discard(table).await;
        discarded.map_err(|error| error.to_string())
    }

    /// Repairs a range. After a failure, `left` holds the part that remains.
    async fn repair_range(
        &self,
        table: TableId,
        left: &mut Option<TokenRange>,
    ) -> Result<(), String> {
        while let Some(rest) = *left {
            // The ring may have changed, so that the parts of the range have different replicas.
            let metadata = self.node.current_metadata();
            let part = metadata
                .ranges()
                .into_iter()
                .find_map(|part| part.intersection(rest));
            let set = part.and_then(|part| metadata.replicas_in(table, part.end()));
            let Some((part, set)) = part.zip(set) else {
                *left = None;
                break;
            };
            let mut left_of_part = None;
            let mut outcome = Ok(());
            if set.contains(self.node.me()) {
                let hosts = Sources::of(&self.node, &set).choose()?;
                let comparison = self.comparison(table, metadata.epoch, hosts);
                watermark::adopt(&comparison, part).await?;
                left_of_part = Some(part);
                let compared = comparison
                    .repair_around_corruption(&mut left_of_part, |host| host != self.node.me())
                    .await;
                outcome = compared.map_err(|failure| failure.message);
            }
            let done = left_of_part.map_or(part.end().value(), TokenRange::start);
            *left = TokenRange::new(done, rest.end());
            outcome?;
        }
        Ok(())
    }

    /// Returns a comparison of this node, which comes first, with `others`.
    fn comparison(&self, table: TableId, epoch: Epoch, others: Vec<HostId>) -> Comparison<'_, W> {
        let node = &self.node;
        Comparison {
            only_read: others
                .iter()
                .copied()
                .filter(|host| node.is_full(*host))
                .collect(),
            node: node.comparer(),
            table,
            epoch,
            hosts: std::iter::once(node.me()).chain(others).collect(),
            occasion: Occasion::Asked,
        }
    }

    /// Sends the readable rows of a corrupt table to the replicas that lack them. This is best effort: it saves
    /// writes at level ONE that reached no other replica.
    async fn salvage(&self, table: TableId) {
        for range in self.ranges_of(table) {
            let metadata = self.node.current_metadata();
            let Some(set) = metadata.replicas_in(table, range.end()) else {
                return;
            };
            let others = Sources::of(&self.node, &set).healthy();
            let mut comparison = self.comparison(table, metadata.epoch, others);
            comparison.only_read.push(self.node.me());
            if let Err(failure) = comparison.repair_readable_parts(range).await {
                tracing::warn!(
                    error = failure.message,
                    "failed to copy the readable rows of a corrupt table"
                );
            }
        }
    }

    /// Makes the repair durable, invalidates what depended on the lost writes, and lifts the fence.
    async fn finish(&mut self, attempt: u64) {
        let node = self.node.clone();
        let persist = async || {
            node.engine()
                .flush(None)
                .await
                .map_err(|error| error.to_string())?;
            node.replica()
                .registers()
                .assume_lost_promises(node.replica())
                .await?;
            let generation = node.generation_of(node.me()).unwrap_or(Generation::NONE);
            node.fence()
                .persist_recovery(node.world(), generation, attempt)
                .await
        };
        while let Err(reason) = persist().await {
            self.wait(&reason).await;
        }
        node.counter_service()
            .counters()
            .assume_lost_writes(node.world());
        node.fence().lift(attempt);
        node.gossiper().publish_conditions();
    }

    fn ranges_of(&self, table: TableId) -> Vec<TokenRange> {
        let metadata = self.node.current_metadata();
        let ranges = metadata
            .table_by_id(table)
            .into_iter()
            .flat_map(|table| metadata.ranges_of(table));
        let own = ranges.filter(|(_, set)| set.contains(self.node.me()));
        own.map(|(range, _)| range).collect()
    }

    /// **RC3**. A node's own system tables have no other replica.
    fn can_rebuild(&self, table: TableId) -> bool {
        let metadata = self.node.current_metadata();
        metadata.table_by_id(table).is_some_and(|table| {
            let mut sets = metadata.ranges_of(table).into_iter().map(|(_, set)| set);
            sets.all(|set| {
                !set.contains(self.node.me()) || Sources::of(&self.node, &set).allow_discarding()
            })
        })
    }

    async fn wait(&mut self, reason: &str) {
        let message = format!("this node is fenced and cannot repair itself yet: {reason}");
        self.node.note_wait(&mut self.last_logged, message);
        self.node.world().sleep(RETRY_PAUSE).await;
    }
}
