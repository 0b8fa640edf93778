//! Raises the ID watermarks of the feeds, after [surveys](Survey) of all nodes (**CF7**). `surveys.rs` answers them.

use super::log::{ConsumerRows, Log};
use super::{FeedService, backlogs, first_feed};
use crate::World;
use futures_util::future::try_join_all;
use quorate_cluster::{FeedChange, Level, Metadata};
use quorate_feed::{Request, Survey};
use quorate_types::TableId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The shortest interval between surveys. A late write that one survey ignores is old enough for the next.
const INTERVAL_MIN: Duration = Duration::from_mins(2);

/// The job that lets the logs delete old change IDs.
pub(super) struct IdWatermarks<W: World> {
    service: Arc<FeedService<W>>,
}

impl<W: World> IdWatermarks<W> {
    /// Runs until the node stops.
    pub(super) async fn run(service: Arc<FeedService<W>>) {
        let job = Self { service };
        let context = &job.service.context;
        first_feed(context).await;
        let mut earlier: Option<Survey> = None;
        loop {
            let interval = context.config.sweep_interval.max(INTERVAL_MIN);
            context.world.sleep(interval).await;
            let current = job.survey().await;
            if let (Some(earlier), Some(current)) = (&earlier, &current) {
                let watermarks = raised(&context.current_metadata(), earlier, current);
                if !watermarks.is_empty() {
                    job.service
                        .records
                        .commit(FeedChange::RaiseIdWatermarks { watermarks })
                        .await;
                }
            }
            earlier = current;
        }
    }

    /// Asks all members about the feeds that have expired changes. Returns `None` unless all of them answer.
    async fn survey(&self) -> Option<Survey> {
        let metadata = self.service.context.current_metadata();
        // A node that has left is not asked, but may still hand over its outboxes.
        if metadata.level < Level::FEED_TIMES
            || !metadata.feeds.departed.is_empty()
            || !self.service.records.is_keeper(&metadata)
        {
            return None;
        }
        let now_micros = self.service.context.clock.expiry_micros().unsigned_abs();
        let mut bounds = BTreeMap::new();
        let mut bases = BTreeMap::new();
        for (base, feed) in &metadata.feeds.by_table {
            // The tombstone that deletes the IDs covers the segments of the same time too.
            let log = Log::of(&self.service, &metadata, *base)?;
            let floor = feed.id_watermark.max(feed.id.began_micros.unwrap_or(0));
            let mut bound = log.retention().expired_before(now_micros);
            if bound > floor {
                // A named consumer can need older segments. If the consumers cannot be read, nothing is deleted.
                let rows = ConsumerRows { log: &log };
                bound = bound.min(Box::pin(backlogs::oldest_need(&rows)).await.unwrap_or(0));
            }
            if bound > floor {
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
            .map(|node| self.service.peers.ask(node.host_id, request.clone()))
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
