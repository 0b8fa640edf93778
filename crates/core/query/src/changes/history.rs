//! Reduces a change to its effect after the earlier changes of its partition.
//!
//! A feed is ordered by the coordinators' clocks, but a table resolves conflicts by write timestamp. The readers of a log
//! table ignore timestamps and apply its rows in order. A change therefore omits the data that an earlier change has
//! superseded, and a deletion is followed by the earlier data that survives it.

use super::{corrupt, merged_entries};
use bytes::Bytes;
use quorate_cluster::TableSchema;
use quorate_data::change::Change;
use quorate_data::key::{header_suffix, row_suffix, split_range_tombstone};
use quorate_data::reconcile::{merge_fragments, merge_rows, newest_timestamp, oldest_timestamp};
use quorate_data::{Cell, CellState, Entry, EntryKind, Row, Slice, Tombstone, spelling};
use quorate_types::{NowInSeconds, RequestError, Token};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};

/// The memory of an entry beyond its bytes.
const ENTRY_OVERHEAD_BYTES: usize = 128;

/// Returns the memory of an entry.
pub(super) fn bytes_of(entry: &Entry) -> usize {
    ENTRY_OVERHEAD_BYTES + entry.suffix.len() + entry.fragment.len()
}

/// Stand for a suffix in the hashes of a summary: any write to a partition, and a partition or range deletion.
const ANY_WRITE: &[u8] = &[];
const WIDE_DELETION: &[u8] = &[EntryKind::Header.byte()];

fn hash_of(partition: Token, suffix: &[u8]) -> u32 {
    (partition.value().rotate_left(32) ^ Token::of_key(suffix).value()) as u32
}

/// Returns whether an entry belongs to a partition or range deletion, which can conflict with any row.
fn is_wide(entry: &Entry) -> bool {
    matches!(
        EntryKind::of_suffix(&entry.suffix),
        Some(EntryKind::Header | EntryKind::RangeTombstone)
    )
}

/// A corrupt fragment has no timestamps here, and fails when it is decoded.
fn newest_of(fragment: &[u8]) -> i64 {
    newest_timestamp(fragment).unwrap_or(i64::MIN)
}

fn newest_in(change: &Change) -> i64 {
    change
        .entries
        .iter()
        .map(|entry| newest_of(&entry.fragment))
        .fold(i64::MIN, i64::max)
}

fn oldest_in(change: &Change) -> i64 {
    change
        .entries
        .iter()
        .filter_map(|entry| oldest_timestamp(&entry.fragment).ok())
        .fold(i64::MAX, i64::min)
}

/// A summary of some changes, which shows whether a [`WriteHistory`] can do without them.
#[derive(Debug)]
pub struct WriteSummary {
    newest: i64,
    /// The sorted hashes of their rows, and of the markers for their partitions.
    hashes: Box<[u32]>,
}

impl WriteSummary {
    /// Summarizes changes.
    pub fn of<'c>(changes: impl Iterator<Item = &'c Change>) -> Self {
        let mut newest = i64::MIN;
        let mut hashes = Vec::new();
        for change in changes {
            newest = newest.max(newest_in(change));
            let token = Token::of_key(&change.key);
            hashes.push(hash_of(token, ANY_WRITE));
            hashes.extend(change.entries.iter().map(|entry| {
                if is_wide(entry) {
                    hash_of(token, WIDE_DELETION)
                } else {
                    hash_of(token, &entry.suffix)
                }
            }));
        }
        hashes.sort_unstable();
        hashes.dedup();
        Self {
            newest,
            hashes: hashes.into(),
        }
    }

    /// Returns the size of its allocation.
    pub fn bytes(&self) -> usize {
        size_of_val(&*self.hashes)
    }
}

/// The earlier writes that can conflict with some changes, which are then [applied](Self::apply) in the order of the log.
#[derive(Debug, Clone)]
pub struct WriteHistory {
    partitions: BTreeMap<Bytes, PartitionHistory>,
    oldest: i64,
    bytes: usize,
}

#[derive(Debug, Clone)]
struct PartitionHistory {
    /// The suffixes of the rows in the changes that will be applied.
    rows: BTreeSet<Bytes>,
    /// Whether one of those changes has a partition or range deletion.
    is_wide: bool,
    /// A summary that has none of these hashes has no conflicting write.
    hashes: Vec<u32>,
    /// The oldest timestamp of the changes that will be applied. Older writes cannot affect them.
    oldest: i64,
    /// The newest timestamp of the writes.
    newest: i64,
    /// The newest timestamp of their partition and range deletions.
    newest_wide: i64,
    /// The newest timestamp of each of their rows.
    newest_by_row: BTreeMap<Bytes, i64>,
    /// Their partition and range deletions.
    deletions: Deletions,
    /// Their merged rows by suffix.
    fragments: BTreeMap<Bytes, Bytes>,
    /// The rows that are not yet in `fragments`. Only a change that is out of order needs them merged.
    unmerged: Vec<Entry>,
}

