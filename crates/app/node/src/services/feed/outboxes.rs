//! Removes changes from this node's outboxes: those that are published or obsolete, and all of them when it leaves.

use super::late_writes::LateWrites;
use crate::World;
use crate::context::NodeContext;
use crate::replica::LocalReplica;
use crate::replica::acceptor::unix_micros;
use bytes::Bytes;
use futures_util::future::try_join_all;
use quorate_data::change::Change;
use quorate_data::field::Field;
use quorate_data::outbox::{OutboxId, OutboxQuery};
use quorate_data::{Entry, Mutation};
use quorate_engine::EngineError;
use quorate_engine::prelude::*;
use quorate_feed::ChangeId;
use quorate_types::{ProtocolBug, RequestError, TableId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The size of the changes that are handed over or discarded at once.
const HANDOVER_BYTES: u32 = 32 << 10;

/// Empties this node's outboxes.
pub(super) struct Outboxes<W: World> {
    context: Arc<NodeContext<W>>,
    replica: Arc<LocalReplica<W>>,
    late_writes: Arc<LateWrites<W>>,
}

impl<W: World> Outboxes<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        replica: &Arc<LocalReplica<W>>,
        late_writes: &Arc<LateWrites<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            replica: replica.clone(),
            late_writes: late_writes.clone(),
        })
    }

    /// Removes changes through the commit log, so that a replay does not bring them back after their IDs have been deleted.
    pub(super) async fn release(&self, table: TableId, entry: Entry) -> Result<(), EngineError> {
        let context = &self.context;
        let mutation =
            Mutation::of_outbox_entries(table, context.epoch(), Bytes::new(), vec![entry]);
        context.engine().apply(mutation.into()).await
    }

    /// Moves the changes of a node that has left to the outboxes of the current replicas, because sequencers no longer ask it.
    pub(super) async fn hand_over(&self) -> Result<(), RequestError> {
        if ProtocolBug::LeaveWithOutbox.is_injected() {
            return Ok(());
        }
        let context = &self.context;
        let failed = |error: EngineError| RequestError::Server(error.to_string());
        for (table, feed) in &context.current_metadata().feeds.by_table {
            self.replica.sync_log().await.map_err(failed)?;
            for stream in 0..feed.id.streams {
                let outbox = feed.id.outbox(stream);
                loop {
                    let page = context
                        .engine()
                        .read_outbox(*table, outbox, OutboxQuery::any(HANDOVER_BYTES))
                        .await
                        .map_err(failed)?;
                    let ids: Vec<ChangeId> = page.changes.iter().map(|(id, _)| *id).collect();
                    if ids.is_empty() {
                        break;
                    }
                    let sent = page.changes.into_iter().map(|(id, encoded)| async move {
                        let change = Change::parse(&encoded).ok_or_else(|| {
                            RequestError::Server("a change in the outbox is corrupt".to_owned())
                        })?;
                        let entries = vec![Entry::of_change(outbox, id, encoded)];
                        let mutation =
                            Mutation::of_outbox_entries(*table, change.epoch, change.key, entries);
                        self.late_writes
                            .send(&mutation, context.clock.write_millis(), None)
                            .await
                    });
                    try_join_all(sent).await?;
                    self.release(*table, Entry::of_release(outbox, &ids))
                        .await
                        .map_err(failed)?;
                }
            }
        }
        Ok(())
    }

    /// Empties the outboxes of a table's earlier feeds.
    pub(super) async fn discard_obsolete(&self, table: TableId) -> Result<(), EngineError> {
        let engine = self.context.engine();
        for summary in engine.outboxes(table) {
            let outbox = summary.outbox;
            // A node stores a change only after it has learned of its feed.
            if self
                .context
                .peek()
                .feed_of(table)
                .is_some_and(|feed| feed.id.epoch == outbox.feed)
            {
                continue;
            }
            self.discard_before(table, outbox, u64::MAX).await?;
        }
        Ok(())
    }

    /// Removes the changes before the ID watermarks from the outboxes of a fenced node. An old copy of its disk has changes that
    /// were published long ago, and the log no longer knows them (**CF7**).
    pub(super) async fn discard_published(
        &self,
        tables: &BTreeSet<TableId>,
    ) -> Result<(), EngineError> {
        let context = &self.context;
        let metadata = context.current_metadata();
        for (table, feed) in &metadata.feeds.by_table {
            // A watermark in the future comes from a wrong clock, and would cover new changes.
            if tables.contains(table)
                && (1..=unix_micros(&context.clock)).contains(&feed.id_watermark)
            {
                for summary in context.engine().outboxes(*table) {
                    self.discard_before(*table, summary.outbox, feed.id_watermark)
                        .await?;
                }
            }
        }
        Ok(())
    }

    async fn discard_before(
        &self,
        table: TableId,
        outbox: OutboxId,
        horizon: u64,
    ) -> Result<(), EngineError> {
        let query = OutboxQuery {
            horizon,
            ..OutboxQuery::any(HANDOVER_BYTES)
        };
        loop {
            let page = self
                .context
                .engine()
                .read_outbox(table, outbox, query)
                .await?;
            let ids: Vec<ChangeId> = page.changes.iter().map(|(id, _)| *id).collect();
            if ids.is_empty() {
                return Ok(());
            }
            self.release(table, Entry::of_release(outbox, &ids)).await?;
        }
    }
}
