//! The delay and loss model of the simulated network.

use crate::rng::Rng;
use std::fmt;
use std::time::Duration;

/// The delay, loss and duplication parameters of all links.
#[derive(Clone, Copy, PartialEq)]
pub struct NetworkProfile {
    /// The mean delay in microseconds. Each message draws its own delay, so messages are reordered.
    pub delay_micros: f64,
    /// The probability that a message has a latency spike.
    pub spike_chance: f64,
    /// The maximum length of a spike, in microseconds.
    pub spike_micros_max: u64,
    /// The probability that a message is lost.
    pub loss_chance: f64,
    /// The probability that a gossip message is duplicated.
    pub duplicate_chance: f64,
}

impl NetworkProfile {
    /// A healthy network.
    pub const HEALTHY: Self = Self {
        delay_micros: 300.0,
        spike_chance: 0.0,
        spike_micros_max: 0,
        loss_chance: 0.0,
        duplicate_chance: 0.0,
    };

    /// Returns random parameters for an unreliable network.
    pub fn unreliable(rng: &mut Rng) -> Self {
        let sometimes = |rng: &mut Rng, low, high| {
            if rng.chance(0.4) {
                0.0
            } else {
                rng.log_uniform(low, high)
            }
        };
        Self {
            delay_micros: rng.log_uniform(200.0, 30_000.0),
            spike_chance: sometimes(rng, 0.001, 0.1),
            spike_micros_max: rng.log_uniform(20_000.0, 3_000_000.0) as u64,
            loss_chance: sometimes(rng, 0.0005, 0.15),
            duplicate_chance: sometimes(rng, 0.01, 0.5),
        }
    }

    pub(crate) fn delay(self, rng: &mut Rng) -> Duration {
        let mut micros = 50.0 + rng.exponential(self.delay_micros);
        if rng.chance(self.spike_chance) {
            micros += rng.below(self.spike_micros_max) as f64;
        }
        Duration::from_micros(micros as u64)
    }
}

/// The trace hash covers this text, so it uses the name of the fault, [`crate::plan::FaultKind::Weather`].
impl fmt::Debug for NetworkProfile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Weather")
            .field("delay_micros", &self.delay_micros)
            .field("spike_chance", &self.spike_chance)
            .field("spike_micros_max", &self.spike_micros_max)
            .field("loss_chance", &self.loss_chance)
            .field("duplicate_chance", &self.duplicate_chance)
            .finish()
    }
}
