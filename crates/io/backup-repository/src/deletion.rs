//! Deletes one backup at an operator's request. Only the manifest goes; pruning later deletes the objects that no other
//! backup uses (**BR2**).

use crate::repository::MANIFESTS;
use crate::{Repository, RepositoryError, StoreError};
use quorate_backup::{Damage, Summary};

/// The state of a backup that may be deleted.
enum Target {
    /// The backup does not exist, or is hidden already.
    Absent,
    Listed(Box<Summary>),
    Unreadable,
}

impl Repository {
    /// Fails unless a backup exists and may be deleted.
    pub async fn check_deletable(&self, backup: &str) -> Result<(), RepositoryError> {
        match self.deletion_target(backup).await? {
            Target::Absent => self.access.unusable(&format!(
                "has no complete backup '{backup}'; see `quorate admin backup list {}`",
                self.access.name
            )),
            Target::Listed(_) | Target::Unreadable => Ok(()),
        }
    }

    /// Deletes a backup, if it still exists. No other job may be using the repository.
    pub async fn delete_backup(&self, backup: &str, now_secs: u32) -> Result<(), RepositoryError> {
        match self.deletion_target(backup).await? {
            Target::Absent => Ok(()),
            Target::Listed(summary) => self.remove_backup(&summary, now_secs).await,
            // A mark would leave the manifest in the way of pruning, and no original of this cluster can read it.
            Target::Unreadable => self.delete(&format!("{MANIFESTS}{backup}")).await,
        }
    }

    async fn deletion_target(&self, backup: &str) -> Result<Target, RepositoryError> {
        // The name comes from a client, so it is used only if the listing has it.
        if !self.all_backup_ids().await?.iter().any(|id| id == backup) {
            return Ok(Target::Absent);
        }
        let is_listed = self.backup_ids().await?.iter().any(|id| id == backup);
        let (target, is_corrupt) = match self.summary(backup, &Damage::default()).await {
            Ok(summary) if is_listed => (Target::Listed(Box::new(summary)), false),
            Ok(_) => (Target::Absent, false),
            Err(RepositoryError::Corrupt { .. }) => (Target::Unreadable, true),
            Err(error) if error.is_bad_object() => (Target::Unreadable, false),
            Err(error) => return Err(error),
        };
        // A corrupt backup of this cluster is lost to its copies too. Their own may have a later format.
        let is_lost = is_corrupt && self.follows_backup(backup).await?;
        if !is_lost && self.is_shared(backup).await? {
            return self.access.unusable(&format!(
                "keeps backup '{backup}' for another copy of the cluster, which `quorate admin backup list` shows; \
                 if that copy is no longer needed, stop it and run `quorate admin backup prune` with --drop-timeline"
            ));
        }
        Ok(target)
    }

    /// Adds the way forward to an error of pruning that is due to an unreadable manifest.
    pub(crate) fn advise_deletion(&self, error: RepositoryError) -> RepositoryError {
        let backup = match &error {
            RepositoryError::Corrupt { object, .. }
            | RepositoryError::Store {
                object,
                cause: StoreError::Archived,
                ..
            } => object.strip_prefix(MANIFESTS),
            _ => None,
        };
        let Some(backup) = backup.map(|id| format!("{}/{id}", self.access.name)) else {
            return error;
        };
        RepositoryError::UnreadableManifest {
            backup,
            cause: Box::new(error),
        }
    }
}
