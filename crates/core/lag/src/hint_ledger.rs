//! Counts the hints that should exist for a replica. Storage skips corrupt hints, and operators can delete hint files,
//! so an empty hint store does not prove delivery.

use quorate_types::Monotonic;
use std::time::Duration;

/// The first pause between the deliveries that barriers request. It doubles while hints remain.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The account of the hints for one replica.
#[derive(Debug, Default)]
pub struct HintLedger {
    expected: u64,
    /// The number of changes in progress, during which the count in storage is uncertain.
    changes: u32,
    /// The last delivery that a barrier requested, and the pause after it.
    hurried: Option<(Monotonic, Duration)>,
}

impl HintLedger {
    /// Creates an account with this number of hints.
    pub const fn new(expected: u64) -> Self {
        Self {
            expected,
            changes: 0,
            hurried: None,
        }
    }

    /// Begins a change that adds up to `added` hints.
    pub const fn begin_change(&mut self, added: u64) {
        self.changes += 1;
        self.expected += added;
    }

    /// Ends a change that has certainly deleted `deleted` hints.
    pub const fn end_change(&mut self, deleted: u64) {
        self.changes = self.changes.saturating_sub(1);
        self.expected = self.expected.saturating_sub(deleted);
    }

    /// Compares the account with the number of stored hints. Returns whether some have disappeared since the last
    /// comparison, or `None` during a change.
    pub fn audit(&mut self, stored: u64) -> Option<bool> {
        if stored == 0 {
            self.hurried = None;
        }
        (self.changes == 0).then(|| stored < std::mem::replace(&mut self.expected, stored))
    }

    /// Returns whether a barrier may start a delivery now. The backoff limits the cost of hints that are rejected.
    pub fn may_hurry(&mut self, now: Monotonic) -> bool {
        let pause = match self.hurried {
            Some((last, pause)) if now.since(last) < pause => return false,
            Some((_, pause)) => PAUSE_MAX.min(pause * 2),
            None => FIRST_PAUSE,
        };
        self.hurried = Some((now, pause));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unaccounted_deletions_are_losses() {
        let mut ledger = HintLedger::new(5);
        ledger.begin_change(1);
        assert_eq!(ledger.audit(0), None);
        ledger.end_change(3);
        assert_eq!(
            [3, 2, 2].map(|stored| ledger.audit(stored)),
            [false, true, false].map(Some)
        );
    }

    #[test]
    fn hurried_deliveries_back_off_until_no_hint_remains() {
        let mut ledger = HintLedger::new(1);
        let allowed: Vec<u64> = (0..1_000)
            .filter(|millis| ledger.may_hurry(Monotonic(millis * 1_000)))
            .collect();
        assert_eq!(allowed, [0, 50, 150, 350, 750]);
        ledger.audit(0);
        assert!(ledger.may_hurry(Monotonic(1_000_000)));
    }
}
