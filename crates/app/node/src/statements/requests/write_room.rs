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
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, Monotonic, RequestError};
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Semaphore;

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
    loans: Mutex<Loans>,
}

/// The slots that are added for writes on their way to another datacenter, which fill no queue. They are as many as
/// such writes have returned during the last round trip.
#[derive(Default)]
struct Loans {
    /// The shortest time that such a write has taken since the room was last empty.
    round_trip: Option<Duration>,
    /// The end of each loan, and its slots.
    running: VecDeque<(Monotonic, usize)>,
    /// The slots of ended loans that are still in use.
    due: usize,
}

impl Loans {
    /// Lends the slots of a write that has succeeded after `took`. The caller adds them to the room.
    fn lend(&mut self, now: Monotonic, slots: usize, took: Duration) {
        let round_trip = self.round_trip.map_or(took, |before| before.min(took));
        self.round_trip = Some(round_trip);
        self.running.push_back((now.after(round_trip), slots));
    }

    /// Repays ended loans from `free` slots, and returns those that remain.
    fn repay(&mut self, now: Monotonic, free: usize) -> usize {
        while let Some(&(end, slots)) = self.running.front()
            && end <= now
        {
            self.running.pop_front();
            self.due += slots;
        }
        let paid = self.due.min(free);
        self.due -= paid;
        free - paid
    }
}

/// The slots of one write. They are returned when this value is dropped.
pub(super) struct Taken<'a, W: World> {
    room: &'a WriteRoom<W>,
    slots: u32,
    began: Monotonic,
    is_distant: bool,
    has_succeeded: bool,
}

impl<W: World> Taken<'_, W> {
    /// Returns the slots of a write that has succeeded.
    pub(super) fn succeed(mut self) {
        self.has_succeeded = true;
    }
}

impl<W: World> Drop for Taken<'_, W> {
    fn drop(&mut self) {
        let (now, slots) = (self.room.context.now(), self.slots as usize);
        let mut loans = lock(&self.room.loans);
        let free = if self.is_distant && self.has_succeeded {
            loans.lend(now, slots, now.since(self.began));
            2 * slots
        } else {
            slots
        };
        let free = loans.repay(now, free);
        drop(loans);
        self.room.slots.add_permits(free);
    }
}

/// Returns whether a write may have to wait for another datacenter.
fn is_distant(request: &Request<'_>) -> bool {
    let mut datacenters = request.metadata.present_nodes().map(|one| &one.datacenter);
    let first = datacenters.next();
    !request.level.is_datacenter_local()
        && !matches!(request.level, ConsistencyLevel::Any | ConsistencyLevel::One)
        && datacenters.any(|other| Some(other) != first)
}

impl<W: World> WriteRoom<W> {
    pub(super) fn new(context: &Arc<NodeContext<W>>) -> Self {
        Self {
            context: context.clone(),
            slots: Semaphore::new(CLIENT_SLOTS),
            loans: Mutex::default(),
        }
    }

    /// Returns the number of slots that a write of these lists of mutations must [take](Self::take), if any.
    #[inline]
    pub(super) fn needed_for(&self, request: &Request<'_>, parts: &[&[Mutation]]) -> Option<u32> {
        let (mut count, mut bytes) = (0_usize, 0_usize);
        for one in parts.iter().copied().flatten() {
            count += 1;
            // The queue holds each mutation both encoded and decoded.
            bytes += 2 * one.encoded_len() + ENTRY_BYTES * one.entries.len();
        }
        let slot_bytes = (self.context.config.log_queue_bytes / QUEUE_SLOTS).max(1);
        // The limits on the number of requests suffice for small writes.
        if count <= 1 && bytes <= slot_bytes {
            return None;
        }
        let replicas = request.metadata.nodes.len().clamp(1, REPLICAS);
        let slots = bytes.div_ceil(slot_bytes).max(count) * replicas;
        let in_flight = self.context.requests.in_flight.load(Relaxed);
        (slots.saturating_mul(in_flight) > UNCOUNTED_SLOTS).then(|| slots.min(CLIENT_SLOTS) as u32)
    }

    /// Waits for slots, in the order of arrival. Fails if too little of the request's time remains.
    pub(super) async fn take(
        &self,
        request: &Request<'_>,
        parts: &[&[Mutation]],
        slots: u32,
    ) -> Result<Taken<'_, W>, RequestError> {
        self.withdraw_loans();
        if let Ok(permit) = self.slots.try_acquire_many(slots) {
            permit.forget();
            return Ok(self.taken(request, slots));
        }
        let context = &self.context;
        let deadline = request.deadline(context.live.duration(Setting::WriteTimeout));
        let last_start = request
            .started
            .after(start_within(deadline.remaining(request.started)));
        let acquired = pin!(self.slots.acquire_many(slots));
        let too_late = pin!(context.world.sleep(last_start.since(context.now())));
        let Either::Left((Ok(permit), _)) = select(acquired, too_late).await else {
            return Err(Backlogged.into());
        };
        permit.forget();
        let taken = self.taken(request, slots);
        // No barrier has seen this write while it waited, so a table may have stopped accepting plain writes (TD3).
        let metadata = context.current_metadata();
        let mut mutations = parts.iter().copied().flatten();
        if mutations.any(|one| check_mode(&metadata, one).is_err()) {
            return Err(Backlogged.into());
        }
        Ok(taken)
    }

    fn taken(&self, request: &Request<'_>, slots: u32) -> Taken<'_, W> {
        Taken {
            room: self,
            slots,
            began: self.context.now(),
            is_distant: is_distant(request),
            has_succeeded: false,
        }
    }

    /// Removes the free slots whose loans have ended.
    fn withdraw_loans(&self) {
        let mut loans = lock(&self.loans);
        loans.repay(self.context.now(), 0);
        let withdrawn = self.slots.forget_permits(loans.due);
        loans.due -= withdrawn;
        if loans.running.is_empty() && self.slots.available_permits() >= CLIENT_SLOTS {
            loans.round_trip = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Keeps a room of 100 slots full of writes of one slot, for a replica that applies ten of them per millisecond.
    /// Returns the writes of the last of five seconds, and the longest queue.
    fn simulate(round_trip_ms: u64) -> (usize, usize) {
        let (mut loans, mut free) = (Loans::default(), 100);
        let mut queue: VecDeque<u64> = VecDeque::new();
        let mut replies: VecDeque<(u64, u64)> = VecDeque::new();
        let (mut served, mut longest) = (0, 0);
        for ms in 0..5_000 {
            let now = Monotonic(ms * 1_000);
            while let Some(&(due, sent)) = replies.front()
                && due <= ms
            {
                replies.pop_front();
                loans.lend(now, 1, Duration::from_millis(ms - sent));
                free += 2;
                served += usize::from(ms >= 4_000);
            }
            queue.extend(std::iter::repeat_n(ms, loans.repay(now, free)));
            free = 0;
            longest = queue.len().max(longest);
            let applied = queue.drain(..queue.len().min(10));
            replies.extend(applied.map(|sent| (ms + round_trip_ms, sent)));
        }
        (served, longest)
    }

    #[test]
    fn distance_neither_limits_the_throughput_nor_lengthens_the_queue() {
        for round_trip_ms in [1, 50, 200] {
            let (served, longest) = simulate(round_trip_ms);
            assert_eq!(served, 10_000, "{round_trip_ms}");
            // The queue includes the ten writes that are being applied.
            assert!(longest <= 110, "{round_trip_ms}: {longest}");
        }
    }
}
