//! The stored replay floors. `replay_floors` explains and raises them.

use crate::blob::read_checked;
use quorate_commitlog::LogPosition;
use quorate_types::TableId;
use quorate_types::sync::lock;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Mutex;
use uuid::Uuid;

pub(crate) const ENTRY_BYTES: usize = 28;

/// The file of the floors, and its contents.
#[derive(Debug)]
pub(crate) struct ReplayFloors {
    pub(crate) path: PathBuf,
    pub(crate) by_table: Mutex<BTreeMap<TableId, LogPosition>>,
}

impl ReplayFloors {
    /// Loads the floors. Opening restores lost ones from the tables' files.
    pub(crate) fn load(path: PathBuf) -> Self {
        let bytes = read_checked(&path).inspect_err(
            |error| tracing::warn!(%error, "failed to read the replay floors; replacing them"),
        );
        let bytes = bytes.ok().flatten().unwrap_or_default();
        let (entries, _) = bytes.as_chunks::<ENTRY_BYTES>();
        let read = |entry: &[u8; ENTRY_BYTES]| {
            Some((
                TableId(Uuid::from_bytes(*entry.first_chunk()?)),
                LogPosition::from_bytes(*entry.last_chunk()?),
            ))
        };
        Self {
            path,
            by_table: Mutex::new(entries.iter().filter_map(read).collect()),
        }
    }

    pub(crate) fn of(&self, table: TableId) -> Option<LogPosition> {
        lock(&self.by_table).get(&table).copied()
    }
}
