//! Reads and verifies the chunks of a backup.

use crate::error::failed_to;
use crate::sealing::hash_blocks;
use crate::{Pipeline, Repository, RepositoryError};
use bytes::Bytes;
use futures_util::future::{OptionFuture, join, join3};
use quorate_backup::blocks::CorruptChunk;
use quorate_backup::{Chunk, Manifest, ObjectRef, blocks};
use quorate_data::PartitionData;
use quorate_types::Token;

/// The number of chunks, and the size of the downloaded ones, that a verification checks at once. It does little work
/// for each request, so it needs more of them in flight than other jobs to hide the latency of the store.
const CHECKS_AT_ONCE: usize = 128;
const CHECKED_BYTES_MAX: u64 = 40 << 20;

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
        self.decode_chunk(chunk, checks_digest, |partitions| partitions)
            .await
    }

    /// Reads a chunk, and applies `consume` to it on the thread that has decoded it.
    async fn decode_chunk<T: Send + 'static>(
        &self,
        chunk: &Chunk,
        checks_digest: bool,
        consume: fn(Vec<(Token, PartitionData)>) -> T,
    ) -> Result<T, RepositoryError> {
        let delta = OptionFuture::from(chunk.delta.as_ref().map(|delta| self.read_object(delta)));
        let (base, delta) = join(self.read_object(&chunk.base), delta).await;
        let base = base?;
        let delta = delta.transpose()?;
        let expected = chunk.clone();
        let decoded = self
            .offload(move || decode(&expected, base, delta, checks_digest).map(consume))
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
        let mut chunks: Vec<&Chunk> = manifest.chunks().collect();
        chunks.sort_by_key(|chunk| chunk.is_packed().then_some(chunk.base.id));
        let groups: Vec<_> = chunks
            .chunk_by(|left, right| left.is_packed() && left.base.id == right.base.id)
            .collect();
        let mut groups = groups.into_iter();
        let mut checks = Pipeline::with_limits(CHECKS_AT_ONCE, CHECKED_BYTES_MAX);
        loop {
            checks.fill(&mut groups, |group| {
                let bytes = group
                    .iter()
                    .map(|chunk| chunk.bytes)
                    .fold(0, u64::saturating_add);
                let check = async move { (bytes, self.verify_group(group, is_deep).await) };
                (if is_deep { bytes } else { 0 }, check)
            });
            let Some((bytes, result)) = checks.pop().await else {
                return Ok(());
            };
            result?;
            on_chunk(bytes);
        }
    }

    /// Checks one chunk, or the chunks of one pack.
    async fn verify_group(&self, chunks: &[&Chunk], is_deep: bool) -> Result<(), RepositoryError> {
        let repository = self.with_pack_cache();
        for chunk in chunks.iter().take(if is_deep { chunks.len() } else { 1 }) {
            repository.verify_chunk(chunk, is_deep).await?;
        }
        Ok(())
    }

    pub(crate) async fn verify_chunk(
        &self,
        chunk: &Chunk,
        is_deep: bool,
    ) -> Result<(), RepositoryError> {
        let index = (!chunk.is_packed()).then_some(&chunk.index);
        if is_deep {
            // An object of the wrong size fails its checksum.
            let index = OptionFuture::from(index.map(|index| self.read_object(index)));
            let (rows, index) = join(self.decode_chunk(chunk, true, drop), index).await;
            return rows.and(index.transpose().map(drop));
        }
        let (base, index, delta) = join3(
            self.check_size(Some(&chunk.base)),
            self.check_size(index),
            self.check_size(chunk.delta.as_ref()),
        )
        .await;
        base.and(index).and(delta)
    }

    async fn check_size(&self, object: Option<&ObjectRef>) -> Result<(), RepositoryError> {
        let Some(object) = object else {
            return Ok(());
        };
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
