//! The latency model of a simulated disk. Latencies are drawn from the node's random stream.

use crate::rng::Rng;
use std::time::Duration;

/// The maximum latency of an operation.
const LATENCY_MAX: Duration = Duration::from_secs(3);

/// The latency and fault state of one node's disk.
#[derive(Debug, Clone, Copy)]
pub struct DiskProfile {
    /// The mean latency of a sync, in microseconds.
    pub sync_micros: f64,
    /// The mean latency of a read, in microseconds.
    pub read_micros: f64,
    /// The probability that an operation has a latency spike.
    pub hiccup_chance: f64,
    /// The maximum length of a spike, in microseconds.
    pub hiccup_micros_max: u64,
    /// A factor that is applied to every latency.
    pub slowness: f64,
    /// Whether the disk is full and rejects writes and hints.
    pub is_full: bool,
    /// Whether only the reserve is free: the engine reports that it is full, but blobs can still be written.
    pub is_at_reserve: bool,
    /// Whether syncs never complete.
    pub is_stalled: bool,
    /// The time between reading rows and returning them.
    pub reply_delay: Duration,
}

impl DiskProfile {
    /// A healthy disk without latency spikes.
    pub const HEALTHY: Self = Self {
        sync_micros: 500.0,
        read_micros: 80.0,
        hiccup_chance: 0.0,
        hiccup_micros_max: 0,
        slowness: 1.0,
        is_full: false,
        is_at_reserve: false,
        is_stalled: false,
        reply_delay: Duration::ZERO,
    };

    pub(crate) fn sync_latency(self, rng: &mut Rng) -> Duration {
        self.latency(self.sync_micros, rng)
    }

    pub(crate) fn read_latency(self, rng: &mut Rng) -> Duration {
        self.latency(self.read_micros, rng)
    }

    fn latency(self, mean_micros: f64, rng: &mut Rng) -> Duration {
        let mut micros = 20.0 + rng.exponential(mean_micros);
        if rng.chance(self.hiccup_chance) {
            micros += rng.below(self.hiccup_micros_max) as f64;
        }
        Duration::from_micros((micros * self.slowness) as u64).min(LATENCY_MAX)
    }
}
