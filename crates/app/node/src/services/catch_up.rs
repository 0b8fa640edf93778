//! Catches up on the tables on which this node is [behind](quorate_cluster::CatchUp).
//!
//! For each table, the node does the work of each reason, repairs its ranges with replicas that are up to date, and then
//! removes its record. Every step can be repeated, so nothing is stored: after a restart, the node begins again.

mod late_part;

use crate::World;
use crate::context::NodeContext;
use crate::context::cluster::ClusterView;
use crate::context::losses::LossStore;
use crate::context::peer_calls::PeerFailure;
use crate::membership::metadata_log::MetadataService;
use crate::services::repair::session::unseen::lower_in_own_ranges;
use crate::services::repair::session::{RangeComparer, RepairSession, RepairTrigger};
use crate::services::views::ViewService;
use futures_util::future::select;
use quorate_cluster::{Access, Behind, BehindReason, Metadata, TableSchema, Transformation};
use quorate_repair::{first_part, remainder};
use quorate_types::{Epoch, FailureReason, HostId, Monotonic, TableId, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The pause after a round that has left work.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Tables that are finished within this time share one entry of the metadata log.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// Catches up on tables.
pub(crate) struct CatchUpService<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    comparer: Arc<RangeComparer<W>>,
    views: Arc<ViewService<W>>,
}

/// The work that remains on one table.
struct Remaining {
    /// The record's epoch, the layout and the number of fences under which the other work was done.
    basis: (Epoch, Epoch, u64),
    /// These are done in order. The late part of a restore comes first, because the other work depends on its rows.
    reasons: BTreeSet<BehindReason>,
    ranges: Option<TokenRange>,
}

