//! The snapshot exports on a simulated disk. An export is a copy of a table, and survives the loss of the commit
//! log.

use super::Disk;
use quorate_data::memory::MemoryTable;
use quorate_data::{Mutation, PartitionData};
use quorate_engine::{EngineError, SnapshotRequest, StoredSnapshot};
use quorate_types::{Epoch, TableId, TokenRange};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// The exports of all snapshots.
#[derive(Debug, Clone, Default)]
pub(super) struct Exports {
    /// The epoch of the newest snapshot that was ever requested. No snapshot is exported twice.
    handled: Epoch,
    snapshots: BTreeMap<Epoch, BTreeMap<TableId, Export>>,
}

#[derive(Debug, Clone, Default)]
struct Export {
    rows: MemoryTable,
    /// The unreadable range. Neither an export nor an import reads the files that it links.
    corrupt: Option<TokenRange>,
}

impl Disk {
    /// Deletes the exports that are not requested, and exports the new snapshots.
    pub(crate) fn set_snapshots(&mut self, requests: &[SnapshotRequest]) {
        let handled = self.exports.handled;
        self.exports
            .snapshots
            .retain(|epoch, _| requests.iter().any(|request| request.epoch == *epoch));
        for request in requests.iter().filter(|request| request.epoch > handled) {
            let tables = request.tables.iter();
            let tables = tables
                .filter_map(|&(id, truncated)| Some((id, self.export(id, truncated)?)))
                .collect();
            self.exports.snapshots.insert(request.epoch, tables);
            self.exports.handled = self.exports.handled.max(request.epoch);
        }
    }

    pub(crate) const fn resume_snapshots_after(&mut self, epoch: Epoch) {
        self.exports.handled = epoch;
    }

    fn export(&self, id: TableId, truncated: Epoch) -> Option<Export> {
        match self
            .truncated
            .get(&id)
            .copied()
            .unwrap_or_default()
            .cmp(&truncated)
        {
            Ordering::Less => Some(Export::default()),
            Ordering::Equal => Some(Export {
                rows: self.tables.get(&id).cloned().unwrap_or_default(),
                corrupt: self.corrupt.get(&id).copied(),
            }),
            Ordering::Greater => None,
        }
    }

    pub(crate) fn stored_snapshots(&self) -> Vec<StoredSnapshot> {
        let stored = self
            .exports
            .snapshots
            .iter()
            .map(|(epoch, tables)| StoredSnapshot {
                epoch: *epoch,
                tables: tables
                    .iter()
                    .map(|(id, export)| (*id, export.rows.bytes()))
                    .collect(),
            });
        stored.collect()
    }

    /// Durably replaces the contents of `target` with an export. Returns false if there is no such export.
    pub(crate) fn import(
        &mut self,
        snapshot: Epoch,
        source: TableId,
        target: (TableId, Epoch),
    ) -> Result<bool, EngineError> {
        let id = self.check_target(target)?;
        self.journals.end(id);
        let Some(export) = self
            .exports
            .snapshots
            .get(&snapshot)
            .and_then(|tables| tables.get(&source))
        else {
            return Ok(false);
        };
        let mut rows = export.rows.clone();
        rows.outboxes.0.clear();
        self.tables.insert(id, rows);
        self.corrupt.remove(&id);
        self.corrupt.extend(export.corrupt.map(|range| (id, range)));
        self.flush(Some(id));
        Ok(true)
    }

    /// Durably adds partitions to `target`, without the commit log.
    pub(crate) fn ingest(
        &mut self,
        target: (TableId, Epoch),
        partitions: Vec<PartitionData>,
    ) -> Result<(), EngineError> {
        let id = self.check_target(target)?;
        self.journals.end(id);
        let table = self.tables.entry(id).or_default();
        for partition in partitions {
            table.apply(&Mutation::of_copy(id, target.1, partition));
        }
        self.flush(Some(id));
        Ok(())
    }

    fn check_target(&self, (id, epoch): (TableId, Epoch)) -> Result<TableId, EngineError> {
        if !self.tables.contains_key(&id) {
            Err(EngineError::UnknownTable(id))
        } else if self.truncated.get(&id) > Some(&epoch) {
            Err(EngineError::Stale(id))
        } else {
            Ok(id)
        }
    }
}
