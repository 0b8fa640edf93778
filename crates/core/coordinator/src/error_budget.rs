//! The error budget of adaptive reads: how many of a table's reads may still miss their staleness bound.
//!
//! # Invariants
//!
//! * **EBU1** A miss is paid for by earlier reads of the last ten minutes, so the share of misses since the budget
//!   was created never exceeds 1 − SLO.

use quorate_types::{Monotonic, ProtocolBug};
use std::collections::VecDeque;

/// The cost of one miss. Credit is counted in millionths of a miss.
const MISS: u64 = 1_000_000;
const MINUTE_MICROS: u64 = 60_000_000;
const LIFETIME_MINUTES: u64 = 10;

/// The credit of one table on one coordinator. It starts empty.
#[derive(Debug, Default)]
pub struct ErrorBudget {
    /// Each minute with its unspent credit, oldest first.
    minutes: VecDeque<(u64, u64)>,
}

impl ErrorBudget {
    /// Adds the credit for one answered read. `slo_ppm` is the objective in parts per million.
    pub fn earn(&mut self, now: Monotonic, slo_ppm: u32) {
        let (minute, earned) = (self.expire(now), MISS.saturating_sub(slo_ppm.into()));
        match self.minutes.back_mut() {
            Some((last, credit)) if *last >= minute => *credit += earned,
            _ => self.minutes.push_back((minute, earned)),
        }
    }

    /// Pays for one miss. Returns `false`, and spends nothing, if the credit is insufficient (**EBU1**).
    pub fn spend(&mut self, now: Monotonic) -> bool {
        self.expire(now);
        if self.minutes.iter().map(|(_, credit)| credit).sum::<u64>() < MISS {
            return ProtocolBug::EndlessBudget.is_injected();
        }
        let mut owed = MISS;
        for (_, credit) in &mut self.minutes {
            let paid = owed.min(*credit);
            *credit -= paid;
            owed -= paid;
        }
        true
    }

    /// Drops expired credit, and returns the current minute.
    fn expire(&mut self, now: Monotonic) -> u64 {
        let minute = now.0 / MINUTE_MICROS;
        while self
            .minutes
            .front()
            .is_some_and(|(first, _)| first + LIFETIME_MINUTES <= minute)
        {
            self.minutes.pop_front();
        }
        minute
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn misses_in(reads: u64, slo_ppm: u32) -> u64 {
        let (mut budget, mut misses) = (ErrorBudget::default(), 0);
        for read in 0..reads {
            let now = Monotonic(read * 100_000);
            misses += u64::from(budget.spend(now));
            budget.earn(now, slo_ppm);
        }
        misses
    }

    /// **EBU1**.
    #[test]
    fn misses_never_exceed_the_objective() {
        assert_eq!(misses_in(1_000, 999_000), 0);
        assert_eq!(misses_in(10_001, 999_000), 10);
        assert_eq!(misses_in(10_001, 1_000_000), 0);
        ProtocolBug::inject(Some(ProtocolBug::EndlessBudget));
        assert_eq!(misses_in(1_000, 999_000), 1_000);
        ProtocolBug::inject(None);
    }

    #[test]
    fn credit_expires_after_ten_minutes() {
        let mut budget = ErrorBudget::default();
        for _ in 0..100 {
            budget.earn(Monotonic(0), 500_000);
        }
        assert!(budget.spend(Monotonic(10 * MINUTE_MICROS - 1)));
        assert!(!budget.spend(Monotonic(10 * MINUTE_MICROS)));
    }
}
