//! Patches: the rows of a part that have changed since all of its rows were read.
//!
//! A patch replaces rows instead of being merged with them, because a tombstone may be purged before a backup sees it.

use bytes::Bytes;
use quorate_data::key::{
    header_suffix, is_hidden, range_tombstone_suffix, row_suffix, split_range_tombstone,
};
use quorate_data::reconcile::sweep;
use quorate_data::{Bound, Entry, EntryKind, FragmentView, PartitionData, Row, Slice};
use quorate_types::{NowInSeconds, Token};
use std::collections::BTreeMap;

/// The new contents of some slices of some partitions.
#[derive(Debug, Default)]
pub struct Patch {
    partitions: BTreeMap<(Token, Bytes), Replacement>,
}

/// The new header and static row of a partition, and the new contents of its slices.
#[derive(Debug, Default)]
struct Replacement {
    /// The end of each slice by its start. They are disjoint.
    slices: BTreeMap<Bytes, Bytes>,
    /// The fragments by suffix.
    entries: BTreeMap<Bytes, Bytes>,
}

impl Patch {
    /// Returns whether nothing is replaced.
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Marks slices of a partition as replaced. A backup has no hidden rows, so their slices are ignored.
    pub fn replace(&mut self, token: Token, key: &Bytes, slices: &[Slice]) {
        let replacement = self
            .partitions
            .entry((token, Bytes::copy_from_slice(key)))
            .or_default();
        for slice in slices.iter().filter(|slice| slice.start < Bound::TOP) {
            replacement.add_slice(slice.start.0.clone(), slice.end.clone().min(Bound::TOP).0);
        }
    }

    /// Adds a page of the replaced slices, or of the result of [`Self::into_stored`].
    pub fn add(&mut self, page: impl IntoIterator<Item = PartitionData>) {
        let marker = Row::default().encode();
        for PartitionData { key, entries } in page {
            let replacement = self
                .partitions
                .entry((Token::of_key(&key), key))
                .or_default();
            for Entry { suffix, fragment } in entries {
                if fragment == marker {
                    if let Ok(slice) = split_range_tombstone(&suffix) {
                        replacement.add_slice(slice.start.0, slice.end.0);
                    }
                } else if !is_hidden(&suffix) {
                    replacement.entries.insert(suffix, fragment);
                }
            }
        }
    }

    /// Applies a later patch to this one.
    pub fn update(&mut self, later: Self) {
        for (partition, new) in later.partitions {
            let old = self.partitions.entry(partition).or_default();
            old.entries
                .retain(|suffix, fragment| !new.replaces(suffix, fragment));
            old.entries.extend(new.entries);
            for (start, end) in new.slices {
                old.add_slice(start, end);
            }
        }
    }

    /// Removes the replaced entries from a partition of the part's chunks.
    pub fn remove_replaced(&self, token: Token, partition: &mut PartitionData) {
        if let Some(new) = self.partitions.get(&(token, partition.key.clone())) {
            partition
                .entries
                .retain(|entry| !new.replaces(&entry.suffix, &entry.fragment));
        }
    }

    /// Leaves only the new entries in a partition of the stored patch.
    pub fn remove_markers(partition: &mut PartitionData) {
        let marker = Row::default().encode();
        partition.entries.retain(|entry| entry.fragment != marker);
    }

    /// Returns the partitions to store. Entries with an empty fragment mark what is replaced.
    pub fn into_stored(self) -> impl Iterator<Item = (Token, PartitionData)> {
        let marker = Row::default().encode();
        self.partitions.into_iter().map(move |((token, key), new)| {
            let header = new.slices.is_empty().then(header_suffix);
            let slices = new.slices.into_iter().map(|(start, end)| {
                range_tombstone_suffix(&Slice {
                    start: Bound(start),
                    end: Bound(end),
                })
            });
            let markers = slices.chain(header).map(|suffix| (suffix, marker.clone()));
            let entries = markers
                .chain(new.entries)
                .map(|(suffix, fragment)| Entry { suffix, fragment });
            (
                token,
                PartitionData {
                    key,
                    entries: entries.collect(),
                },
            )
        })
    }
}

impl Replacement {
    fn add_slice(&mut self, mut start: Bytes, mut end: Bytes) {
        while let Some((first, last)) = self.slices.range(..end.clone()).next_back()
            && *last > start
        {
            let first = first.clone();
            end = end.max(last.clone());
            self.slices.remove(&first);
            start = start.min(first);
        }
        self.slices.insert(start, end);
    }

    fn covers(&self, start: &Bytes, end: &Bytes) -> bool {
        self.slices
            .range(..=start.clone())
            .next_back()
            .is_some_and(|(_, last)| end <= last)
    }

