//! Limits the speculative retries that do not help.
//!
//! When all replicas slow down together, every read outlasts the usual delay, and its retry adds to the load that slowed
//! them. When one replica hangs, every retry helps, and none is limited.

use quorate_types::Monotonic;
use std::time::Duration;

/// The number of reads that pay for one useless retry.
const READS_PER_RETRY: u32 = 10;
/// The time that pays for one, because reads of the local replica are not counted.
const TIME_PER_RETRY: Duration = Duration::from_millis(100);
/// The number of unpaid retries from which further ones are delayed.
const UNPAID_RETRIES_MAX: u32 = 128;

/// The account of one thread's speculative retries.
#[derive(Debug, Default)]
pub struct RetryBudget {
    /// In reads.
    debt: u32,
    /// The time up to which the debt has been reduced.
    paid_until: Monotonic,
}

impl RetryBudget {
    /// Notes that a read was sent to a replica.
    #[inline]
    pub const fn note_read(&mut self) {
        self.debt = self.debt.saturating_sub(1);
    }

    /// Returns whether a retry may be sent now.
    pub fn allows_retry(&mut self, now: Monotonic) -> bool {
        let paid = now.since(self.paid_until).as_micros() / TIME_PER_RETRY.as_micros();
        if paid > 0 {
            let paid = u32::try_from(paid).unwrap_or(u32::MAX);
            self.debt = self
                .debt
                .saturating_sub(paid.saturating_mul(READS_PER_RETRY));
            self.paid_until = now;
        }
        self.debt < UNPAID_RETRIES_MAX * READS_PER_RETRY
    }

    /// Notes whether the reply to a retry was used. A retry is charged only now, because any number of reads may be
    /// waiting for a replica when it stops.
    pub fn note_retry(&mut self, is_useful: bool) {
        self.debt = if is_useful {
            self.debt.saturating_sub(READS_PER_RETRY)
        } else {
            (self.debt + READS_PER_RETRY).min(2 * UNPAID_RETRIES_MAX * READS_PER_RETRY)
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowed_of_10_000(is_useful: bool) -> usize {
        let mut budget = RetryBudget::default();
        let retry = |_: &u32| {
            budget.note_read();
            let is_allowed = budget.allows_retry(Monotonic(0));
            if is_allowed {
                budget.note_retry(is_useful);
            }
            is_allowed
        };
        (0..10_000).filter(retry).count()
    }

    #[test]
    fn only_useless_retries_are_limited() {
        assert_eq!(allowed_of_10_000(true), 10_000);
        assert_eq!(allowed_of_10_000(false), 1_128);
    }

    #[test]
    fn all_reads_of_a_replica_that_stops_are_retried_at_once() {
        let mut budget = RetryBudget::default();
        assert!((0..2_000).all(|_| budget.allows_retry(Monotonic(0))));
    }

    #[test]
    fn time_restores_the_budget() {
        let mut budget = RetryBudget::default();
        while budget.allows_retry(Monotonic(0)) {
            budget.note_retry(false);
        }
        assert!(!budget.allows_retry(Monotonic(99_000)));
        assert!(budget.allows_retry(Monotonic(100_000)));
    }
}
