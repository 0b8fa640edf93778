//! Limits the part of the commit log's queue that background writes hold, so that it has room for those of clients.
//!
//! The replica enforces the limits, so they hold for any number of senders and for every release. Together, the shares
//! have 10,240 of the queue's 16,384 entries, and about half of the bytes of the smallest queue.

use crate::World;
use crate::context::peer_calls::{BUSY, FailureKind, PeerFailure};
use futures_util::future::{Either, select};
use quorate_types::FailureReason;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The pause before a write that got no place is repeated.
pub(crate) const BUSY_PAUSE: Duration = Duration::from_millis(100);

/// Returns whether a write found no room in a queue, so that its sender may repeat it after a pause. A large write needs
/// an almost empty queue, and the smaller ones that are sent with it would take that room at every attempt.
pub(crate) fn is_busy(failure: &PeerFailure) -> bool {
    failure.is_queue_full || failure.kind == FailureKind::Busy
}

/// The writes that may wait for one share.
const WAITING_MAX: u32 = 16_384;
const WAITING_BYTES_MAX: usize = 16 << 20;

/// The shares of one replica.
pub(crate) struct QueueShares {
    /// Old hints and replayed batches. They get half of the bytes that a table may queue while its compactions are behind.
    pub(crate) old_writes: QueueShare,
    /// Late writes that a client may still be waiting for, such as LWT commits. They do not wait behind old hints.
    pub(crate) recent_writes: QueueShare,
    /// Streamed and repaired rows.
    pub(crate) copies: QueueShare,
}

impl Default for QueueShares {
    fn default() -> Self {
        Self {
            old_writes: QueueShare::new(4_096, 512 << 10),
            recent_writes: QueueShare::new(2_048, 4 << 20),
            copies: QueueShare::new(4_096, 4 << 20),
        }
    }
}

/// A limit on both the number and the size of writes. A write that exceeds it takes all slots.
struct Slots {
    free: Arc<Semaphore>,
    count: u32,
    slot_bytes: usize,
}

impl Slots {
    fn new(count: u32, bytes: usize) -> Self {
        Self {
            free: Arc::new(Semaphore::new(count as usize)),
            count,
            slot_bytes: bytes / count as usize,
        }
    }

    fn needed_for(&self, bytes: usize) -> u32 {
        bytes
            .div_ceil(self.slot_bytes)
            .clamp(1, self.count as usize) as u32
    }

    fn try_take(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.free
            .clone()
            .try_acquire_many_owned(self.needed_for(bytes))
            .ok()
    }
}

/// One kind of write's part of the queue. Writes enter in the order of their arrival.
pub(crate) struct QueueShare {
    queued: Slots,
    waiting: Slots,
}

impl QueueShare {
    pub(crate) fn new(count: u32, bytes: usize) -> Self {
        Self {
            queued: Slots::new(count, bytes),
            waiting: Slots::new(WAITING_MAX, WAITING_BYTES_MAX),
        }
    }

    /// Waits for a place, which the caller holds until the write is applied. The caller bounds the number that wait.
    pub(crate) async fn enter(&self, bytes: usize) -> OwnedSemaphorePermit {
        let place = self
            .queued
            .free
            .clone()
            .acquire_many_owned(self.queued.needed_for(bytes));
        place.await.expect("the semaphore is never closed")
    }

    /// Like [`Self::enter`], but fails with [`BUSY`] after `timeout`, or if too many writes are waiting.
    pub(crate) async fn enter_within(
        &self,
        world: &impl World,
        bytes: usize,
        timeout: Duration,
    ) -> Result<OwnedSemaphorePermit, PeerFailure> {
        if let Some(place) = self.queued.try_take(bytes) {
            return Ok(place);
        }
        let busy = || PeerFailure {
            kind: FailureKind::Busy,
            ..PeerFailure::new(FailureReason::Unknown, BUSY)
        };
        let _waiting = self.waiting.try_take(bytes).ok_or_else(busy)?;
        match select(pin!(self.enter(bytes)), pin!(world.sleep(timeout))).await {
            Either::Left((place, _)) => Ok(place),
            Either::Right(_) => Err(busy()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{CallFault, host, with_nodes};
    use futures_util::future::join;
    use quorate_data::Mutation;
    use quorate_engine::{EngineError, LOG_QUEUE_FULL};
    use quorate_types::Deadline;

    #[test]
    fn repair_outlasts_a_full_queue_for_its_replica() {
        with_nodes(2, async |cluster| {
            let table = cluster.create_table(2, 60);
            let sender = cluster.node(1);
            cluster.set_call_faults(|_, _, _| Some(CallFault::QueueFull));
            let mutation = Mutation::new(table.id, sender.context().epoch(), vec![0; 4].into());
            let read_at = sender.context().clock.expiry_time();
            let deadline = Deadline(sender.now().after(10 * BUSY_PAUSE));
            let sent = sender
                .replica()
                .send_repair(host(2), mutation, read_at, deadline);
            let emptied = async {
                cluster.sleep(3 * BUSY_PAUSE).await;
                cluster.set_call_faults(|_, _, _| None);
            };
            assert_eq!(join(sent, emptied).await.0, Ok(()));
        });
    }

    #[test]
    fn only_the_full_queue_of_an_overloaded_engine_counts_as_busy() {
        // The text of a local error decides nothing.
        let errors = [
            EngineError::LogQueueFull,
            EngineError::Overloaded(LOG_QUEUE_FULL),
        ];
        let failures = errors.map(PeerFailure::from);
        assert_eq!(failures.each_ref().map(is_busy), [true, false]);
    }

    #[test]
    fn repair_outlasts_a_busy_replica() {
        with_nodes(2, async |cluster| {
            let table = cluster.create_table(2, 60);
            let sender = cluster.node(1);
            for number in [1, 2] {
                let target = cluster.node(number);
                let share = &target.replica().queue_shares.copies;
                let everything = [&share.queued, &share.waiting]
                    .map(|slots| slots.try_take(usize::MAX).unwrap());
                let mutation = Mutation::new(table.id, sender.context().epoch(), vec![0; 4].into());
                let read_at = sender.context().clock.expiry_time();
                let deadline = Deadline(sender.now().after(10 * BUSY_PAUSE));
                let sent = sender
                    .replica()
                    .send_repair(host(number), mutation, read_at, deadline);
                let released = async {
                    cluster.sleep(3 * BUSY_PAUSE).await;
                    drop(everything);
                };
                assert_eq!(join(sent, released).await.0, Ok(()));
            }
        });
    }
}
