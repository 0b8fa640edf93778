//! The limits on the memory and the queues that all feeds of a node use for publishing.

use crate::replica::queue_shares::QueueShare;
use tokio::sync::Semaphore;

/// The limits of one node. The pages that its sequencer holds have a [`quorate_feed::PageBudget`].
pub(super) struct PublishLimits {
    /// The reads of outboxes. The size of a page's first change is known only afterwards.
    pub(super) outbox_reads: Semaphore,
    /// The large changes that are being sent to other nodes' sequencers.
    pub(super) fetches: QueueShare,
    /// The large batches that are being appended. Each takes up to three times its size.
    pub(super) batches: QueueShare,
    /// The parts of bodies that are being written. They must fit into one connection's queue for a peer, which has 8 MiB on
    /// a node with 512 MiB.
    pub(super) parts: QueueShare,
}

impl Default for PublishLimits {
    fn default() -> Self {
        Self {
            outbox_reads: Semaphore::new(2),
            fetches: QueueShare::new(512, 32 << 20),
            batches: QueueShare::new(256, 16 << 20),
            parts: QueueShare::new(1_280, 5 << 20),
        }
    }
}
