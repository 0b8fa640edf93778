//! Describes this node's outboxes and consumers for metrics and reports.

use crate::World;
use crate::context::NodeContext;
use crate::replica::acceptor::unix_micros;
use quorate_cluster::{Feed, Metadata, TableSchema};
use quorate_coordinator::write::WritePlan;
use quorate_data::outbox::{OutboxId, OutboxSummary};
use quorate_diagnostics::{ConsumerReport, FeedBlocker, FeedReport, OutboxAge};
use quorate_engine::prelude::*;
use quorate_feed::log::stream_key;
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, HostId, Monotonic, TableId, Token};
use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

/// How long a sequencer's error is reported. It must outlast the next attempt, which may time out.
const ERROR_LIFETIME: Duration = Duration::from_secs(30);

/// This node's work for one feed since it started.
#[derive(Debug, Clone, Default)]
pub(super) struct Activity {
    /// The changes that it has appended to the log.
    pub(super) published: u64,
    /// The changes that it has sent to consumers.
    pub(super) delivered: u64,
    /// The reads of the log table that have skipped expired changes.
    pub(super) expired_reads: u64,
    /// The `delivered_micros` of its subscriptions.
    pub(super) consumers: Vec<Weak<AtomicU64>>,
    /// The named consumers, if it is their custodian.
    pub(super) named_consumers: Vec<ConsumerReport>,
    /// The ages of its outboxes that have changes.
    outbox_ages: BTreeMap<OutboxId, OutboxAge>,
    /// The time and the text of the latest error of a stream that keeps failing.
    pub(super) last_error: Option<(Monotonic, String)>,
}

/// Counts this node's work for each feed, and finds what blocks a stream.
pub(super) struct FeedStatus<W: World> {
    context: Arc<NodeContext<W>>,
    activity: Mutex<BTreeMap<TableId, Activity>>,
}

impl<W: World> FeedStatus<W> {
    pub(super) fn new(context: &Arc<NodeContext<W>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            activity: Mutex::default(),
        })
    }

    pub(super) fn note(&self, table: TableId, update: impl FnOnce(&mut Activity)) {
        update(lock(&self.activity).entry(table).or_default());
    }

    /// Forgets the subscriptions that have ended, and the feeds that have been disabled.
    pub(super) fn forget_ended(&self) {
        lock(&self.activity).retain(|table, activity| {
            activity
                .consumers
                .retain(|consumer| consumer.strong_count() > 0);
            self.context.peek().feed_of(*table).is_some()
        });
    }

    /// Updates the ages of a feed's outboxes, and returns those that have changes. The ages need regular calls.
    pub(super) fn observe_outboxes(&self, table: TableId, feed: &Feed) -> Vec<OutboxSummary> {
        let mut summaries = self.context.engine().outboxes(table);
        // The outboxes of an earlier feed only await their deletion.
        summaries.retain(|summary| summary.outbox.feed == feed.id.epoch);
        let now_micros = unix_micros(&self.context.clock);
        self.note(table, |activity| {
            let ages = summaries.iter().map(|summary| {
                let previous = activity.outbox_ages.get(&summary.outbox).copied();
                (
                    summary.outbox,
                    OutboxAge::observe(previous, summary.oldest_micros, now_micros),
                )
            });
            activity.outbox_ages = ages.collect();
        });
        summaries
    }

    /// Returns this node's part of the report of each feed. `node` is the address under which it appears there.
    pub(super) fn reports(&self, node: &str) -> Vec<FeedReport> {
        let metadata = self.context.current_metadata();
        metadata
            .feeds
            .by_table
            .iter()
            .filter_map(|(table, feed)| {
                Some(self.report(&metadata, metadata.table_by_id(*table)?, feed, node))
            })
            .collect()
    }

    fn report(
        &self,
        metadata: &Metadata,
        table: &TableSchema,
        feed: &Feed,
        node: &str,
    ) -> FeedReport {
        let outboxes = self.observe_outboxes(table.id, feed);
        let activity: Activity = lock(&self.activity)
            .get(&table.id)
            .cloned()
            .unwrap_or_default();
        let now_micros = unix_micros(&self.context.clock);
        let positions: Vec<u64> = activity
            .consumers
            .iter()
            .filter_map(Weak::upgrade)
            .map(|delivered| delivered.load(Relaxed))
            .collect();
        let slowest = positions.iter().copied().min();
        let retention = feed.retention(table);
        let blockers: Vec<FeedBlocker> = (0..feed.id.streams)
            .filter_map(|stream| self.blocker(metadata, table, feed, stream))
            .collect();
        let outbox_bytes: u64 = outboxes.iter().map(|outbox| outbox.bytes).sum();
        let free_bytes = self.context.world.free_bytes();
        let is_full = free_bytes.is_some_and(|free| outbox_bytes > free / 4);
        FeedReport {
            keyspace: table.keyspace.clone(),
            table: table.name.clone(),
            streams: feed.id.streams.into(),
            ttl_secs: retention.ttl_secs.into(),
            outbox_changes: outboxes.iter().map(|outbox| outbox.changes).sum(),
            outbox_bytes,
            outbox_age_secs: activity
                .outbox_ages
                .values()
                .map(|age| age.secs(now_micros))
                .max()
                .unwrap_or(0),
            full_nodes: Vec::from_iter(is_full.then(|| node.to_owned())),
            blocked_streams: blockers.len() as u32,
            blocked_by: blockers.first().copied(),
            error: match activity.last_error {
                Some((failed_at, error))
                    if self.context.now().since(failed_at) < ERROR_LIFETIME =>
                {
                    Some(error)
                }
                _ => None,
            },
            published: activity.published,
            delivered: activity.delivered,
            expired_reads: activity.expired_reads,
            consumers: positions.len() as u64,
            consumer_lag_secs: slowest
                .map_or(0, |time| now_micros.saturating_sub(time) / 1_000_000),
            consumer_ttl_secs: slowest.map_or(0, |time| retention.shortest_since(time).into()),
            consumer_node: slowest.map(|_| node.to_owned()),
            named_consumers: activity.named_consumers,
        }
    }

    /// Returns why a stream cannot publish with the nodes that this node sees as up.
    pub(super) fn blocker(
        &self,
        metadata: &Metadata,
        table: &TableSchema,
        feed: &Feed,
        stream: u8,
    ) -> Option<FeedBlocker> {
        let context = &self.context;
        let strategy = &metadata.keyspace(&table.keyspace).ok()?.replication;
        let replicas =
            metadata.replicas_in(feed.log, Token::of_key(&stream_key(feed.log, stream)))?;
        let (level, datacenter) = match table.options.cdc_datacenter.as_deref() {
            Some(name) => (ConsistencyLevel::LocalQuorum, Arc::from(name)),
            None => (
                ConsistencyLevel::Quorum,
                context.identity().datacenter.clone(),
            ),
        };
        let can_append = |is_up: &dyn Fn(HostId) -> bool| {
            WritePlan::new(level, strategy, &replicas, &datacenter, is_up).is_ok()
        };
        if can_append(&context.liveness_for(feed.log)) {
            let is_up = context.liveness_for(table.id);
            let can_collect = metadata.topology().has_read_quorums(
                table.id,
                feed.id.tokens_of(stream),
                &is_up,
                &is_up,
            );
            (!can_collect).then_some(FeedBlocker::NoReadQuorum)
        } else if can_append(&|_| true) {
            Some(FeedBlocker::NoLogMajority)
        } else {
            Some(FeedBlocker::TooFewNodes)
        }
    }
}
