//! Stores a chunk: as a reference to the previous backup, as a delta, as a new base, or in a pack.

use crate::sealing::hash_blocks;
use crate::{Repository, RepositoryError};
use bytes::Bytes;
use quorate_backup::blocks::{BlockHash, RawChunk};
use quorate_backup::{Chunk, ObjectRef, PackSlice, blocks};
use uuid::Uuid;

/// Of 256 reused chunks, this many are downloaded and checked.
pub(crate) const READ_BACK_OF_256: u8 = 5;

/// The result of an upload. Each chunk has the number that its writer gave it.
pub(crate) enum Uploaded {
    /// These chunks are in the repository.
    Stored(Vec<(usize, Chunk)>),
    /// This chunk must still be stored in a pack.
    NeedsPack(usize, NewChunk),
}

impl Repository {
    /// Stores a chunk. `old` is the most similar chunk of the previous backup.
    pub(crate) async fn upload_chunk(
        &self,
        number: usize,
        raw: RawChunk,
        old: Option<&Chunk>,
        is_packed: bool,
    ) -> Result<Uploaded, RepositoryError> {
        let new = self.offload(move || NewChunk::of(raw)).await;
        if let Some(old) = old
            && old.is_packed() == is_packed
        {
            match self.reuse(&new, old).await {
                Ok(Some(chunk)) => return Ok(Uploaded::Stored(vec![(number, chunk)])),
                Ok(None) => {}
                Err(error) if error.is_bad_object() => {
                    self.record_damage(&error).await;
                    tracing::warn!(%error, "an earlier backup is damaged; uploading these rows again");
                }
                Err(error) => return Err(error),
            }
        }
        Ok(if is_packed {
            Uploaded::NeedsPack(number, new)
        } else {
            Uploaded::Stored(vec![(number, self.write_base(new).await?)])
        })
    }

    /// Stores small chunks in one object.
    pub(crate) async fn upload_pack(
        &self,
        chunks: Vec<(usize, NewChunk)>,
    ) -> Result<Uploaded, RepositoryError> {
        let mut content = Vec::new();
        for (_, new) in &chunks {
            content.extend_from_slice(&new.raw.bytes);
        }
        let pack_bytes = content.len() as u32;
        let mut object = self.write_object(content.into()).await?;
        let mut stored = Vec::new();
        let mut offset = 0;
        for (number, new) in chunks {
            let bytes = new.raw.bytes.len() as u32;
            object.slice = Some(PackSlice {
                offset,
                bytes,
                pack_bytes,
            });
            stored.push((number, new.described(object.clone(), object.clone())));
            offset += bytes;
        }
        Ok(Uploaded::Stored(stored))
    }

    /// Stores a chunk as a reference to a previous one, or as a delta, if that pays.
    async fn reuse(&self, new: &NewChunk, old: &Chunk) -> Result<Option<Chunk>, RepositoryError> {
        if old.is_packed() {
            // One download checks all chunks of the pack.
            let is_unchanged =
                old.digest == new.digest && self.read_object(&old.base).await? == new.raw.bytes;
            return Ok(is_unchanged.then(|| old.clone()));
        }
        let [draw] = self.access.random();
        self.verify_chunk(old, draw < READ_BACK_OF_256).await?;
        if old.digest == new.digest {
            return Ok(Some(old.clone()));
        }
        let index = self.read(&old.index.name()).await?;
        let delta = blocks::delta(&new.blocks, &new.hashes, index.as_chunks().0);
        let (delta_bytes, bytes) = (delta.len() as u64, new.raw.bytes.len() as u64);
        if !old.prefers_delta(delta_bytes, bytes) {
            return Ok(None);
        }
        Ok(Some(Chunk {
            delta: Some(self.write_object(delta).await?),
            uploads: old.uploads + 1,
            uploaded_bytes: old.uploaded_bytes + delta_bytes,
            ..new.described(old.base.clone(), old.index.clone())
        }))
    }

    async fn write_base(&self, new: NewChunk) -> Result<Chunk, RepositoryError> {
        let index = self.write_object(new.hashes.concat().into());
        let (base, index) =
            futures_util::future::try_join(self.write_object(new.raw.bytes.clone()), index).await?;
        Ok(new.described(base, index))
    }

    async fn write_object(&self, content: Bytes) -> Result<ObjectRef, RepositoryError> {
        let mut object = ObjectRef {
            id: Uuid::from_bytes(self.access.random()),
            bytes: 0,
            slice: None,
        };
        object.bytes = self.write(&object.name(), content).await?;
        Ok(object)
    }
}

/// A chunk that has been hashed but not stored.
pub(crate) struct NewChunk {
    pub(crate) raw: RawChunk,
    blocks: Vec<Bytes>,
    hashes: Vec<BlockHash>,
    digest: Bytes,
}

impl NewChunk {
    fn of(raw: RawChunk) -> Self {
        let blocks =
            blocks::split(raw.bytes.clone(), &[]).expect("the builder writes whole blocks");
        let (hashes, digest) = hash_blocks(&blocks);
        Self {
            raw,
            blocks,
            hashes,
            digest,
        }
    }

    fn described(&self, base: ObjectRef, index: ObjectRef) -> Chunk {
        let bytes = self.raw.bytes.len() as u64;
        Chunk {
            first: self.raw.first.value(),
            last: self.raw.last.value(),
            anchor: self.raw.anchor,
            bytes,
            digest: self.digest.clone(),
            base,
            index,
            delta: None,
            uploads: 1,
            uploaded_bytes: bytes,
        }
    }
}
