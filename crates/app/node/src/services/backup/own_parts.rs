//! Keeps the parts of a running backup apart from those of another copy of the cluster.
//!
//! After any restart, the cluster may be a copy whose original has continued the backup. The nodes therefore move to a
//! new directory of parts, and each brings along only those that its own disk records.

use super::BackupError;
use crate::World;
use crate::context::state_files;
use quorate_cluster::{Metadata, TimelineId};
use quorate_repository::{Parts, Repository};

/// The parts that this node has written for one backup.
pub(super) struct OwnParts {
    backup: String,
    /// The current directory below `parts/`.
    pub(super) directory: String,
    names: Vec<String>,
}

impl OwnParts {
    /// Reads the record. If it is lost or belongs to another backup, the work is repeated.
    pub(super) fn load<W: World>(world: &W, backup: &str) -> Self {
        let stored =
            state_files::BACKUP_PARTS.load(world, |bytes| String::from_utf8(bytes.to_vec()).ok());
        Self {
            backup: backup.to_owned(),
            directory: backup.to_owned(),
            names: stored
                .ok()
                .flatten()
                .unwrap_or_default()
                .lines()
                .filter(|name| name.contains(backup))
                .map(str::to_owned)
                .collect(),
        }
    }

    /// Moves to the directory of the last restart, and then forgets the parts of the previous one.
    pub(super) async fn follow_restarts(
        &mut self,
        metadata: &Metadata,
        repository: &Repository,
        parts: &mut Parts,
    ) -> Result<(), BackupError> {
        let Some(restart) = TimelineId::of_backup(&self.backup)
            .and_then(|start| metadata.lineage.last_restart(Some(start)))
        else {
            return Ok(());
        };
        let directory = format!("{}.{}", self.backup, restart.id);
        if directory != self.directory {
            *parts = repository
                .copy_parts(self.names.clone(), &directory)
                .await?;
            self.directory = directory;
        }
        Ok(())
    }

    /// Records newly written objects.
    pub(super) async fn add<W: World>(&mut self, world: &W, names: Vec<String>) {
        if names.is_empty() || TimelineId::of_backup(&self.backup).is_none() {
            return;
        }
        self.names.extend(names);
        // A node with a full disk must still be able to take a backup.
        if let Err(error) = world
            .persist_blob(state_files::BACKUP_PARTS.name, self.names.join("\n").into())
            .await
        {
            tracing::warn!(%error, "failed to record the progress of a backup; a restart will repeat some of it");
        }
    }
}
