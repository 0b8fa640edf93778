//! Decides when a node publishes a stream that it does not lead. Nodes can disagree about who is up, so a stream may have
//! no sequencer, or one that does not ask this node.

use quorate_types::Monotonic;
use std::time::Duration;

/// The time without progress after which a node takes over, and for which it then continues.
const PATIENCE: Duration = Duration::from_secs(5);

/// Watches one local outbox while it has changes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Takeover {
    oldest_micros: u64,
    horizon: u64,
    unchanged_since: Option<Monotonic>,
    active_until: Monotonic,
}

impl Takeover {
    /// Takes the time of the outbox's oldest change and the stream's horizon. Returns whether this node must publish.
    pub fn is_due(&mut self, oldest_micros: u64, horizon: u64, now: Monotonic) -> bool {
        // A sequencer that has passed the oldest change is not working towards it.
        let horizon = horizon.min(oldest_micros);
        if oldest_micros > self.oldest_micros || horizon != self.horizon {
            self.unchanged_since = None;
        }
        self.oldest_micros = oldest_micros;
        self.horizon = horizon;
        if now.since(*self.unchanged_since.get_or_insert(now)) >= PATIENCE {
            self.active_until = now.after(PATIENCE);
        }
        now < self.active_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds at which a node publishes, given the oldest change and the horizon at each second.
    fn due_seconds(state_at: impl Fn(u64) -> (u64, u64)) -> Vec<u64> {
        let mut takeover = Takeover::default();
        (0..20)
            .filter(|second| {
                let (oldest, horizon) = state_at(*second);
                takeover.is_due(
                    oldest,
                    horizon,
                    Monotonic::default().after(Duration::from_secs(*second)),
                )
            })
            .collect()
    }

    #[test]
    fn node_takes_over_only_while_nobody_else_makes_progress() {
        assert!(due_seconds(|second| (second, 1)).is_empty());
        assert!(due_seconds(|second| (100, second)).is_empty());
        assert_eq!(due_seconds(|second| (1, 1 + second)).first(), Some(&5));
        assert_eq!(
            due_seconds(|second| (second.max(6), 1)),
            [5, 6, 7, 8, 9, 10]
        );
    }
}
