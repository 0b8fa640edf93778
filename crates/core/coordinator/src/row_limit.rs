//! Decides which writes are checked against the limit on the size of a row, and which of those are refused.
//!
//! Measuring a row means reading it, so a coordinator samples its writes in proportion to their size. It remembers the
//! large rows that it finds, each with an *allowance*: the bytes that it may add before it measures the row again. See
//! `docs/decisions/0090-large-rows.md`.

use quorate_cluster::TableSchema;
use quorate_data::growth::{RowGrowth, added_bytes_max, is_row};
use quorate_data::{Entry, Mutation, Row, Tombstone};
use quorate_types::sync::lock;
use quorate_types::{TableId, murmur3_h1};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// The number of samples while one coordinator writes as many bytes as the limit, at least.
const SAMPLES_PER_LIMIT: u64 = 128;
/// A row is remembered from this fraction of the limit.
const WATCHED_DIVISOR: u64 = 32;
/// The allowances of all coordinators add up to this fraction of the space that is left in a row.
const ALLOWANCE_DIVISOR: u64 = 4;
const WATCHED_ROWS_MAX: usize = 4_096;
/// The multiplier of Fibonacci hashing.
const GOLDEN_RATIO: u64 = 0x9E37_79B9_7F4A_7C15;

/// A table, and the hashes of a partition key and of a suffix.
type RowId = (TableId, i64, i64);

/// The rows of a request that are in the sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sampling {
    /// Those that contain a sampled byte. The next fragment has this offset among all written bytes.
    From(u64),
    /// All of them, because the request was sampled before its fragments were known.
    All,
    /// All of them, whatever their allowances, because the fragments stand for values of unknown size.
    Unsized,
}

/// A written row that must be measured.
#[derive(Debug)]
pub struct DueRow<'m> {
    /// The entry of the mutation.
    pub entry: &'m Entry,
    /// The most that the entry can add to its row.
    pub added_bytes: u64,
    /// Whether the row or the write is so large that it must not proceed if the measurement times out.
    pub is_required: bool,
}

/// The decision about a write to a measured row, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RowVerdict {
    /// The write may proceed.
    Fits,
    /// The write must wait until the replica has removed the row's deleted cells.
    Shadowed,
    /// The write would grow the row beyond the limit.
    Full,
}

/// A coordinator's sample of its writes, and the large rows that it knows.
#[derive(Debug)]
pub struct RowWatch {
    bytes_max: u64,
    /// The binary logarithm of the number of bytes that have one sample.
    sample_shift: u32,
    written_bytes: AtomicU64,
    /// One bit for each table with a remembered row, so that writes to other tables take no lock.
    tables: AtomicU64,
    allowances: Mutex<BTreeMap<RowId, u64>>,
}

impl RowWatch {
    /// Creates the state for a limit of `bytes_max`.
    pub fn new(bytes_max: usize) -> Self {
        let bytes_max = bytes_max as u64;
        Self {
            bytes_max,
            sample_shift: (bytes_max / SAMPLES_PER_LIMIT).max(2).ilog2(),
            written_bytes: AtomicU64::new(0),
            tables: AtomicU64::new(0),
            allowances: Mutex::default(),
        }
    }

    /// Counts the bytes of a request, and returns their offset among all written bytes.
    #[inline]
    pub fn count(&self, bytes: usize) -> u64 {
        self.written_bytes.fetch_add(bytes as u64, Relaxed)
    }

    /// Returns whether the bytes at an offset contain a sample.
    #[inline]
    pub fn is_sampled(&self, offset: u64, bytes: usize) -> bool {
        let end = offset + bytes as u64;
        let shift = self.sample_shift;
        // The sample has another place in each block, so that no period in the writes can avoid it.
        let has_sample = |block: u64| {
            let place = (block + 1).wrapping_mul(GOLDEN_RATIO) >> (u64::BITS - shift);
            (offset..end).contains(&((block << shift) + place))
        };
        self.is_large(bytes) || has_sample(offset >> shift) || has_sample(end >> shift)
    }

