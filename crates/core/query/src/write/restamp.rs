//! Gives the merged writes of a conditional batch the timestamp of their Paxos round.
//!
//! The statements' own timestamps only decide conflicts within a row. Deletions of the partition or of a range are
//! placed just before the round, so they remove what was there and keep what the batch writes, as in Cassandra.

use quorate_data::{Mutation, Row};
use quorate_types::RequestError;

pub(super) fn restamp(mutation: &mut Mutation, timestamp: i64) -> Result<(), RequestError> {
    for entry in &mut mutation.entries {
        let mut row = Row::decode_shared(&entry.fragment)
            .map_err(|error| RequestError::Server(error.to_string()))?;
        let columns = row
            .column_deletions
            .iter_mut()
            .map(|(_, deletion)| deletion);
        for deletion in row.deletion.iter_mut().chain(columns) {
            deletion.deleted_at = timestamp.saturating_sub(1);
        }
        if let Some(liveness) = &mut row.liveness {
            liveness.timestamp = timestamp;
        }
        for cell in &mut row.cells {
            cell.timestamp = timestamp;
        }
        entry.fragment = row.encode();
    }
    Ok(())
}
