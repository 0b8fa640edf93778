//! The limits on the memory and the queues that all feeds of a node use for appending to their logs.

use crate::replica::queue_shares::QueueShare;

/// The limits of one node. The pages that its sequencer holds have a [`quorate_feed::PageBudget`].
pub(super) struct PublishLimits {
    /// The large batches that are being appended. Each takes up to three times its size.
    pub(super) batches: QueueShare,
    /// The parts of bodies that are being written. They must fit into one connection's queue for a peer, which has 8 MiB on
    /// a node with 512 MiB.
    pub(super) parts: QueueShare,
}

impl Default for PublishLimits {
    fn default() -> Self {
        Self {
            batches: QueueShare::new(256, 16 << 20),
            parts: QueueShare::new(1_280, 5 << 20),
        }
    }
}
