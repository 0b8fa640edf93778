//! Records the state of feeds in the metadata log: the time of the first feed, the losses of outboxes, and departures.

use super::first_feed;
use super::losses::LossNotes;
use crate::World;
use crate::context::world::BlobError;
use crate::context::{NodeContext, state_files};
use crate::membership::metadata_log::MetadataService;
use quorate_cluster::{FeedChange, Metadata, Transformation};
use quorate_engine::prelude::*;
use quorate_types::{HostId, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A node that has left and is down for this long is not expected to hand over its outboxes.
const HANDOVER_PATIENCE: Duration = Duration::from_secs(10);
/// How long a node that has left tries to confirm its handover.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_mins(1);
/// The cluster's generation begins this long before a node learns of its first feed.
const GENERATION_LEAD_MILLIS: u64 = 60_000;

/// Proposes the entries of the metadata log that concern feeds.
pub(super) struct FeedRecords<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    losses: Arc<LossNotes>,
}

impl<W: World> FeedRecords<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        losses: &Arc<LossNotes>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            losses: losses.clone(),
        })
    }

    /// Returns whether this node makes the records for the whole cluster, as its first live metadata replica.
    pub(super) fn is_keeper(&self, metadata: &Metadata) -> bool {
        let context = &self.context;
        let mut replicas = metadata.metadata_replicas.iter();
        replicas.find(|host| context.is_peer_up(**host)) == Some(&context.me())
    }

    /// Records the first feed's time and the losses of outboxes in the metadata log, until the node stops.
    pub(super) async fn run(self: Arc<Self>) {
        let context = &self.context;
        first_feed(context).await;
        let first_seen_at = context.now();
        self.store_sync_mode().await;
        let mut corrupt = BTreeSet::new();
        let mut down_since = BTreeMap::new();
        loop {
            let metadata = context.current_metadata();
            let is_keeper = self.is_keeper(&metadata);
            if metadata.feeds.generation_millis.is_none() && is_keeper {
                let millis = context.clock.unix_micros_at(first_seen_at).unsigned_abs() / 1_000;
                self.commit(FeedChange::BeginGeneration {
                    millis: millis.saturating_sub(GENERATION_LEAD_MILLIS),
                })
                .await;
            }
            let is_missing = |host: &HostId| {
                metadata.feeds.departed.contains(host) && !context.gossip().is_up(*host)
            };
            down_since.retain(|host, _| is_missing(host));
            for host in metadata.feeds.departed.iter().copied().filter(is_missing) {
                let since = *down_since.entry(host).or_insert_with(|| context.now());
                if is_keeper && context.now().since(since) >= HANDOVER_PATIENCE {
                    self.commit(FeedChange::EndDeparture {
                        host,
                        has_handed_over: false,
                    })
                    .await;
                }
            }
            if let Err(error) = self.record_losses(&metadata, &mut corrupt).await {
                tracing::warn!(%error, "failed to record that unpublished changes may have been lost; will retry");
            }
            context.world.sleep(CHECK_INTERVAL).await;
        }
    }

    /// Notes a loss after a crash with periodic sync. The node is fenced only if a peer had heard of the lost writes.
    pub(super) async fn note_unsynced_stop(&self) {
        let context = &self.context;
        // The previous run may have ended before it stored its mode.
        if (self.had_periodic_sync() || !context.config.log_syncs_before_ack)
            && !context.lag.was_saved()
        {
            let feeds = context.peek().feeds.by_table.keys().copied().collect();
            if let Err(error) = self.losses.note_loss(&context.world, feeds).await {
                tracing::warn!(%error, "failed to store that unpublished changes may have been lost; this run will report it");
            }
        }
    }

    fn had_periodic_sync(&self) -> bool {
        !state_files::FEED_SYNC
            .load(&self.context.world, Some)
            .is_ok_and(|stored| stored.unwrap_or_default().is_empty())
    }

    async fn store_sync_mode(&self) {
        let is_periodic = !self.context.config.log_syncs_before_ack;
        let mode = if is_periodic { "periodic" } else { "" };
        if is_periodic != self.had_periodic_sync()
            && let Err(error) = self
                .context
                .world
                .persist_blob(state_files::FEED_SYNC.name, mode.into())
                .await
        {
            tracing::warn!(%error, "failed to store the commit log's sync mode for change feeds");
        }
    }

    /// Records that this node has left and emptied its outboxes, and whether they were complete.
    pub(super) async fn confirm_handover(&self) {
        let (context, host) = (&self.context, self.context.me());
        let metadata = context.current_metadata();
        if !metadata.feeds.departed.contains(&host) {
            return;
        }
        let feeds = metadata.feeds.by_table.keys().copied().collect();
        let losses = self.losses.unrecorded(&context.world, feeds).await;
        let has_handed_over = losses.tables.is_empty() && context.fence.cause().is_none();
        let started = context.now();
        while !self
            .commit(FeedChange::EndDeparture {
                host,
                has_handed_over,
            })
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
            self.metadata_service.catch_up().await;
        }
    }

    pub(super) async fn commit(&self, change: FeedChange) -> bool {
        let result = self
            .metadata_service
            .commit(Transformation::Feed(change))
            .await;
        result
            .inspect_err(
                |error| tracing::debug!(%error, "failed to record the state of change feeds"),
            )
            .is_ok()
    }

    /// `corrupt` has the tables whose corrupt files have been noted. One without another replica is never fenced.
    async fn record_losses(
        &self,
        metadata: &Metadata,
        corrupt: &mut BTreeSet<TableId>,
    ) -> Result<(), BlobError> {
        let context = &self.context;
        let feeds: BTreeSet<TableId> = metadata.feeds.by_table.keys().copied().collect();
        let corrupt_now = &BTreeSet::from_iter(context.engine().corrupt_tables()) & &feeds;
        self.losses
            .note_loss(&context.world, &corrupt_now - corrupt)
            .await?;
        *corrupt = corrupt_now;
        let losses = self.losses.unrecorded(&context.world, feeds).await;
        if !losses.tables.is_empty()
            && self
                .commit(FeedChange::RecordLoss {
                    host: context.me(),
                    tables: losses.tables.clone(),
                })
                .await
        {
            self.losses.forget(&context.world, &losses).await?;
        }
        Ok(())
    }
}