impl<W: World> CatchUpService<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        comparer: &Arc<RangeComparer<W>>,
        views: &Arc<ViewService<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            comparer: comparer.clone(),
            views: views.clone(),
        })
    }

    /// Runs until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let context = &self.context;
        let (mut remaining, mut last_logged) = (BTreeMap::new(), None);
        loop {
            let moved = self.metadata_service.log().moved.notified();
            let metadata = context.current_metadata();
            remaining.retain(|table, _| metadata.catch_up.is_behind(*table, context.me()));
            if metadata.catch_up.of_node(context.me()).next().is_none() {
                drop(metadata);
                moved.await;
                continue;
            }
            // An old copy of a data directory may have rows that must not spread.
            let is_in_doubt = context.fence.cause().is_some()
                || context.fence.may_be_outdated() && metadata.present_nodes().count() > 1;
            if !is_in_doubt && !context.requests.is_stopping() {
                Box::pin(self.round(&metadata, &mut remaining, &mut last_logged)).await;
            }
            select(pin!(moved), pin!(context.world.sleep(RETRY_PAUSE))).await;
        }
    }

    /// Tries each table once. One that has to wait does not hold up the others.
    async fn round(
        &self,
        metadata: &Metadata,
        remaining: &mut BTreeMap<TableId, Remaining>,
        last_logged: &mut Option<Monotonic>,
    ) {
        let context = &self.context;
        let tables: Vec<TableId> = metadata
            .catch_up
            .of_node(context.me())
            .map(|(table, _)| table)
            .collect();
        let (mut done, mut reported_at) = (Vec::new(), context.now());
        for id in tables {
            let Some(table) = metadata.table_by_id(id) else {
                continue;
            };
            match self.work_on(table, remaining).await {
                Ok(true) => done.push(id),
                Ok(false) => {}
                Err(PeerFailure { message, .. }) => {
                    let name = table.full_name();
                    context.status.log_wait(
                        last_logged,
                        format!("this node cannot catch up on table {name} yet: {message}"),
                    );
                }
            }
            if context.now().since(reported_at) >= REPORT_INTERVAL {
                self.report(std::mem::take(&mut done), remaining).await;
                reported_at = context.now();
            }
        }
        self.report(done, remaining).await;
    }

    /// Returns what the work on a table depends on, or `None` if this node is not behind on it.
    fn basis(&self, metadata: &Metadata, table: TableId) -> Option<(Epoch, Epoch, u64)> {
        let behind = metadata.catch_up.record(table, self.context.me())?;
        Some((
            behind.epoch,
            metadata.layout.changed,
            self.context.fence.times_raised(),
        ))
    }

    /// Continues the work on a table, and returns whether it is finished.
    async fn work_on(
        &self,
        table: &TableSchema,
        remaining: &mut BTreeMap<TableId, Remaining>,
    ) -> Result<bool, PeerFailure> {
        let (metadata, me) = (self.context.current_metadata(), self.context.me());
        let (Some(behind), Some(basis)) = (
            metadata.catch_up.record(table.id, me),
            self.basis(&metadata, table.id),
        ) else {
            return Ok(false);
        };
        // A view's entries come from the rows of its base table.
        if table
            .view
            .as_ref()
            .is_some_and(|view| metadata.catch_up.is_behind(view.base, me))
        {
            return Ok(false);
        }
        if remaining
            .get(&table.id)
            .is_some_and(|work| work.basis != basis)
        {
            remaining.remove(&table.id);
        }
        let work = remaining.entry(table.id).or_insert_with(|| {
            let reasons: Vec<&str> = behind.reasons.iter().map(|reason| reason.name()).collect();
            tracing::info!(
                table = table.full_name(),
                missed = reasons.join(", "),
                "catching up on a table"
            );
            Remaining {
                basis,
                reasons: behind.reasons.clone(),
                ranges: Some(TokenRange::FULL),
            }
        });
        while let Some(reason) = work.reasons.first().copied() {
            self.make_up_for(reason, table.id).await?;
            work.reasons.remove(&reason);
        }
        self.repair(table.id, behind, &mut work.ranges).await?;
        Ok(true)
    }

    /// Does the work that is specific to a reason. The repair follows, and spreads whatever this writes locally.
    async fn make_up_for(&self, reason: BehindReason, table: TableId) -> Result<(), PeerFailure> {
        match reason {
            BehindReason::Restore => {
                Box::pin(late_part::load(&self.comparer, &self.views, table)).await
            }
            // The work of `Restore` has loaded it.
            BehindReason::LatePart => Ok(()),
            BehindReason::ViewBuild => {
                let added = Box::pin(self.views.add_own_rows(table)).await;
                added.map_err(|error| PeerFailure::new(FailureReason::Unknown, &error.to_string()))
            }
            BehindReason::ModeChange | BehindReason::PolicyChange | BehindReason::RangeMovement => {
                Box::pin(lower_in_own_ranges(&self.comparer, table)).await
            }
        }
    }

    /// Repairs this node's ranges within `left`, which holds the rest after a failure.
    async fn repair(
        &self,
        table: TableId,
        behind: &Behind,
        left: &mut Option<TokenRange>,
    ) -> Result<(), PeerFailure> {
        let (context, me) = (&self.context, self.context.me());
        while let Some(rest) = *left {
            let metadata = context.current_metadata();
            // A starting node may have just learned of a further reason, whose work must precede this repair.
            if metadata.catch_up.record(table, me).map(|now| now.epoch) != Some(behind.epoch) {
                return Err(PeerFailure::stale());
            }
            let Some((part, set)) = first_part(&metadata, table, rest) else {
                *left = None;
                break;
            };
            // A range that this node is still streaming is completed by its movement.
            if !set.asks(me, Access::Read) {
                *left = remainder(rest, part, None);
                continue;
            }
            let others = set
                .natural
                .iter()
                .map(|replica| replica.host_id)
                .filter(|host| *host != me);
            let is_stranded = metadata.catch_up.is_stranded(table, &set);
            let (mut sources, missing): (Vec<HostId>, Vec<HostId>) = others.partition(|host| {
                if is_stranded {
                    context.peers.write_liveness(table)(*host)
                } else {
                    context.liveness_for(table)(*host)
                }
            });
            let mut responsive = sources.clone();
            responsive
                .retain(|host| !context.silence.contains(*host) && !context.health.is_full(*host));
            if is_stranded {
                // CU5
                if !missing.is_empty() {
                    return Err(waiting_for(&context.cluster, &missing));
                }
                if metadata.catch_up.is_lost(table, &set) {
                    record_loss(
                        &context.loss_store,
                        &context.world,
                        context.me(),
                        &metadata,
                        table,
                        part,
                    )
                    .await?;
                }
            } else if behind.can_catch_up(&set, me, &responsive) {
                sources = responsive;
            } else if !behind.can_catch_up(&set, me, &sources) {
                return Err(waiting_for(&context.cluster, &missing));
            }
            sources.push(me);
            let session = RepairSession {
                comparer: &self.comparer,
                table,
                epoch: metadata.epoch,
                hosts: sources,
                read_only: Vec::new(),
                trigger: RepairTrigger::CatchUp,
            };
            let mut left_of_part = Some(part);
            let repaired = Box::pin(session.repair(&mut left_of_part, None)).await;
            *left = remainder(rest, part, left_of_part);
            repaired?;
        }
        Ok(())
    }

    /// Removes the records of finished tables, unless their work has to be repeated.
    async fn report(&self, done: Vec<TableId>, remaining: &BTreeMap<TableId, Remaining>) {
        let metadata = self.context.current_metadata();
        let mut tables = BTreeMap::new();
        for table in done {
            if let Some(work) = remaining.get(&table)
                && self.basis(&metadata, table) == Some(work.basis)
            {
                tables.insert(table, work.basis.0);
            }
        }
        if tables.is_empty() {
            return;
        }
        let host = self.context.me();
        if let Err(error) = self
            .metadata_service
            .commit(Transformation::CaughtUp { host, tables })
            .await
        {
            tracing::warn!(%error, "failed to record that this node has caught up; will retry");
        }
    }
}

