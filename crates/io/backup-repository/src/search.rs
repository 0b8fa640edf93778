//! Searches the manifests for the newest backup of each table.

use crate::{Repository, RepositoryError};
use quorate_backup::{Choice, Damage, Manifest, Selection, Summary};
use std::collections::BTreeSet;

/// A backup to verify.
#[derive(Debug)]
pub struct VerifyTarget {
    /// The backup's ID.
    pub backup: String,
    /// The tables to skip, because newer backups have them or show that they were dropped.
    superseded: BTreeSet<String>,
}

impl Repository {
    /// Reads and summarizes a manifest.
    pub async fn summary(&self, backup: &str, damage: &Damage) -> Result<Summary, RepositoryError> {
        Ok(Summary::new(backup, &self.manifest(backup).await?, damage))
    }

    /// Chooses among the backups `ids`, which are in ascending order. An unreadable manifest that could change the
    /// result is an error, because passing over it could restore stale rows.
    pub async fn choose(
        &self,
        ids: &[String],
        selection: &Selection,
    ) -> Result<Choice, RepositoryError> {
        let damage = self.damage().await?;
        let mut choice = Choice::new(selection);
        for id in ids.iter().rev() {
            choice.offer(self.summary(id, &damage).await?);
            if choice.is_final() {
                break;
            }
        }
        Ok(choice)
    }

    /// Reads the manifest of a backup to verify, without the chunks of the tables to skip.
    pub async fn manifest_to_verify(
        &self,
        target: &VerifyTarget,
    ) -> Result<Manifest, RepositoryError> {
        let mut manifest = self.manifest(&target.backup).await?;
        for table in &mut manifest.tables {
            if target.superseded.contains(&table.name) {
                table.parts.clear();
            }
        }
        Ok(manifest)
    }

    /// Returns the named backup, or else those that a restore of all keyspaces would read, newest first.
    pub async fn verify_targets(
        &self,
        backup: Option<&str>,
    ) -> Result<Vec<VerifyTarget>, RepositoryError> {
        if let Some(backup) = backup {
            return Ok(vec![VerifyTarget {
                backup: backup.to_owned(),
                superseded: BTreeSet::new(),
            }]);
        }
        self.newest_targets(&self.backup_ids().await?).await
    }

    /// Returns those of the backups `ids` that a restore of all keyspaces would read, newest first.
    pub async fn newest_targets(
        &self,
        ids: &[String],
    ) -> Result<Vec<VerifyTarget>, RepositoryError> {
        let choice = self.choose(ids, &Selection::default()).await?;
        Ok(choice
            .layers
            .into_iter()
            .enumerate()
            .filter(|(index, layer)| *index == 0 || !layer.tables.is_empty())
            .map(|(_, layer)| VerifyTarget {
                superseded: &layer.backup.tables - &layer.tables,
                backup: layer.backup.id,
            })
            .collect())
    }
}
