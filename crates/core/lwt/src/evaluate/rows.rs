//! Supplies the rows that a request sees: those of the prepare phase, after the writes that precede it in its round.

use super::Evaluation;
use crate::RoundError;
use quorate_data::memory::MemoryTable;
use quorate_data::read::{ExtractSummary, OverBudget, ReadTotal};
use quorate_data::{
    CellStateRef, DataReply, Entry, EntryKind, FragmentView, Mutation, ReadBudget, ReadCommand,
    partition,
};

/// The size of the preceding writes from which a step waits for the next round. They may write columns that it does not
/// select, which must not count against its limit.
const PRECEDING_BYTES_MAX: usize = 256 << 10;

impl Evaluation<'_> {
    /// Returns the replies to some reads of the round, after the writes that it has evaluated so far.
    pub(super) fn read_table(&self, reads: &[usize]) -> Result<Vec<DataReply>, RoundError> {
        let mut replies = Vec::with_capacity(reads.len());
        let mut total = ReadTotal::default();
        for read in reads {
            let Some(command) = self.snapshot.commands.get(*read) else {
                continue;
            };
            total.admit(command)?;
            // Each replica has checked only its own rows, and one of format level 5 has not even done that.
            let merged = self.snapshot.merged.get(*read);
            if command.limits.rows == u32::MAX
                && merged.is_some_and(|merged| merged.reply.stopped_at.is_some())
            {
                return Err(OverBudget.into());
            }
            let reply = match self.extract(*read) {
                None => read_all(&self.table, command)?,
                Some(extract) if self.has_writes() => {
                    read_all(&self.with_writes(extract), command)?
                }
                Some(extract) => rows_of(extract),
            };
            total.add(&reply);
            replies.push(reply);
        }
        Ok(replies)
    }

    /// Returns whether a request must wait for the next round, because it has read an extract to which the preceding
    /// writes cannot be applied. The extract lacks the tombstones that may cover an undecided proposal, and does not
    /// show which cells keep a row alive after a deletion.
    pub(super) fn outdates_extract(&self, reads: &[usize]) -> bool {
        reads.iter().any(|read| self.extract(*read).is_some())
            && !(self.undecided_entries().is_empty() && self.rows.entries.iter().all(only_adds))
    }

    /// Returns whether the preceding writes are too large to be passed on to a step.
    pub(super) fn has_large_writes(&self) -> bool {
        let entries = self.undecided_entries().iter().chain(&self.rows.entries);
        entries.map(|entry| entry.fragment.len()).sum::<usize>() > PRECEDING_BYTES_MAX
    }

    fn undecided_entries(&self) -> &[Entry] {
        if self.has_undecided
            && let (Some(undecided), _) = self.snapshot.promises.open_changes()
        {
            &undecided.entries
        } else {
            &[]
        }
    }

    fn extract(&self, read: usize) -> Option<&DataReply> {
        let reply = &self.snapshot.merged.get(read)?.reply;
        ExtractSummary::of(reply).map(|_| reply)
    }

    /// Applies the round's writes to an extract. The shared table cannot hold it, because other requests may select
    /// other columns of the same rows.
    fn with_writes(&self, extract: &DataReply) -> MemoryTable {
        let mut table = MemoryTable::default();
        for partition in &extract.partitions {
            table.apply(&Mutation {
                key: partition.key.clone(),
                entries: partition.entries.clone(),
                ..self.rows
            });
        }
        table.apply(&self.rows);
        table
    }
}

/// Returns a merged reply without the summary of an extract.
pub(super) fn rows_of(reply: &DataReply) -> DataReply {
    DataReply {
        chosen: None,
        ..reply.clone()
    }
}

/// Reads without a tombstone limit, which the replicas have checked, and with the largest budget. The round's writes
/// may have enlarged a complete reply, which must stay complete.
fn read_all(table: &MemoryTable, command: &ReadCommand) -> Result<DataReply, RoundError> {
    let mut whole = command.clone();
    whole.limits.tombstones = u32::MAX;
    whole.limits.reply_bytes = ReadBudget::MAX;
    let reply =
        partition::read(table, &whole).map_err(|error| RoundError::Failed(error.to_string()))?;
    whole.limits.check_whole(&reply)?;
    Ok(reply)
}

/// Returns whether an entry of a write neither deletes anything nor has a TTL.
fn only_adds(entry: &Entry) -> bool {
    EntryKind::of_suffix(&entry.suffix) == Some(EntryKind::Change)
        || FragmentView::parse(&entry.fragment).is_ok_and(|row| {
            row.deletion().is_none()
                && row.column_deletions().next().is_none()
                && row
                    .liveness()
                    .is_none_or(|marker| marker.expiring.is_none())
                && row
                    .cells()
                    .all(|cell| matches!(cell.state, CellStateRef::Live(_)))
        })
}
