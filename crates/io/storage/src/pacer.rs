//! Limits background work to half of the time of its thread, and so to half of what the disk delivers to it.

use crate::health::Health;
use quorate_engine::{DiskAdmission, EngineError};
use std::thread;
use std::time::{Duration, Instant};

/// The length of one sleep. A shutdown waits for at most this long.
const SLEEP: Duration = Duration::from_millis(20);

/// Pauses for as long as its owner has worked.
pub(crate) struct Pacer<'a> {
    health: &'a Health,
    resumed_at: Instant,
    owed: Duration,
}

impl<'a> Pacer<'a> {
    pub(crate) fn new(health: &'a Health) -> Self {
        Self {
            health,
            resumed_at: Instant::now(),
            owed: Duration::ZERO,
        }
    }

    /// Pauses unless the disk is nearly full. Fails if the engine stops.
    pub(crate) fn pause(&mut self) -> Result<(), EngineError> {
        self.owed += self.resumed_at.elapsed();
        while let Some(rest) = self.owed.checked_sub(SLEEP) {
            self.health.check_running()?;
            if self.health.disk_admission() == DiskAdmission::Everything {
                thread::sleep(SLEEP);
            }
            self.owed = rest;
        }
        self.resumed_at = Instant::now();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_lasts_as_long_as_the_work_unless_the_engine_stops() {
        let health = Health::default();
        let mut pacer = Pacer::new(&health);
        let started_at = Instant::now();
        pacer.resumed_at -= 2 * SLEEP;
        pacer.pause().unwrap();
        assert!(started_at.elapsed() >= 2 * SLEEP);
        pacer.owed = Duration::from_hours(1);
        health.mark_stopped();
        assert_eq!(pacer.pause(), Err(EngineError::Closed));
    }
}