/// Records for `quorate admin verify` that a range has lost all replicas that were up to date.
async fn record_loss<W: World>(
    store: &LossStore,
    world: &W,
    me: HostId,
    metadata: &Metadata,
    table: TableId,
    range: TokenRange,
) -> Result<(), PeerFailure> {
    let before = store.current().clone();
    store.record(metadata, table, range, me);
    if *store.current() != before
        && let Some(table) = metadata.table_by_id(table)
    {
        tracing::warn!(
            table = table.full_name(),
            ?range,
            "all replicas that were up to date have been removed; rows that the remaining ones lack are lost"
        );
    }
    let persisted = store.persist(world).await;
    persisted.map_err(|error| PeerFailure::new(FailureReason::Unknown, &error.to_string()))
}

/// Returns the failure of a step that needs some of these replicas.
fn waiting_for(cluster: &ClusterView, hosts: &[HostId]) -> PeerFailure {
    let message = format!(
        "too few replicas are up and up to date; waiting for {}",
        cluster.list_nodes(hosts)
    );
    PeerFailure::new(FailureReason::NodeDown, &message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::services::repair::session::unseen::testing::{
        TRANSACTION_VALUE, assert_transaction_wins, create_table_with_ceiling, store_future_write,
        store_value,
    };
    use crate::testing::{TestCluster, host, with_nodes};

    /// Leaves only node 1 up to date, as removals can. Each other node has a future write.
    async fn leave_one_up_to_date(cluster: &TestCluster, nodes: u32) {
        let ceiling = create_table_with_ceiling(cluster, nodes);
        store_value(cluster, 1, TRANSACTION_VALUE, ceiling + 1).await;
        let mut metadata = Metadata::clone(&cluster.node(1).current_metadata());
        for number in 2..=nodes {
            store_future_write(cluster, number).await;
            let behind = Behind {
                epoch: metadata.epoch,
                reasons: BTreeSet::from([BehindReason::ModeChange]),
            };
            let records = metadata.catch_up.tables.entry(cluster.table().id);
            records.or_default().insert(host(number), behind);
        }
        cluster.publish(&metadata);
    }

    async fn catch_up(cluster: &TestCluster, number: u32) {
        let (node, table) = (cluster.node(number), cluster.table());
        let service = CatchUpService::new(
            node.context(),
            node.metadata_service(),
            node.comparer(),
            node.views(),
        );
        let is_done = service.work_on(&table, &mut BTreeMap::new()).await;
        assert!(is_done.unwrap(), "node {number}");
        let metadata = node.current_metadata();
        let epoch = metadata.catch_up.record(table.id, node.me()).unwrap().epoch;
        let caught_up = Transformation::CaughtUp {
            host: node.me(),
            tables: BTreeMap::from([(table.id, epoch)]),
        };
        cluster.publish(&metadata.apply(&caught_up).unwrap().0);
    }

    /// Four replicas are stranded (**CU5**). Three are not, but the survivor is no majority.
    #[test]
    fn future_writes_do_not_override_the_transaction_of_the_only_survivor() {
        for nodes in [3, 4] {
            with_nodes(nodes, async |cluster| {
                leave_one_up_to_date(cluster, nodes).await;
                for number in 2..=nodes {
                    catch_up(cluster, number).await;
                }
                assert_transaction_wins(cluster).await;
            });
        }
    }
}
