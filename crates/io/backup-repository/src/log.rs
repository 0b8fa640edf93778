//! Stores, lists, reads and prunes the objects of the commit log archive. Each cluster that has owned the repository has
//! a directory of its own, because epochs of different clusters cannot be compared.

use crate::prune::GRACE_SECS;
use crate::repository::is_id;
use crate::{Pipeline, Repository, RepositoryError, StoreError};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use quorate_backup::{LogContents, LogName, REPLAY_MARGIN_SECS, log_needed_since};
use quorate_types::ClusterId;
use std::collections::{BTreeMap, BTreeSet};

/// The number of log objects that are downloaded at once, and the uncompressed size at which no further one starts.
const LOG_READS_AT_ONCE: usize = 8;
const LOG_BYTES_AT_ONCE: u64 = 40 << 20;
/// The size of an object that ends with the largest write. Most have up to 8 MiB.
const OBJECT_BYTES_MAX: u64 = 24 << 20;
const DELETES_AT_ONCE: usize = 32;
/// The suffix of the empty object that marks a log object as corrupt.
const CORRUPT: &str = ".corrupt";

/// The log objects of a cluster.
#[derive(Debug, Default)]
pub struct LogListing {
    /// The objects that are not known to be corrupt.
    pub intact: Vec<LogName>,
    corrupt: BTreeSet<LogName>,
}

impl LogListing {
    /// Returns a clause that names the first corrupt object that a restore of a backup would have read, or nothing.
    pub fn describe_corruption(&self, cluster: ClusterId, started_secs: u32) -> String {
        self.corrupt
            .iter()
            .find(|name| is_replayed(name, started_secs))
            .map_or_default(|name| format!(" ({} is corrupt or unreadable)", path(cluster, name)))
    }
}

const fn is_replayed(name: &LogName, started_secs: u32) -> bool {
    name.to.secs >= started_secs.saturating_sub(REPLAY_MARGIN_SECS)
}

/// Estimates the uncompressed size of an object from its span of the log. One that spans segments counts as the largest.
fn bytes_of(name: &LogName) -> u64 {
    let span = name.to.position.abs_diff(name.from.position);
    span.min(OBJECT_BYTES_MAX)
}

pub(crate) fn directory(cluster: ClusterId) -> String {
    format!("log/{}/", cluster.0)
}

pub(crate) fn path(cluster: ClusterId, name: &LogName) -> String {
    format!("log/{}/{name}", cluster.0)
}

/// Parses the full name of an object. Other files are ignored.
fn parse(path: &str) -> Option<(ClusterId, LogName)> {
    let (cluster, name) = path.strip_prefix("log/")?.split_once('/')?;
    if !is_id(cluster) {
        return None;
    }
    Some((ClusterId(cluster.parse().ok()?), LogName::parse(name)?))
}

impl Repository {
    /// Stores an object.
    pub async fn write_log(
        &self,
        cluster: ClusterId,
        name: &LogName,
        content: Bytes,
    ) -> Result<(), RepositoryError> {
        self.write(&path(cluster, name), content).await.map(drop)
    }

    /// Lists the objects of all copies of a cluster.
    pub async fn list_log(&self, cluster: ClusterId) -> Result<LogListing, RepositoryError> {
        let paths = self.access.list(&directory(cluster)).await?;
        Ok(self
            .offload(move || {
                let corrupt: BTreeSet<_> = paths
                    .iter()
                    .filter_map(|path| Some(parse(path.strip_suffix(CORRUPT)?)?.1))
                    .collect();
                let intact = paths
                    .iter()
                    .filter_map(|path| Some(parse(path)?.1))
                    .filter(|name| !corrupt.contains(name))
                    .collect();
                LogListing { intact, corrupt }
            })
            .await)
    }

    /// Lists the objects of the branch that this handle follows.
    pub async fn followed_log(&self, cluster: ClusterId) -> Result<LogListing, RepositoryError> {
        let branch = self.followed_branch(cluster).await?;
        let LogListing {
            intact: mut all,
            corrupt: marked,
        } = self.list_log(cluster).await?;
        Ok(self
            .offload(move || {
                all.extend(&marked);
                let (corrupt, intact): (Vec<_>, Vec<_>) = branch
                    .select_log(&all)
                    .into_iter()
                    .partition(|name| marked.contains(name));
                LogListing {
                    intact,
                    corrupt: corrupt.into_iter().collect(),
                }
            })
            .await)
    }

