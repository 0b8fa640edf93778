//! The log entries of TRUNCATE (`docs/decisions/0021-truncate-in-the-metadata-log.md`).

use super::invalid;
use crate::{Change, Level, Metadata, Refused, TableSchema};
use quorate_types::{Epoch, TableId};

impl Metadata {
    pub(super) fn truncate(&mut self, id: TableId) -> Result<Change, Refused> {
        let Some(table) = self.table_by_id(id).cloned() else {
            return invalid(format!("The table {id} has been dropped"));
        };
        let (keyspace, name) = (table.keyspace.clone(), table.name.clone());
        for table in [&[table], self.views_of(id)].concat() {
            let mut emptied = TableSchema::clone(&table);
            emptied.truncated = self.epoch;
            self.keyspaces.put_table(emptied);
        }
        Ok(Change::TableTruncated { keyspace, name, id })
    }

    /// Concurrent truncations of a table share one preparation.
    pub(super) fn prepare_truncate(&mut self, id: TableId) -> Result<Change, Refused> {
        if self.level < Level::PREPARED_TRUNCATE {
            return invalid(format!(
                "A prepared truncation requires format level {}",
                Level::PREPARED_TRUNCATE
            ));
        }
        if self.table_by_id(id).is_none() {
            return invalid(format!("The table {id} has been dropped"));
        }
        if self.truncating.contains_key(&id) {
            return Ok(Change::None);
        }
        self.truncating.insert(id, self.epoch);
        Ok(Change::TruncatePrepared(id))
    }

    pub(super) fn finish_truncate(
        &mut self,
        id: TableId,
        prepared: Epoch,
        commit: bool,
    ) -> Result<Change, Refused> {
        if self.truncating.get(&id) != Some(&prepared) {
            return Ok(Change::None);
        }
        self.truncating.remove(&id);
        if commit && self.table_by_id(id).is_some() {
            self.truncate(id)
        } else {
            Ok(Change::TruncateCancelled(id))
        }
    }
}
