//! Streams the ranges that this node gains. A new node ingests them as files (`replica/diversion.rs`). A node that
//! already serves reads writes them through the commit log.

use super::MovementService;
use super::error::MovementError;
use super::lanes::Lanes;
use crate::World;
use crate::context::is_paused;
use crate::context::peer_calls::PeerFailure;
use crate::context::row_parts::first_part;
use crate::replica::storage_error::StorageError;
use quorate_cluster::{MovementStep, Replica, TableSchema};
use quorate_data::read::PageParts;
use quorate_data::{
    DataReply, Mutation, PartitionData, Position, ReadBudget, ReadCommand, ReadTarget,
};
use quorate_engine::prelude::*;
use quorate_engine::{INGESTION_BYTES, Ingestion};
use quorate_pace::PagePace;
use quorate_repair::stream_window::{SourceRank, StreamWindow};
use quorate_types::sync::lock;
use quorate_types::{Deadline, Epoch, FailureReason, HostId, TableId, TokenRange};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The first timeout for reading one page from a source.
const PAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The smallest page. A page has at least one row, whatever its size.
const PAGE_BYTES_MIN: u64 = 1 << 10;

impl<W: World> MovementService<W> {
    /// Streams a range from any of its replicas, retrying as often as necessary.
    pub(super) async fn stream_range(
        &self,
        lanes: &Lanes,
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
            if set.natural.iter().all(|one| {
                metadata.topology().is_declared_dead(one.host_id)
                    || metadata.catch_up.is_behind(table.id, one.host_id)
            }) {
                // No replica can stream. The repair copies the rows of those that are behind (MO2).
                return Ok(());
            }
            let command = ReadCommand {
                after: after.clone(),
                ..self.copy_command(table.id, metadata.epoch, range)
            };
            match self.stream_pages(lanes, &set.natural, command).await {
                Ok(None) => return Ok(()),
                Ok(position) => after = position,
                Err(why) => self.report_failure(table, &why).await,
            }
        }
        Ok(())
    }

    /// Streams a range if it fits into one page, and returns whether it did. After a failure it returns `false`,
    /// because [`Self::stream_range`] reports and retries those.
    pub(super) async fn stream_if_short(
        &self,
        lanes: &Lanes,
        writers: &Semaphore,
        movement: Epoch,
        table: &TableSchema,
        range: TokenRange,
    ) -> Result<bool, MovementError> {
        self.context.wait_while_paused().await;
        let step = (movement, MovementStep::Copying);
        let Some((metadata, set)) = self.moving(step, table, range)? else {
            return Ok(true);
        };
        let command = self.copy_command(table.id, metadata.epoch, range);
        let page = match self.read_page(lanes, &set.natural, &command).await {
            Ok(page) if page.stopped_at.is_none() && !page.is_partial => page,
            Ok(_) | Err(_) => return Ok(false),
        };
        let _writer = writers.acquire().await;
        let stored = match self.replica.keeps_diverting(table.id).await {
            Ok(true) if !page.partitions.is_empty() => {
                self.ingest_pages(lanes, &set.natural, command, page).await
            }
            Ok(_) => self.log_page(&command, page).await,
            Err(_) => return Ok(false),
        };
        Ok(stored.is_ok())
    }

    /// Returns the command for the first page of a range. Its size is set for each source.
    fn copy_command(&self, table: TableId, epoch: Epoch, range: TokenRange) -> ReadCommand {
        let now = self.context.clock.expiry_time();
        ReadCommand {
            cells: first_part(&self.context.cluster, &self.context.config),
            ..ReadCommand::all_of((table, epoch), ReadTarget::Copy(range), now, 0)
        }
    }

    /// Streams at least one page, and returns the position at which the last one ended.
    pub(super) async fn stream_pages(
        &self,
        lanes: &Lanes,
        sources: &[Arc<Replica>],
        command: ReadCommand,
    ) -> Result<Option<Position>, MovementError> {
        let ingests = self
            .replica
            .keeps_diverting(command.table)
            .await
            .map_err(StorageError::Engine)?;
        let page = self.read_page(lanes, sources, &command).await?;
        if page.is_partial {
            Box::pin(self.stream_parts(lanes, sources, &command, page, ingests)).await
        } else if ingests {
            self.ingest_pages(lanes, sources, command, page).await
        } else {
            self.log_page(&command, page).await
        }
    }

    /// Stores the first part of a page that has a large row, and then streams the other parts one at a time. Returns the
    /// position at which the page ended.
    async fn stream_parts(
        &self,
        lanes: &Lanes,
        sources: &[Arc<Replica>],
        command: &ReadCommand,
        mut page: DataReply,
        ingests: bool,
    ) -> Result<Option<Position>, MovementError> {
        let mut parts = PageParts::new(command, page.stopped_at.take());
        let mut bytes = 0;
        loop {
            bytes += page.bytes();
            if !ingests {
                self.log_partitions(command, page.partitions).await?;
            } else if !page.partitions.is_empty() {
                // A file holds each row once, so each part needs its own.
                let mut ingestion = self.context.engine().ingest((command.table, command.epoch));
                let added = ingestion.add(page.partitions).await;
                added.map_err(StorageError::Engine)?;
                ingestion.finish().await.map_err(StorageError::Engine)?;
            }
            let Some(next) = parts.next_command() else {
                break;
            };
            page = self.read_page(lanes, sources, &next).await?;
            parts.on_part(page.stopped_at.take());
        }
        let end = parts.end();
        self.progress_tracker.record_page(
            command.table,
            command.target.tokens(),
            [&command.after, &end],
            bytes,
        );
        Ok(end)
    }

    /// Writes a page through the commit log, and returns the position at which it ended.
    async fn log_page(
        &self,
        command: &ReadCommand,
        page: DataReply,
    ) -> Result<Option<Position>, MovementError> {
        let bytes = page.bytes();
        self.log_partitions(command, page.partitions).await?;
        self.progress_tracker.record_page(
            command.table,
            command.target.tokens(),
            [&command.after, &page.stopped_at],
            bytes,
        );
        Ok(page.stopped_at)
    }

    async fn log_partitions(
        &self,
        command: &ReadCommand,
        partitions: Vec<PartitionData>,
    ) -> Result<(), StorageError> {
        let pieces = |copied| {
            self.context
                .split_mutation(Mutation::of_copy(command.table, command.epoch, copied))
        };
        let pieces = partitions
            .into_iter()
            .flat_map(pieces)
            .map(Into::into)
            .collect();
        Ok(self.replica.apply_all(pieces).await?)
    }

    /// Ingests `first` and the next pages until they fill a file, a read fails or is partial, or the metadata changes.
    /// Returns the position at which they ended.
    async fn ingest_pages(
        &self,
        lanes: &Lanes,
        sources: &[Arc<Replica>],
        mut command: ReadCommand,
        first: DataReply,
    ) -> Result<Option<Position>, MovementError> {
        let context = &self.context;
        let mut next = Some(first);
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
                let read = self.read_page(lanes, sources, &command).await;
                next = read.ok().filter(|page| !page.is_partial);
            }
        }
        ingestion.finish().await.map_err(StorageError::Engine)?;
        Ok(command.after)
    }

    /// Returns the replicas of a range in the order in which they are tried. Those that are down come last.
    pub(super) fn ranked_sources(
        &self,
        replicas: &[Arc<Replica>],
        table: TableId,
        range: TokenRange,
    ) -> Vec<Arc<Replica>> {
        let context = &self.context;
        let me = context.identity();
        let is_up = context.liveness_for(table);
        let read_last = context.health.read_last();
        let mut sources = replicas.to_vec();
        sources.sort_by_cached_key(|source| {
            let host = source.host_id;
            let rank = SourceRank::new(
                source,
                (&*me.datacenter, &*me.rack),
                range,
                read_last.contains(&host),
            );
            // A silent source would delay every page by the timeout.
            (!is_up(host), context.silence.contains(host), rank)
        });
        sources
    }

    /// Reads a page from the nearest replica that replies. The window of its datacenter decides the size.
    async fn read_page(
        &self,
        lanes: &Lanes,
        sources: &[Arc<Replica>],
        command: &ReadCommand,
    ) -> Result<DataReply, MovementError> {
        let context = &self.context;
        let mut failed = MovementError::NoSource;
        let mut command = command.clone();
        for source in self.ranked_sources(sources, command.table, command.target.tokens()) {
            if !context.liveness_for(command.table)(source.host_id) {
                continue;
            }
            let used = lock(&lanes.windows)
                .get(&source.datacenter)
                .copied()
                .unwrap_or_else(StreamWindow::near);
            let sent_at = context.now();
            let read = self
                .read_paced(lanes, source.host_id, used, &mut command)
                .await;
            if let Some(window) = lock(&lanes.windows).get_mut(&source.datacenter) {
                match &read {
                    Ok(page) => window.on_page(
                        used,
                        context.now().since(sent_at),
                        page.stopped_at.is_some(),
                    ),
                    Err(_) => window.on_failure(),
                }
            }
            match read {
                Ok(page) => return Ok(page),
                Err(failure) => {
                    failed =
                        MovementError::Replica(context.calls.name_peer_in(source.host_id, failure));
                }
            }
        }
        Err(failed)
    }

    /// Reads a page of the size that the window and the source's pace allow.
    async fn read_paced(
        &self,
        lanes: &Lanes,
        source: HostId,
        window: StreamWindow,
        command: &mut ReadCommand,
    ) -> Result<DataReply, PeerFailure> {
        let context = &self.context;
        let count = lanes.count.load(Ordering::Relaxed).max(1);
        let used = lock(&lanes.paces)
            .entry(source)
            .or_insert_with(|| PagePace::new(u64::MAX, PAGE_TIMEOUT))
            .at_most(u64::from(window.page_bytes(count)) * count as u64);
        let page_bytes = (used.bytes() / count as u64).max(PAGE_BYTES_MIN);
        command.limits.reply_bytes = ReadBudget::new(page_bytes as u32);
        let sent_at = context.now();
        let deadline = Deadline(sent_at.after(used.timeout()));
        let read = self.replica.read_from(source, command, deadline).await;
        let took = context.now().since(sent_at);
        let is_responsive = context.is_peer_up(source) && !context.silence.contains(source);
        if let Some(pace) = lock(&lanes.paces).get_mut(&source) {
            match &read {
                Ok(page) => pace.on_page(&used, took, page.stopped_at.is_some()),
                Err(failure) if failure.reason == FailureReason::Timeout => {
                    pace.on_timeout(&used, is_responsive);
                }
                Err(_) => {}
            }
        }
        read
    }
}
