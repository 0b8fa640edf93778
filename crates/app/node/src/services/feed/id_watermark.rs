//! Raises the ID watermarks of the feeds, and answers the [surveys](Survey) that determine them (**CF7**).
//!
//! A copy of a published change can be in an outbox, a hint, a logged batch or an undecided Paxos proposal.

use super::upkeep::{commit, first_feed, is_record_keeper};
use super::{FeedService, repairs};
use crate::World;
use futures_util::future::try_join_all;
use quorate_cluster::{FeedChange, Level, Metadata, TableSchema};
use quorate_engine::prelude::*;
use quorate_feed::{Request, Survey};
use quorate_types::TableId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The age from which a hint or a logged batch holds back all watermarks. Even a new one can repeat an old change of an LWT.
const LATE_WRITE_AGE_MILLIS: u64 = 60_000;
/// The shortest interval between surveys. A late write that one survey ignores is old enough for the next.
const INTERVAL_MIN: Duration = Duration::from_mins(2);

/// Runs until the node stops.
pub(crate) async fn raise_id_watermarks<W: World>(service: Arc<FeedService<W>>) {
    let context = &service.context;
    first_feed(&service).await;
    let mut earlier: Option<Survey> = None;
    loop {
        let interval = context.config.sweep_interval.max(INTERVAL_MIN);
        context.world.sleep(interval).await;
        let current = survey(&service).await;
        if let (Some(earlier), Some(current)) = (&earlier, &current) {
            let watermarks = raised(&context.current_metadata(), earlier, current);
            if !watermarks.is_empty() {
                commit(&service, FeedChange::RaiseIdWatermarks { watermarks }).await;
            }
        }
        earlier = current;
    }
}

/// Returns the watermarks that two successive surveys raise, by log table.
fn raised(metadata: &Metadata, earlier: &Survey, current: &Survey) -> BTreeMap<TableId, u64> {
    let feeds = metadata.feeds.by_table.values();
    feeds
        .filter_map(|feed| {
            let last_loss = feed.losses.values().copied().max().unwrap_or_default();
            let watermark = current.watermark(earlier, feed.log, last_loss)?;
            (watermark > feed.id_watermark).then_some((feed.log, watermark))
        })
        .collect()
}

/// Asks all members about the feeds that have expired changes. Returns `None` unless all of them answer.
async fn survey<W: World>(service: &Arc<FeedService<W>>) -> Option<Survey> {
    let metadata = service.context.current_metadata();
    // A node that has left is not asked, but may still hand over its outboxes.
    if metadata.level < Level::FEED_TIMES
        || !metadata.feeds.departed.is_empty()
        || !is_record_keeper(service, &metadata)
    {
        return None;
    }
    let now_micros = service.context.clock.expiry_micros().unsigned_abs();
    let mut bounds = BTreeMap::new();
    let mut bases = BTreeMap::new();
    for (base, feed) in &metadata.feeds.by_table {
        // The tombstone that deletes the IDs covers the segments of the same time too.
        let retention = feed.retention(metadata.table_by_id(*base)?);
        let bound = retention.expired_before(now_micros);
        if bound > feed.id_watermark.max(feed.id.began_micros.unwrap_or(0)) {
            bounds.insert(feed.log, bound);
            bases.insert(feed.log, *base);
        }
    }
    if bounds.is_empty() {
        return None;
    }
    let request = Request::survey(metadata.epoch, bases.into_values().collect());
    let calls: Vec<_> = metadata
        .present_nodes()
        .map(|node| service.ask(node.host_id, request.clone()))
        .collect();
    let mut survey = Survey {
        epoch: metadata.epoch,
        bounds,
    };
    for reply in try_join_all(calls).await.ok()? {
        survey.on_answer(&reply.copies_since.0);
    }
    Some(survey)
}

/// Returns for each base table a time such that this node has no copy of a change that was published earlier.
pub(super) async fn copies_since<W: World>(
    service: &FeedService<W>,
    tables: &[TableId],
) -> Vec<u64> {
    let context = &service.context;
    let surveyed = tables.iter().copied().collect();
    let losses = service
        .replica
        .outboxes
        .losses(&context.world, surveyed)
        .await;
    let has_late_writes = has_old_late_writes(service);
    let metadata = context.current_metadata();
    let answer = |table: &TableId| {
        // A loss must be in the metadata log first, where it voids the previous survey.
        let has_loss = context.fence.covers(*table) || losses.tables.contains(table);
        match metadata.table_by_id(*table) {
            Some(schema) if !has_late_writes && !has_loss => {
                let outboxes = context.engine().outboxes(*table);
                let times = outboxes.iter().map(|outbox| outbox.oldest_micros);
                times.fold(proposals_since(service, &metadata, schema), u64::min)
            }
            _ => 0,
        }
    };
    tables.iter().map(answer).collect()
}

fn has_old_late_writes<W: World>(service: &FeedService<W>) -> bool {
    let context = &service.context;
    let limit = context
        .clock
        .unix_millis()
        .saturating_sub(LATE_WRITE_AGE_MILLIS);
    let queues = context.engine().hint_summary();
    service.batch_replayer.finished_before_millis() < limit
        || queues
            .iter()
            .any(|queue| queue.hints > 0 && queue.oldest_millis < Some(limit))
}

/// Returns a time such that no undecided proposal on this node has a change that was published earlier. Finding those
/// proposals would need a scan, but a repair replaces each one that another replica has applied.
fn proposals_since<W: World>(
    service: &FeedService<W>,
    metadata: &Metadata,
    table: &TableSchema,
) -> u64 {
    // A single replica has no such proposal. Without background repair, waiting for one could keep the IDs forever.
    if metadata.can_purge_by_age(table) || service.context.live.repair_interval().is_none() {
        return u64::MAX;
    }
    repairs::of_ranges(service, metadata, table)
        .iter()
        .map(|range| range.repaired_secs * 1_000_000)
        .fold(u64::MAX, u64::min)
}
