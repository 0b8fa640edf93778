//! Collects journal records into pages of changed partitions, in bounded memory.

use super::Record;
use bytes::Bytes;
use quorate_data::key::{hidden_clustering, split_range_tombstone};
use quorate_data::read::Point;
use quorate_data::{EntryKind, ReadTarget, Slice};
use quorate_types::{Token, TokenRange};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The size in memory at which a page ends. This is about a thousand scattered rows.
const PAGE_BYTES: usize = 256 << 10;
/// The size above which the slices of one partition are widened until they join.
const PARTITION_BYTES_MAX: usize = 2 << 20;
/// The size in memory of a partition or a slice, apart from its keys.
const OVERHEAD_BYTES: usize = 128;

/// The changes of one partition. Its header and static row always count as changed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Change {
    /// The slices that contain the changed rows. In a page, they are sorted and disjoint.
    pub slices: Vec<Slice>,
    /// Whether the Paxos state has changed.
    pub has_paxos_state: bool,
    /// Whether slices were joined to save memory. A later page need not contain the rows that lay between them.
    pub is_widened: bool,
}

/// All changes in the first part of a token range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangePage {
    /// The part that the page covers.
    pub range: TokenRange,
    /// The changes, by token and partition key.
    pub partitions: BTreeMap<(Token, Bytes), Change>,
}

impl ChangePage {
    /// Returns the target of a read of the changed rows.
    pub fn target(&self) -> ReadTarget {
        let points = self.partitions.iter().map(|((token, key), change)| {
            let mut slices = change.slices.clone();
            if slices.is_empty() {
                // A point without slices would select all rows.
                slices.push(Slice::point(&hidden_clustering(&[0; 16])));
            }
            Point {
                token: *token,
                key: key.clone(),
                slices,
            }
        });
        ReadTarget::Points(self.range, points.collect())
    }
}

/// A page that is being filled, in any order. Its range shrinks when it grows too large.
#[derive(Debug)]
pub struct ChangeSet {
    page: ChangePage,
    bytes: usize,
    bytes_max: usize,
}

impl ChangeSet {
    /// Starts the first page of a range.
    pub const fn new(range: TokenRange) -> Self {
        Self {
            page: ChangePage {
                range,
                partitions: BTreeMap::new(),
            },
            bytes: 0,
            bytes_max: 2 * PAGE_BYTES,
        }
    }

    /// Returns the range whose changes are still wanted.
    pub const fn range(&self) -> TokenRange {
        self.page.range
    }

    /// Adds those of the encoded records that follow the position `since`.
    pub fn add_records(&mut self, records: &[u8], since: u64) {
        for record in Record::all(records) {
            if record.position <= since || !self.range().contains(record.token) {
                continue;
            }
            let (mut fields, mut change) = (record.fields(), Change::default());
            let key = Bytes::copy_from_slice(fields.next().unwrap_or_default());
            for suffix in fields {
                change.add_entry(suffix);
            }
            self.add((record.token, key), change);
        }
    }

    /// Adds a replica's first page of the same range.
    pub fn add_page(&mut self, page: ChangePage) {
        self.end_at(page.range.end());
        for (partition, change) in page.partitions {
            if self.range().contains(partition.0) {
                self.add(partition, change);
            }
        }
    }

    /// Returns the page.
    pub fn finish(mut self) -> ChangePage {
        self.shrink();
        self.page
    }

    fn add(&mut self, partition: (Token, Bytes), change: Change) {
        self.bytes += partition.1.len() + change.bytes();
        let known = self.page.partitions.entry(partition).or_default();
        known.slices.extend(change.slices);
        known.has_paxos_state |= change.has_paxos_state;
        known.is_widened |= change.is_widened;
        if self.bytes > self.bytes_max {
            self.shrink();
        }
    }

