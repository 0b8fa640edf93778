//! The periodic work of change feeds: the ages of outboxes, records in the metadata log, and the removal of old data.

use super::{FeedService, outboxes, status};
use crate::World;
use crate::context::state_files;
use crate::context::world::BlobError;
use quorate_cluster::{Feed, FeedChange, Metadata, Transformation};
use quorate_engine::prelude::*;
use quorate_engine::{EngineError, PurgePolicy};
use quorate_feed::log::stream_key;
use quorate_types::sync::lock;
use quorate_types::{HostId, TableId, Token, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const CLEANUP_INTERVAL: Duration = Duration::from_secs(5);
/// A node that has left and is down for this long is not expected to hand over its outboxes.
const HANDOVER_PATIENCE: Duration = Duration::from_secs(10);
/// How long a node that has left tries to confirm its handover.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_mins(1);
/// The cluster's generation begins this long before a node learns of its first feed.
const GENERATION_LEAD_MILLIS: u64 = 60_000;

/// Waits until any table has had a feed.
pub(super) async fn first_feed<W: World>(service: &FeedService<W>) {
    let mut last_change = service.context.last_change();
    while !service.context.peek().feeds.is_used {
        last_change = service.context.change_after(last_change).await;
    }
}

/// Tracks the ages of the outboxes, until the node stops.
pub(crate) async fn watch_outboxes<W: World>(service: Arc<FeedService<W>>) {
    let context = &service.context;
    first_feed(&service).await;
    loop {
        let metadata = context.current_metadata();
        for (table, feed) in &metadata.feeds.by_table {
            super::late_writes::observe_loss(&service, *table);
            status::observe_outboxes(&service, *table, feed);
        }
        service
            .heads
            .retain(|log| metadata.table_by_id(log).is_some());
        lock(&service.activity).retain(|table, activity| {
            activity
                .consumers
                .retain(|consumer| consumer.strong_count() > 0);
            context.peek().feed_of(*table).is_some()
        });
        context.world.sleep(CHECK_INTERVAL).await;
    }
}

/// Returns whether this node makes the records for the whole cluster, as its first live metadata replica.
pub(super) fn is_record_keeper<W: World>(service: &FeedService<W>, metadata: &Metadata) -> bool {
    let context = &service.context;
    let mut replicas = metadata.metadata_replicas.iter();
    replicas.find(|host| context.is_peer_up(**host)) == Some(&context.me())
}

/// Records the first feed's time and the losses of outboxes in the metadata log, until the node stops.
pub(crate) async fn keep_records<W: World>(service: Arc<FeedService<W>>) {
    let context = &service.context;
    first_feed(&service).await;
    let first_seen_at = context.now();
    store_sync_mode(&service).await;
    let mut corrupt = BTreeSet::new();
    let mut down_since = BTreeMap::new();
    loop {
        let metadata = context.current_metadata();
        let is_keeper = is_record_keeper(&service, &metadata);
        if metadata.feeds.generation_millis.is_none() && is_keeper {
            let millis = context.clock.unix_micros_at(first_seen_at).unsigned_abs() / 1_000;
            commit(
                &service,
                FeedChange::BeginGeneration {
                    millis: millis.saturating_sub(GENERATION_LEAD_MILLIS),
                },
            )
            .await;
        }
        let is_missing = |host: &HostId| {
            metadata.feeds.departed.contains(host) && !context.gossip().is_up(*host)
        };
        down_since.retain(|host, _| is_missing(host));
        for host in metadata.feeds.departed.iter().copied().filter(is_missing) {
            let since = *down_since.entry(host).or_insert_with(|| context.now());
            if is_keeper && context.now().since(since) >= HANDOVER_PATIENCE {
                commit(
                    &service,
                    FeedChange::EndDeparture {
                        host,
                        has_handed_over: false,
                    },
                )
                .await;
            }
        }
        if let Err(error) = record_losses(&service, &metadata, &mut corrupt).await {
            tracing::warn!(%error, "failed to record that unpublished changes may have been lost; will retry");
        }
        context.world.sleep(CHECK_INTERVAL).await;
    }
}

/// Notes a loss after a crash with periodic sync. The node is fenced only if a peer had heard of the lost writes.
pub(crate) async fn note_unsynced_stop<W: World>(service: &FeedService<W>) {
    let context = &service.context;
    // The previous run may have ended before it stored its mode.
    if (had_periodic_sync(service) || !context.config.log_syncs_before_ack)
        && !context.lag.was_saved()
    {
        let feeds = context.peek().feeds.by_table.keys().copied().collect();
        if let Err(error) = service
            .replica
            .outboxes
            .note_loss(&context.world, feeds)
            .await
        {
            tracing::warn!(%error, "failed to store that unpublished changes may have been lost; this run will report it");
        }
    }
}

fn had_periodic_sync<W: World>(service: &FeedService<W>) -> bool {
    !state_files::FEED_SYNC
        .load(&service.context.world, Some)
        .is_ok_and(|stored| stored.unwrap_or_default().is_empty())
}

async fn store_sync_mode<W: World>(service: &FeedService<W>) {
    let is_periodic = !service.context.config.log_syncs_before_ack;
    let mode = if is_periodic { "periodic" } else { "" };
    if is_periodic != had_periodic_sync(service)
        && let Err(error) = service
            .context
            .world
            .persist_blob(state_files::FEED_SYNC.name, mode.into())
            .await
    {
        tracing::warn!(%error, "failed to store the commit log's sync mode for change feeds");
    }
}

/// Records that this node has left and emptied its outboxes, and whether they were complete.
pub(crate) async fn confirm_handover<W: World>(service: &FeedService<W>) {
    let (context, host) = (&service.context, service.context.me());
    let metadata = context.current_metadata();
    if !metadata.feeds.departed.contains(&host) {
        return;
    }
    let feeds = metadata.feeds.by_table.keys().copied().collect();
    let losses = service.replica.outboxes.losses(&context.world, feeds).await;
    let has_handed_over = losses.tables.is_empty() && context.fence.cause().is_none();
    let started = context.now();
    while !commit(
        service,
        FeedChange::EndDeparture {
            host,
            has_handed_over,
        },
    )
    .await
    {
        if context.now().since(started) >= CONFIRMATION_TIMEOUT {
            tracing::warn!(
                "failed to confirm the handover of unpublished changes; consumers will get replica_lost when this node stops"
            );
            return;
        }
        context.world.sleep(CHECK_INTERVAL).await;
        // The metadata replicas may have changed.
        service.metadata_service.catch_up().await;
    }
}

pub(super) async fn commit<W: World>(service: &FeedService<W>, change: FeedChange) -> bool {
    let result = service
        .metadata_service
        .commit(Transformation::Feed(change))
        .await;
    result
        .inspect_err(|error| tracing::debug!(%error, "failed to record the state of change feeds"))
        .is_ok()
}

/// `corrupt` has the tables whose corrupt files have been noted. One without another replica is never fenced.
async fn record_losses<W: World>(
    service: &FeedService<W>,
    metadata: &Metadata,
    corrupt: &mut BTreeSet<TableId>,
) -> Result<(), BlobError> {
    let context = &service.context;
    let state = &service.replica.outboxes;
    let feeds: BTreeSet<TableId> = metadata.feeds.by_table.keys().copied().collect();
    let corrupt_now = &BTreeSet::from_iter(context.engine().corrupt_tables()) & &feeds;
    state
        .note_loss(&context.world, &corrupt_now - corrupt)
        .await?;
    *corrupt = corrupt_now;
    let losses = state.losses(&context.world, feeds).await;
    if !losses.tables.is_empty()
        && commit(
            service,
            FeedChange::RecordLoss {
                host: context.me(),
                tables: losses.tables.clone(),
            },
        )
        .await
    {
        state.forget(&context.world, &losses).await?;
    }
    Ok(())
}

/// Deletes the outboxes of disabled feeds, and the rows of logs that tombstone GC would find too late, until the node stops.
pub(crate) async fn remove_old_data<W: World>(service: Arc<FeedService<W>>) {
    let context = &service.context;
    first_feed(&service).await;
    let mut swept_at = BTreeMap::new();
    loop {
        context.world.sleep(CLEANUP_INTERVAL).await;
        let metadata = context.current_metadata();
        swept_at.retain(|log, _| metadata.table_by_id(*log).is_some());
        for table in context.tables("", "") {
            let mut result = outboxes::discard_obsolete(&service, table.id).await;
            if let (Some(feed), Some(options)) = (metadata.feed_of(table.id), table.options.cdc) {
                let interval = Duration::from_secs(options.ttl_secs.into()) / 2;
                let last = swept_at.entry(feed.log).or_insert_with(|| context.now());
                if context.now().since(*last) >= interval {
                    *last = context.now();
                    for range in swept_ranges(feed, interval < context.config.sweep_interval) {
                        result = result.and(sweep(&service, feed.log, range).await);
                    }
                }
            }
            match result {
                Ok(())
                | Err(
                    EngineError::Closed
                    | EngineError::Cancelled
                    | EngineError::UnknownTable(_)
                    | EngineError::Stale(_),
                ) => {}
                Err(error) => {
                    tracing::warn!(table = table.full_name(), %error, "failed to remove old data of a change feed; will retry");
                }
            }
        }
    }
}

/// Returns the whole log if its retention period is too short for tombstone GC. Otherwise, returns the partitions with
/// deleted IDs, because the estimate of garbage does not show how many rows one tombstone covers.
fn swept_ranges(feed: &Feed, has_short_ttl: bool) -> Vec<TokenRange> {
    if has_short_ttl {
        vec![TokenRange::FULL]
    } else if feed.id_watermark > 0 {
        (0..feed.id.streams)
            .map(|stream| TokenRange::only(Token::of_key(&stream_key(feed.log, stream))))
            .collect()
    } else {
        Vec::new()
    }
}

async fn sweep<W: World>(
    service: &FeedService<W>,
    log: TableId,
    range: TokenRange,
) -> Result<(), EngineError> {
    let Some(now) = service.context.clock.purge_time() else {
        return Ok(());
    };
    let policy = PurgePolicy {
        purge_before_secs: 0,
        paxos_before_secs: 0,
        is_background: true,
        ..PurgePolicy::after_gc_grace(now)
    };
    let engine = service.context.engine();
    if engine.sweep(log, range, policy).await?.entries_purged() > 0 {
        engine.reclaim(log, range).await?;
    }
    Ok(())
}
