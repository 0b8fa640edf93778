//! The pace at which one node delivers its hints to a target that other nodes have hints for too.

use quorate_types::Epoch;
use std::time::Duration;

/// The hints that all senders together have in flight to one target. It is half of what the target lets wait.
const IN_FLIGHT_MAX: usize = 8_192;
const IN_FLIGHT_BYTES_MAX: usize = 1 << 20;
/// The hints in flight from one sender. Its stream runs 4,096 requests at once, and also carries counter updates.
const GROUP_MAX: usize = 3_072;

/// One sender's share of a target's capacity.
#[derive(Debug, Clone, Copy)]
pub struct HintShare {
    senders: usize,
}

impl HintShare {
    /// Returns the share of a node beside this number of other senders.
    pub const fn beside(others: usize) -> Self {
        Self {
            senders: others + 1,
        }
    }

    /// Returns how many of the hints with these sizes may be sent at once. The first is always included.
    pub fn group_len(self, sizes: impl Iterator<Item = usize>) -> usize {
        let mut bytes = 0;
        sizes
            .take((IN_FLIGHT_MAX / self.senders).clamp(1, GROUP_MAX))
            .take_while(|size| {
                let has_room = bytes <= IN_FLIGHT_BYTES_MAX / self.senders;
                bytes += size;
                has_room
            })
            .count()
    }

    /// Returns the time that delivering `bytes` should take, if all senders together may send `bytes_per_second`.
    pub fn time_for(self, bytes: u64, bytes_per_second: u64) -> Duration {
        Duration::from_secs_f64(bytes as f64 * self.senders as f64 / bytes_per_second.max(1) as f64)
    }
}

/// Counts the consecutive hints for one target that a range movement holds back. They go to the end of the backlog,
/// so that later hints are reached, until the whole backlog is known to be held.
#[derive(Debug, Default)]
pub struct HeldHints {
    layout: Epoch,
    backlog: u64,
    held: u64,
}

impl HeldHints {
    /// Records a page of `count` hints that are all held. Returns whether a hint that is not held may follow it.
    pub fn may_hide_others(&mut self, layout: Epoch, backlog: u64, count: u64) -> bool {
        if (self.layout, self.backlog) != (layout, backlog) {
            *self = Self {
                layout,
                backlog,
                held: 0,
            };
        }
        self.held = self.held.saturating_add(count);
        self.held < backlog
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::iter::repeat;

    #[test]
    fn senders_together_stay_within_the_limits() {
        for senders in [1, 8, 999] {
            let share = HintShare::beside(senders - 1);
            assert!(senders * share.group_len(repeat(50)) <= IN_FLIGHT_MAX);
            assert!(senders * (share.group_len(repeat(900)) - 1) * 900 <= IN_FLIGHT_BYTES_MAX);
            assert_eq!(share.group_len(repeat(16 << 20)), 1);
            assert_eq!(share.time_for(64, 64).as_secs(), senders as u64);
        }
    }

    #[test]
    fn held_hints_are_rewritten_again_only_after_a_change() {
        let mut held = HeldHints::default();
        let mut pages = |layout, backlog| {
            (0..9)
                .filter(|_| held.may_hide_others(Epoch(layout), backlog, 10))
                .count()
        };
        assert_eq!(
            [pages(1, 30), pages(1, 30), pages(1, 31), pages(2, 31)],
            [2, 0, 3, 3]
        );
    }
}
