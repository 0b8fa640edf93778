//! Bounds the calls that queue for the data connections to one peer (**ND2**).
//!
//! The connections share one limit in bytes, and each may use a fixed part of it. Dividing the limit among them would
//! give a machine with many workers shorter queues than one with few.

use crate::config::PeersConfig;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The number of connections that can fill a peer's limit. One that stalls leaves room for the others.
const SHARES: usize = 4;

/// The limits and the size of one connection's queue.
#[derive(Debug)]
pub(super) struct QueueLimit {
    count_max: usize,
    peer_bytes_max: usize,
    bytes: usize,
    /// The queued bytes of all connections to the peer.
    peer_bytes: Arc<AtomicUsize>,
}

impl QueueLimit {
    pub(super) const fn new(config: &PeersConfig, peer_bytes: Arc<AtomicUsize>) -> Self {
        Self {
            count_max: config.queue_count_max,
            peer_bytes_max: config.queue_bytes_max,
            bytes: 0,
            peer_bytes,
        }
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether a call with `bytes` of payload may join the `count` calls in the queue.
    #[inline]
    pub(super) fn admits(&self, count: usize, bytes: usize) -> bool {
        // An empty queue accepts any call, because one may exceed the limit by itself. Claims and probes have no payload.
        let is_exempt = self.bytes == 0 || bytes == 0;
        count < self.count_max
            && (is_exempt
                || self.bytes + bytes <= self.peer_bytes_max / SHARES
                    && self.peer_bytes.load(Ordering::Relaxed) + bytes <= self.peer_bytes_max)
    }

    #[inline]
    pub(super) fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.peer_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    #[inline]
    pub(super) fn remove(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.peer_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    pub(super) fn clear(&mut self) {
        self.remove(self.bytes);
    }
}