    fn shrink(&mut self) {
        let mut end = self.range().end();
        self.bytes = 0;
        for ((token, key), change) in &mut self.page.partitions {
            if *token > end {
                break;
            }
            merge_slices(&mut change.slices);
            while change.slices.len() > 1 && change.bytes() > PARTITION_BYTES_MAX {
                change.join_nearest();
            }
            self.bytes += key.len() + change.bytes();
            if self.bytes >= PAGE_BYTES {
                end = *token;
            }
        }
        self.end_at(end);
        self.bytes_max = 2 * self.bytes.max(PAGE_BYTES);
    }

    fn end_at(&mut self, end: Token) {
        if end < self.range().end()
            && let Some(range) = TokenRange::new(self.range().start(), end)
        {
            self.page.range = range;
            self.page.partitions.retain(|(token, _), _| *token <= end);
        }
    }
}

impl Change {
    fn add_entry(&mut self, suffix: &[u8]) {
        match EntryKind::of_suffix(suffix) {
            Some(EntryKind::Row) => self
                .slices
                .push(Slice::point(suffix.get(1..).unwrap_or_default())),
            Some(EntryKind::RangeTombstone) => {
                self.slices
                    .push(split_range_tombstone(suffix).unwrap_or(Slice::everything()));
            }
            Some(EntryKind::Static | EntryKind::Change) => {}
            Some(EntryKind::PaxosState) => self.has_paxos_state = true,
            Some(EntryKind::Header) | None => {
                self.slices.extend([Slice::everything(), Slice::hidden()]);
            }
        }
    }

    fn bytes(&self) -> usize {
        let of_slice = |slice: &Slice| OVERHEAD_BYTES + slice.start.0.len() + slice.end.0.len();
        OVERHEAD_BYTES + self.slices.iter().map(of_slice).sum::<usize>()
    }

    /// Closes half of the gaps between the slices. Few rows lie between bounds that have a long common prefix.
    fn join_nearest(&mut self) {
        self.is_widened = true;
        let neighbours = self.slices.iter().zip(self.slices.iter().skip(1));
        let distances = neighbours.map(|(left, right)| {
            Reverse(
                left.end
                    .0
                    .iter()
                    .zip(&right.start.0)
                    .take_while(|(a, b)| a == b)
                    .count(),
            )
        });
        let gaps: Vec<_> = distances.zip(0_usize..).collect();
        let median = *gaps.clone().select_nth_unstable(gaps.len() / 2).1;
        let mut gaps = gaps.into_iter();
        self.slices.dedup_by(|next, last| {
            let joins = gaps.next().is_some_and(|gap| gap <= median);
            if joins {
                last.end = next.end.clone();
            }
            joins
        });
    }
}

/// Sorts slices, and merges those that overlap.
pub fn merge_slices(slices: &mut Vec<Slice>) {
    slices.sort_by(|left, right| left.start.cmp(&right.start));
    slices.dedup_by(|next, last| {
        let overlaps = next.start < last.end;
        if overlaps && last.end < next.end {
            last.end = next.end.clone();
        }
        overlaps
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the change of a partition with this many changed rows, after its page has joined those of other replicas.
    fn change_of(rows: u32) -> Change {
        let mut replica = ChangeSet::new(TokenRange::FULL);
        let change = Change {
            slices: (0..rows)
                .map(|row| Slice::point(&hidden_clustering(&u128::from(row).to_be_bytes())))
                .collect(),
            ..Change::default()
        };
        replica.add((Token::new(1), Bytes::new()), change);
        let mut all = ChangeSet::new(TokenRange::FULL);
        all.add_page(replica.finish());
        all.finish().partitions.into_values().next().unwrap()
    }

    #[test]
    fn a_change_says_whether_its_slices_were_joined() {
        let (few, many) = (change_of(1_000), change_of(20_000));
        assert_eq!((few.slices.len(), few.is_widened), (1_000, false));
        assert!(many.slices.len() < 20_000 && many.is_widened);
    }
}