impl WriteHistory {
    /// Starts an empty history for the changes that will be applied.
    pub fn new<'c>(changes: impl Iterator<Item = &'c Change>) -> Self {
        let mut partitions = BTreeMap::<Bytes, PartitionHistory>::new();
        let mut oldest = i64::MAX;
        for change in changes {
            let partition =
                partitions
                    .entry(change.key.clone())
                    .or_insert_with(|| PartitionHistory {
                        rows: BTreeSet::new(),
                        is_wide: false,
                        hashes: Vec::new(),
                        oldest: i64::MAX,
                        newest: i64::MIN,
                        newest_wide: i64::MIN,
                        newest_by_row: BTreeMap::new(),
                        deletions: Deletions::default(),
                        fragments: BTreeMap::new(),
                        unmerged: Vec::new(),
                    });
            partition.oldest = partition.oldest.min(oldest_in(change));
            oldest = oldest.min(partition.oldest);
            for entry in &change.entries {
                if is_wide(entry) {
                    partition.is_wide = true;
                } else {
                    partition.rows.insert(entry.suffix.clone());
                }
            }
        }
        for (key, partition) in &mut partitions {
            let token = Token::of_key(key);
            partition.hashes = if partition.is_wide {
                vec![hash_of(token, ANY_WRITE)]
            } else {
                let rows = partition.rows.iter().map(|suffix| hash_of(token, suffix));
                rows.chain([hash_of(token, WIDE_DELETION)]).collect()
            };
        }
        Self {
            partitions,
            oldest,
            bytes: 0,
        }
    }

    /// Returns whether no change will be applied.
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Returns the oldest timestamp of the changes that will be applied.
    pub const fn oldest_timestamp(&self) -> i64 {
        self.oldest
    }

    /// Returns an upper bound on the memory of the changes that were [added](Self::add).
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether some earlier changes may have to be added.
    pub fn needs(&self, summary: &WriteSummary) -> bool {
        summary.newest >= self.oldest
            && self.partitions.values().any(|partition| {
                summary.newest >= partition.oldest
                    && partition
                        .hashes
                        .iter()
                        .any(|hash| summary.hashes.binary_search(hash).is_ok())
            })
    }

    /// Adds a change that precedes all those that will be applied. The order of these calls does not matter.
    pub fn add(&mut self, change: &Change) -> Result<(), RequestError> {
        let Some(partition) = self.partitions.get_mut(&change.key) else {
            return Ok(());
        };
        if newest_in(change) < partition.oldest {
            return Ok(());
        }
        for entry in &change.entries {
            if partition.is_wide || is_wide(entry) || partition.rows.contains(&entry.suffix) {
                self.bytes += bytes_of(entry);
                // The copies keep the history from holding the whole segment.
                partition.add(Entry {
                    suffix: Bytes::copy_from_slice(&entry.suffix),
                    fragment: Bytes::copy_from_slice(&entry.fragment),
                })?;
            }
        }
        Ok(())
    }

    /// Adds the next change, which was published at `now`. Returns the entries that have its effect if they are applied in
    /// the order of their timestamps, after all earlier ones.
    pub fn apply(
        &mut self,
        change: &Change,
        table: &TableSchema,
        now: NowInSeconds,
    ) -> Result<Vec<Entry>, RequestError> {
        let Some(partition) = self.partitions.get_mut(&change.key) else {
            return Ok(change.entries.clone());
        };
        let is_in_order = oldest_in(change) > partition.newest_related(&change.entries);
        for entry in &change.entries {
            partition.add(entry.clone())?;
        }
        if is_in_order {
            Ok(change.entries.clone())
        } else {
            partition.merge()?;
            partition.effect_of(&change.entries, table, now)
        }
    }
}

/// The partition and range tombstones of a partition or a change.
#[derive(Debug, Clone, Default)]
struct Deletions {
    partition: Option<Tombstone>,
    /// The bounds at which the newest range tombstone changes, each with the one that applies after it.
    steps: BTreeMap<Bytes, Option<Tombstone>>,
}

