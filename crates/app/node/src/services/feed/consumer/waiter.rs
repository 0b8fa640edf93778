//! Delays a subscription's next page until it may have an event, and the memory to build it.

use super::{MEMORY_POLL_INTERVAL, MEMORY_WAIT};
use crate::World;
use crate::context::NodeContext;
use crate::membership::metadata_log::MetadataService;
use crate::replica::acceptor::unix_micros;
use crate::services::feed::heads::{HEAD_AGE_MAX, Heads};
use futures_util::future::select;
use quorate_feed::{Follower, Start};
use quorate_request::Subscription;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which a waiting consumer checks the metadata, and repeats its request for a head.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Waits for the pages of all subscriptions of this node.
pub(crate) struct PageWaiter<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    heads: Arc<Heads>,
}

impl<W: World> PageWaiter<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        heads: &Arc<Heads>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            heads: heads.clone(),
        })
    }

    /// Fetches the latest metadata if this node knows no feed of a table, which another node may just have enabled.
    pub(crate) async fn wait_for_feed(&self, keyspace: &str, table: &str) {
        let is_known = {
            let metadata = self.context.peek();
            let table = metadata.table(keyspace, table);
            table.is_ok_and(|table| table.options.cdc.is_some())
        };
        if !is_known {
            self.metadata_service.catch_up().await;
        }
    }

    /// Waits until a subscription's next page should be built.
    pub(crate) async fn wait(&self, subscription: &mut Subscription) {
        self.wait_for_events(subscription).await;
        let context = &self.context;
        // The memory of an unfinished change passes to its next page.
        if let Some(share) = &subscription.options.share
            && subscription.lookups.unfinished.is_none()
            && subscription
                .follower
                .as_ref()
                .is_some_and(Follower::has_work)
        {
            let started_at = context.now();
            while !share.may_start_feed_page() && context.now().since(started_at) < MEMORY_WAIT {
                context.world.sleep(MEMORY_POLL_INTERVAL).await;
            }
        }
    }

    /// Waits until a subscription's next page may have an event, or is due as a heartbeat.
    async fn wait_for_events(&self, subscription: &mut Subscription) {
        let context = &self.context;
        let Some(follower) = &mut subscription.follower else {
            let is_known = {
                let metadata = context.peek();
                let table = metadata.table(&subscription.keyspace, &subscription.table);
                table.is_ok_and(|table| table.options.cdc.is_some())
                    && !matches!(&subscription.start, Start::Cursor(cursor) if cursor.epoch > metadata.epoch)
            };
            if !is_known {
                self.metadata_service.catch_up().await;
            }
            return;
        };
        let end = subscription
            .stops_at_end
            .then_some(subscription.opened_micros);
        let started_at = context.now();
        while context.now().since(started_at) < HEAD_AGE_MAX {
            let advanced = pin!(self.heads.advanced.notified());
            let metadata = context.current_metadata();
            let log = match metadata.feed_of(follower.cursor.table) {
                Some(feed) if metadata.epoch == follower.cursor.epoch => feed.log,
                _ => return,
            };
            for (stream, last_head) in follower.heads() {
                let head = self.heads.recent((log, stream), context.now());
                if let Some(head) = head {
                    follower.on_head(stream, head);
                }
                if let Some(end) = end
                    && head.is_none_or(|head| head.horizon < end)
                {
                    self.heads.request((log, stream), end, context.now());
                }
                // The horizon of an idle stream advances only on request.
                if let Some(interval) = subscription.resolved_interval
                    && let Some(head) = head.or(last_head)
                {
                    let due = head.horizon.saturating_add(interval.as_micros() as u64);
                    if due <= unix_micros(&context.clock) {
                        self.heads.request((log, stream), due, context.now());
                    }
                }
            }
            if follower.has_work() || end.is_some_and(|end| follower.has_reached(end)) {
                return;
            }
            select(advanced, pin!(context.world.sleep(POLL_INTERVAL))).await;
        }
    }
}
