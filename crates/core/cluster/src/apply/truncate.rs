//! The log entries of TRUNCATE (`docs/decisions/0021-truncate-in-the-metadata-log.md`).

use super::invalid;
use crate::{Change, Keyspaces, Level, Refused, TableSchema, Truncations};
use quorate_types::{Epoch, TableId};

impl Keyspaces {
    pub(super) fn truncate(&mut self, epoch: Epoch, id: TableId) -> Result<Change, Refused> {
        let Some(table) = self.table_by_id(id).cloned() else {
            return invalid(format!("The table {id} has been dropped"));
        };
        let (keyspace, name) = (table.keyspace.clone(), table.name.clone());
        for table in [&[table], self.directory().views_of(id)].concat() {
            let mut emptied = TableSchema::clone(&table);
            emptied.truncated = epoch;
            self.put_table(emptied);
        }
        Ok(Change::TableTruncated { keyspace, name, id })
    }
}

impl Truncations {
    /// Concurrent truncations of a table share one preparation.
    pub(super) fn prepare(
        &mut self,
        level: Level,
        epoch: Epoch,
        keyspaces: &Keyspaces,
        id: TableId,
    ) -> Result<Change, Refused> {
        if level < Level::PREPARED_TRUNCATE {
            return invalid(format!(
                "A prepared truncation requires format level {}",
                Level::PREPARED_TRUNCATE
            ));
        }
        if keyspaces.table_by_id(id).is_none() {
            return invalid(format!("The table {id} has been dropped"));
        }
        if self.contains_key(&id) {
            return Ok(Change::None);
        }
        self.insert(id, epoch);
        Ok(Change::TruncatePrepared(id))
    }

    /// Ends the preparation from the epoch `prepared`. Returns false if it has ended already.
    pub(super) fn finish(&mut self, id: TableId, prepared: Epoch) -> bool {
        self.get(&id) == Some(&prepared) && self.remove(&id).is_some()
    }
}