    const fn is_large(&self, bytes: usize) -> bool {
        (bytes >> self.sample_shift) > 0
    }

    /// Returns whether a table may have a remembered row.
    #[inline]
    pub fn watches(&self, table: TableId) -> bool {
        self.tables.load(Relaxed) & table_bit(table) != 0
    }

    /// Returns whether the schema allows a row beyond the limit, given the size of the largest write.
    pub fn can_be_exceeded(&self, table: &TableSchema, mutation_bytes_max: usize) -> bool {
        let columns = || table.columns().iter().filter(|one| !one.is_primary_key());
        let large_columns = columns().filter(|one| one.cql_type.can_be_large()).count();
        table.view.is_none()
            && !table.is_counter()
            && (large_columns as u64 * mutation_bytes_max as u64 > self.bytes_max
                || columns().any(|one| one.cql_type.is_multi_cell())
                || !table.dropped_columns.is_empty())
    }

    /// Returns the rows of a mutation that must be measured, and charges the others to their allowances.
    pub fn due_rows<'m>(&self, mutation: &'m Mutation, sampling: &mut Sampling) -> Vec<DueRow<'m>> {
        let mut due = Vec::new();
        for entry in &mutation.entries {
            let bytes = entry.fragment.len();
            let is_sampled = match sampling {
                Sampling::All | Sampling::Unsized => true,
                Sampling::From(offset) => {
                    let start = *offset;
                    *offset += bytes as u64;
                    self.is_sampled(start, bytes)
                }
            };
            let is_candidate = is_row(entry) && (is_sampled || self.watches(mutation.table));
            if !is_candidate {
                continue;
            }
            let added_bytes = added_bytes_max(&entry.fragment);
            if added_bytes == 0 {
                continue;
            }
            let id = row_id(mutation, entry);
            let is_required = match lock(&self.allowances).get_mut(&id) {
                Some(left) if *left >= added_bytes && *sampling != Sampling::Unsized => {
                    *left -= added_bytes;
                    continue;
                }
                Some(_) => true,
                None if is_sampled => self.is_large(bytes),
                None => continue,
            };
            due.push(DueRow {
                entry,
                added_bytes,
                is_required,
            });
        }
        due
    }

    /// Decides about a write. One that does not grow its row always fits, even if the row is beyond the limit.
    pub const fn verdict(&self, growth: RowGrowth, only_deletes: bool) -> RowVerdict {
        let limit = self.bytes_max;
        // Deleting an element that does not exist adds a tombstone. It should succeed, but not without end.
        let slack = if only_deletes { limit / 4 } else { 0 };
        if growth.after > growth.before && growth.after > limit + slack {
            RowVerdict::Full
        } else if !only_deletes
            && growth.shadowed > limit / 2
            && growth.after + growth.shadowed > limit + limit / 2
        {
            RowVerdict::Shadowed
        } else {
            RowVerdict::Fits
        }
    }

    /// Records the size of a row, in a cluster of `nodes` coordinators.
    pub fn on_measured(&self, mutation: &Mutation, entry: &Entry, bytes: u64, nodes: usize) {
        let id = row_id(mutation, entry);
        let mut allowances = lock(&self.allowances);
        if bytes >= self.bytes_max / WATCHED_DIVISOR {
            let shares = ALLOWANCE_DIVISOR * nodes.max(1) as u64;
            allowances.insert(id, self.bytes_max.saturating_sub(bytes) / shares);
        } else if allowances.remove(&id).is_none() {
            return;
        }
        if allowances.len() > WATCHED_ROWS_MAX
            && let Some((&emptiest, _)) = allowances.iter().max_by_key(|(_, left)| **left)
        {
            allowances.remove(&emptiest);
        }
        let bits = allowances.keys().map(|(table, ..)| table_bit(*table));
        self.tables
            .store(bits.fold(0, |all, bit| all | bit), Relaxed);
    }
}

