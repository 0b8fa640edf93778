//! Makes large writes wait on their coordinator, so that they fit into the queues of the replicas' commit logs.
//!
//! A replica that has no room refuses a write that others may have applied, so the client cannot be told that it had no
//! effect. A write that waits here has been sent nowhere.

use super::Request;
use crate::World;
use crate::context::NodeContext;
use futures_util::future::{Either, select};
use quorate_cluster::Setting;
use quorate_coordinator::check_mode;
use quorate_data::Mutation;
use quorate_request::{Backlogged, start_within};
use quorate_types::RequestError;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The number of entries of a commit log's queue. A slot is one entry, or the same fraction of the queue's bytes.
const QUEUE_SLOTS: usize = 16_384;
/// The slots for clients. The others are left to background writes.
const CLIENT_SLOTS: usize = QUEUE_SLOTS / 4 * 3;
/// A write takes no slots if all requests in progress would fit into this many, were they as large as it is.
const UNCOUNTED_SLOTS: usize = QUEUE_SLOTS / 4;
/// The usual number of replicas. With equal coordinators, a replica receives this many times what it sends.
const REPLICAS: usize = 3;
/// The memory of a decoded row or tombstone in the queue.
const ENTRY_BYTES: usize = 64;

/// The room for the writes that this node coordinates.
pub(super) struct WriteRoom<W: World> {
    context: Arc<NodeContext<W>>,
    slots: Semaphore,
}

impl<W: World> WriteRoom<W> {
    pub(super) fn new(context: &Arc<NodeContext<W>>) -> Self {
        Self {
            context: context.clone(),
            slots: Semaphore::new(CLIENT_SLOTS),
        }
    }

    /// Returns the number of slots that a write must [take](Self::take), if any.
    #[inline]
    pub(super) fn needed_for(&self, request: &Request<'_>, mutations: &[Mutation]) -> Option<u32> {
        // The queue holds each mutation both encoded and decoded.
        let queued_bytes = |one: &Mutation| 2 * one.encoded_len() + ENTRY_BYTES * one.entries.len();
        let bytes: usize = mutations.iter().map(queued_bytes).sum();
        let slot_bytes = (self.context.config.log_queue_bytes / QUEUE_SLOTS).max(1);
        // The limits on the number of requests suffice for small writes.
        if mutations.len() <= 1 && bytes <= slot_bytes {
            return None;
        }
        let replicas = request.metadata.nodes.len().clamp(1, REPLICAS);
        let slots = bytes.div_ceil(slot_bytes).max(mutations.len()) * replicas;
        let in_flight = self.context.requests.in_flight.load(Relaxed);
        (slots.saturating_mul(in_flight) > UNCOUNTED_SLOTS).then(|| slots.min(CLIENT_SLOTS) as u32)
    }

    /// Waits for slots, in the order of arrival. Fails if too little of the request's time remains.
    pub(super) async fn take(
        &self,
        request: &Request<'_>,
        mutations: &[Mutation],
        slots: u32,
    ) -> Result<SemaphorePermit<'_>, RequestError> {
        if let Ok(taken) = self.slots.try_acquire_many(slots) {
            return Ok(taken);
        }
        let context = &self.context;
        let deadline = request.deadline(context.live.duration(Setting::WriteTimeout));
        let last_start = request
            .started
            .after(start_within(deadline.remaining(request.started)));
        let acquired = pin!(self.slots.acquire_many(slots));
        let too_late = pin!(context.world.sleep(last_start.since(context.now())));
        let Either::Left((Ok(taken), _)) = select(acquired, too_late).await else {
            return Err(Backlogged.into());
        };
        // No barrier has seen this write while it waited, so a table may have stopped accepting plain writes (TD3).
        let metadata = context.current_metadata();
        if mutations
            .iter()
            .any(|one| check_mode(&metadata, one).is_err())
        {
            return Err(Backlogged.into());
        }
        Ok(taken)
    }
}
