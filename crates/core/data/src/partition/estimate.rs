//! Estimates the number and the mean size of a table's partitions, and the number of its rows, from a sample.
//!
//! Storage keys begin with the partition's token, and tokens are distributed uniformly. The first
//! partitions in token order are therefore a random sample, and the part of the ring that they span
//! gives the density of partitions. A table that fits into the sample is counted exactly.
//!
//! As in Cassandra, a deleted partition is counted until its tombstone is purged.

use super::{PairCursor, Pairs, ReadError};
use crate::key::{EntryKind, after_partition, is_hidden, split_key, token_bounds};
use bytes::Bytes;
use quorate_types::{Token, TokenRange};

/// Partitions in a full sample. The standard error of the count is then about 4%.
const SAMPLE_PARTITIONS_MAX: u64 = 512;
/// Bytes after which a sample of large partitions ends early.
const SAMPLE_BYTES_MAX: u64 = 16 << 20;
/// Partitions that are sampled however large they are.
const SAMPLE_PARTITIONS_MIN: u64 = 32;
/// Entries that are read from one partition before the rest of it is skipped.
const PARTITION_ENTRIES_MAX: u64 = 8;
/// Bytes that are read from one partition before the rest of it is skipped.
const PARTITION_BYTES_MAX: u64 = 64 << 10;
/// Entries and bytes that all partitions together may read beyond those limits, only to count their rows.
const COUNTED_ENTRIES_MAX: u64 = 16_384;
const COUNTED_BYTES_MAX: u64 = 4 << 20;

/// The estimated size of a table on one replica.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PartitionEstimate {
    /// The number of partitions.
    pub partitions: u64,
    /// The mean size of a partition before compression, in bytes.
    pub mean_bytes: u64,
    /// The number of rows, including deleted ones that have not been purged. If the partitions are too wide to count,
    /// it is the store's estimate, which also has the overwritten versions of rows.
    pub rows: u64,
}

/// Estimates the partitions in `ranges`, which must not overlap.
///
/// `table_entries` is the store's estimate of the number of entries in the table. It gives the size
/// of partitions that are too wide to be read completely.
pub fn estimate_partitions<P: Pairs>(
    pairs: &P,
    ranges: &[TokenRange],
    table_entries: u64,
) -> Result<PartitionEstimate, ReadError<P::Error>> {
    let mut sample = Sample::default();
    let mut covered = 0.0_f64;
    for range in ranges {
        if let Some(next) = sample.read_range(pairs, *range)? {
            covered += TokenRange::new(range.start(), next).map_or(0.0, TokenRange::fraction);
            let total: f64 = ranges.iter().copied().map(TokenRange::fraction).sum();
            let partitions = (sample.partitions as f64 * total / covered).round() as u64;
            return Ok(sample.estimate(partitions, table_entries));
        }
        covered += range.fraction();
    }
    Ok(sample.estimate(sample.partitions, table_entries))
}

/// Totals of the entries that were read.
#[derive(Debug, Default)]
struct Sample {
    partitions: u64,
    entries: u64,
    bytes: u64,
    /// Whether some partition was only read in part.
    is_truncated: bool,
    rows: u64,
    /// The entries and bytes that were read only to count rows.
    counted_entries: u64,
    counted_bytes: u64,
    /// Whether some rows were not counted.
    lacks_rows: bool,
}

impl Sample {
    const fn is_full(&self) -> bool {
        self.partitions >= SAMPLE_PARTITIONS_MAX
            || (self.bytes >= SAMPLE_BYTES_MAX && self.partitions >= SAMPLE_PARTITIONS_MIN)
    }

    /// Adds the partitions of `range`. Returns the token of the first one that did not fit.
    fn read_range<P: Pairs>(
        &mut self,
        pairs: &P,
        range: TokenRange,
    ) -> Result<Option<Token>, ReadError<P::Error>> {
        let (lower, upper) = token_bounds(range);
        let mut cursor = pairs.cursor(&lower, upper.as_deref());
        cursor.seek(&lower);
        while let Some((key, _)) = cursor.item().map_err(ReadError::Store)? {
            let (token, _, suffix) = split_key(key).map_err(|source| ReadError::CorruptKey {
                key: Bytes::copy_from_slice(key),
                source,
            })?;
            if self.is_full() {
                return Ok(Some(token));
            }
            let prefix = key.strip_suffix(suffix).unwrap_or(key).to_vec();
            self.read_partition(&mut cursor, &prefix)
                .map_err(ReadError::Store)?;
        }
        Ok(None)
    }

