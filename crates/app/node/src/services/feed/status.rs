//! Describes this node's outboxes and consumers for metrics and reports.

use super::{Activity, FeedService};
use crate::World;
use quorate_cluster::{Feed, Metadata, TableSchema};
use quorate_coordinator::write::WritePlan;
use quorate_data::outbox::OutboxSummary;
use quorate_diagnostics::{FeedBlocker, FeedReport, OutboxAge};
use quorate_engine::prelude::*;
use quorate_feed::log::stream_key;
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, HostId, TableId, Token};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How long a sequencer's error is reported. It must outlast the next attempt, which may time out.
const ERROR_LIFETIME: Duration = Duration::from_secs(30);

/// Updates the ages of a feed's outboxes, and returns those that have changes. The ages need regular calls.
pub(super) fn observe_outboxes<W: World>(
    service: &FeedService<W>,
    table: TableId,
    feed: &Feed,
) -> Vec<OutboxSummary> {
    let mut summaries = service.context.engine().outboxes(table);
    // The outboxes of an earlier feed only await their deletion.
    summaries.retain(|summary| summary.outbox.feed == feed.id.epoch);
    let now_micros = service.now_micros();
    service.note(table, |activity| {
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
pub(crate) fn feed_reports<W: World>(service: &FeedService<W>, node: &str) -> Vec<FeedReport> {
    let metadata = service.context.current_metadata();
    metadata
        .feeds
        .by_table
        .iter()
        .filter_map(|(table, feed)| {
            Some(feed_report(
                service,
                &metadata,
                metadata.table_by_id(*table)?,
                feed,
                node,
            ))
        })
        .collect()
}

fn feed_report<W: World>(
    service: &FeedService<W>,
    metadata: &Metadata,
    table: &TableSchema,
    feed: &Feed,
    node: &str,
) -> FeedReport {
    let outboxes = observe_outboxes(service, table.id, feed);
    let activity: Activity = lock(&service.activity)
        .get(&table.id)
        .cloned()
        .unwrap_or_default();
    let now_micros = service.now_micros();
    let positions: Vec<u64> = activity
        .consumers
        .iter()
        .filter_map(Weak::upgrade)
        .map(|delivered| delivered.load(Relaxed))
        .collect();
    let slowest = positions.iter().copied().min();
    let retention = feed.retention(table);
    let blockers: Vec<FeedBlocker> = (0..feed.id.streams)
        .filter_map(|stream| blocker(service, metadata, table, feed, stream))
        .collect();
    let outbox_bytes: u64 = outboxes.iter().map(|outbox| outbox.bytes).sum();
    let free_bytes = service.context.world.free_bytes();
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
            Some((failed_at, error)) if service.context.now().since(failed_at) < ERROR_LIFETIME => {
                Some(error)
            }
            _ => None,
        },
        published: activity.published,
        delivered: activity.delivered,
        consumers: positions.len() as u64,
        consumer_lag_secs: slowest.map_or(0, |time| now_micros.saturating_sub(time) / 1_000_000),
        consumer_ttl_secs: slowest.map_or(0, |time| retention.shortest_since(time).into()),
        consumer_node: slowest.map(|_| node.to_owned()),
    }
}

/// Returns why a stream cannot publish with the nodes that this node sees as up.
pub(super) fn blocker<W: World>(
    service: &FeedService<W>,
    metadata: &Metadata,
    table: &TableSchema,
    feed: &Feed,
    stream: u8,
) -> Option<FeedBlocker> {
    let context = &service.context;
    let strategy = &metadata.keyspace(&table.keyspace).ok()?.replication;
    let replicas = metadata.replicas_in(feed.log, Token::of_key(&stream_key(feed.log, stream)))?;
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
        let can_collect =
            metadata.has_read_quorums(table.id, feed.id.tokens_of(stream), &is_up, &is_up);
        (!can_collect).then_some(FeedBlocker::NoReadQuorum)
    } else if can_append(&|_| true) {
        Some(FeedBlocker::NoLogMajority)
    } else {
        Some(FeedBlocker::TooFewNodes)
    }
}
