//! Stores, lists, reads and prunes the objects of the commit log archive. Each cluster that has owned the repository has
//! a directory of its own, because epochs of different clusters cannot be compared.

use crate::repository::is_id;
use crate::{Repository, RepositoryError};
use bytes::Bytes;
use quorate_backup::{Header, LogContents, LogName, REPLAY_MARGIN_SECS, log_needed_since};
use quorate_types::ClusterId;

fn directory(cluster: ClusterId) -> String {
    format!("log/{}/", cluster.0)
}

/// Parses the full name of an object. Other files are ignored.
fn parse(path: &str) -> Option<LogName> {
    let (cluster, name) = path.strip_prefix("log/")?.split_once('/')?;
    if !is_id(cluster) {
        return None;
    }
    LogName::parse(name)
}

impl Repository {
    /// Stores an object.
    pub async fn write_log(
        &self,
        cluster: ClusterId,
        name: &LogName,
        content: Bytes,
    ) -> Result<(), RepositoryError> {
        self.write(&format!("{}{name}", directory(cluster)), content)
            .await
            .map(drop)
    }

    /// Lists the objects of a cluster.
    pub async fn log_names(&self, cluster: ClusterId) -> Result<Vec<LogName>, RepositoryError> {
        let paths = self.access.list(&directory(cluster)).await?;
        Ok(self
            .offload(move || paths.iter().filter_map(|path| parse(path)).collect())
            .await)
    }

    /// Downloads, checks and decodes an object.
    pub async fn read_log(
        &self,
        cluster: ClusterId,
        name: &LogName,
    ) -> Result<LogContents, RepositoryError> {
        let path = format!("{}{name}", directory(cluster));
        LogContents::decode(self.read(&path).await?)
            .map_err(|reason| RepositoryError::corrupt(&path, reason))
    }

    /// Reads back the objects that a restore of the backup with this start time may replay.
    pub async fn verify_log(
        &self,
        cluster: ClusterId,
        started_secs: u32,
    ) -> Result<(), RepositoryError> {
        for name in self.log_names(cluster).await? {
            if name.to.secs >= started_secs.saturating_sub(REPLAY_MARGIN_SECS) {
                self.read_log(cluster, &name).await?;
            }
        }
        Ok(())
    }

    /// Deletes the objects that no restore to `oldest_secs` or later needs, and returns their number. Such a restore starts
    /// from the last backup before that time.
    pub async fn prune_log(&self, oldest_secs: u32) -> Result<usize, RepositoryError> {
        let mut backups = Vec::new();
        for id in self.backup_ids().await? {
            backups.push(Header {
                catalog: Bytes::new(),
                ..self.manifest(&id).await?.header
            });
        }
        let cutoff = log_needed_since(&backups, oldest_secs).saturating_sub(REPLAY_MARGIN_SECS);
        let mut paths = self.access.list("log/").await?;
        paths.retain(|path| parse(path).is_some_and(|name| name.to.secs < cutoff));
        for path in &paths {
            self.delete(path).await?;
        }
        Ok(paths.len())
    }
}
