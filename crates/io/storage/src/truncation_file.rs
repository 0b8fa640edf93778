//! Truncation records: the epoch and log position of each table's last TRUNCATE.
//!
//! The file format is `table (16) · log position (12) · epoch (8)`, repeated. The legacy format has the same layout,
//! with a time in place of the epoch: see [`Truncation::legacy_millis`].

use crate::blob::{read_checked, write_checked};
use crate::error;
use quorate_commitlog::LogPosition;
use quorate_engine::EngineError;
use quorate_types::sync::lock;
use quorate_types::{Epoch, TableId};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard};
use uuid::Uuid;

const ENTRY_BYTES: usize = 36;

/// September 2001, in milliseconds since 1970. No legacy record is older.
const LEGACY_MILLIS_MIN: u64 = 1_000_000_000_000;

/// The last truncation of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Truncation {
    /// The table's log records before this position are obsolete.
    pub(crate) position: LogPosition,
    /// The epoch of the TRUNCATE. Mutations planned before it are rejected.
    pub(crate) epoch: Epoch,
}

impl Truncation {
    /// Returns the time of a legacy record in milliseconds since 1970, or `None` if the record holds an epoch.
    ///
    /// `truncated` is the epoch of the table's last TRUNCATE according to the metadata. The metadata is durable
    /// before a record is written, so a larger value is not an epoch. Size alone does not decide this, because
    /// a forced metadata recovery advances the epoch to the current time.
    pub(crate) fn legacy_millis(self, truncated: Epoch) -> Option<u64> {
        (self.epoch > truncated && self.epoch.0 >= LEGACY_MILLIS_MIN).then_some(self.epoch.0)
    }
}

/// The truncations file and its contents.
#[derive(Debug)]
pub(crate) struct Truncations {
    path: PathBuf,
    by_table: Mutex<BTreeMap<TableId, Truncation>>,
}

impl Truncations {
    pub(crate) fn load(path: PathBuf) -> Result<Self, EngineError> {
        let bytes = read_checked(&path).map_err(|error| error::io("read", &path, &error))?;
        let by_table = decode(&bytes.unwrap_or_default());
        Ok(Self {
            path,
            by_table: Mutex::new(by_table),
        })
    }

    pub(crate) fn of(&self, table: TableId) -> Option<Truncation> {
        self.lock().get(&table).copied()
    }

    pub(crate) fn all(&self) -> BTreeMap<TableId, Truncation> {
        self.lock().clone()
    }

    /// Returns the log segment of each drop that was recorded in the segment `oldest` or later.
    pub(crate) fn drop_segments(&self, oldest: u64) -> Vec<u64> {
        self.lock()
            .values()
            .filter(|record| record.epoch == Epoch::NONE && record.position.segment >= oldest)
            .map(|record| record.position.segment)
            .collect()
    }

    /// Durably records a truncation.
    pub(crate) fn record(&self, table: TableId, truncation: Truncation) -> Result<(), EngineError> {
        self.change(|by_table| {
            by_table.insert(table, truncation);
        })
    }

    /// Records that tables are dropped at `position`, so that replay cannot restore their rows into a new table
    /// with the same id. Removes the records for which `is_obsolete` holds.
    pub(crate) fn record_drops(
        &self,
        tables: impl Iterator<Item = TableId>,
        position: LogPosition,
        is_obsolete: impl Fn(TableId, LogPosition) -> bool,
    ) -> Result<(), EngineError> {
        self.change(|by_table| {
            by_table.retain(|id, truncation| !is_obsolete(*id, truncation.position));
            let epoch = Epoch::NONE;
            by_table.extend(tables.map(|table| (table, Truncation { position, epoch })));
        })
    }

    fn change(
        &self,
        change: impl FnOnce(&mut BTreeMap<TableId, Truncation>),
    ) -> Result<(), EngineError> {
        let mut by_table = self.lock();
        let mut changed = by_table.clone();
        change(&mut changed);
        write_checked(&self.path, &encode(&changed))
            .map_err(|error| error::io("write", &self.path, &error))?;
        *by_table = changed;
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<TableId, Truncation>> {
        lock(&self.by_table)
    }
}

fn encode(by_table: &BTreeMap<TableId, Truncation>) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(by_table.len() * ENTRY_BYTES);
    for (table, truncation) in by_table {
        bytes.extend_from_slice(table.0.as_bytes());
        bytes.extend_from_slice(&truncation.position.to_bytes());
        bytes.extend_from_slice(&truncation.epoch.0.to_be_bytes());
    }
    bytes
}

fn decode(bytes: &[u8]) -> BTreeMap<TableId, Truncation> {
    let (entries, _) = bytes.as_chunks::<ENTRY_BYTES>();
    let read = |entry: &[u8; ENTRY_BYTES]| {
        let (table, rest) = entry.split_first_chunk::<16>()?;
        let (position, rest) = rest.split_first_chunk::<12>()?;
        let (epoch, _) = rest.split_first_chunk::<8>()?;
        let truncation = Truncation {
            position: LogPosition::from_bytes(*position),
            epoch: Epoch(u64::from_be_bytes(*epoch)),
        };
        Some((TableId(Uuid::from_bytes(*table)), truncation))
    };
    entries.iter().filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_legacy_time_is_distinguished_from_an_epoch() {
        let record = |value| Truncation {
            position: LogPosition::START,
            epoch: Epoch(value),
        };
        let time = 1_790_000_000_000;
        assert_eq!(record(time).legacy_millis(Epoch::NONE), Some(time));
        // A newer TRUNCATE is in the metadata, but a crash prevented its record.
        assert_eq!(record(time).legacy_millis(Epoch(40)), Some(time));
        // The epoch follows a forced metadata recovery.
        assert_eq!(record(time).legacy_millis(Epoch(time)), None);
        assert_eq!(record(40).legacy_millis(Epoch(40)), None);
        assert_eq!(record(40).legacy_millis(Epoch::NONE), None);
    }

    #[test]
    fn truncation_records_survive_a_reload() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("truncations");
        let (one, two) = (
            TableId(Uuid::from_u128(1)),
            TableId(Uuid::from_u128(u128::MAX)),
        );
        let known = Truncations::load(path.clone()).unwrap();
        let truncation = Truncation {
            position: LogPosition {
                segment: 7,
                offset: 99,
            },
            epoch: Epoch(1_234),
        };
        known.record(one, truncation).unwrap();
        assert_eq!(
            Truncations::load(path.clone()).unwrap().of(one),
            Some(truncation)
        );
        let position = truncation.position;
        known
            .record_drops([two].into_iter(), position, |id, _| id == one)
            .unwrap();
        let epoch = Epoch::NONE;
        let dropped = BTreeMap::from([(two, Truncation { position, epoch })]);
        assert_eq!(Truncations::load(path).unwrap().all(), dropped);
    }
}