impl Deletions {
    fn range_at(&self, position: &[u8]) -> Option<Tombstone> {
        let mut earlier = self.steps.range::<[u8], _>((Unbounded, Included(position)));
        earlier.next_back().and_then(|(_, tombstone)| *tombstone)
    }

    fn add_range(&mut self, slice: &Slice, deletion: Option<Tombstone>) {
        if slice.is_empty() {
            return;
        }
        let (start, end) = (&slice.start.0, &slice.end.0);
        for bound in [start, end] {
            let tombstone = self.range_at(bound);
            self.steps.insert(bound.clone(), tombstone);
        }
        let mut before = self.steps.range::<Bytes, _>((Unbounded, Excluded(start)));
        let mut previous = before.next_back().and_then(|(_, tombstone)| *tombstone);
        let mut redundant = Vec::new();
        for (bound, tombstone) in self
            .steps
            .range_mut::<Bytes, _>((Included(start), Included(end)))
        {
            if bound < end {
                *tombstone = deletion.max(*tombstone);
            }
            if *tombstone == previous {
                redundant.push(bound.clone());
            }
            previous = *tombstone;
        }
        for bound in &redundant {
            self.steps.remove(bound);
        }
    }

    fn covering(&self, suffix: &[u8]) -> Option<Tombstone> {
        let framed = suffix.strip_prefix(&[EntryKind::Row.byte()]);
        self.partition
            .max(framed.and_then(|framed| self.range_at(framed)))
    }

    /// Returns the suffixes of those rows that are covered.
    fn covered<'r>(&self, rows: &'r BTreeMap<Bytes, Bytes>) -> Vec<&'r Bytes> {
        if self.partition.is_some() {
            return rows.keys().collect();
        }
        let mut covered = Vec::new();
        for ((start, tombstone), end) in self.steps.iter().zip(self.steps.keys().skip(1)) {
            if tombstone.is_some() {
                let within = rows.range(row_suffix(start)..row_suffix(end));
                covered.extend(within.map(|(suffix, _)| suffix));
            }
        }
        covered
    }
}

fn decode(fragment: &Bytes) -> Result<Row, RequestError> {
    Row::decode_shared(fragment).map_err(corrupt)
}

fn deletion_row(deletion: Option<Tombstone>) -> Row {
    Row {
        deletion,
        ..Row::default()
    }
}

impl PartitionHistory {
    /// Returns the newest timestamp of the writes that can conflict with some entries. Other writes must not count, because
    /// their presence depends on the page size.
    fn newest_related(&self, entries: &[Entry]) -> i64 {
        if entries.iter().any(is_wide) {
            return self.newest;
        }
        entries
            .iter()
            .filter_map(|entry| self.newest_by_row.get(&entry.suffix).copied())
            .fold(self.newest_wide, i64::max)
    }

    fn add(&mut self, entry: Entry) -> Result<(), RequestError> {
        let newest = newest_of(&entry.fragment);
        self.newest = self.newest.max(newest);
        if !is_wide(&entry) {
            let of_row = self
                .newest_by_row
                .entry(entry.suffix.clone())
                .or_insert(newest);
            *of_row = newest.max(*of_row);
            self.unmerged.push(entry);
            return Ok(());
        }
        self.newest_wide = self.newest_wide.max(newest);
        let deletion = decode(&entry.fragment)?.deletion;
        if entry.suffix == header_suffix() {
            self.deletions.partition = self.deletions.partition.max(deletion);
        } else {
            let slice = split_range_tombstone(&entry.suffix).map_err(corrupt)?;
            self.deletions.add_range(&slice, deletion);
        }
        Ok(())
    }

    fn merge(&mut self) -> Result<(), RequestError> {
        for mut entry in merged_entries(std::mem::take(&mut self.unmerged))? {
            if let Some(earlier) = self.fragments.get(&entry.suffix) {
                let mut merged = Vec::new();
                merge_fragments(earlier, &entry.fragment, &mut merged).map_err(corrupt)?;
                entry.fragment = merged.into();
            }
            self.fragments.insert(entry.suffix, entry.fragment);
        }
        Ok(())
    }

    fn row(&self, suffix: &Bytes) -> Result<Row, RequestError> {
        self.fragments
            .get(suffix)
            .map_or_else(|| Ok(Row::default()), decode)
    }

