//! The read of the rows that a change affects.

use quorate_data::key::split_range_tombstone;
use quorate_data::memory::MemoryTable;
use quorate_data::{
    DataReply, Entry, EntryKind, FragmentView, Mutation, ReadCommand, Slice, partition,
};

/// Returns the rows that these entries write or delete, as the slices of a read.
pub fn touched_slices(entries: &[Entry]) -> Vec<Slice> {
    let mut slices: Vec<Slice> = entries
        .iter()
        .filter_map(|entry| match EntryKind::of_suffix(&entry.suffix)? {
            EntryKind::Header => FragmentView::parse(&entry.fragment)
                .ok()?
                .deletion()
                .map(|_| Slice::everything()),
            EntryKind::RangeTombstone => split_range_tombstone(&entry.suffix).ok(),
            EntryKind::Row => Some(Slice::point(entry.suffix.get(1..)?)),
            EntryKind::Static | EntryKind::Change | EntryKind::PaxosState => None,
        })
        .collect();
    slices.sort();
    slices.dedup_by(|next, kept| {
        let is_merged = next.start <= kept.end;
        if is_merged && next.end > kept.end {
            kept.end = next.end.clone();
        }
        is_merged
    });
    slices
}

/// Returns whether the reply to a read of those slices may not reflect the write.
pub fn lacks(command: &ReadCommand, reply: &DataReply, write: &Mutation) -> bool {
    if reply.stopped_at.is_some() {
        return true;
    }
    if reply
        .partitions
        .first()
        .is_some_and(|stored| stored.entries == write.entries)
    {
        return false;
    }
    let mut command = ReadCommand {
        purge_before_secs: 0,
        ..command.clone()
    };
    command.limits.reply_bytes = u32::MAX;
    let mut table = MemoryTable::default();
    for stored in &reply.partitions {
        table.apply(&Mutation::of_copy(write.table, write.epoch, stored.clone()));
    }
    let before = partition::read(&table, &command).ok();
    table.apply(write);
    before.is_none() || partition::read(&table, &command).ok() != before
}
