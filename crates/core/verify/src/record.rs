//! The record of a single-row request, which is the `history` object of a receipt.

use crate::Cells;
use crate::cells::SKEW_MICROS;
use bytes::Bytes;
use quorate_data::key::{ONLY_ROW_SUFFIX, row_suffix};
use quorate_data::{EntryKind, Mutation, ReadCommand, ReadTarget, Slice};
use quorate_types::{Epoch, NowInSeconds, TableId};
use serde::{Deserialize, Serialize};

/// The size after which a read for verification returns no further rows.
const REPLY_BYTES: u32 = 1 << 20;

/// The times of a single-row request, and the timestamps that it wrote or saw. Times are microseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowRecord {
    /// Whether the request read or wrote.
    pub kind: Kind,
    /// See [`RowKey::fingerprint`].
    pub row: Fingerprint,
    /// The coordinator's process. Times of the same clock are exactly comparable.
    pub clock: Fingerprint,
    /// The time at which the coordinator received the request.
    pub start_micros: i64,
    /// The time at which the coordinator had the result.
    pub end_micros: i64,
    /// An upper bound on the difference from the other nodes' clocks, if one is known.
    pub clock_error_micros: Option<u64>,
    /// See [`purge_horizon`].
    pub purge_horizon_micros: i64,
    /// Whether a read saw data that may legitimately vanish: unsynced writes, or a postdated deletion.
    pub transient: bool,
    /// The cells that were written, or all cells of the row that was read.
    pub cells: Cells,
}

/// The kind of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A `SELECT`.
    Read,
    /// An `INSERT`, `UPDATE` or `DELETE` that at least one replica acknowledged.
    Write,
}

impl RowRecord {
    /// Rows with more cells get no record, which keeps receipts small.
    pub const CELLS_MAX: usize = 256;

    /// Returns the record as a JSON object on one line.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_else(|_| "null".to_owned())
    }

    /// Returns whether every cell of this write is included in one of these versions of its row, or `None` if a purged
    /// tombstone could explain a missing cell.
    pub fn is_included_in(&self, versions: &[&Cells], purge_horizon_micros: i64) -> Option<bool> {
        let missing = self
            .cells
            .all()
            .iter()
            .filter(|(column, element, timestamp)| {
                versions
                    .iter()
                    .all(|held| held.of_element(*column, *element) < *timestamp)
            });
        match missing.map(|cell| cell.2).max() {
            None => Some(true),
            Some(timestamp) => {
                (!self.may_be_purged(timestamp, purge_horizon_micros)).then_some(false)
            }
        }
    }

    /// Returns whether a cell of this record could have been deleted by a tombstone that no longer exists.
    pub(crate) fn may_be_purged(&self, timestamp: i64, purge_horizon_micros: i64) -> bool {
        timestamp.min(self.start_micros) < purge_horizon_micros
    }
}

/// Returns the time before which a write may have vanished without trace, because its tombstone was purged. Half of the
/// grace period and another minute are a margin for clock skew and for tombstones that arrive late.
pub fn purge_horizon(now_micros: i64, gc_grace_secs: u32) -> i64 {
    now_micros.saturating_add(SKEW_MICROS - i64::from(gc_grace_secs) * 500_000)
}

/// A 128-bit hash. In JSON it is a hexadecimal string, because many parsers round large numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Fingerprint(u64, u64);

impl Fingerprint {
    /// Hashes a sequence of byte strings.
    pub fn of(parts: &[&[u8]]) -> Self {
        let mut input = Vec::new();
        for part in parts {
            input.extend_from_slice(&(part.len() as u64).to_be_bytes());
            input.extend_from_slice(part);
        }
        // Reading from a slice cannot fail.
        Self::split(murmur3::murmur3_x64_128(&mut input.as_slice(), 0).unwrap_or_default())
    }

    const fn split(hash: u128) -> Self {
        Self((hash >> 64) as u64, hash as u64)
    }
}

impl From<Fingerprint> for String {
    fn from(Fingerprint(high, low): Fingerprint) -> Self {
        format!("{high:016x}{low:016x}")
    }
}

