//! Writes the pages of one token range as chunks and parts, reusing the objects of the previous backup.

use crate::sealing::hash_blocks;
use crate::{Repository, RepositoryError};
use bytes::Bytes;
use quorate_backup::blocks::{BlockHash, ChunkBuilder, RawChunk};
use quorate_backup::{Chunk, Manifest, ObjectRef, Part, TableVersion, blocks};
use quorate_data::{Entry, EntryKind, PartitionData};
use quorate_types::{Token, TokenRange};
use uuid::Uuid;

/// The size at which a part ends with its current partition. A crash loses at most the unfinished part.
const PART_BYTES: u64 = if cfg!(test) { 4 << 20 } else { 256 << 20 };
/// Of 256 reused chunks, this many are downloaded and checked.
const READ_BACK_OF_256: u8 = 5;

/// The writer of one token range. After an error, it must be dropped.
pub struct RangeWriter<'a> {
    repository: &'a Repository,
    backup: &'a str,
    table: TableVersion,
    /// The chunks of the previous backup that overlap the range, in token order.
    previous: Vec<&'a Chunk>,
    /// The index after the last of them that was matched.
    next_previous: usize,
    part: Part,
    part_bytes: u64,
    builder: ChunkBuilder,
    /// The last partition, with only its entries other than rows. The next page may repeat those.
    last: Option<(Token, PartitionData)>,
}

impl<'a> RangeWriter<'a> {
    /// Starts a range of a backup.
    pub fn new(
        repository: &'a Repository,
        backup: &'a str,
        table: TableVersion,
        range: TokenRange,
        previous: Option<&'a Manifest>,
    ) -> Self {
        let previous =
            previous.and_then(|manifest| manifest.tables.iter().find(|old| old.version == table));
        let chunks = previous
            .into_iter()
            .flat_map(quorate_backup::TableBackup::chunks);
        Self {
            repository,
            backup,
            table,
            previous: chunks
                .filter_map(|(tokens, chunk)| tokens.intersection(range).map(|_| chunk))
                .collect(),
            part: Part {
                start: range.start(),
                end: range.end().value(),
                all_replicas: true,
                chunks: Vec::new(),
            },
            part_bytes: 0,
            next_previous: 0,
            builder: ChunkBuilder::default(),
            last: None,
        }
    }

    /// Adds the next page of a range read. Returns whether a part was finished.
    pub async fn push(
        &mut self,
        page: Vec<PartitionData>,
        all_replicas: bool,
    ) -> Result<bool, RepositoryError> {
        self.part.all_replicas &= all_replicas;
        let start = self.part.start;
        for mut partition in page {
            let token = Token::of_key(&partition.key);
            let mut repeated = Vec::new();
            match self.last.take() {
                Some((_, last)) if last.key == partition.key => repeated = last.entries,
                Some((last, _)) if last < token && self.part_bytes >= PART_BYTES => {
                    self.end_part(last.value()).await?;
                }
                _ => {}
            }
            for entry in &partition.entries {
                if !contains(&repeated, entry) && self.builder.push(token, &partition.key, entry) {
                    self.end_chunk().await?;
                }
            }
            partition
                .entries
                .retain(|entry| EntryKind::of_suffix(&entry.suffix) != Some(EntryKind::Row));
            self.last = Some((token, partition));
        }
        Ok(self.part.start != start)
    }

    /// Stores the rest of the range.
    pub async fn finish(mut self) -> Result<(), RepositoryError> {
        self.end_part(self.part.end).await
    }

    async fn end_part(&mut self, end: i64) -> Result<(), RepositoryError> {
        self.end_chunk().await?;
        let part = Part {
            end,
            chunks: std::mem::take(&mut self.part.chunks),
            ..self.part
        };
        (self.part.start, self.part_bytes) = (end, 0);
        self.repository
            .add_part(self.backup, self.table, &part)
            .await // BR1
    }

    async fn end_chunk(&mut self) -> Result<(), RepositoryError> {
        let Some(raw) = self.builder.finish() else {
            return Ok(());
        };
        let new = self.repository.offload(move || NewChunk::of(raw)).await;
        let chunk = match self.reuse(&new).await {
            Ok(Some(chunk)) => chunk,
            Ok(None) => self.write_base(new).await?,
            Err(error) if error.is_bad_object() => {
                self.repository.record_damage(&error).await;
                tracing::warn!(%error, "an earlier backup is damaged; uploading these rows again");
                self.write_base(new).await?
            }
            Err(error) => return Err(error),
        };
        self.part_bytes += chunk.bytes;
        self.part.chunks.push(chunk);
        Ok(())
    }

    /// Stores a chunk as a reference to the most similar previous one, or as a delta, if that pays.
    async fn reuse(&mut self, new: &NewChunk) -> Result<Option<Chunk>, RepositoryError> {
        let (first, last, anchor) = (new.raw.first.value(), new.raw.last.value(), new.raw.anchor);
        let candidates = self
            .previous
            .iter()
            .copied()
            .enumerate()
            .skip(self.previous.partition_point(|old| old.last < first));
        // Within a large partition, a chunk that was cut at the maximum size can be recognized only by its place.
        let similarity = |(index, old): &(usize, &Chunk)| {
            (
                old.anchor == anchor,
                old.last.min(last).abs_diff(old.first.max(first)),
                *index == self.next_previous,
            )
        };
        let Some((matched, old)) = candidates
            .take_while(|(_, old)| old.first <= last)
            .max_by_key(similarity)
        else {
            return Ok(None);
        };
        self.next_previous = matched + 1;
        let [draw] = self.repository.access.random();
        self.repository
            .verify_chunk(old, draw < READ_BACK_OF_256)
            .await?;
        if old.digest == new.digest {
            return Ok(Some(old.clone()));
        }
        let index = self.repository.read(&old.index.name()).await?;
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
            id: Uuid::from_bytes(self.repository.access.random()),
            bytes: 0,
        };
        object.bytes = self.repository.write(&object.name(), content).await?;
        Ok(object)
    }
}

/// Returns whether entries in suffix order include this one.
fn contains(sorted: &[Entry], entry: &Entry) -> bool {
    let found = sorted.binary_search_by(|other| other.suffix.cmp(&entry.suffix));
    found.is_ok_and(|index| sorted.get(index) == Some(entry))
}

/// A chunk that has been hashed but not stored.
struct NewChunk {
    raw: RawChunk,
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
