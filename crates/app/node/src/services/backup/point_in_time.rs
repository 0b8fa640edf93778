//! The operator's side of the commit log archive: turns it on and off, finds the restorable times, and plans a
//! point-in-time restore.

use super::{BackupError, BackupService};
use crate::World;
use quorate_backup::{LogIndex, LogName, Manifest};
use quorate_cluster::{BackupChange, LogReplay, Metadata, Refused, Selection};
use quorate_repository::Repository;
use quorate_types::ClusterId;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// The default of `Archive::keep_secs`, which also applies after the archive has been turned off.
pub(super) const KEEP_SECS_DEFAULT: u32 = 7 * 24 * 60 * 60;

/// The archive of one node.
#[derive(Debug, Clone)]
pub struct NodeArchive {
    /// The node's address.
    pub node: String,
    /// The time before which its log has been uploaded, if known.
    pub archived_secs: Option<u32>,
    /// The reason why it cannot proceed, or empty.
    pub obstacle: String,
}

/// Reads the archive of a repository, and lists it only once.
pub struct ArchiveReader<'a> {
    repository: &'a Repository,
    names: BTreeMap<ClusterId, Vec<LogName>>,
}

/// The extent to which the archive continues a backup.
struct Continuation {
    index: LogIndex,
    covered_secs: u32,
    /// The last catalog that was examined.
    catalog: Metadata,
}

impl<'a> ArchiveReader<'a> {
    /// Creates a reader.
    pub const fn new(repository: &'a Repository) -> Self {
        Self {
            repository,
            names: BTreeMap::new(),
        }
    }

    /// Returns the latest time to which a backup can be restored, or `None` if the archive does not continue it.
    pub async fn restorable_until(
        &mut self,
        manifest: &Manifest,
    ) -> Result<Option<u32>, BackupError> {
        let found = self
            .continuation(
                manifest,
                &Selection::of_text(&manifest.header.scope),
                u32::MAX,
            )
            .await?;
        Ok((found.covered_secs > manifest.header.ended_secs).then_some(found.covered_secs))
    }

    async fn continuation(
        &mut self,
        manifest: &Manifest,
        selection: &Selection,
        until_secs: u32,
    ) -> Result<Continuation, BackupError> {
        let mut catalog = catalog_of(manifest)?;
        let cluster = catalog.cluster_id;
        let names = match self.names.entry(cluster) {
            Entry::Occupied(names) => names.into_mut(),
            Entry::Vacant(names) => names.insert(self.repository.log_names(cluster).await?),
        };
        let (index, mut covered_secs) = (
            LogIndex::new(names, manifest.header.started_secs, until_secs),
            0,
        );
        for period in index.periods() {
            catalog = Metadata::decode(
                &self
                    .repository
                    .read_log(cluster, &period.catalog)
                    .await?
                    .catalog,
            )
            .map_err(Refused::from)?;
            covered_secs = index.covered_until(&period, &catalog, selection);
            if covered_secs < period.until_secs {
                break;
            }
        }
        Ok(Continuation {
            index,
            covered_secs,
            catalog,
        })
    }
}

pub(super) fn catalog_of(manifest: &Manifest) -> Result<Metadata, Refused> {
    Ok(Metadata::decode(&manifest.header.catalog)?)
}

/// Converts seconds since 1970 to a value that is displayed in RFC 3339 format.
pub(super) fn time(secs: u32) -> jiff::Timestamp {
    jiff::Timestamp::from_second(secs.into()).unwrap_or_default()
}

impl<W: World> BackupService<W> {
    /// Turns the archive on, or changes its retention. Waits briefly for the first upload of each node.
    pub async fn start_archive(
        &self,
        repository: &str,
        keep_secs: Option<u32>,
    ) -> Result<(), BackupError> {
        self.open_owned(repository).await?;
        let keep_secs = keep_secs
            .or(self.keep_secs(repository))
            .or(Some(KEEP_SECS_DEFAULT));
        self.commit(BackupChange::SetArchive {
            repository: repository.to_owned(),
            keep_secs,
        })
        .await?;
        self.ask_nodes_to_archive(
            &self.context().current_metadata(),
            self.now_secs().saturating_add(2),
        )
        .await;
        Ok(())
    }

