//! Charges the rows of a round to its leader, because the clients may be connected to other nodes.

use super::Item;
use quorate_data::read::{MergedRead, ReadMemory};
use quorate_data::{DataReply, ReadCommand};
use quorate_lwt::batch::answer_bytes;
use quorate_lwt::{LOW_MEMORY, ReplicaPromise, RoundError};
use std::sync::Arc;

/// Charges the rows that other replicas have sent, and the copies that the answers will have. The charge lasts until
/// the callers have taken their answers.
pub(super) fn charge_rows(
    memory: &Arc<ReadMemory>,
    items: &[Item<'_>],
    commands: &[ReadCommand],
    promises: &[ReplicaPromise],
    merged: &[MergedRead],
) -> Result<(), RoundError> {
    let reads = items.iter().map(|item| item.reads.as_slice());
    let answers = answer_bytes(reads, commands, merged)?;
    // The first promise is the leader's, whose rows its engine has charged.
    let received: usize = promises
        .iter()
        .skip(1)
        .flat_map(|promise| &promise.rows)
        .map(DataReply::memory_bytes)
        .sum();
    let charge = memory
        .charge(answers + received)
        .ok_or_else(|| RoundError::Unreadable(LOW_MEMORY.to_owned()))?;
    if charge.bytes() > 0 {
        for item in items {
            item.queued.hold_rows(charge.clone());
        }
    }
    Ok(())
}
