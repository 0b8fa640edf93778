//! Rebuilds a batch log that has a corrupt file.
//!
//! No other node has the same batch log, so it cannot be fetched again like a user table. An unreadable batch is lost
//! on this node, which matters only if its coordinator and its other batch log replica fail too.

use super::{BatchLogError, BatchReplayer, every_batch};
use crate::World;
use crate::replica::batch_record::record_of;
use quorate_cluster::{NodeState, batches_table_id};
use quorate_data::{EncodedMutation, ReadCommand, ReadTarget};
use quorate_engine::EngineError;
use quorate_engine::prelude::*;
use quorate_repair::Bisection;
use quorate_types::{Deadline, TokenRange};

/// The number of reads with which the corrupt blocks are narrowed down. Local reads are cheap.
const READS_MAX: usize = 4_096;

impl<W: World> BatchReplayer<W> {
    /// Empties the batch log after each readable batch has been finished or stored on another node.
    pub(super) async fn rebuild(&self) -> Result<(), BatchLogError> {
        // After a failure the log stays closed, so that its batches are old enough to replay at the next attempt.
        self.writer.replica.open_batches.set_closed(true);
        self.wait_for_admitted().await?;
        let mut bisection = Bisection::with_attempts(TokenRange::FULL, READS_MAX);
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
        self.context.engine().discard(batches_table_id()).await?;
        self.writer.replica.open_batches.set_closed(false);
        let unreadable: f64 = bisection
            .into_suspects()
            .iter()
            .map(|part| part.fraction())
            .sum();
        tracing::warn!(
            unreadable = format!("{:.1}%", unreadable * 100.0),
            "emptied the batch log because it had a corrupt file; its readable batches were replayed or moved to another node"
        );
        Ok(())
    }

    /// Finishes the batches in a token range, or else hands them over.
    async fn drain(&self, range: TokenRange) -> Result<(), BatchLogError> {
        let mut scan = Some(ReadCommand {
            target: ReadTarget::Range(range),
            ..every_batch(self.context.clock.now_in_seconds())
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

    /// Stores a batch in the log of the first other node that accepts it, preferably in this datacenter.
    async fn hand_over(&self, record: &EncodedMutation) -> Result<(), BatchLogError> {
        let metadata = self.context.current_metadata();
        let mut nodes: Vec<_> = metadata.nodes.values().collect();
        nodes.sort_by_key(|node| *node.datacenter != *self.context.identity().datacenter);
        for node in nodes {
            let host = node.host_id;
            let is_usable = node.state == NodeState::Normal
                && self.context.is_peer_up(host)
                && !self.context.health.is_impaired(host);
            let deadline = Deadline(self.context.now().after(self.context.config.write_timeout));
            if host != self.context.me()
                && is_usable
                && self.writer.send_batch(host, record, deadline).await
            {
                return Ok(());
            }
        }
        Err(BatchLogError::NoTakeover)
    }
}
