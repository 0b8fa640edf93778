//! Bounds the pages that a sequencer holds for all its streams together.

use std::time::Duration;

/// The size from which no further stream gets pages, and that from which no stream does.
const SOFT_BYTES_MAX: usize = 12 << 20;
const HARD_BYTES_MAX: usize = 20 << 20;
/// While memory is short, pages wait this long for those of a quorum.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The memory of a sequencer at the start of a pass. The replies of that pass come on top.
#[derive(Debug, Clone, Copy)]
pub struct PageBudget {
    /// The size of the pages that wait for a quorum, and of those that are being appended.
    pub held_bytes: usize,
}

impl PageBudget {
    /// Returns whether a stream may ask for pages. One that has some is preferred, because only a quorum frees them.
    pub const fn admits(self, has_pages: bool) -> bool {
        self.held_bytes < SOFT_BYTES_MAX || has_pages && self.held_bytes < HARD_BYTES_MAX
    }

    /// Returns whether pages that have waited this long must be discarded. Otherwise, streams that get no quorum could
    /// keep the memory of the others.
    pub fn discards(self, waited: Duration) -> bool {
        self.held_bytes >= SOFT_BYTES_MAX && waited >= WAIT_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_budget_admits_only_streams_with_pages_and_then_none() {
        let budgets =
            [0, SOFT_BYTES_MAX, HARD_BYTES_MAX].map(|held_bytes| PageBudget { held_bytes });
        assert_eq!(
            budgets.map(|budget| [budget.admits(false), budget.admits(true)]),
            [[true, true], [false, true], [false, false]]
        );
        assert_eq!(
            budgets.map(|budget| [budget.discards(WAIT_MAX / 2), budget.discards(WAIT_MAX)]),
            [[false, false], [false, true], [false, true]]
        );
    }
}
