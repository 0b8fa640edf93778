//! The read of the rows that a change affects.

use quorate_cluster::{Column, TableSchema};
use quorate_data::key::{
    ONLY_ROW_SUFFIX, as_clustering, range_tombstone_suffix, split_range_tombstone, static_suffix,
};
use quorate_data::memory::MemoryTable;
use quorate_data::{
    Bound, DataReply, Entry, EntryKind, FragmentView, Mutation, PartitionData, Position,
    ReadBudget, ReadCommand, Slice, partition,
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

/// Returns the bound between the rows before a position and those after it.
fn bound_at(position: &Position) -> Bound {
    if position.suffix == Position::END || position.suffix[..] == ONLY_ROW_SUFFIX {
        return Bound::TOP;
    }
    match position.suffix.strip_prefix(&[EntryKind::Row.byte()]) {
        Some(row) if as_clustering(row) == row => Slice::point(row).end,
        // A read can also stop at the bound of a range tombstone.
        Some(bound) => Bound(position.suffix.slice_ref(bound)),
        None => Bound::BOTTOM,
    }
}

/// Returns the entries of a partition in the page between two positions, with their deletions limited to the rows of that
/// page. Each page has its tombstones in full, so a sink would delete rows that only other pages restore.
///
/// If the partition spans pages, its deletion becomes that of a range and of the static row.
pub fn clipped_to_page(
    table: &TableSchema,
    partition: &PartitionData,
    after: Option<&Position>,
    stopped_at: Option<&Position>,
) -> Vec<Entry> {
    let bound = |position: Option<&Position>| {
        position
            .filter(|position| position.key == partition.key)
            .map(bound_at)
    };
    let page = Slice {
        start: bound(after).unwrap_or(Bound::BOTTOM),
        end: bound(stopped_at).unwrap_or(Bound::TOP),
    };
    if page == Slice::everything() {
        return partition.entries.clone();
    }
    let mut entries = Vec::new();
    let mut static_deletion = None;
    for entry in &partition.entries {
        let mut slice = match EntryKind::of_suffix(&entry.suffix) {
            Some(EntryKind::Header) => {
                static_deletion = FragmentView::parse(&entry.fragment)
                    .is_ok_and(|view| view.deletion().is_some())
                    .then_some(&entry.fragment);
                Slice::everything()
            }
            Some(EntryKind::RangeTombstone)
                if let Ok(slice) = split_range_tombstone(&entry.suffix) =>
            {
                slice
            }
            _ => {
                entries.push(entry.clone());
                continue;
            }
        };
        slice.start = slice.start.max(page.start.clone());
        slice.end = slice.end.min(page.end.clone());
        if !slice.is_empty() {
            entries.push(Entry {
                suffix: range_tombstone_suffix(&slice),
                fragment: entry.fragment.clone(),
            });
        }
    }
    // A static row that has survived the deletion replaces the sink's.
    let suffix = static_suffix();
    if let Some(fragment) = static_deletion.cloned()
        && table.columns().iter().any(Column::is_static)
        && entries.iter().all(|entry| entry.suffix != suffix)
    {
        let index = entries.partition_point(|entry| entry.suffix < suffix);
        entries.insert(index, Entry { suffix, fragment });
    }
    entries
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
    command.limits.reply_bytes = ReadBudget::MAX;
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
