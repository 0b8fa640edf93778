//! Divides the duration of a request among its steps.

use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The step in which a request waits for a transaction's lock.
pub const LOCK_WAIT: &str = "lock wait";
/// The step in which an LWT waits behind others on its leader, and then collects promises.
pub const LWT_QUEUE: &str = "LWT queue and prepare";
/// The step in which a request waits for its service level's share of the coordinator.
pub const SERVICE_LEVEL_QUEUE: &str = "service level queue";

/// Returns whether a step lasts until replicas reply, so that a slow replica can be its cause.
pub fn involves_replicas(step: &str) -> bool {
    !matches!(
        step,
        "plan" | "functions" | "execute" | "finish" | LOCK_WAIT | SERVICE_LEVEL_QUEUE
    )
}

/// The time that a request spent in one step.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct StepTime {
    /// The step, such as `plan`, `read` or `batch log`.
    pub name: String,
    /// Its duration.
    pub micros: u64,
}

/// The steps of a request. A repeated step is summed, and time in which several steps overlap counts once.
#[derive(Debug, Clone, Default)]
pub struct Timeline {
    steps: Vec<(&'static str, u64)>,
    end_micros: u64,
}

impl Timeline {
    /// Attributes the time since the end of the previous step to this one. `elapsed` counts from the request's start.
    pub fn end_step(&mut self, name: &'static str, elapsed: Duration) {
        let micros = (elapsed.as_micros() as u64).saturating_sub(self.end_micros);
        if micros == 0 {
            return;
        }
        self.end_micros += micros;
        match self.steps.iter_mut().find(|(step, _)| *step == name) {
            Some((_, sum)) => *sum += micros,
            None => self.steps.push((name, micros)),
        }
    }

    /// Returns the end of the last step.
    pub const fn end(&self) -> Duration {
        Duration::from_micros(self.end_micros)
    }

    /// Returns the steps in the order in which they first ended.
    pub fn steps(&self) -> Vec<StepTime> {
        let step = |(name, micros): &(&str, u64)| StepTime {
            name: (*name).to_owned(),
            micros: *micros,
        };
        self.steps.iter().map(step).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_and_overlapping_steps_add_up_to_the_duration() {
        let mut timeline = Timeline::default();
        for (name, micros) in [
            ("plan", 2),
            ("read", 50),
            ("plan", 3),
            ("repair", 60),
            ("read", 90),
        ] {
            timeline.end_step(name, Duration::from_micros(micros));
        }
        assert_eq!(timeline.steps, [("plan", 2), ("read", 78), ("repair", 10)]);
    }
}