    /// Adds the first entries of the partition at the cursor, and moves to the next partition.
    fn read_partition<C: PairCursor>(
        &mut self,
        cursor: &mut C,
        prefix: &[u8],
    ) -> Result<(), C::Error> {
        let (mut entries, mut bytes) = (0, 0);
        while let Some((key, fragment)) = cursor.item()?
            && let Some(suffix) = key.strip_prefix(prefix)
        {
            let entry_bytes = (suffix.len() + fragment.len()) as u64;
            if entries < PARTITION_ENTRIES_MAX && bytes < PARTITION_BYTES_MAX {
                entries += 1;
                bytes += entry_bytes;
            } else {
                self.is_truncated = true;
                if self.counted_entries >= COUNTED_ENTRIES_MAX
                    || self.counted_bytes >= COUNTED_BYTES_MAX
                {
                    self.lacks_rows = true;
                    cursor.seek(&after_partition(prefix));
                    break;
                }
                self.counted_entries += 1;
                self.counted_bytes += entry_bytes;
            }
            let is_row = EntryKind::of_suffix(suffix) == Some(EntryKind::Row) && !is_hidden(suffix);
            self.rows += u64::from(is_row);
            cursor.next();
        }
        self.partitions += 1;
        self.entries += entries;
        self.bytes += prefix.len() as u64 + bytes;
        Ok(())
    }

    fn estimate(&self, partitions: u64, table_entries: u64) -> PartitionEstimate {
        let mut mean_bytes = self.bytes / self.partitions.max(1);
        if self.is_truncated {
            let table_bytes = table_entries.saturating_mul(self.bytes / self.entries.max(1));
            mean_bytes = mean_bytes.max(table_bytes / partitions.max(1));
        }
        let mut rows = self.rows.saturating_mul(partitions) / self.partitions.max(1);
        if self.lacks_rows {
            rows = rows.max(table_entries);
        }
        PartitionEstimate {
            partitions,
            mean_bytes,
            rows,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::row_suffix;
    use crate::memory::MemoryTable;
    use crate::{Cell, CellState, ColumnId, Mutation, Row};
    use quorate_types::{Epoch, TableId};
    use uuid::Uuid;

    const VALUE: &[u8] = &[7; 1_000];

    fn table(partitions: u32, rows_each: u8) -> MemoryTable {
        let row = Row {
            cells: vec![Cell {
                column: ColumnId(1),
                path: None,
                timestamp: 1,
                state: CellState::Live(Bytes::from_static(VALUE)),
            }],
            ..Row::default()
        };
        let mut table = MemoryTable::default();
        for key in 0..partitions {
            let key = Bytes::copy_from_slice(&key.to_be_bytes());
            let mut mutation = Mutation::new(TableId(Uuid::from_u128(1)), Epoch(1), key);
            for clustering in 0..rows_each {
                mutation.insert(row_suffix(&[0x40, clustering, 0x38]), &row);
            }
            table.apply(&mutation);
        }
        table
    }

    fn estimate(table: &MemoryTable, ranges: &[TokenRange]) -> PartitionEstimate {
        estimate_partitions(table, ranges, table.len() as u64).unwrap()
    }

    #[test]
    fn empty_table_has_no_partitions() {
        let found = estimate(&table(0, 0), &[TokenRange::FULL]);
        assert_eq!(found, PartitionEstimate::default());
        assert_eq!(estimate(&table(3, 1), &[]), PartitionEstimate::default());
    }

    #[test]
    fn small_table_is_counted_exactly_however_wide_its_partitions_are() {
        for rows_each in [1, 8, 9, 50] {
            let found = estimate(&table(200, rows_each), &[TokenRange::FULL]);
            assert_eq!(found.partitions, 200);
            let values = u64::from(rows_each) * VALUE.len() as u64;
            assert!(
                (values..values * 11 / 10).contains(&found.mean_bytes),
                "{rows_each} rows: {found:?}"
            );
        }
    }

    #[test]
    fn rows_are_counted_unless_the_partitions_are_too_wide() {
        // The store's estimate includes Paxos state and overwritten versions.
        let rows = |table: MemoryTable| {
            estimate_partitions(&table, &[TokenRange::FULL], 99_999)
                .unwrap()
                .rows
        };
        assert_eq!(rows(table(201, 1)), 201);
        assert_eq!(rows(table(20, 50)), 1_000);
        assert_eq!(rows(table(200, 50)), 99_999);
    }

    #[test]
    fn large_table_is_extrapolated_over_the_given_ranges() {
        let table = table(8_000, 2);
        let whole = estimate(&table, &[TokenRange::FULL]).partitions;
        assert!((6_400..9_600).contains(&whole), "{whole}");
        // Every other 64th of the ring, so that the sample spans several ranges.
        let half: Vec<TokenRange> = (-16..16_i64)
            .map(|index| index << 59)
            .map(|start| TokenRange::new(start, Token::new(start + (1 << 58))).unwrap())
            .collect();
        let half = estimate(&table, &half).partitions;
        assert!((3_200..4_800).contains(&half), "{half}");
    }
}