    /// Downloads, checks and decodes an object. A cluster marks a corrupt or archived one as a gap.
    pub async fn read_log(
        &self,
        cluster: ClusterId,
        name: &LogName,
    ) -> Result<LogContents, RepositoryError> {
        let path = path(cluster, name);
        let contents = self.read(&path).await.and_then(|bytes| {
            LogContents::decode(bytes).map_err(|reason| RepositoryError::corrupt(&path, reason))
        });
        if matches!(
            contents,
            Err(RepositoryError::Corrupt { .. }
                | RepositoryError::Store {
                    cause: StoreError::Archived,
                    ..
                })
        ) && self.has_branch()
            && let Err(error) = self.write(&format!("{path}{CORRUPT}"), Bytes::new()).await
        {
            tracing::warn!(%error, "failed to mark an archived object as corrupt; delete it to restore without it");
        }
        contents
    }

    /// Reads objects in order, several at a time.
    pub fn read_logs(
        &self,
        cluster: ClusterId,
        names: Vec<LogName>,
    ) -> impl Stream<Item = (LogName, Result<LogContents, RepositoryError>)> + Send + Unpin {
        let reads: Pipeline<'_, (LogName, Result<LogContents, RepositoryError>)> =
            Pipeline::with_limits(LOG_READS_AT_ONCE, LOG_BYTES_AT_ONCE);
        let state = (names.into_iter(), reads);
        let objects = stream::unfold(state, move |(mut names, mut reads)| async move {
            while !reads.is_full()
                && let Some(name) = names.next()
            {
                let read = async move { (name, self.read_log(cluster, &name).await) };
                reads.push(bytes_of(&name), read);
            }
            let object = reads.pop().await?;
            Some((object, (names, reads)))
        });
        objects.boxed()
    }

    /// Reads back the objects that a restore of the backup with this start time may replay. Fails if it finds new
    /// damage, and removes the marks of objects that have been repaired.
    pub async fn verify_log(
        &self,
        cluster: ClusterId,
        started_secs: u32,
    ) -> Result<(), RepositoryError> {
        let LogListing {
            intact: mut names,
            corrupt,
        } = self.followed_log(cluster).await?;
        names.extend(&corrupt);
        names.retain(|name| is_replayed(name, started_secs));
        let mut verdict = Ok(());
        let mut objects = self.read_logs(cluster, names);
        while let Some((name, contents)) = objects.next().await {
            match (contents, corrupt.contains(&name)) {
                (Err(error), _) if !error.is_bad_object() => return Err(error),
                (Err(error), false) => verdict = verdict.and(Err(error)),
                (Ok(_), true) if self.has_branch() => {
                    self.delete(&(path(cluster, &name) + CORRUPT)).await?;
                }
                _ => {}
            }
        }
        verdict
    }

    pub(crate) async fn delete_each(&self, paths: Vec<String>) -> Result<(), RepositoryError> {
        stream::iter(paths)
            .map(|path| async move { self.delete(&path).await })
            .buffered(DELETES_AT_ONCE)
            .try_collect()
            .await
    }

    /// Deletes the objects that no restore to `oldest_secs` or later needs, and returns their number. Such a restore starts
    /// from the last backup before that time. The objects of other branches stay.
    pub async fn prune_log(
        &self,
        oldest_secs: u32,
        now_secs: u32,
    ) -> Result<usize, RepositoryError> {
        let damage = self.damage().await?;
        let mut backups = Vec::new();
        for id in self.backup_ids().await? {
            backups.push(self.summary(&id, &damage).await?);
        }
        let cutoff = self
            .released_backups()
            .await?
            .iter()
            // A backup that is held for weeks must not hold all of the log since then.
            .filter(|mark| mark.age_secs(now_secs) < GRACE_SECS)
            .map(|mark| mark.started_secs)
            .fold(log_needed_since(&backups, oldest_secs), u32::min)
            .saturating_sub(REPLAY_MARGIN_SECS);
        let mut paths = self.access.list("log/").await?;
        let mut names: BTreeMap<ClusterId, Vec<LogName>> = BTreeMap::new();
        for (cluster, name) in paths.iter().filter_map(|path| parse(path)) {
            names.entry(cluster).or_default().push(name);
        }
        let mut shared = BTreeSet::new();
        for other in self.other_branches().await? {
            for (cluster, names) in &names {
                if *cluster == other.branch.cluster {
                    shared.extend(other.branch.select_log(names));
                } else if self.own_branch(other.branch.cluster).is_some() {
                    // A copy of this cluster can also restore the clusters that owned the repository before.
                    shared.extend(names.iter().copied());
                }
            }
        }
        paths.retain(|path| {
            parse(path.strip_suffix(CORRUPT).unwrap_or(path))
                .is_some_and(|(_, name)| name.to.secs < cutoff && !shared.contains(&name))
        });
        let count = paths.len();
        self.delete_each(paths).await?;
        self.prune_lineages().await?;
        Ok(count)
    }
}
