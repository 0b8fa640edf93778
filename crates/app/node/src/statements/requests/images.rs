//! Reads the rows that plain writes are about to change, for the images of their changes (decision 115).

use super::Request;
use crate::World;
use crate::context::NodeContext;
use crate::coordinator::read_path::{Freshness, ReadRequest, Reader};
use crate::coordinator::write_path::{WriteRequest, Writer};
use futures_util::future::try_join_all;
use quorate_data::Mutation;
use quorate_data::change::Images;
use quorate_feed::change_entries::{has_images, room_for_images, stamp_with_images};
use quorate_query::changes::ImageRead;
use quorate_request::Reservation;
use quorate_types::{ConsistencyLevel, RequestError};
use std::sync::Arc;

/// The number of partitions that one request reads at once.
const CONCURRENT_READS: usize = 16;

/// Adds images to plain writes.
pub(super) struct ImageReader<W: World> {
    context: Arc<NodeContext<W>>,
    writer: Arc<Writer<W>>,
    reader: Arc<Reader<W>>,
}

/// Returns whether a write goes to a table with images.
#[inline]
pub(super) fn needs_images(write: &WriteRequest, mutations: &[Mutation]) -> bool {
    mutations
        .iter()
        .any(|mutation| has_images(&write.metadata, mutation.table))
}

impl<W: World> ImageReader<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        writer: &Arc<Writer<W>>,
        reader: &Arc<Reader<W>>,
    ) -> Self {
        Self {
            context: context.clone(),
            writer: writer.clone(),
            reader: reader.clone(),
        }
    }

    /// Makes changes with images of those mutations whose tables have them. Returns the memory that they have gained.
    /// After an error, nothing has been written.
    pub(super) async fn add(
        &self,
        request: &Request<'_>,
        write: &WriteRequest,
        mutations: &mut [Mutation],
    ) -> Result<Reservation, RequestError> {
        let metadata = &write.metadata;
        let mut held = request.empty_reservation();
        let mut room = room_for_images(mutations, self.context.config.mutation_bytes_max);
        for chunk in mutations.chunks_mut(CONCURRENT_READS) {
            for mutation in chunk.iter_mut() {
                mutation.epoch = metadata.epoch;
            }
            let mut reads = Vec::with_capacity(chunk.len());
            for mutation in &*chunk {
                reads.push(self.read(request, write, mutation, room));
            }
            let results = try_join_all(reads).await?;
            for (mutation, images) in chunk.iter_mut().zip(results) {
                if let Some(images) = images {
                    let id = self.writer.new_change_id();
                    let bytes = stamp_with_images(metadata, mutation, id, images, room);
                    room = room.saturating_sub(bytes);
                    held.resize(held.bytes() + bytes)?;
                }
            }
        }
        Ok(held)
    }

    /// Returns the images of one mutation, or `None` if it gets none.
    async fn read(
        &self,
        request: &Request<'_>,
        write: &WriteRequest,
        mutation: &Mutation,
        room: usize,
    ) -> Result<Option<Images>, RequestError> {
        let Some(table) = write.metadata.table_by_id(mutation.table) else {
            return Ok(None);
        };
        // The write path refuses a serial level.
        if !table.options.cdc_images.is_enabled()
            || mutation.encoded_len() > room
            || write.level.is_serial()
        {
            return Ok(None);
        }
        let level = match (table.options.consistency.min_read_level, write.level) {
            (None, ConsistencyLevel::Any) => ConsistencyLevel::One,
            (Some(level), _) | (None, level) => level,
        };
        let read_request = ReadRequest {
            metadata: write.metadata.clone(),
            table: Arc::clone(table),
            level,
            started: write.started,
            deadline: write.deadline,
            service_level: write.service_level,
            wants_receipt: false,
            origin: request.origin(),
            nearest: None,
            recorder: write.recorder.clone(),
            freshness: Freshness::of_session(&request.session),
        };
        let mut read = ImageRead::new(mutation, self.context.clock.now_in_seconds());
        while let Some(command) = read.next_command() {
            match self.reader.read(&read_request, command).await {
                Ok((reply, _)) => read.add(reply)?,
                // A write that can meet its own level must not depend on more replicas, and a row that cannot be read
                // must remain deletable.
                Err(RequestError::Unavailable { .. } | RequestError::ReadFailure { .. }) => {
                    write.recorder.forget_failure();
                    return Ok(None);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Some(read.finish()))
    }
}