    /// Returns the effect of a change that has been merged.
    fn effect_of(
        &self,
        entries: &[Entry],
        table: &TableSchema,
        now: NowInSeconds,
    ) -> Result<Vec<Entry>, RequestError> {
        let all = &self.deletions;
        let mut effect = Vec::new();
        let mut own = Deletions::default();
        let mut rows = BTreeMap::new();
        for entry in entries {
            let row = decode(&entry.fragment)?;
            match EntryKind::of_suffix(&entry.suffix) {
                Some(EntryKind::Header) if row.deletion == all.partition => {
                    own.partition = row.deletion;
                }
                Some(EntryKind::RangeTombstone) if row.deletion > all.partition => {
                    let slice = split_range_tombstone(&entry.suffix).map_err(corrupt)?;
                    own.add_range(&slice, row.deletion);
                    effect.push(entry.clone());
                }
                Some(EntryKind::Static | EntryKind::Row) => {
                    rows.insert(&entry.suffix, row);
                }
                _ => {}
            }
        }
        for suffix in own.covered(&self.fragments) {
            rows.entry(suffix).or_default();
        }
        let mut partition = own.partition;
        for (suffix, written) in rows {
            let merged = merge_rows(&self.row(suffix)?, &deletion_row(all.covering(suffix)));
            let mut row = surviving_part(written, &merged);
            let covering = own.covering(suffix);
            // Some readers write all rows of a change with one timestamp, so a deletion would hide the data after it. It is
            // not needed if it concerns only this row, whose marker survives.
            if let Some(deletion) = row.deletion.max(covering)
                && merged.liveness.is_some()
                && (covering.is_none() || table.clustering().is_empty())
            {
                if covering.is_some() {
                    partition = None;
                }
                delete_columns(&mut row, &merged, table, deletion);
            } else if row.deletion.is_some() || covering.is_some() {
                row.liveness = merged.liveness.filter(|marker| {
                    marker
                        .expiring
                        .is_none_or(|expiring| !expiring.has_expired(now))
                });
                add_survivors(&mut row, &merged, now, |_| true);
            }
            let replaced = row.column_deletions.clone();
            add_survivors(&mut row, &merged, now, |cell| {
                replaced.iter().any(|(column, _)| *column == cell.column)
            });
            if !row.is_empty() {
                effect.push(Entry {
                    suffix: suffix.clone(),
                    fragment: row.encode(),
                });
            }
        }
        if partition.is_some() {
            effect.push(Entry {
                suffix: header_suffix(),
                fragment: deletion_row(partition).encode(),
            });
        }
        effect.sort_by(|a, b| a.suffix.cmp(&b.suffix));
        Ok(effect)
    }
}

/// Removes from a write the data that has lost the merge.
fn surviving_part(mut written: Row, merged: &Row) -> Row {
    written
        .liveness
        .take_if(|marker| Some(*marker) != merged.liveness);
    written
        .deletion
        .take_if(|deletion| Some(*deletion) != merged.deletion);
    written
        .column_deletions
        .retain(|deletion| merged.column_deletions.contains(deletion));
    written.cells.retain(|cell| {
        let position = merged
            .cells
            .binary_search_by(|other| (other.column, &other.path).cmp(&(cell.column, &cell.path)));
        cell.column == spelling::COLUMN
            || position.is_ok_and(|position| merged.cells.get(position) == Some(cell))
    });
    written
}

/// Replaces the deletion of a whole row with that of each column that has no newer write of all its contents.
fn delete_columns(row: &mut Row, merged: &Row, table: &TableSchema, deletion: Tombstone) {
    row.deletion = None;
    for column in table.regulars() {
        if column.cql_type.is_multi_cell() {
            if merged
                .column_deletions
                .iter()
                .all(|(id, _)| *id != column.id)
            {
                row.column_deletions.push((column.id, deletion));
            }
        } else if merged.cells.iter().all(|cell| cell.column != column.id) {
            row.cells.push(Cell {
                column: column.id,
                path: None,
                timestamp: deletion.deleted_at,
                state: CellState::Tombstone {
                    local_deletion_secs: deletion.local_deletion_secs,
                },
            });
        }
    }
}

/// Adds the live cells that a reader removes when it applies a deletion. [`Row::encode`] drops the duplicates.
fn add_survivors(
    row: &mut Row,
    merged: &Row,
    now: NowInSeconds,
    is_deleted: impl Fn(&Cell) -> bool,
) {
    for cell in &merged.cells {
        let has_value = match &cell.state {
            CellState::Live(_) => true,
            CellState::Expiring(_, expiring) => !expiring.has_expired(now),
            CellState::Tombstone { .. } => false,
        };
        if has_value && is_deleted(cell) {
            row.cells.push(cell.clone());
        }
    }
}