impl TryFrom<String> for Fingerprint {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        u128::from_str_radix(&text, 16)
            .map(Self::split)
            .map_err(|_| "expected a hexadecimal hash")
    }
}

/// The primary key of a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowKey {
    /// The serialized partition key.
    pub partition: Bytes,
    /// The suffix of the row's entry.
    pub suffix: Bytes,
}

impl RowKey {
    /// Returns the row that a mutation writes, if it is exactly one.
    pub fn of_write(mutation: &Mutation, has_clustering: bool) -> Option<Self> {
        let [suffix] = <[Bytes; 1]>::try_from(written_rows(mutation, has_clustering, 2)).ok()?;
        Some(Self {
            partition: mutation.key.clone(),
            suffix,
        })
    }

    /// Returns the row that a command reads, if it is exactly one and replicas do not filter it.
    pub fn of_read(command: &ReadCommand) -> Option<Self> {
        match (
            &command.target,
            command.slices.as_slice(),
            &command.choice,
            &command.after,
        ) {
            (ReadTarget::Partition(key), [slice], None, None) => Some(Self {
                partition: key.clone(),
                suffix: row_suffix(&slice.as_point()?),
            }),
            _ => None,
        }
    }

    /// Hashes the key with its table's *version*, the epoch of the last `ALTER` or `TRUNCATE`. Either can remove data, so
    /// requests on different versions are never compared.
    pub fn fingerprint(&self, table: TableId, version: Epoch) -> Fingerprint {
        Fingerprint::of(&[
            table.0.as_bytes(),
            &version.0.to_be_bytes(),
            &self.partition,
            &self.suffix,
        ])
    }

    /// Returns a command that reads the row with all its tombstones.
    pub fn read(&self, plan: (TableId, Epoch), now: NowInSeconds) -> ReadCommand {
        read_rows(
            plan,
            &self.partition,
            std::slice::from_ref(&self.suffix),
            now,
        )
    }
}

/// Returns the suffixes of the first rows of a mutation. Without clustering columns, a partition deletion is a write of
/// the only row.
pub(crate) fn written_rows(mutation: &Mutation, has_clustering: bool, limit: usize) -> Vec<Bytes> {
    if !has_clustering {
        return vec![Bytes::from_static(&ONLY_ROW_SUFFIX)];
    }
    let suffixes = mutation.entries.iter().map(|entry| &entry.suffix);
    suffixes
        .filter(|suffix| EntryKind::of_suffix(suffix) == Some(EntryKind::Row))
        .take(limit)
        .cloned()
        .collect()
}

/// Returns a command that reads these rows and the static row, including purgeable tombstones.
pub(crate) fn read_rows(
    plan: (TableId, Epoch),
    partition: &Bytes,
    suffixes: &[Bytes],
    now: NowInSeconds,
) -> ReadCommand {
    ReadCommand {
        slices: suffixes
            .iter()
            .filter_map(|suffix| suffix.get(1..))
            .map(Slice::point)
            .collect(),
        purge_before_secs: 0,
        ..ReadCommand::all_of(
            plan,
            ReadTarget::Partition(partition.clone()),
            now,
            REPLY_BYTES,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{Change, mutation};

    #[test]
    fn write_and_read_of_a_row_have_the_same_key() {
        let write = mutation(&[(Change::Set(0), 1)]);
        let key = RowKey::of_write(&write, true).unwrap();
        let mut read = key.read((write.table, write.epoch), NowInSeconds(0));
        assert_eq!(RowKey::of_read(&read).as_ref(), Some(&key));
        assert_ne!(
            key.fingerprint(write.table, Epoch(1)),
            key.fingerprint(write.table, Epoch(2))
        );
        read.slices = vec![Slice::everything()];
        assert_eq!(RowKey::of_read(&read), None);
    }

    #[test]
    fn partition_deletion_writes_one_row_only_without_clustering() {
        let deletion = mutation(&[(Change::DeletePartition, 1)]);
        assert!(RowKey::of_write(&deletion, false).is_some());
        assert!(RowKey::of_write(&deletion, true).is_none());
    }
}
