//! Reads and verifies the chunks of a backup.

use crate::error::failed_to;
use crate::sealing::hash_blocks;
use crate::{Repository, RepositoryError};
use bytes::Bytes;
use quorate_backup::blocks::CorruptChunk;
use quorate_backup::{Chunk, Manifest, blocks};
use quorate_data::PartitionData;
use quorate_types::Token;

impl Repository {
    /// Downloads, checks and decodes a chunk. Its first and last partition may continue in the adjacent chunks.
    ///
    /// Every object is authenticated. `checks_digest` also compares the result of applying a delta with the manifest,
    /// which is needed only once if several nodes read the same chunk.
    pub async fn read_chunk(
        &self,
        chunk: &Chunk,
        checks_digest: bool,
    ) -> Result<Vec<(Token, PartitionData)>, RepositoryError> {
        let base = self.read(&chunk.base.name()).await?;
        let delta = match &chunk.delta {
            Some(delta) => Some(self.read(&delta.name()).await?),
            None => None,
        };
        let expected = chunk.clone();
        let decoded = self
            .offload(move || decode(&expected, base, delta, checks_digest))
            .await;
        decoded.map_err(|reason| {
            RepositoryError::corrupt(&chunk.delta.as_ref().unwrap_or(&chunk.base).name(), reason)
        })
    }

    /// Checks the presence and size of every object of a backup and, if `is_deep`, its contents. `on_chunk` gets the
    /// uncompressed size of each checked chunk.
    pub async fn verify(
        &self,
        manifest: &Manifest,
        is_deep: bool,
        on_chunk: impl Fn(u64),
    ) -> Result<(), RepositoryError> {
        for chunk in manifest.chunks().collect::<Vec<_>>() {
            self.verify_chunk(chunk, is_deep).await?;
            on_chunk(chunk.bytes);
        }
        Ok(())
    }

    pub(crate) async fn verify_chunk(
        &self,
        chunk: &Chunk,
        is_deep: bool,
    ) -> Result<(), RepositoryError> {
        for object in chunk.objects().collect::<Vec<_>>() {
            let name = object.name();
            let bytes = self
                .access
                .store
                .size(&name)
                .await
                .map_err(failed_to("read", &name))?;
            if bytes != object.bytes {
                return Err(RepositoryError::corrupt(
                    &name,
                    format!("it has {bytes} bytes instead of {}", object.bytes),
                ));
            }
        }
        if is_deep {
            self.read(&chunk.index.name()).await?;
            self.read_chunk(chunk, true).await?;
        }
        Ok(())
    }
}

fn decode(
    chunk: &Chunk,
    base: Bytes,
    delta: Option<Bytes>,
    checks_digest: bool,
) -> Result<Vec<(Token, PartitionData)>, CorruptChunk> {
    let mut all = blocks::split(base, &[])?;
    if let Some(delta) = delta {
        all = blocks::split(delta, &all)?;
    }
    let bytes: u64 = all.iter().map(|block| 4 + block.len() as u64).sum();
    // The envelope covers each object and its name. Only the result of applying a delta remains to be checked.
    if bytes != chunk.bytes
        || checks_digest && chunk.delta.is_some() && hash_blocks(&all).1 != chunk.digest
    {
        return Err(CorruptChunk(
            "its rows are not those that the manifest lists",
        ));
    }
    blocks::partitions(all)
}