    fn replaces(&self, suffix: &Bytes, fragment: &[u8]) -> bool {
        match EntryKind::of_suffix(suffix) {
            Some(EntryKind::Row) => {
                let clustering = suffix.slice(1..);
                self.covers(&clustering, &clustering)
            }
            Some(EntryKind::RangeTombstone) => split_range_tombstone(suffix).is_ok_and(|slice| {
                self.covers(&slice.start.0, &slice.end.0) || self.has_outlived(&slice, fragment)
            }),
            _ => true,
        }
    }

    /// Returns whether an old range tombstone would delete new data, which shows that it has been purged.
    fn has_outlived(&self, slice: &Slice, tombstone: &[u8]) -> bool {
        let deletion = FragmentView::parse(tombstone)
            .ok()
            .and_then(|view| view.deletion());
        let mut rows = self
            .entries
            .range(row_suffix(&slice.start.0)..row_suffix(&slice.end.0));
        rows.any(|(_, row)| {
            sweep(row, deletion, NowInSeconds(0), 0) != sweep(row, None, NowInSeconds(0), 0)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use quorate_data::memory::MemoryTable;
    use quorate_data::{Liveness, Mutation, ReadCommand, ReadTarget, Tombstone, partition};
    use quorate_types::{Epoch, TableId, TokenRange};

    const KEY: Bytes = Bytes::from_static(b"k");
    const TABLE: TableId = TableId(uuid::Uuid::nil());

    fn read(table: &MemoryTable, slice: &Slice, purge_before_secs: u32) -> Vec<PartitionData> {
        let mut command = ReadCommand::all_of(
            (TABLE, Epoch(1)),
            ReadTarget::Partition(KEY),
            NowInSeconds(9),
            u32::MAX,
        );
        (command.slices, command.purge_before_secs) = (vec![slice.clone()], purge_before_secs);
        partition::read(table, &command).unwrap().partitions
    }

    /// Applies an insertion or a deletion, and perhaps purges all tombstones. Returns the slice that was written.
    fn write(
        table: &mut MemoryTable,
        (kind, row, timestamp, purges): (u8, u8, i64, bool),
    ) -> Slice {
        let mut mutation = Mutation::new(TABLE, Epoch(1), KEY);
        let tombstone = Tombstone {
            deleted_at: timestamp,
            local_deletion_secs: 1,
        };
        let deleted = Row {
            deletion: Some(tombstone),
            ..Row::default()
        };
        let live = Row {
            liveness: Some(Liveness {
                timestamp,
                expiring: None,
            }),
            ..Row::default()
        };
        let clustering = [0x40, row, 0x38];
        let mut slice = Slice::point(&clustering);
        match kind {
            0 => {
                slice = Slice::everything();
                mutation.insert(header_suffix(), &deleted);
            }
            1 | 2 => {
                slice = Slice {
                    start: Bound::starting(&[0x40, row], true),
                    end: Bound::ending(&[0x40, row + kind], true),
                };
                mutation.insert_range_tombstone(&slice, tombstone);
            }
            3 => mutation.insert(row_suffix(&clustering), &deleted),
            _ => mutation.insert(row_suffix(&clustering), &live),
        }
        table.apply(&mutation);
        if purges {
            table.sweep(TokenRange::FULL, NowInSeconds(9), 9).unwrap();
        }
        slice
    }

    proptest! {
        #[test]
        fn patched_rows_equal_the_table_even_if_tombstones_were_purged(
            steps in prop::collection::vec((0_u8..9, 1_u8..6, 1_i64..9, prop::bool::weighted(0.2)), 9..24),
        ) {
            let (mut table, token, all) = (MemoryTable::default(), Token::of_key(&KEY), Slice::everything());
            for step in &steps[..8] {
                write(&mut table, *step);
            }
            let (base, mut stored) = (read(&table, &all, 0), Vec::new());
            for step in &steps[8..] {
                let slice = write(&mut table, *step);
                let (mut patch, mut later) = (Patch::default(), Patch::default());
                later.replace(token, &KEY, std::slice::from_ref(&slice));
                later.add(read(&table, &slice, 0));
                patch.add(stored);
                patch.update(later);
                let mut rows = base.clone();
                for partition in &mut rows {
                    patch.remove_replaced(token, partition);
                }
                stored = patch.into_stored().map(|(_, partition)| partition).collect();
                let mut restored = MemoryTable::default();
                for mut partition in rows.into_iter().chain(stored.clone()) {
                    Patch::remove_markers(&mut partition);
                    restored.apply(&Mutation::of_copy(TABLE, Epoch(1), partition));
                }
                prop_assert_eq!(read(&restored, &all, 9), read(&table, &all, 9));
            }
        }
    }
}
