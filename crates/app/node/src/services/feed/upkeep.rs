//! The periodic work on this node's own data: tracking the ages of outboxes, and removing old data.

use super::first_feed;
use super::heads::Heads;
use super::late_writes::LateWrites;
use super::outboxes::Outboxes;
use super::status::FeedStatus;
use crate::World;
use crate::context::NodeContext;
use quorate_cluster::Feed;
use quorate_engine::prelude::*;
use quorate_engine::{EngineError, PurgePolicy};
use quorate_feed::log::stream_key;
use quorate_types::{TableId, Token, TokenRange};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const CLEANUP_INTERVAL: Duration = Duration::from_secs(5);

/// Runs the periodic jobs that send no message.
pub(super) struct FeedUpkeep<W: World> {
    context: Arc<NodeContext<W>>,
    heads: Arc<Heads>,
    status: Arc<FeedStatus<W>>,
    outboxes: Arc<Outboxes<W>>,
    late_writes: Arc<LateWrites<W>>,
}

impl<W: World> FeedUpkeep<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        heads: &Arc<Heads>,
        status: &Arc<FeedStatus<W>>,
        outboxes: &Arc<Outboxes<W>>,
        late_writes: &Arc<LateWrites<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            heads: heads.clone(),
            status: status.clone(),
            outboxes: outboxes.clone(),
            late_writes: late_writes.clone(),
        })
    }

    /// Tracks the ages of the outboxes, until the node stops.
    pub(super) async fn watch_outboxes(self: Arc<Self>) {
        let context = &self.context;
        first_feed(context).await;
        loop {
            let metadata = context.current_metadata();
            for (table, feed) in &metadata.feeds.by_table {
                self.late_writes.observe_loss(*table);
                self.status.observe_outboxes(*table, feed);
            }
            self.heads.retain(|log| metadata.table_by_id(log).is_some());
            self.status.forget_ended();
            self.late_writes.forget_disabled();
            context.world.sleep(CHECK_INTERVAL).await;
        }
    }

    /// Deletes the outboxes of disabled feeds, and the rows of logs that tombstone GC would find too late, until the node stops.
    pub(super) async fn remove_old_data(self: Arc<Self>) {
        let context = &self.context;
        first_feed(context).await;
        let mut swept_at = BTreeMap::new();
        loop {
            context.world.sleep(CLEANUP_INTERVAL).await;
            let metadata = context.current_metadata();
            swept_at.retain(|log, _| metadata.table_by_id(*log).is_some());
            for table in context.cluster.tables("", "") {
                let mut result = self.outboxes.discard_obsolete(table.id).await;
                if let (Some(feed), Some(options)) = (metadata.feed_of(table.id), table.options.cdc)
                {
                    let interval = Duration::from_secs(options.ttl_secs.into()) / 2;
                    let last = swept_at.entry(feed.log).or_insert_with(|| context.now());
                    if context.now().since(*last) >= interval {
                        *last = context.now();
                        for range in swept_ranges(feed, interval < context.config.sweep_interval) {
                            result = result.and(self.sweep(feed.log, range).await);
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

    async fn sweep(&self, log: TableId, range: TokenRange) -> Result<(), EngineError> {
        let Some(now) = self.context.clock.purge_time() else {
            return Ok(());
        };
        let policy = PurgePolicy {
            purge_before_secs: 0,
            paxos_before_secs: 0,
            is_background: true,
            ..PurgePolicy::after_gc_grace(now)
        };
        let engine = self.context.engine();
        if engine.sweep(log, range, policy).await?.entries_purged() > 0 {
            engine.reclaim(log, range).await?;
        }
        Ok(())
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
