//! Rebuilds a batch log that has a corrupt file.
//!
//! No other node has the same batch log, so it cannot be fetched again like a user table. An unreadable batch is lost
//! on this node, which matters only if its coordinator and its other batch log replica fail too.

use super::{BatchLogError, BatchReplayer, every_batch, record_of};
use crate::World;
use quorate_cluster::{NodeState, batches_table_id};
use quorate_data::{EncodedMutation, ReadCommand, ReadTarget};
use quorate_engine::{Engine, EngineError};
use quorate_repair::Bisection;
use quorate_types::{Deadline, TokenRange};

impl<W: World> BatchReplayer<W> {
    /// Empties the batch log after each readable batch has been finished or stored on another node.
    pub(super) async fn rebuild(&self) -> Result<(), BatchLogError> {
        // The replica rejects new batches by now. Wait for those that are still queued for the commit log.
        self.engine()
            .write_mark(batches_table_id(), TokenRange::FULL)
            .await?;
        let mut bisection = Bisection::new(TokenRange::FULL);
        while let Some(part) = bisection.next_part() {
            match self.drain(part).await {
                Err(
                    BatchLogError::Engine(EngineError::Corrupt { .. }) | BatchLogError::Corrupt(_),
                ) => {
                    bisection.on_corruption(part);
                }
                drained => drained?,
            }
        }
        self.engine().discard(batches_table_id()).await?;
        tracing::warn!(
            "emptied the batch log because it had a corrupt file; its readable batches were replayed or moved to another node"
        );
        Ok(())
    }

    /// Finishes the batches in a token range, or else hands them over.
    async fn drain(&self, range: TokenRange) -> Result<(), BatchLogError> {
        let mut scan = Some(ReadCommand {
            target: ReadTarget::Range(range),
            ..every_batch(self.now_in_seconds())
        });
        while let Some(page) = self.next_page(&mut scan).await? {
            for (key, row) in page {
                if !self.replay_batch(&key, &row).await? {
                    self.hand_over(&record_of(&key, &row).into()).await?;
                }
            }
        }
        Ok(())
    }

    /// Stores a batch in the log of the first other node that accepts it.
    async fn hand_over(&self, record: &EncodedMutation) -> Result<(), BatchLogError> {
        let metadata = self.current_metadata();
        for node in metadata.nodes.values() {
            let host = node.host_id;
            let is_usable =
                node.state == NodeState::Normal && self.is_peer_up(host) && !self.is_impaired(host);
            let deadline = Deadline(self.now().after(self.config().write_timeout));
            if host != self.me()
                && is_usable
                && self.writer().send_batch(host, record, deadline).await
            {
                return Ok(());
            }
        }
        Err(BatchLogError::NoTakeover)
    }
}
