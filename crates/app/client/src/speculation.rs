//! The policy for speculative execution.

use std::time::Duration;

/// Decides when a request that has no response yet also goes to the next node. The first response counts.
///
/// This applies to reads, and to prepared idempotent writes that have a client timestamp and are smaller than 1 MiB.
/// A request runs on at most three nodes at once, all in one datacenter. A request with an idempotency key is retried
/// on the next node, but only if its node does not answer the probe. A counter update is not moved while a node is
/// down or a second one is silent.
///
/// By default, all requests avoid a silent node until it answers, and any request goes to the next node if one does not
/// accept a connection within 200 ms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Speculation {
    delay: Duration,
    pub(crate) needs_silence: bool,
}

impl Speculation {
    /// Speculates if the node sends nothing, although the driver probes it after half of `delay`. Thus a slow
    /// statement on a healthy node runs only once. Choose a delay of at least twice the network's round-trip time.
    pub const fn when_silent(delay: Duration) -> Self {
        Self {
            delay,
            needs_silence: true,
        }
    }

    /// Speculates whenever a response takes longer than `delay`. This cuts tail latency, but adds load.
    pub const fn after(delay: Duration) -> Self {
        Self {
            delay,
            needs_silence: false,
        }
    }

    /// Waits for one node until it answers or the connection fails.
    pub const fn off() -> Self {
        Self::when_silent(Duration::MAX)
    }

    pub(crate) fn delay(self) -> Duration {
        self.delay.max(Duration::from_millis(1))
    }
}

impl Default for Speculation {
    fn default() -> Self {
        Self::when_silent(Duration::from_millis(200))
    }
}
