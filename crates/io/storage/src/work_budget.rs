//! Limits the work of one attempt of a read, over all its lookups and cursors.

use std::cell::Cell;

/// The number of bytes whose copying costs about as much as one step.
const STEP_BYTES: usize = 4 << 10;

/// The steps that a read may still take. A lookup or a move of a cursor is one step, and large values count extra.
#[derive(Debug)]
pub(crate) struct WorkBudget(Cell<usize>);

impl WorkBudget {
    pub(crate) const fn new(steps: usize) -> Self {
        Self(Cell::new(steps))
    }

    /// Counts one step over a value of this size.
    pub(crate) fn charge(&self, value_bytes: usize) {
        self.0
            .set(self.0.get().saturating_sub(1 + value_bytes / STEP_BYTES));
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.0.get() == 0
    }
}
