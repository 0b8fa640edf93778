//! Admits items to the writer's queue without a lock, so that submitting threads do not wait for each other.
//!
//! Items pass through a channel, which the holder of the queue's lock empties.

use super::WriterConfig;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{AcqRel, Acquire};
use std::sync::mpsc::{Receiver, Sender, channel};

/// The units of [`Intake::admitted`]. Its low bits count bytes.
const ITEM: u64 = 1 << 40;
const CLOSED: u64 = 1 << 63;

/// The entrance of the queue.
pub(super) struct Intake<I> {
    /// The items that have been admitted, and have not left the queue yet.
    admitted: AtomicU64,
    sender: Sender<(I, usize)>,
}

impl<I> Intake<I> {
    pub(super) fn new() -> (Self, Receiver<(I, usize)>) {
        let (sender, receiver) = channel();
        (
            Self {
                admitted: AtomicU64::new(0),
                sender,
            },
            receiver,
        )
    }

    /// Sends an item of this size. Returns it if the queue is full or closed.
    pub(super) fn admit(&self, item: I, bytes: usize, limits: &WriterConfig) -> Result<(), I> {
        let add = |admitted: u64| {
            let (count, total) = (count_of(admitted), (admitted % ITEM) as usize + bytes);
            let fits =
                count == 0 || count < limits.queue_items_max && total <= limits.queue_bytes_max;
            (fits && admitted < CLOSED).then(|| admitted + ITEM + bytes as u64)
        };
        if self.admitted.try_update(AcqRel, Acquire, add).is_err() {
            return Err(item);
        }
        self.sender.send((item, bytes)).map_err(|unsent| unsent.0.0)
    }

    /// Frees the capacity of items that have left the queue.
    pub(super) fn release(&self, count: usize, bytes: usize) {
        self.admitted
            .fetch_sub(count as u64 * ITEM + bytes as u64, AcqRel);
    }

    /// Rejects all further items. Returns the number of admitted ones, some of which may not have been sent yet.
    pub(super) fn close(&self) -> usize {
        count_of(self.admitted.fetch_or(CLOSED, AcqRel))
    }
}

const fn count_of(admitted: u64) -> usize {
    (admitted % CLOSED / ITEM) as usize
}
