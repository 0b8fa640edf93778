//! Notes, from inside the merge operator, the rows that are worth collapsing. `operands` queues and collapses them.

use crate::work_queue::WorkQueue;
use rocksdb::MergeOperands;
use std::cell::RefCell;

/// The number of operands from which a row is collapsed. It exceeds the number of levels that usually hold a cold row.
const OPERANDS_MIN: usize = 5;
/// The cost of reading an operand apart from its contents, expressed in bytes.
const OPERAND_BYTES: usize = 256;
/// Larger rows would hold up the commit log for too long. Flushes merge their operands instead.
const ROW_BYTES_MAX: usize = 4 << 20;

thread_local! {
    /// The keys to collapse, while this thread runs `operands::watching`. The merge operator also runs in compactions.
    pub(crate) static FOUND: RefCell<Option<Vec<Vec<u8>>>> = const { RefCell::new(None) };
}

#[cfg(test)]
thread_local! {
    /// The number of operands in the last complete merge on this thread.
    pub(crate) static LAST_OPERANDS: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// Called by the merge operator for each row that it has merged completely.
pub(crate) fn note_merge(
    key: &[u8],
    existing: Option<&[u8]>,
    operands: &MergeOperands,
    merged: &[u8],
) {
    #[cfg(test)]
    LAST_OPERANDS.set(operands.len());
    let cost = || {
        existing
            .into_iter()
            .chain(operands)
            .map(|input| OPERAND_BYTES + input.len())
            .sum::<usize>()
    };
    // Requiring twice the cost of the collapsed row bounds the bytes that are rewritten per write.
    if operands.len() >= OPERANDS_MIN && merged.len() <= ROW_BYTES_MAX && cost() >= 2 * merged.len()
    {
        FOUND.with_borrow_mut(|found| {
            if let Some(found) = found
                .as_mut()
                .filter(|found| found.len() < WorkQueue::KEYS_MAX)
            {
                found.push(key.to_vec());
            }
        });
    }
}
