//! Continues a part of the previous backup with a patch, without reading its other rows.

use super::{BackupWriter, OpenRange};
use crate::chunk_upload::READ_BACK_OF_256;
use crate::{Pipeline, Repository, RepositoryError};
use quorate_backup::{PackSlice, Part, PartCursors, Patch, TableVersion};

/// Returns whether a random number selects a reused chunk for download. A pack is downloaded as a whole, so a chunk in
/// it is drawn by its share.
fn is_read_back(slice: Option<PackSlice>, draw: u32) -> bool {
    let (bytes, whole) = slice.map_or((1, 1), |slice| (slice.bytes, slice.pack_bytes));
    u64::from(draw) * u64::from(whole) < (u64::from(READ_BACK_OF_256) << 24) * u64::from(bytes)
}

impl Repository {
    /// Downloads the patch of a part.
    pub async fn read_patch(&self, part: &Part) -> Result<Patch, RepositoryError> {
        let mut patch = Patch::default();
        for chunk in &part.patch {
            let partitions = self.read_chunk(chunk, true).await?;
            patch.add(partitions.into_iter().map(|(_, partition)| partition));
        }
        Ok(patch)
    }

    /// Checks the presence of a part's objects and the contents of a sample, and returns its patch if it is wanted.
    async fn reopen(&self, part: &Part, wants_patch: bool) -> Result<Patch, RepositoryError> {
        let (mut checks, mut chunks) = (Pipeline::default(), part.all_chunks());
        loop {
            checks.fill(&mut chunks, |chunk| {
                let is_deep =
                    is_read_back(chunk.base.slice, u32::from_be_bytes(self.access.random()));
                (
                    if is_deep { chunk.bytes } else { 0 },
                    self.verify_chunk(chunk, is_deep),
                )
            });
            match checks.pop().await {
                Some(checked) => checked?,
                None if wants_patch => return self.read_patch(part).await,
                None => return Ok(Patch::default()),
            }
        }
    }
}

impl<'a> BackupWriter<'a> {
    /// Adds a part that consists of `old`, which must have chunks, and the changes since. Returns false, and adds
    /// nothing, if `old` is damaged.
    pub async fn continue_part(
        &mut self,
        (table, old): (TableVersion, &'a Part),
        changes: Option<Patch>,
        cursors: Option<PartCursors>,
        all_replicas: bool,
    ) -> Result<bool, RepositoryError> {
        assert!(!old.chunks.is_empty(), "a patch needs chunks to apply to");
        let repository = self.repository;
        let mut patch = match self
            .alongside(repository.reopen(old, changes.is_some()))
            .await
        {
            Err(error) if error.is_bad_object() => {
                repository.record_damage(&error).await;
                tracing::warn!(%error, "an earlier backup is damaged; uploading these rows again");
                return Ok(false);
            }
            patch => patch?,
        };
        let part = Part {
            cursors,
            all_replicas,
            ..old.clone()
        };
        let mut range = OpenRange::of_part(table, part, old.patch.iter().collect());
        if let Some(changes) = changes {
            patch.update(changes);
            range.pending.part.patch.clear();
            for (token, partition) in patch.into_stored() {
                for entry in &partition.entries {
                    if range.builder.push(token, &partition.key, entry) {
                        self.end_chunk(&mut range).await?;
                    }
                }
            }
        }
        self.end_range(range).await?;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pack_of_many_chunks_is_read_back_as_rarely_as_one_chunk() {
        let slice = PackSlice {
            offset: 0,
            bytes: 1 << 14,
            pack_bytes: 1 << 20,
        };
        let selected = |slice| {
            (0..1_u32 << 16)
                .filter(|draw| is_read_back(slice, draw << 16))
                .count()
        };
        assert_eq!(selected(None), usize::from(READ_BACK_OF_256) << 8);
        assert_eq!(64 * selected(Some(slice)), selected(None));
    }
}
