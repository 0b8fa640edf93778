//! Rebuilds a batch log that has a corrupt file.
//!
//! No other node has the same batch log, so it cannot be fetched again like a user table. An unreadable batch is lost
//! on this node, which matters only if its coordinator and its other batch log replica fail too.

use super::{BatchLogError, BatchReplayer, every_batch, record_of};
use crate::World;
use quorate_cluster::batches_table_id;
use quorate_data::read::live_rows;
use quorate_data::{Mutation, ReadTarget};
use quorate_engine::{Engine, EngineError};
use quorate_repair::Bisection;
use quorate_types::TokenRange;

impl<W: World> BatchReplayer<W> {
    /// Empties the batch log, and stores its readable batches again.
    pub(super) async fn rebuild(&self) -> Result<(), BatchLogError> {
        let mut readable = Vec::new();
        let mut bisection = Bisection::new(TokenRange::FULL);
        while let Some(part) = bisection.next_part() {
            match self.batches_in(part).await {
                Ok(batches) => readable.extend(batches),
                Err(
                    BatchLogError::Engine(EngineError::Corrupt { .. }) | BatchLogError::Corrupt(_),
                ) => {
                    bisection.on_corruption(part);
                }
                Err(error) => return Err(error),
            }
        }
        self.engine().discard(batches_table_id()).await?;
        tracing::warn!(
            kept = readable.len(),
            "emptied the batch log because it had a corrupt file; readable batches are kept"
        );
        for batch in readable {
            self.engine().apply(batch.into()).await?;
        }
        Ok(())
    }

    /// Returns the records of the unfinished batches in a token range.
    async fn batches_in(&self, range: TokenRange) -> Result<Vec<Mutation>, BatchLogError> {
        let now = self.now_in_seconds();
        let mut command = every_batch(now);
        command.target = ReadTarget::Range(range);
        let mut records = Vec::new();
        loop {
            let reply = self.engine().read(command.clone()).await?;
            for partition in &reply.partitions {
                let live = live_rows(partition, now)?;
                records.extend(live.rows.iter().map(|(_, row)| record_of(&live.key, row)));
            }
            if reply.stopped_at.is_none() {
                return Ok(records);
            }
            command.after = reply.stopped_at;
        }
    }
}
