//! Wakes the sequencers of the streams for which this node needs a pass. [`quorate_feed::Wakeups`] has the rules.

use super::FeedService;
use super::heads::StreamId;
use super::log::Log;
use crate::World;
use futures_util::FutureExt;
use quorate_cluster::Metadata;
use quorate_data::field::Trailing;
use quorate_data::outbox::OutboxId;
use quorate_feed::{Extension, Request};
use quorate_types::{HostId, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Sends this node's wakeups.
#[derive(Default)]
pub(super) struct WakeupSender {
    /// The ID watermark of each feed at the last call, by log table.
    id_watermarks: BTreeMap<TableId, u64>,
}

impl WakeupSender {
    /// Sends the wakeups that are due, with one message for each node. `has_changes` describes the local outboxes.
    pub(super) fn send<W: World>(
        &mut self,
        service: &Arc<FeedService<W>>,
        metadata: &Arc<Metadata>,
        has_changes: impl Fn(TableId, OutboxId) -> bool,
    ) {
        let context = &service.context;
        let heads = &service.heads;
        let now = context.now();
        let earlier = std::mem::take(&mut self.id_watermarks);
        let mut by_host: BTreeMap<HostId, Vec<StreamId>> = BTreeMap::new();
        for table in metadata.feeds.by_table.keys() {
            let Some(log) = Log::of(service, metadata, *table) else {
                continue;
            };
            let feed = log.feed;
            // The sequencer deletes the older IDs with an append. If that fails, the next append does.
            let has_new_watermark =
                feed.id_watermark > earlier.get(&feed.log).copied().unwrap_or(0);
            self.id_watermarks.insert(feed.log, feed.id_watermark);
            for stream in 0..feed.id.streams {
                let id = log.stream_id(stream);
                let is_due =
                    heads.take_due_wakeup(id, has_changes(*table, feed.id.outbox(stream)), now);
                // Consumers wait at a TRUNCATE until every stream has passed it.
                let lacks_truncation = log.truncated() > heads.last_truncation(id)
                    && log.voters_of(stream).contains(&context.me());
                if is_due || has_new_watermark || lacks_truncation {
                    heads.note_wakeup(id, context.me(), now);
                }
                if is_due {
                    // The successors need it too, in case the sequencer does not react.
                    for host in log.voters_of(stream) {
                        by_host.entry(host).or_default().push(id);
                    }
                }
            }
        }
        for (host, wakeups) in by_host {
            if host != context.me() && context.is_peer_up(host) {
                let request = Request {
                    extension: Trailing(Extension {
                        wakeups,
                        ..Extension::default()
                    }),
                    ..Request::default()
                };
                context
                    .world
                    .spawn(service.peers.ask(host, request).map(drop));
            }
        }
    }
}

/// Returns the current and pending replicas of a stream's partitions.
pub(super) fn replicas_of(
    metadata: &Metadata,
    table: TableId,
    outbox: OutboxId,
) -> BTreeSet<HostId> {
    let mut replicas = BTreeSet::new();
    if let Some(feed) = metadata.feed_of(table) {
        for part in metadata
            .placements
            .parts_of(feed.id.tokens_of(outbox.stream))
        {
            if let Some(set) = metadata.replicas_in(table, part.end()) {
                replicas.extend(set.all().map(|replica| replica.host_id));
            }
        }
    }
    replicas
}
