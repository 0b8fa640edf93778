//! Creates and deletes snapshots, including the automatic ones of DROP and TRUNCATE.

use super::invalid;
use crate::{
    BackupState, CatchUp, Change, Keyspaces, Level, Metadata, Refused, Selection, Snapshot,
    SnapshotCause,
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
        self.backups.check_snapshot_name(name)?;
        self.keyspaces.check_selection(selection, "the cluster")?;
        let mut catalog = self.catalog(selection, |_| true);
        catalog.keep_absences_of(self);
        self.backups
            .add_manual_snapshot(self.epoch, catalog, name, now_secs, ttl_secs)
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
        self.backups
            .add_automatic_snapshot(self.epoch, &self.catch_up, catalog, cause);
    }
}

impl Keyspaces {
    pub(super) fn has_transactional_tables(&self, selection: &Selection) -> bool {
        self.base_tables().any(|table| {
            table.is_transactional() && selection.includes(&table.keyspace, &table.name)
        })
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

    fn check_snapshot_name(&self, name: &str) -> Result<(), Refused> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if !(1..=NAME_BYTES_MAX).contains(&name.len())
            || !name.bytes().all(is_allowed)
            || name.starts_with(AUTOMATIC_PREFIX)
        {
            return invalid(format!(
                "a snapshot name must have 1 to {NAME_BYTES_MAX} letters, digits, dots, hyphens or underscores, and must not start with '{AUTOMATIC_PREFIX}'"
            ));
        }
        if self.snapshot_named(name).is_some() {
            return invalid(format!("snapshot {name} already exists"));
        }
        Ok(())
    }

    fn add_manual_snapshot(
        &mut self,
        epoch: Epoch,
        catalog: Metadata,
        name: &str,
        now_secs: u32,
        ttl_secs: Option<u32>,
    ) -> Result<Change, Refused> {
        let snapshot = Snapshot {
            name: name.to_owned(),
            created_secs: Some(now_secs),
            ttl_secs,
            ..snapshot_of(epoch, catalog, SnapshotCause::Manual)
        };
        Arc::make_mut(&mut self.snapshots).insert(epoch, Arc::new(snapshot));
        if self.has_too_many_snapshots(true) {
            return invalid(format!(
                "the limit of {SNAPSHOTS_MAX} manual snapshots, or {CATALOG_BYTES_MAX} bytes of their schemas, is reached; drop a snapshot first"
            ));
        }
        Ok(Change::Backups)
    }

    /// Adds the snapshot of a backup that starts in the entry with this epoch (**BK3**).
    pub(super) fn add_backup_snapshot(&mut self, epoch: Epoch, catalog: Metadata, now_secs: u32) {
        let snapshot = Snapshot {
            created_secs: Some(now_secs),
            ttl_secs: None,
            ..snapshot_of(epoch, catalog, SnapshotCause::Backup)
        };
        Arc::make_mut(&mut self.snapshots).insert(epoch, Arc::new(snapshot));
    }

    fn add_automatic_snapshot(
        &mut self,
        epoch: Epoch,
        catch_up: &CatchUp,
        catalog: Metadata,
        cause: SnapshotCause,
    ) {
        let snapshot = snapshot_of(epoch, catalog, cause);
        Arc::make_mut(&mut self.snapshots).insert(epoch, Arc::new(snapshot));
        while self.has_too_many_snapshots(false)
            && let Some(oldest) = self.snapshot_to_evict(epoch, catch_up)
        {
            Arc::make_mut(&mut self.snapshots).remove(&oldest);
        }
    }

    /// Returns the oldest automatic snapshot of the table that has the most. A table that is truncated all the time
    /// therefore cannot displace the snapshots of others.
    fn snapshot_to_evict(&self, epoch: Epoch, catch_up: &CatchUp) -> Option<Epoch> {
        let mut candidates: Vec<_> = self
            .snapshots
            .range(..epoch)
            .filter(|(epoch, snapshot)| {
                snapshot.cause != SnapshotCause::Manual
                    && !self.is_in_use(**epoch)
                    && !catch_up.needs_snapshot(**epoch)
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

    pub(super) fn drop_snapshots(
        &mut self,
        catch_up: &CatchUp,
        epochs: &BTreeSet<Epoch>,
    ) -> Result<Change, Refused> {
        let mut change = Change::None;
        for epoch in epochs {
            if self.snapshot_of_job(*epoch).is_some() {
                return invalid(format!(
                    "backup job {epoch} is reading this snapshot, and drops it when it ends; wait for the job, or cancel it"
                ));
            }
            if self.is_in_use(*epoch) {
                return invalid("a restore is reading this snapshot; wait for it, or cancel it");
            }
            if catch_up.needs_snapshot(*epoch) {
                return invalid(
                    "a node that missed a restore has yet to load its part of this snapshot; start, replace or remove the nodes that `quorate admin status` shows as behind",
                );
            }
            if Arc::make_mut(&mut self.snapshots).remove(epoch).is_some() {
                change = Change::Backups;
            }
        }
        Ok(change)
    }
}

fn snapshot_of(epoch: Epoch, mut catalog: Metadata, cause: SnapshotCause) -> Snapshot {
    catalog.roles.keep_only_grants(&catalog.keyspaces);
    catalog.logins = crate::LoginDirectory::default();
    catalog.service_levels = crate::ServiceLevels::default();
    Snapshot {
        name: format!("{AUTOMATIC_PREFIX}{epoch}"),
        cause,
        created_secs: None,
        ttl_secs: Some(AUTOMATIC_TTL_SECS),
        tables: catalog.keyspaces.saved_tables(&Selection::default()),
        catalog: catalog.encode(),
    }
}
