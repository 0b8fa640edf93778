//! Streams the ranges that this node gains. A new node ingests them as files (`replica/diversion.rs`). A node that
//! already serves reads writes them through the commit log.

use super::MovementService;
use super::error::MovementError;
use crate::World;
use crate::context::is_paused;
use crate::replica::storage_error::StorageError;
use quorate_cluster::{MovementStep, Replica, TableSchema};
use quorate_data::{DataReply, Mutation, Position, ReadCommand, ReadTarget};
use quorate_engine::{Engine, INGESTION_BYTES, Ingestion};
use quorate_types::{Deadline, Epoch, TokenRange};
use std::sync::Arc;
use std::time::Duration;

/// The size of a streamed page in bytes.
const PAGE_BYTES: u32 = 256 << 10;

/// The timeout for reading one page from a source.
const PAGE_TIMEOUT: Duration = Duration::from_secs(10);

impl<W: World> MovementService<W> {
    /// Streams a range from any of its replicas, retrying as often as necessary.
    pub(super) async fn stream_range(
        &self,
        movement: Epoch,
        table: &TableSchema,
        range: TokenRange,
    ) -> Result<(), MovementError> {
        let mut after = None;
        let step = (movement, MovementStep::Copying);
        while let Some((metadata, set)) = self.moving(step, table, range)? {
            if is_paused(&metadata) {
                self.context.wait_while_paused().await;
                continue;
            }
            if set
                .natural
                .iter()
                .all(|one| metadata.is_declared_dead(one.host_id))
            {
                // All replicas are dead, so there is no data to stream.
                return Ok(());
            }
            let command = ReadCommand {
                after: after.clone(),
                ..ReadCommand::all_of(
                    (table.id, metadata.epoch),
                    ReadTarget::Copy(range),
                    self.context.clock.expiry_time(),
                    PAGE_BYTES,
                )
            };
            let streamed = match self.replica.keeps_diverting(table.id).await {
                Ok(true) => self.ingest_pages(&set.natural, command).await,
                Ok(false) => self.log_page(&set.natural, &command).await,
                Err(error) => Err(StorageError::Engine(error).into()),
            };
            match streamed {
                Ok(None) => return Ok(()),
                Ok(position) => after = position,
                Err(why) => self.report_failure(table, &why).await,
            }
        }
        Ok(())
    }

    /// Writes the next page through the commit log, and returns the position at which it ended.
    pub(super) async fn log_page(
        &self,
        sources: &[Arc<Replica>],
        command: &ReadCommand,
    ) -> Result<Option<Position>, MovementError> {
        let page = self.read_page(sources, command).await?;
        let bytes = page.bytes();
        let pieces = |copied| {
            self.context
                .split_mutation(Mutation::of_copy(command.table, command.epoch, copied))
        };
        let pieces = page
            .partitions
            .into_iter()
            .flat_map(pieces)
            .map(Into::into)
            .collect();
        self.replica
            .apply_all(pieces)
            .await
            .map_err(StorageError::Engine)?;
        self.progress_tracker.record_page(
            command.table,
            command.target.tokens(),
            [&command.after, &page.stopped_at],
            bytes,
        );
        Ok(page.stopped_at)
    }

    /// Ingests pages until they fill a file, a read fails or the metadata changes. Returns the position at which they
    /// ended.
    async fn ingest_pages(
        &self,
        sources: &[Arc<Replica>],
        mut command: ReadCommand,
    ) -> Result<Option<Position>, MovementError> {
        let context = &self.context;
        let mut next = Some(self.read_page(sources, &command).await?);
        let (mut ingestion, mut total) =
            (context.engine().ingest((command.table, command.epoch)), 0);
        while let Some(page) = next.take() {
            let bytes = page.bytes();
            ingestion
                .add(page.partitions)
                .await
                .map_err(StorageError::Engine)?;
            self.progress_tracker.record_page(
                command.table,
                command.target.tokens(),
                [&command.after, &page.stopped_at],
                bytes,
            );
            (command.after, total) = (page.stopped_at, total + bytes as u64);
            if command.after.is_some()
                && total < INGESTION_BYTES
                && context.epoch() == command.epoch
            {
                next = self.read_page(sources, &command).await.ok();
            }
        }
        ingestion.finish().await.map_err(StorageError::Engine)?;
        Ok(command.after)
    }

    /// Reads a page from the first replica that replies.
    async fn read_page(
        &self,
        sources: &[Arc<Replica>],
        command: &ReadCommand,
    ) -> Result<DataReply, MovementError> {
        let mut failed = MovementError::NoSource;
        let is_up = self.context.liveness_for(command.table);
        let mut sources: Vec<_> = sources
            .iter()
            .filter(|source| is_up(source.host_id))
            .collect();
        // A silent source would delay every page by the timeout.
        sources.sort_by_key(|source| self.context.silence.contains(source.host_id));
        for source in sources {
            let deadline = Deadline(self.context.now().after(PAGE_TIMEOUT));
            match self
                .replica
                .read_from(source.host_id, command, deadline)
                .await
            {
                Ok(page) => return Ok(page),
                Err(failure) => {
                    failed =
                        MovementError::Replica(self.context.name_peer_in(source.host_id, failure));
                }
            }
        }
        Err(failed)
    }
}
