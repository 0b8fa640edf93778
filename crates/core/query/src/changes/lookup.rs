//! The read of the rows that a change affects.

use quorate_data::key::{as_clustering, range_tombstone_suffix, split_range_tombstone};
use quorate_data::memory::MemoryTable;
use quorate_data::{
    Bound, DataReply, Entry, EntryKind, FragmentView, Mutation, Position, ReadCommand, Slice,
    partition,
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

/// Returns the entries of a page that continues a partition after a position, with their deletions limited to the later
/// rows. Each page repeats its tombstones in full, and a sink would delete the rows of earlier pages.
pub fn clipped_after(entries: &[Entry], after: &Position) -> Vec<Entry> {
    // A read can also stop at the bound of a range tombstone.
    let start = match after.suffix.strip_prefix(&[EntryKind::Row.byte()]) {
        Some(position) if as_clustering(position) == position => Slice::point(position).end,
        Some(position) => Bound(after.suffix.slice_ref(position)),
        None => Slice::everything().start,
    };
    let clip = |entry: &Entry| match EntryKind::of_suffix(&entry.suffix) {
        Some(EntryKind::Header) if !after.suffix.is_empty() => None,
        Some(EntryKind::RangeTombstone)
            if let Ok(mut slice) = split_range_tombstone(&entry.suffix) =>
        {
            slice.start = slice.start.max(start.clone());
            (!slice.is_empty()).then(|| Entry {
                suffix: range_tombstone_suffix(&slice),
                fragment: entry.fragment.clone(),
            })
        }
        _ => Some(entry.clone()),
    };
    entries.iter().filter_map(clip).collect()
}

/// Returns whether one page of a read of those slices lacks a part of the write. The rows of other pages do not count.
pub fn lacks(command: &ReadCommand, reply: &DataReply, write: &Mutation) -> bool {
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
    let first = command.after.as_ref().map(|after| after.suffix.clone());
    let last = reply
        .stopped_at
        .as_ref()
        .map_or(Position::END, |stop| stop.suffix.clone());
    match last.strip_prefix(&[EntryKind::Row.byte()]) {
        Some(clustering) => {
            let end = Slice::point(clustering).end;
            command.slices.retain(|slice| slice.start < end);
            for slice in &mut command.slices {
                slice.end = slice.end.clone().min(end.clone());
            }
        }
        None if last == Position::END => {}
        // The page has ended before the first row.
        None => command.slices.clear(),
    }
    let is_in_page = |entry: &&Entry| {
        EntryKind::of_suffix(&entry.suffix) != Some(EntryKind::Row)
            || Some(&entry.suffix) > first.as_ref() && entry.suffix <= last
    };
    let part = Mutation {
        entries: write.entries.iter().filter(is_in_page).cloned().collect(),
        ..Mutation::new(write.table, write.epoch, write.key.clone())
    };
    let mut table = MemoryTable::default();
    for stored in &reply.partitions {
        table.apply(&Mutation::of_copy(write.table, write.epoch, stored.clone()));
    }
    let before = partition::read(&table, &command).ok();
    table.apply(&part);
    before.is_none() || partition::read(&table, &command).ok() != before
}
