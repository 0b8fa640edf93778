//! Creates and deletes snapshots, including the automatic ones of DROP and TRUNCATE.

use super::invalid;
use crate::{
    BackupState, Change, Level, Metadata, Refused, Selection, Snapshot, SnapshotCause, TableSchema,
};
use quorate_types::Epoch;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The lifetime of an automatic snapshot.
const AUTOMATIC_TTL_SECS: u32 = 24 * 60 * 60;
/// The start of the names of automatic snapshots.
const AUTOMATIC_PREFIX: &str = "auto-";
/// The maximum number of automatic snapshots, and also of manual ones.
const SNAPSHOTS_MAX: usize = 1_000;
/// The maximum size of the catalogs of the automatic snapshots, and also of the manual ones.
const CATALOG_BYTES_MAX: usize = 4 << 20;
/// The maximum length of a snapshot's name.
const NAME_BYTES_MAX: usize = 128;

impl Metadata {
    pub(super) fn create_snapshot(
        &mut self,
        name: &str,
        selection: &Selection,
        now_secs: u32,
        ttl_secs: Option<u32>,
    ) -> Result<Change, Refused> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if !(1..=NAME_BYTES_MAX).contains(&name.len())
            || !name.bytes().all(is_allowed)
            || name.starts_with(AUTOMATIC_PREFIX)
        {
            return invalid(format!(
                "a snapshot name must have 1 to {NAME_BYTES_MAX} letters, digits, dots, hyphens or underscores, and must not start with '{AUTOMATIC_PREFIX}'"
            ));
        }
        if self.backups.snapshot_named(name).is_some() {
            return invalid(format!("snapshot {name} already exists"));
        }
        self.keyspaces.check_selection(selection, "the cluster")?;
        let mut catalog = self.catalog(selection, |_| true);
        catalog.keep_absences_of(self);
        let snapshot = Snapshot {
            name: name.to_owned(),
            created_secs: Some(now_secs),
            ttl_secs,
            ..self.snapshot_of(catalog, SnapshotCause::Manual)
        };
        Arc::make_mut(&mut self.backups.snapshots).insert(self.epoch, Arc::new(snapshot));
        if self.backups.has_too_many_snapshots(true) {
            return invalid(format!(
                "the limit of {SNAPSHOTS_MAX} manual snapshots, or {CATALOG_BYTES_MAX} bytes of their schemas, is reached; drop a snapshot first"
            ));
        }
        Ok(Change::Backups)
    }

    /// Takes the snapshot of a backup that starts in this entry, if its selection has transactional tables (**BK3**).
    pub(super) fn snapshot_for_backup(&mut self, selection: &Selection, now_secs: u32) {
        let is_needed = self.keyspaces.base_tables().any(|table| {
            table.is_transactional() && selection.includes(&table.keyspace, &table.name)
        });
        if !is_needed {
            return;
        }
        let catalog = self.catalog(selection, TableSchema::is_transactional);
        let snapshot = Snapshot {
            created_secs: Some(now_secs),
            ttl_secs: None,
            ..self.snapshot_of(catalog, SnapshotCause::Backup)
        };
        Arc::make_mut(&mut self.backups.snapshots).insert(self.epoch, Arc::new(snapshot));
    }

    /// Takes an automatic snapshot of the tables of `before` whose rows `change` removes.
    pub(super) fn snapshot_removed_rows(&mut self, before: &Self, change: &Change) {
        let (cause, keyspace, table): (_, &str, &str) = match change {
            _ if self.level < Level::BACKUPS => return,
            Change::KeyspaceDropped { name, .. } => (SnapshotCause::DropKeyspace, name, ""),
            Change::TableDropped { keyspace, name, .. } => {
                (SnapshotCause::DropTable, keyspace, name)
            }
            Change::TableTruncated { keyspace, name, .. } => {
                (SnapshotCause::Truncate, keyspace, name)
            }
            Change::Restored => (SnapshotCause::Replace, "", ""),
            _ => return,
        };
        let selection = Selection {
            keyspace: keyspace.to_owned(),
            table: table.to_owned(),
        };
        let mut catalog = before.catalog(&selection, |old| {
            let new = self.table(&old.keyspace, &old.name);
            // The table option applies only to DROP and TRUNCATE.
            (old.options.allow_auto_snapshot || cause == SnapshotCause::Replace)
                && !new.is_ok_and(|new| (new.id, new.truncated) == (old.id, old.truncated))
        });
        catalog
            .keyspaces
            .retain(|_, keyspace| !keyspace.tables.is_empty());
        catalog
            .routines
            .retain(|name, _| catalog.keyspaces.contains_key(&name.keyspace));
        if catalog.keyspaces.is_empty() {
            return;
        }
        catalog.keep_absences_of(before);
        let snapshot = self.snapshot_of(catalog, cause);
        Arc::make_mut(&mut self.backups.snapshots).insert(self.epoch, Arc::new(snapshot));
        while self.backups.has_too_many_snapshots(false)
            && let Some(oldest) = self.snapshot_to_evict()
        {
            Arc::make_mut(&mut self.backups.snapshots).remove(&oldest);
        }
    }

    fn snapshot_of(&self, mut catalog: Self, cause: SnapshotCause) -> Snapshot {
        catalog.keep_only_grants();
        Snapshot {
            name: format!("{AUTOMATIC_PREFIX}{}", self.epoch),
            cause,
            created_secs: None,
            ttl_secs: Some(AUTOMATIC_TTL_SECS),
            tables: catalog.keyspaces.saved_tables(&Selection::default()),
            catalog: catalog.encode(),
        }
    }

    /// Returns the oldest automatic snapshot of the table that has the most. A table that is truncated all the time
    /// therefore cannot displace the snapshots of others.
    fn snapshot_to_evict(&self) -> Option<Epoch> {
        let mut candidates: Vec<_> = self
            .backups
            .snapshots
            .range(..self.epoch)
            .filter(|(epoch, snapshot)| {
                snapshot.cause != SnapshotCause::Manual
                    && !self.backups.is_in_use(**epoch)
                    && !self.catch_up.needs_snapshot(**epoch)
            })
            .map(|(epoch, snapshot)| {
                let table = snapshot.tables.first();
                (table.map(|table| (&table.name, &table.keyspace)), *epoch)
            })
            .collect();
        candidates.sort();
        candidates
            .chunk_by(|(table, _), (next, _)| table == next)
            .filter_map(|of_table| Some((Reverse(of_table.len()), of_table.first()?.1)))
            .min()
            .map(|(_, oldest)| oldest)
    }

    pub(super) fn drop_snapshots(&mut self, epochs: &BTreeSet<Epoch>) -> Result<Change, Refused> {
        let mut change = Change::None;
        for epoch in epochs {
            if self.backups.snapshot_of_job(*epoch).is_some() {
                return invalid(format!(
                    "backup job {epoch} is reading this snapshot, and drops it when it ends; wait for the job, or cancel it"
                ));
            }
            if self.backups.is_in_use(*epoch) {
                return invalid("a restore is reading this snapshot; wait for it, or cancel it");
            }
            if self.catch_up.needs_snapshot(*epoch) {
                return invalid(
                    "a node that missed a restore has yet to load its part of this snapshot; start, replace or remove the nodes that `quorate admin status` shows as behind",
                );
            }
            if Arc::make_mut(&mut self.backups.snapshots)
                .remove(epoch)
                .is_some()
            {
                change = Change::Backups;
            }
        }
        Ok(change)
    }
}

impl BackupState {
    fn has_too_many_snapshots(&self, manual: bool) -> bool {
        let all = self.snapshots.values();
        let of_kind = all.filter(|snapshot| match snapshot.cause {
            SnapshotCause::Backup => false,
            cause => (cause == SnapshotCause::Manual) == manual,
        });
        let sizes: Vec<usize> = of_kind.map(|snapshot| snapshot.catalog.len()).collect();
        sizes.len() > SNAPSHOTS_MAX
            || sizes.len() > 1 && sizes.iter().sum::<usize>() > CATALOG_BYTES_MAX
    }

    pub(super) fn date_snapshots(&mut self, times: &BTreeMap<Epoch, u32>) -> Change {
        let mut change = Change::None;
        for (epoch, time) in times {
            if let Some(snapshot) = Arc::make_mut(&mut self.snapshots).get_mut(epoch)
                && snapshot.created_secs.is_none()
            {
                Arc::make_mut(snapshot).created_secs = Some(*time);
                change = Change::Backups;
            }
        }
        change
    }
}
