//! Assigns a slot to each column that a statement reads.

use std::collections::BTreeMap;

/// The columns that a statement reads, by table position. A column's slot is the index of its value in a
/// [`RowValues`](crate::expr::RowValues).
#[derive(Debug, Default)]
pub(crate) struct Slots {
    positions: Vec<usize>,
    by_position: BTreeMap<usize, usize>,
    /// The number of times that each slot was added.
    uses: Vec<usize>,
}

impl Slots {
    /// Marks the column at `position` as read and returns its slot.
    pub(crate) fn add(&mut self, position: usize) -> usize {
        let next = self.positions.len();
        let slot = *self.by_position.entry(position).or_insert(next);
        if slot == next {
            self.positions.push(position);
            self.uses.push(0);
        }
        if let Some(uses) = self.uses.get_mut(slot) {
            *uses += 1;
        }
        slot
    }

    /// Returns an upper bound of the number of places in which a slot is read.
    pub(crate) fn uses(&self, slot: usize) -> usize {
        self.uses.get(slot).copied().unwrap_or(0)
    }

    /// Returns whether the column at `position` is read.
    pub(crate) fn contains(&self, position: usize) -> bool {
        self.by_position.contains_key(&position)
    }

    /// Returns the table positions, indexed by slot.
    pub(crate) fn positions(&self) -> &[usize] {
        &self.positions
    }
}
