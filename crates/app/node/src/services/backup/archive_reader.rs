//! Finds out how far the commit log archive continues a backup. Listing, verification, monitoring and restores all use
//! this code, so they agree.

use super::BackupError;
use futures_util::StreamExt;
use quorate_backup::{
    LogContents, LogIndex, LogName, Manifest, REPLAY_MARGIN_SECS, restored_without_backup,
};
use quorate_cluster::{Metadata, Refused, Selection};
use quorate_repository::{LogListing, Repository};
use quorate_types::ClusterId;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// Reads the archive of a repository, and lists it only once.
pub struct ArchiveReader<'a> {
    repository: &'a Repository,
    listings: BTreeMap<ClusterId, LogListing>,
    datacenters: &'a [String],
}

/// The extent to which the archive has the writes since a backup.
pub(super) struct Continuation {
    pub(super) index: LogIndex,
    pub(super) covered_secs: u32,
    /// The last catalog that was examined.
    pub(super) catalog: Metadata,
    /// Whether the nodes have uploaded later writes, so that waiting does not help.
    has_gap: bool,
    /// For a message, the first object that was left out as corrupt, or empty.
    pub(super) corruption: String,
}

/// The times to which a backup can be restored.
pub(super) struct Reach {
    /// The latest time, if there is any.
    pub(super) until_secs: Option<u32>,
    /// The reason why later times need another backup.
    pub(super) limit: Option<Limit>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Limit {
    #[error(
        "the commit log archive has a gap, because an object is missing or corrupt or a node has left one{0}"
    )]
    Gap(String),
    #[error("the commit log archive lacks the rows of the restored table {0}")]
    Restored(String),
    #[error("backup {0} is damaged")]
    Damaged(String),
}

pub(super) async fn read_catalog(
    repository: &Repository,
    cluster: ClusterId,
    name: LogName,
) -> Result<Metadata, BackupError> {
    catalog_in(&repository.read_log(cluster, &name).await?)
}

fn catalog_in(contents: &LogContents) -> Result<Metadata, BackupError> {
    Ok(Metadata::decode(&contents.catalog).map_err(Refused::from)?)
}

impl<'a> ArchiveReader<'a> {
    /// Creates a reader.
    pub const fn new(repository: &'a Repository) -> Self {
        Self {
            repository,
            listings: BTreeMap::new(),
            datacenters: &[],
        }
    }

    /// Requires only the writes that were acknowledged in these datacenters, unless there are none.
    #[must_use]
    pub const fn in_datacenters(mut self, datacenters: &'a [String]) -> Self {
        self.datacenters = datacenters;
        self
    }

    /// Returns the time up to which all tables of a backup can be restored, or `None` if the archive does not continue it.
    pub async fn restorable_until(
        &mut self,
        manifest: &Manifest,
    ) -> Result<Option<u32>, BackupError> {
        Ok(self.reach(manifest).await?.until_secs)
    }

    pub(super) async fn reach(&mut self, manifest: &Manifest) -> Result<Reach, BackupError> {
        // The replay starts with the backup, so it cannot supply the earlier writes of another datacenter.
        if !manifest.header.has_read(self.datacenters) {
            return Ok(Reach {
                until_secs: None,
                limit: None,
            });
        }
        let scope = Selection::of_text(&manifest.header.scope);
        let ended_secs = manifest.header.ended_secs;
        let found = self.continuation(manifest, &scope, u32::MAX).await?;
        let mut until_secs = found.covered_secs;
        let mut limit = found.has_gap.then_some(Limit::Gap(found.corruption));

        let repository = self.repository;
        let cluster = found.catalog.cluster_id;
        let names = found.index.catalogs_with_restores(ended_secs, until_secs);
        let mut objects = repository.read_logs(cluster, names);
        while let Some((name, contents)) = objects.next().await {
            if let Some(table) = restored_without_backup(manifest, &catalog_in(&contents?)?, &scope)
            {
                until_secs = name.to.secs;
                limit = Some(Limit::Restored(table));
                break;
            }
        }
        Ok(Reach {
            until_secs: (until_secs > ended_secs).then_some(until_secs),
            limit,
        })
    }

