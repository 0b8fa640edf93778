//! Keeps a recent checkpoint for each table whose gaps are repaired at once, and stores all checkpoints.

use super::RepairService;
use crate::World;
use futures_util::future::join_all;
use quorate_cluster::{Level, Metadata};
use quorate_engine::prelude::*;
use quorate_internode::JournalQuery;
use quorate_repair::{Checkpoint, Deliveries, Evidence};
use quorate_types::{Epoch, HostId, TableId, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The shortest pause between two polls, and the pause for each node of a large cluster.
const POLL_PAUSE_MIN: Duration = Duration::from_millis(500);
const POLL_PAUSE_PER_NODE: Duration = Duration::from_millis(50);
/// The pause while no table is polled.
const IDLE_PAUSE: Duration = Duration::from_secs(2);
/// The highest average rate at which checkpoints are stored.
const STORED_BYTES_PER_SECOND: u64 = 16 << 10;

/// A table that is polled.
struct Polled {
    /// The epochs of the last change of placement and of the last truncation.
    version: (Epoch, Epoch),
    /// The replicas of the ranges that this node shares.
    hosts: BTreeSet<HostId>,
    deliveries: Deliveries,
}

impl<W: World> RepairService<W> {
    /// Runs until the node stops.
    pub(crate) async fn keep_checkpoints(self: Arc<Self>) {
        let (context, journals) = (&self.context, &self.replica.journals);
        let (mut tables, mut next_store) = (BTreeMap::new(), context.now());
        while !context.requests.is_stopping() {
            if let Err(error) = journals.end_after_loss().await {
                tracing::warn!(%error, "failed to discard the change journals after a loss of writes; will retry");
            }
            let metadata = context.current_metadata();
            tables = self.polled_tables(&metadata, tables);
            self.poll_journals(&metadata, &mut tables).await;
            if context.now() >= next_store {
                let bytes = journals.persist().await as u64;
                next_store = context
                    .now()
                    .after(Duration::from_secs(bytes / STORED_BYTES_PER_SECOND));
            }
            let least = if tables.is_empty() {
                IDLE_PAUSE
            } else {
                POLL_PAUSE_MIN
            };
            let nodes = metadata.present_nodes().count() as u32;
            let pause = least
                .max(POLL_PAUSE_PER_NODE * nodes)
                .max(context.config.barrier_interval / 2);
            context.world.sleep(pause).await;
        }
    }

    fn polled_tables(
        &self,
        metadata: &Metadata,
        mut known: BTreeMap<TableId, Polled>,
    ) -> BTreeMap<TableId, Polled> {
        let (mut tables, me, now) = (BTreeMap::new(), self.context.me(), self.context.now());
        if metadata.level < Level::JOURNALS {
            return tables;
        }
        for table in metadata
            .keyspaces
            .values()
            .flat_map(|keyspace| keyspace.tables.values())
        {
            if table.options.consistency.max_staleness.is_none()
                && !self.context.lag.is_in_demand(table.id, now)
            {
                continue;
            }
            let version = (metadata.layout.changed, table.truncated);
            let polled = known
                .remove(&table.id)
                .filter(|polled| polled.version == version)
                .unwrap_or_else(|| {
                    let mut hosts = BTreeSet::new();
                    for (_, set) in metadata.topology().ranges_by_id(table.id) {
                        if set.is_natural(me) {
                            hosts.extend(set.natural.iter().map(|one| one.host_id));
                        }
                    }
                    Polled {
                        version,
                        hosts,
                        deliveries: Deliveries::default(),
                    }
                });
            tables.insert(table.id, polled);
        }
        tables
    }

    /// Polls the replicas of the tables that are due, with one message for each node.
    async fn poll_journals(&self, metadata: &Metadata, tables: &mut BTreeMap<TableId, Polled>) {
        let (context, journals) = (&self.context, &self.replica.journals);
        let (begun, mut due) = (context.now(), Vec::new());
        let mut asked = BTreeMap::<HostId, Vec<TableId>>::new();
        for (table, polled) in tables {
            if polled.hosts.len() < 2
                || !polled
                    .hosts
                    .iter()
                    .copied()
                    .all(context.liveness_for(*table))
            {
                continue;
            }
            let stats = context.engine().table_stats(*table);
            if polled.deliveries.is_due(
                &stats,
                context.lag.lag_as_placed(*table, metadata.epoch),
                begun,
            ) {
                for host in &polled.hosts {
                    asked.entry(*host).or_default().push(*table);
                }
                due.push((*table, polled, stats));
            }
        }
        let mut calls = Vec::new();
        for (host, tables) in &asked {
            calls.push(journals.ask(*host, metadata.epoch, JournalQuery::States(tables.clone())));
        }
        let replies = join_all(calls).await;
        let replies: BTreeMap<_, _> = asked.into_keys().zip(replies).collect();
        for (table, polled, stats) in due {
            let states = polled.hosts.iter().map(|host| {
                Some((
                    *host,
                    *replies.get(host)?.as_ref().ok()?.states.get(&table)?,
                ))
            });
            if let Some(states) = states.collect::<Option<BTreeMap<_, _>>>()
                && let Some(visits) =
                    polled
                        .deliveries
                        .on_poll(&stats, (begun, context.now()), states)
            {
                let evidence = Evidence::Delivered(metadata.layout.changed);
                journals.record(Checkpoint {
                    table,
                    range: TokenRange::FULL,
                    evidence,
                    visits,
                });
            }
        }
    }
}