    /// Turns the archive off, after a last upload. Returns the nodes on which that has not finished.
    pub async fn stop_archive(&self, repository: &str) -> Result<Vec<NodeArchive>, BackupError> {
        let until_secs = self.now_secs().saturating_add(1);
        self.flush_nodes(repository, until_secs).await;
        let (_, mut nodes) = self.archive_status(repository).await?.unwrap_or_default();
        nodes.retain(|node| node.archived_secs < Some(until_secs));
        self.commit(BackupChange::SetArchive {
            repository: repository.to_owned(),
            keep_secs: None,
        })
        .await?;
        Ok(nodes)
    }

    /// Returns the retention of the archive and its state on each node, or `None` if this repository has none.
    pub async fn archive_status(
        &self,
        repository: &str,
    ) -> Result<Option<(u32, Vec<NodeArchive>)>, BackupError> {
        let metadata = self.context().current_metadata();
        let Some(archive) = metadata.backups.archive_in(repository) else {
            return self.access(repository).map(|_| None);
        };
        let nodes = self
            .ask_nodes(&metadata)
            .await
            .0
            .into_iter()
            .map(|(host, status)| NodeArchive {
                node: self.context().named(host),
                archived_secs: status.as_ref().and_then(|status| status.archived_secs),
                obstacle: status.map_or_else(
                    || "the node did not reply".to_owned(),
                    |status| status.archive_obstacle,
                ),
            });
        Ok(Some((archive.keep_secs, nodes.collect())))
    }

    fn keep_secs(&self, repository: &str) -> Option<u32> {
        Some(
            self.context()
                .current_metadata()
                .backups
                .archive_in(repository)?
                .keep_secs,
        )
    }

    /// Returns the earliest time that pruning must leave restorable, if the repository has the archive.
    pub fn window_start_secs(&self, repository: &str) -> Option<u32> {
        Some(self.now_secs().saturating_sub(self.keep_secs(repository)?))
    }

    async fn flush_nodes(&self, repository: &str, until_secs: u32) {
        let metadata = self.context().current_metadata();
        if metadata.backups.archive_in(repository).is_some() {
            self.ask_nodes_to_archive(&metadata, until_secs).await;
        }
    }

    /// Returns the schema at a time and the log to replay, or the reason why that time cannot be restored.
    pub(super) async fn plan_replay(
        &self,
        (name, repository): (&str, &Repository),
        manifest: &Manifest,
        selection: &Selection,
        at_secs: u32,
    ) -> Result<(Metadata, LogReplay), BackupError> {
        if at_secs > self.now_secs().saturating_add(1) {
            return Err(BackupError::invalid(format!(
                "{} is in the future",
                time(at_secs)
            )));
        }
        self.flush_nodes(name, at_secs).await;
        let scope = Selection::of_text(&manifest.header.scope);
        let selection = if scope.covers(selection) {
            selection
        } else {
            &scope
        };
        let found = ArchiveReader::new(repository)
            .continuation(manifest, selection, at_secs)
            .await?;
        if found.covered_secs <= manifest.header.ended_secs {
            return Err(BackupError::invalid(format!(
                "the commit log archive lacks the writes after the backup that started at {}, because it was off, has a gap or was pruned; `quorate admin backup list` shows the times that can be restored",
                time(manifest.header.started_secs)
            )));
        } else if found.covered_secs < at_secs {
            return Err(BackupError::invalid(format!(
                "the commit log archive is complete only up to {}; `quorate admin backup list` shows the times that can be restored",
                time(found.covered_secs)
            )));
        }
        let replay = found.index.plan(
            manifest,
            catalog_of(manifest)?.epoch,
            &found.catalog,
            selection,
        )?;
        Ok((found.catalog.catalog(&scope, |_| true), replay))
    }
}
