//! Finds damaged data objects, and marks them in the repository so that no later job trusts them.
//!
//! A mark alone never fails a job. The object is read again first, because an operator may have repaired it.

use crate::repository::{DATA, is_id};
use crate::{Pipeline, Repository, RepositoryError};
use bytes::Bytes;
use futures_util::future::join;
use quorate_backup::{Chunk, Damage, Manifest};
use std::collections::BTreeSet;
use uuid::Uuid;

pub(crate) const DAMAGED: &str = "damaged/";

/// The result of examining chunks.
#[derive(Debug, Default)]
pub struct Findings {
    /// The damaged objects.
    pub damage: Damage,
    /// The error of the first of them.
    pub first_error: Option<RepositoryError>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Depth {
    Presence,
    Rows,
    RowsAndIndex,
}

pub(crate) fn mark_name(object: Uuid) -> String {
    format!("{DAMAGED}{object}")
}

fn id_below(directory: &str, name: &str) -> Option<Uuid> {
    name.strip_prefix(directory)
        .filter(|id| is_id(id))?
        .parse()
        .ok()
}

impl Repository {
    /// Returns the objects that are marked as damaged.
    pub async fn damage(&self) -> Result<Damage, RepositoryError> {
        let names = self.access.list(DAMAGED).await?;
        Ok(Damage(
            names
                .iter()
                .filter_map(|name| id_below(DAMAGED, name))
                .collect(),
        ))
    }

    /// If an error says that a data object is damaged, marks that object and returns its ID.
    pub async fn record_damage(&self, error: &RepositoryError) -> Option<Uuid> {
        let object = match error {
            RepositoryError::Store { object, .. } | RepositoryError::Corrupt { object, .. }
                if error.is_bad_object() =>
            {
                id_below(DATA, object)?
            }
            _ => return None,
        };
        self.mark(object).await;
        Some(object)
    }

    /// Restores and verifications must work with read-only credentials, so a failure is only logged.
    pub(crate) async fn mark(&self, object: Uuid) {
        if let Err(error) = self.write(&mark_name(object), Bytes::new()).await {
            tracing::warn!(%error, "failed to mark an object as damaged; a later backup may reuse it");
        }
    }

    /// Returns whether a new backup may reuse the objects of this one. A restore stops at the first damaged object, so
    /// one mark puts all others in doubt.
    pub async fn is_reusable(&self, manifest: &Manifest) -> Result<bool, RepositoryError> {
        let marked = self.damage().await?;
        Ok(!manifest.chunks().any(|chunk| marked.touches(chunk)))
    }

    /// Reads the marked chunks of a backup, and fails if one is still damaged.
    pub async fn check_marked(&self, manifest: &Manifest) -> Result<(), RepositoryError> {
        let marked = self.damage().await?;
        let chunks = manifest
            .chunks()
            .filter(|chunk| marked.touches(chunk))
            .collect();
        self.examine(chunks, Depth::RowsAndIndex, &marked)
            .await?
            .first_error
            .map_or(Ok(()), Err)
    }

    /// Like [`Self::verify`], but marks all damaged objects, and reads those that were marked before at any depth.
    pub async fn scrub(
        &self,
        manifest: &Manifest,
        is_deep: bool,
        on_chunk: impl Fn(u64) + Sync,
    ) -> Result<(), RepositoryError> {
        let (all, marked) = join(
            self.verify(manifest, is_deep, on_chunk),
            self.check_marked(manifest),
        )
        .await;
        let Err(error) = all else {
            return marked;
        };
        if self.record_damage(&error).await.is_some() {
            let depth = if is_deep {
                Depth::RowsAndIndex
            } else {
                Depth::Presence
            };
            let marked = self.damage().await?;
            self.examine(manifest.chunks().collect(), depth, &marked)
                .await?;
        }
        Err(error)
    }

    /// Returns the objects that keep rows of a backup from being restored. Reads all chunks, or only the marked ones.
    pub async fn find_losses(
        &self,
        manifest: &Manifest,
        reads_all: bool,
    ) -> Result<Findings, RepositoryError> {
        let marked = self.damage().await?;
        let chunks = manifest
            .chunks()
            .filter(|chunk| reads_all || marked.loses(chunk))
            .collect();
        self.examine(chunks, Depth::Rows, &marked).await
    }

    async fn examine(
        &self,
        mut chunks: Vec<&Chunk>,
        depth: Depth,
        marked: &Damage,
    ) -> Result<Findings, RepositoryError> {
        // A pack is authenticated as a whole, so one of its chunks stands for all.
        let mut packs = BTreeSet::new();
        chunks.retain(|chunk| !chunk.is_packed() || packs.insert(chunk.base.id));
        let mut findings = Findings::default();
        let mut chunks = chunks.into_iter();
        let mut running = Pipeline::default();
        loop {
            running.fill(&mut chunks, |chunk| {
                // The whole pack of a small chunk is downloaded.
                let pack_bytes = chunk.base.slice.map(|slice| u64::from(slice.pack_bytes));
                let check = self.examine_chunk(chunk, depth, marked);
                (pack_bytes.unwrap_or(chunk.bytes), check)
            });
            let Some(result) = running.pop().await else {
                return Ok(findings);
            };
            if let Some((object, error)) = result? {
                findings.damage.0.insert(object);
                findings.first_error.get_or_insert(error);
            }
        }
    }

    /// Updates the marks of a chunk. Returns its first damaged object with the error.
    async fn examine_chunk(
        &self,
        chunk: &Chunk,
        depth: Depth,
        marked: &Damage,
    ) -> Result<Option<(Uuid, RepositoryError)>, RepositoryError> {
        let check = async {
            if depth == Depth::Presence {
                return self.verify_chunk(chunk, false).await;
            }
            // The rows come first, so that a damaged index does not hide their loss.
            self.read_chunk(chunk, true).await?;
            self.unmark(chunk.base.id, marked).await;
            if let Some(delta) = &chunk.delta {
                self.unmark(delta.id, marked).await;
            }
            if depth == Depth::RowsAndIndex && !chunk.is_packed() {
                self.read(&chunk.index.name()).await?;
                self.unmark(chunk.index.id, marked).await;
            }
            Ok(())
        };
        let Err(error) = check.await else {
            return Ok(None);
        };
        match self.record_damage(&error).await {
            Some(object) => Ok(Some((object, error))),
            None => Err(error),
        }
    }

    async fn unmark(&self, object: Uuid, marked: &Damage) {
        if marked.0.contains(&object)
            && let Err(error) = self.delete(&mark_name(object)).await
        {
            tracing::warn!(%error, "failed to remove the mark of a repaired object; its backups are still listed as damaged");
        }
    }
}
