//! Writes many mutations through the commit log, and leaves space in its queue for clients.

use super::LocalReplica;
use super::queue_shares::BUSY_PAUSE;
use crate::World;
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_cluster::batches_table_id;
use quorate_data::EncodedMutation;
use quorate_engine::EngineError;
use quorate_engine::prelude::*;
use quorate_types::TokenRange;
use std::sync::Arc;

/// The maximum number and size of the mutations that are written concurrently. Without the second limit, the pieces of a
/// large row could overflow the queue at every attempt.
const WRITES_AT_ONCE: usize = 256;
const BYTES_AT_ONCE: usize = 256 << 10;
/// How often a write is offered to a full queue. A large value needs an almost empty one, and its refusal would repeat a
/// whole step of a restore or a movement.
const ATTEMPTS_MAX: u32 = 100;

impl<W: World> LocalReplica<W> {
    /// Applies mutations locally. Those whose table has since been dropped or truncated are skipped.
    pub(crate) async fn apply_all(
        self: &Arc<Self>,
        mutations: Vec<EncodedMutation>,
    ) -> Result<(), EngineError> {
        let mut rest = mutations.into_iter().peekable();
        while let Some(first) = rest.next() {
            let mut bytes = first.bytes().len();
            let mut group = vec![first];
            while let Some(next) = rest.next_if(|next| bytes + next.bytes().len() <= BYTES_AT_ONCE)
            {
                bytes += next.bytes().len();
                group.push(next);
            }
            let writes = stream::iter(group).map(|mutation| self.apply_unless_obsolete(mutation));
            writes
                .buffer_unordered(WRITES_AT_ONCE)
                .try_collect::<()>()
                .await?;
        }
        Ok(())
    }

    async fn apply_unless_obsolete(
        self: &Arc<Self>,
        mutation: EncodedMutation,
    ) -> Result<(), EngineError> {
        let _place = self.queue_shares.copies.enter(mutation.bytes().len()).await;
        let mut applied = self.apply_here(mutation.clone()).await;
        for _ in 1..ATTEMPTS_MAX {
            if applied != Err(EngineError::LogQueueFull) {
                break;
            }
            self.context.world.sleep(BUSY_PAUSE).await;
            applied = self.apply_here(mutation.clone()).await;
        }
        match applied {
            Err(EngineError::Stale(_)) => Ok(()),
            Err(EngineError::UnknownTable(id))
                if !self.context.cluster.with_metadata(|metadata| {
                    metadata.backups.stores_table(&metadata.keyspaces, id)
                }) =>
            {
                Ok(())
            }
            applied => applied,
        }
    }

    /// Makes all acknowledged writes durable, whatever the sync mode.
    pub(crate) async fn sync_log(&self) -> Result<(), EngineError> {
        self.context
            .engine()
            .write_mark(batches_table_id(), TokenRange::FULL)
            .await
            .map(drop)
    }
}
