//! Turns the commit log archive on and off, and records the origin of new tables for point-in-time restores.

use super::invalid;
use crate::{Archive, BackupState, Change, Keyspaces, Refused};
use quorate_types::Epoch;
use std::collections::BTreeMap;

impl BackupState {
    pub(super) fn set_archive(
        &mut self,
        epoch: Epoch,
        repository: &str,
        keep_secs: Option<u32>,
    ) -> Result<Change, Refused> {
        match (&mut self.archive, keep_secs) {
            (Some(archive), _) if archive.repository != repository => {
                return invalid(format!(
                    "the commit log is archived to repository '{0}', not '{repository}'; `quorate admin backup archive {0} --off` stops that",
                    archive.repository
                ));
            }
            (None, None) => return Ok(Change::None),
            (Some(_), None) => self.archive = None,
            (Some(archive), Some(keep_secs)) => archive.keep_secs = keep_secs,
            (None, Some(keep_secs)) => {
                self.archive = Some(Archive {
                    repository: repository.to_owned(),
                    since: epoch,
                    keep_secs,
                    created: BTreeMap::new(),
                    restored: BTreeMap::new(),
                });
            }
        }
        Ok(Change::Backups)
    }

    pub(super) fn note_new_tables(
        &mut self,
        epoch: Epoch,
        keyspaces: &Keyspaces,
        before: &Keyspaces,
        change: &Change,
    ) {
        let Some(mut archive) = self
            .archive
            .take_if(|_| matches!(change, Change::TableCreated { .. } | Change::Restored))
        else {
            return;
        };
        for tables in [&mut archive.created, &mut archive.restored] {
            tables.retain(|id, _| before.table_by_id(*id).is_some());
        }
        for table in keyspaces
            .base_tables()
            .filter(|table| before.table_by_id(table.id).is_none())
        {
            if *change == Change::Restored {
                archive.restored.insert(table.id, table.truncated);
            } else {
                archive.created.insert(table.id, epoch);
            }
        }
        self.archive = Some(archive);
    }
}