    /// Checks the archive since a backup, and returns a clause for the summary. A gap is an error until a later backup
    /// of the same tables has closed it.
    pub async fn verify(
        mut self,
        manifest: &Manifest,
        is_deep: bool,
    ) -> Result<String, BackupError> {
        let backup = catalog_of(manifest)?;
        if is_deep {
            self.repository
                .verify_log(backup.cluster_id, manifest.header.started_secs)
                .await?;
        }
        let reach = self.reach(manifest).await?;
        let extent = reach.until_secs.map_or_else(
            || "no later time can be restored from this backup".to_owned(),
            |secs| {
                format!(
                    "times up to {} can be restored from this backup",
                    time(secs)
                )
            },
        );
        let Some(limit) = reach.limit else {
            return Ok(reach.until_secs.map_or_default(|_| format!("; {extent}")));
        };
        if matches!(limit, Limit::Gap(_))
            && self.was_on_since(&backup).await?
            && !self.is_superseded(manifest).await?
        {
            return Err(BackupError::invalid(format!(
                "the backup is intact, but {limit}; {extent}"
            )));
        }
        Ok(format!("; {extent}, after which {limit}"))
    }

    /// Returns false if an operator turned the archive on after a backup.
    async fn was_on_since(&mut self, backup: &Metadata) -> Result<bool, BackupError> {
        let names = &self.listing(backup.cluster_id).await?.intact;
        let Some(&newest) = names
            .iter()
            .filter(|name| name.catalog > backup.epoch)
            .max_by_key(|name| name.catalog)
        else {
            return Ok(true);
        };
        let catalog = read_catalog(self.repository, backup.cluster_id, newest).await?;
        Ok(catalog
            .backups
            .archive
            .is_some_and(|archive| archive.since <= backup.epoch))
    }

    async fn is_superseded(&self, manifest: &Manifest) -> Result<bool, BackupError> {
        let scope = Selection::of_text(&manifest.header.scope);
        for id in self.repository.backup_ids().await?.into_iter().rev() {
            let header = match self.repository.manifest(&id).await {
                Err(error) if error.is_bad_object() => continue,
                read => read?.header,
            };
            if Selection::of_text(&header.scope).covers(&scope) && header.has_read(self.datacenters)
            {
                return Ok(header != manifest.header);
            }
        }
        Ok(false)
    }

    async fn listing(&mut self, cluster: ClusterId) -> Result<&LogListing, BackupError> {
        Ok(match self.listings.entry(cluster) {
            Entry::Occupied(listing) => listing.into_mut(),
            Entry::Vacant(listing) => listing.insert(self.repository.followed_log(cluster).await?),
        })
    }

    pub(super) async fn continuation(
        &mut self,
        manifest: &Manifest,
        selection: &Selection,
        until_secs: u32,
    ) -> Result<Continuation, BackupError> {
        let Self {
            repository,
            datacenters,
            ..
        } = *self;
        let started_secs = manifest.header.started_secs;
        let catalog = catalog_of(manifest)?;
        let cluster = catalog.cluster_id;
        let listing = self.listing(cluster).await?;
        let index =
            LogIndex::new(&listing.intact, started_secs, until_secs).in_datacenters(datacenters);
        let periods = index.periods();
        let last_secs = index.last_secs();
        let mut found = Continuation {
            index,
            covered_secs: 0,
            catalog,
            // Every backup logs a catalog, so it must have been lost.
            has_gap: periods.is_empty() && last_secs > manifest.header.ended_secs,
            corruption: listing.describe_corruption(cluster, started_secs),
        };
        let names: Vec<LogName> = periods.iter().map(|period| period.catalog).collect();
        let mut objects = repository.read_logs(cluster, names);
        let mut periods = periods.into_iter();
        while let Some(period) = periods.next()
            && let Some((_, contents)) = objects.next().await
        {
            found.catalog = catalog_in(&contents?)?;
            found.covered_secs = found
                .index
                .covered_until(&period, &found.catalog, selection);
            if found.covered_secs < period.until_secs {
                // The nodes that have not uploaded a period long after its end have probably left the cluster.
                found.has_gap = found
                    .index
                    .uploaded_until(&period, &found.catalog, selection)
                    > found.covered_secs
                    || last_secs > period.until_secs.saturating_add(REPLAY_MARGIN_SECS);
                break;
            }
        }
        Ok(found)
    }
}

pub(super) fn catalog_of(manifest: &Manifest) -> Result<Metadata, Refused> {
    Ok(Metadata::decode(&manifest.header.catalog)?)
}

/// Converts seconds since 1970 to a value that is displayed in RFC 3339 format.
pub(super) fn time(secs: u32) -> jiff::Timestamp {
    jiff::Timestamp::from_second(secs.into()).unwrap_or_default()
}
