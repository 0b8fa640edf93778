//! Finds the catalogs in a repository that are newer than a backup. They record the revocations and masks that a new
//! cluster cannot know, and those of tables that have been dropped since.

use super::BackupError;
use super::archive_reader::read_catalog;
use quorate_backup::later_backups;
use quorate_cluster::{Metadata, Refused, TableSchema};
use quorate_repository::Repository;
use quorate_types::{ClusterId, Epoch};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

/// The catalogs that have been read for one restore. `None` stands for one that is missing or damaged.
#[derive(Default)]
pub(super) struct LaterCatalogs {
    backup_ids: Option<Vec<String>>,
    of_backups: BTreeMap<String, Option<Metadata>>,
    /// The newest one in the commit log archive of each cluster.
    archived: BTreeMap<ClusterId, Option<Metadata>>,
}

impl LaterCatalogs {
    /// Applies the later revocations and masks to the `catalog` of a backup. Returns whether all its tables are in the
    /// live cluster or in a newer backup.
    pub(super) async fn apply(
        &mut self,
        repository: &Repository,
        backup: &str,
        catalog: &mut Metadata,
        live: &Metadata,
        adds_roles: bool,
        warnings: &mut Vec<String>,
    ) -> Result<bool, BackupError> {
        let cluster = catalog.cluster_id;
        let is_own = cluster == live.cluster_id;
        let mut unknown: Vec<_> = catalog.keyspaces.base_tables().cloned().collect();
        if is_own {
            unknown.retain(|table| live.table(&table.keyspace, &table.name).is_err());
            if unknown.is_empty() {
                return Ok(true);
            }
        } else {
            self.read_archive(repository, cluster, warnings).await?;
        }
        let ids = match self.backup_ids.take() {
            Some(ids) => ids,
            None => repository.backup_ids().await?,
        };
        let mut used: Vec<String> = Vec::new();
        // A table that was created again hides the last record of its predecessor.
        let mut unseen: Vec<_> = unknown.iter().map(|table| table.id).collect();
        let wanted = unknown.clone();
        // The newest backup of each cluster that has adopted the repository and has some of the tables.
        let mut successors = BTreeMap::new();
        for candidate in later_backups(&ids, backup) {
            let id = candidate.id;
            let is_complete = unknown.is_empty() && unseen.is_empty();
            if is_complete && used.last().is_some_and(|last| !candidate.may_follow(last)) {
                break;
            }
            let later = match self.of_backups.entry(id.to_owned()) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => {
                    entry.insert(widest_catalog(repository, id, warnings).await?)
                }
            };
            let Some(later) = later.as_ref() else {
                continue;
            };
            let has = |table: &Arc<TableSchema>| later.table(&table.keyspace, &table.name).is_ok();
            if later.cluster_id != cluster {
                if later.cluster_id != live.cluster_id && wanted.iter().any(has) {
                    successors
                        .entry(later.cluster_id)
                        .or_insert_with(|| id.to_owned());
                }
                continue;
            }
            if candidate.needs_other_cluster {
                continue;
            }
            let count = unknown.len() + unseen.len();
            unknown.retain(|table| !has(table));
            unseen.retain(|id| later.table_by_id(*id).is_none());
            if used.is_empty() || unknown.len() + unseen.len() < count {
                used.push(id.to_owned());
            }
        }
        self.backup_ids = Some(ids);
        let later = used
            .iter()
            .filter_map(|id| self.of_backups.get(id))
            .chain(self.archived.get(&cluster))
            .flatten()
            .collect();
        let limits_roles = adds_roles && !is_own;
        catalog.follow_later_catalogs(later, limits_roles, warnings);
        for (successor, id) in successors {
            self.read_archive(repository, successor, warnings).await?;
            let records = self
                .of_backups
                .get(&id)
                .into_iter()
                .chain(self.archived.get(&successor));
            for later in records.flatten() {
                catalog.follow_successor(later, limits_roles, warnings);
            }
        }
        Ok(unknown.is_empty())
    }

    async fn read_archive(
        &mut self,
        repository: &Repository,
        cluster: ClusterId,
        warnings: &mut Vec<String>,
    ) -> Result<(), BackupError> {
        if let Entry::Vacant(entry) = self.archived.entry(cluster) {
            entry.insert(newest_archived(repository, cluster, warnings).await?);
        }
        Ok(())
    }
}

async fn widest_catalog(
    repository: &Repository,
    backup: &str,
    warnings: &mut Vec<String>,
) -> Result<Option<Metadata>, BackupError> {
    let header = match repository.manifest(backup).await {
        Ok(manifest) => manifest.header,
        Err(error) => return pass_over(error.into(), warnings),
    };
    let encoded = if header.cluster_catalog.is_empty() {
        &header.catalog
    } else {
        &header.cluster_catalog
    };
    match Metadata::decode(encoded) {
        Ok(catalog) => Ok(Some(catalog)),
        Err(error) => pass_over(Refused::from(error).into(), warnings),
    }
}

async fn newest_archived(
    repository: &Repository,
    cluster: ClusterId,
    warnings: &mut Vec<String>,
) -> Result<Option<Metadata>, BackupError> {
    let names = repository.followed_log(cluster).await?.intact;
    let newest = names
        .into_iter()
        .filter(|name| name.catalog != Epoch::NONE)
        .max_by_key(|name| name.catalog);
    let Some(newest) = newest else {
        return Ok(None);
    };
    match read_catalog(repository, cluster, newest).await {
        Ok(catalog) => Ok(Some(catalog)),
        Err(error) => pass_over(error, warnings),
    }
}

/// Damage to a later object must not prevent the restore of an intact backup.
fn pass_over(
    error: BackupError,
    warnings: &mut Vec<String>,
) -> Result<Option<Metadata>, BackupError> {
    if error.is_transient() {
        return Err(error);
    }
    warnings.push(format!("repeat any REVOKE or mask that is newer than the restored backup, because a later catalog is unreadable: {error}"));
    Ok(None)
}
