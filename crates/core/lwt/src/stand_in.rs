//! Lets the coordinator of a transaction *stand in* for the usual leader of a partition of which it is a replica.
//!
//! That saves two messages for each step. Safety does not depend on the leader, but competing requests need one queue.
//! A stand-in therefore leads only partitions that no other node is using, and returns a request to the usual leader as
//! soon as it meets a lock or another ballot, or finds its own disk slow.

use quorate_data::paxos_state::{LeaderRequest, Step};
use std::time::Duration;

/// The time after another leader's ballot for which a partition counts as being in use, in microseconds.
pub const QUIET_MICROS: u64 = 250_000;

/// A replica's knowledge of the use of a partition.
#[derive(Debug, Clone, Copy)]
pub struct Usage {
    /// The time of the highest ballot that it has promised, in microseconds.
    pub promised_micros: u64,
    /// Whether that ballot is its own.
    pub is_own: bool,
    /// Whether it has a lock.
    pub is_locked: bool,
}

/// Returns whether a coordinator leads a step itself. `usage` returns `None` if it is unable to.
pub fn stands_in(step: &Step, now_micros: u64, usage: impl FnOnce() -> Option<Usage>) -> bool {
    let is_free = |usage: Usage| {
        let is_quiet = usage.promised_micros.saturating_add(QUIET_MICROS) <= now_micros;
        !usage.is_locked && (usage.is_own || is_quiet)
    };
    match step {
        Step::Lock { .. } => usage().is_some_and(is_free),
        Step::Commit(commit) => commit.attempt.is_some() && usage().is_some_and(is_free),
        // Only the leader of the last round can continue it.
        Step::Finish { .. } | Step::Forget { .. } => usage().is_some_and(|usage| usage.is_own),
        Step::Read { .. } | Step::Resolve { .. } | Step::Inspect => false,
    }
}

/// Returns how long a stand-in waits for its own promise. The usual leader has the rest of the request's time.
pub const fn patience(request: &LeaderRequest) -> Duration {
    Duration::from_micros(request.timeout_micros / 8)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{finish, lock_step};

    #[test]
    fn lock_needs_an_unused_partition_and_finish_follows_the_last_round() {
        for (age, is_own, is_locked, expected) in [
            (QUIET_MICROS, false, false, [true, false]),
            (QUIET_MICROS - 1, false, false, [false, false]),
            (QUIET_MICROS, false, true, [false, false]),
            (0, true, false, [true, true]),
            (0, true, true, [false, true]),
        ] {
            let usage = Usage {
                promised_micros: 5,
                is_own,
                is_locked,
            };
            let leads = [lock_step(1, true), finish(2, 1)]
                .map(|request| stands_in(request.kind.step().unwrap(), 5 + age, || Some(usage)));
            assert_eq!(leads, expected, "{usage:?} after {age}");
        }
    }
}
