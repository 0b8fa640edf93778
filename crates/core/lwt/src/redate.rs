//! Dates the deletions of a committed transaction again, if it is finished late.

use quorate_data::{CellState, CorruptFragment, Mutation, Row};

/// Moves the deletion and expiry times of a mutation forward to `secs`, which must be in the past. A repair watermark
/// may have passed them while the write waited in its record, and some replicas could purge it before others have it.
pub(crate) fn postpone_purging(mutation: &mut Mutation, secs: u32) -> Result<(), CorruptFragment> {
    for entry in mutation
        .entries
        .iter_mut()
        .filter(|entry| !entry.is_change())
    {
        let mut row = Row::decode_shared(&entry.fragment)?;
        let deletions = row
            .column_deletions
            .iter_mut()
            .map(|(_, tombstone)| tombstone);
        let times = deletions
            .chain(&mut row.deletion)
            .map(|tombstone| &mut tombstone.local_deletion_secs)
            .chain(
                row.liveness
                    .iter_mut()
                    .filter_map(|one| Some(&mut one.expiring.as_mut()?.expiry)),
            )
            .chain(
                row.cells
                    .iter_mut()
                    .filter_map(|cell| match &mut cell.state {
                        CellState::Live(_) => None,
                        CellState::Expiring(_, expiring) => Some(&mut expiring.expiry),
                        CellState::Tombstone {
                            local_deletion_secs,
                        } => Some(local_deletion_secs),
                    }),
            );
        for time in times {
            *time = secs.max(*time);
        }
        entry.fragment = row.encode();
    }
    Ok(())
}