/// Returns a write that deletes the cells of all dropped columns from a row.
pub fn dropped_column_deletion(table: &TableSchema, tombstone: Tombstone) -> Row {
    let mut row = Row::default();
    for column in table.dropped_columns.iter() {
        row.column_deletions.push((column.id, tombstone));
    }
    row.column_deletions.sort_unstable_by_key(|(id, _)| *id);
    row
}

fn row_id(mutation: &Mutation, entry: &Entry) -> RowId {
    let key = murmur3_h1(&mutation.key);
    (mutation.table, key, murmur3_h1(&entry.suffix))
}

#[inline]
const fn table_bit(table: TableId) -> u64 {
    let (high, low) = table.0.as_u64_pair();
    1 << ((high ^ low).wrapping_mul(GOLDEN_RATIO) >> 58)
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use quorate_data::key::row_suffix;
    use quorate_data::{Cell, CellState, ColumnId};
    use quorate_types::Epoch;
    use uuid::Uuid;

    const LIMIT: u64 = 1 << 20;

    fn write(key: &'static str, path: Option<Bytes>) -> Mutation {
        let cell = Cell {
            column: ColumnId(1),
            path,
            timestamp: 1,
            state: CellState::Live(vec![0; 100].into()),
        };
        let row = Row {
            cells: vec![cell],
            ..Row::default()
        };
        let mut mutation = Mutation::new(TableId(Uuid::nil()), Epoch(1), Bytes::from(key));
        mutation.insert(row_suffix(&[0x38]), &row);
        mutation
    }

    fn is_due(watch: &RowWatch, mutation: &Mutation) -> bool {
        let offset = watch.count(mutation.entries[0].fragment.len());
        !watch
            .due_rows(mutation, &mut Sampling::From(offset))
            .is_empty()
    }

    #[test]
    fn small_appends_of_several_coordinators_stop_near_the_limit_after_few_measurements() {
        let watches = [(); 3].map(|()| RowWatch::new(LIMIT as usize));
        let append = write("growing", Some(Bytes::from("element")));
        let added = added_bytes_max(&append.entries[0].fragment);
        let mut size = 0;
        let mut accepted_measurements = 0;
        for watch in watches.iter().cycle().take(15_000) {
            if is_due(watch, &append) {
                let growth = RowGrowth {
                    before: size,
                    after: size + added,
                    shadowed: 0,
                };
                watch.on_measured(&append, &append.entries[0], growth.after, watches.len());
                if watch.verdict(growth, false) == RowVerdict::Full {
                    continue;
                }
                accepted_measurements += 1;
            }
            size += added;
        }
        assert!((LIMIT - added..LIMIT + LIMIT / 4).contains(&size), "{size}");
        assert!(accepted_measurements < 200, "{accepted_measurements}");
        let overwrite = write("growing", None);
        assert!(!(0..1_000).any(|_| is_due(&watches[0], &overwrite)));
    }

    #[test]
    fn only_growth_beyond_the_limit_is_refused() {
        let watch = RowWatch::new(1_000);
        for ([before, after, shadowed], only_deletes, expected) in [
            ([900, 1_000, 0], false, RowVerdict::Fits),
            ([900, 1_001, 0], false, RowVerdict::Full),
            ([5_000, 5_000, 0], false, RowVerdict::Fits),
            ([1_000, 1_100, 0], true, RowVerdict::Fits),
            ([1_200, 1_300, 0], true, RowVerdict::Full),
            ([0, 500, 1_000], false, RowVerdict::Fits),
            ([500, 600, 1_000], false, RowVerdict::Shadowed),
            ([600, 600, 1_000], true, RowVerdict::Fits),
        ] {
            let growth = RowGrowth {
                before,
                after,
                shadowed,
            };
            assert_eq!(watch.verdict(growth, only_deletes), expected, "{growth:?}");
        }
    }
}
