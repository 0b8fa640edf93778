//! The read of the rows that a change affects.

use bytes::Bytes;
use quorate_cluster::{Column, TableSchema};
use quorate_data::key::{
    ONLY_ROW_SUFFIX, as_clustering, range_tombstone_suffix, row_suffix, split_range_tombstone,
    static_suffix,
};
use quorate_data::memory::MemoryTable;
use quorate_data::reconcile::merge_fragments;
use quorate_data::{
    Bound, DataReply, Entry, EntryKind, FragmentView, Mutation, PartitionData, Position,
    ReadBudget, ReadCommand, Slice, partition,
};
use quorate_types::Token;

/// The number of slices in one read, and the size of their bounds. With all slices, each page of a large change would cost
/// as much as the change.
const SLICES_MAX: usize = 8_192;
const SLICES_BYTES_MAX: usize = 1 << 20;
/// The memory of a slice beyond its bounds.
const SLICE_OVERHEAD_BYTES: usize = 96;

/// The rows that some entries write or delete in one partition.
#[derive(Debug)]
pub struct Lookup {
    /// The partition key.
    pub key: Bytes,
    slices: Vec<Slice>,
    bytes: usize,
}

/// Returns the position after an entry. It shares no memory with a reply, so a cursor can keep it.
pub fn position_at(key: &[u8], suffix: &[u8]) -> Position {
    Position {
        token: Token::of_key(key),
        key: Bytes::copy_from_slice(key),
        suffix: Bytes::copy_from_slice(suffix),
        rows_seen: 0,
    }
}

fn bounds_bytes(slice: &Slice) -> usize {
    slice.start.0.len() + slice.end.0.len()
}

impl Lookup {
    /// Returns the lookup for entries in any order. It shares no memory with them.
    pub fn new(key: &[u8], entries: &[Entry]) -> Self {
        let slices = touched_slices(entries);
        let bounds: usize = slices.iter().map(bounds_bytes).sum();
        Self {
            key: Bytes::copy_from_slice(key),
            bytes: key.len() + bounds + SLICE_OVERHEAD_BYTES * slices.len(),
            slices,
        }
    }

    /// Returns its memory.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the slices of the read that follows a position, and those of later reads.
    fn split_after(&self, after: Option<&Position>) -> (&[Slice], &[Slice]) {
        let passed = match after {
            Some(after) if after.suffix == Position::END => self.slices.len(),
            Some(after) if let Some(row) = after.suffix.strip_prefix(&[EntryKind::Row.byte()]) => {
                let end = Slice::point(row).end;
                self.slices.partition_point(|slice| slice.end <= end)
            }
            _ => 0,
        };
        let (_, rest) = self.slices.split_at(passed);
        let mut count = 0;
        let mut bytes = 0;
        for slice in rest.iter().take(SLICES_MAX) {
            count += 1;
            bytes += bounds_bytes(slice);
            if bytes >= SLICES_BYTES_MAX {
                break;
            }
        }
        rest.split_at(count)
    }

    /// Returns the slices of the read that follows a position.
    pub fn slices_after(&self, after: Option<&Position>) -> Vec<Slice> {
        self.split_after(after).0.to_vec()
    }

    /// Gives the reply to that read a `stopped_at`, if it has reached the end of its slices and others remain.
    pub fn continue_reply(&self, after: Option<&Position>, reply: &mut DataReply) {
        let stop = reply.stopped_at.as_ref();
        if stop.is_none_or(|stop| stop.suffix == Position::END)
            && let ([.., last], [_, ..]) = self.split_after(after)
        {
            let end = last.as_point().unwrap_or_else(|| last.end.0.clone());
            reply.stopped_at = Some(position_at(&self.key, &row_suffix(&end)));
        }
    }
}

/// Returns the rows that these entries write or delete, as the slices of a read.
fn touched_slices(entries: &[Entry]) -> Vec<Slice> {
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

/// Returns whether the entries of a reply have this one, or a newer version of all its data.
fn includes(stored: &[Entry], written: &Entry) -> bool {
    let index = stored.partition_point(|entry| entry.suffix < written.suffix);
    stored.get(index).is_some_and(|entry| {
        let mut merged = Vec::new();
        entry.suffix == written.suffix
            && (entry.fragment == written.fragment
                || merge_fragments(&entry.fragment, &written.fragment, &mut merged).is_ok()
                    && entry.fragment == merged)
    })
}

/// Returns whether one page of a [`Lookup`] lacks a part of the write. The rows of other pages do not count.
pub fn lacks(command: &ReadCommand, reply: &DataReply, write: &Mutation) -> bool {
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
    let is_in_page = |entry: &&Entry| match EntryKind::of_suffix(&entry.suffix) {
        Some(EntryKind::Row) => Some(&entry.suffix) > first.as_ref() && entry.suffix <= last,
        Some(EntryKind::RangeTombstone) if let Ok(range) = split_range_tombstone(&entry.suffix) => {
            let slices = &command.slices;
            let index = slices.partition_point(|slice| slice.end <= range.start);
            slices
                .get(index)
                .is_some_and(|slice| slice.overlaps(&range))
        }
        _ => true,
    };
    let part = Mutation {
        entries: write.entries.iter().filter(is_in_page).cloned().collect(),
        ..Mutation::new(write.table, write.epoch, write.key.clone())
    };
    // The comparison below makes several copies of each row.
    if let Some(stored) = reply.partitions.first()
        && part
            .entries
            .iter()
            .all(|entry| includes(&stored.entries, entry))
    {
        return false;
    }
    let mut table = MemoryTable::default();
    for stored in &reply.partitions {
        table.apply(&Mutation::of_copy(write.table, write.epoch, stored.clone()));
    }
    let before = partition::read(&table, &command).ok();
    table.apply(&part);
    before.is_none() || partition::read(&table, &command).ok() != before
}
