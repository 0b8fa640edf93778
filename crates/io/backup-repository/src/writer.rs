//! Cuts the pages of token ranges into chunks, uploads them, and then records them in parts.

mod patches;

use crate::chunk_upload::{NewChunk, Uploaded};
use crate::{PartGroup, Parts, Pipeline, Repository, RepositoryError};
use quorate_backup::blocks::{ChunkBuilder, RawChunk};
use quorate_backup::{
    Chunk, Manifest, PACK_BYTES, PACKED_CHUNK_BYTES_MAX, Part, PartCursors, TableBackup,
    TableVersion,
};
use quorate_data::{Entry, EntryKind, PartitionData};
use quorate_types::{Token, TokenRange};
use std::collections::BTreeMap;
use std::mem::take;

/// The size at which a part ends with its current partition. A crash loses the work since the last stored part.
const PART_BYTES: u64 = if cfg!(test) { 4 << 20 } else { 256 << 20 };
/// The size and the number of finished parts at which they are stored together.
const BATCH_BYTES: u64 = PART_BYTES / 4;
const BATCH_PARTS: usize = 2_048;

/// The writer of a series of token ranges, with several uploads in flight. After an error, it must be dropped.
pub struct BackupWriter<'a> {
    repository: &'a Repository,
    backup: &'a str,
    /// Without a group, the writer uses the format of level 4: no packs, and an object for each part.
    group: Option<PartGroup>,
    uploads: Pipeline<'a, Result<Uploaded, RepositoryError>>,
    next_number: usize,
    /// The chunks of the next pack.
    pack: Vec<(usize, NewChunk)>,
    pack_bytes: usize,
    /// The uploaded chunks that no stored part lists yet, by number.
    stored: BTreeMap<usize, Chunk>,
    finished: Vec<PendingPart>,
    /// The size of the chunks since parts were last stored.
    batch_bytes: u64,
}

/// A part whose chunks may still be in flight.
struct PendingPart {
    table: TableVersion,
    part: Part,
    chunk_numbers: Vec<usize>,
}

/// The range that a [`BackupWriter`] is writing. Dropping it gives up its unfinished part.
pub struct OpenRange<'a> {
    pending: PendingPart,
    /// The chunks of the previous backup that overlap the range, in token order.
    previous: Vec<&'a Chunk>,
    /// The index after the last of them that was matched.
    next_previous: usize,
    part_bytes: u64,
    builder: ChunkBuilder,
    /// The last partition, with only its entries other than rows. The next page may repeat those.
    last: Option<(Token, PartitionData)>,
}

impl<'a> OpenRange<'a> {
    /// Starts a range, which reuses the objects of the `previous` backup.
    pub fn new(table: TableVersion, range: TokenRange, previous: Option<&'a Manifest>) -> Self {
        let previous =
            previous.and_then(|manifest| manifest.tables.iter().find(|old| old.version == table));
        Self::reusing(table, range, previous)
    }

    /// Like [`Self::new`], for a caller that has found the table in the previous backup.
    pub fn reusing(
        table: TableVersion,
        range: TokenRange,
        previous: Option<&'a TableBackup>,
    ) -> Self {
        let parts = previous.into_iter().flat_map(|table| &table.parts);
        let chunks = parts.flat_map(|part| {
            part.chunks.iter().filter(move |chunk| {
                part.tokens_of(chunk)
                    .is_some_and(|tokens| tokens.intersection(range).is_some())
            })
        });
        Self::of_part(
            table,
            Part::empty(range.start(), range.end().value()),
            chunks.collect(),
        )
    }

    fn of_part(table: TableVersion, part: Part, previous: Vec<&'a Chunk>) -> Self {
        Self {
            pending: PendingPart {
                table,
                part,
                chunk_numbers: Vec::new(),
            },
            previous,
            next_previous: 0,
            part_bytes: 0,
            builder: ChunkBuilder::default(),
            last: None,
        }
    }

    /// Returns whether a part is likely to end within the next page, which has this size.
    pub const fn may_end_part(&self, page_bytes: usize) -> bool {
        self.part_bytes + self.builder.bytes() as u64 + 4 * page_bytes as u64 >= PART_BYTES
    }

    /// Sets the cursors of the parts that end from now on. They must cover every page of those parts.
    pub fn set_cursors(&mut self, cursors: Option<PartCursors>) {
        self.pending.part.cursors = cursors;
    }

    /// Returns the most similar chunk of the previous backup.
    fn match_previous(&mut self, raw: &RawChunk) -> Option<&'a Chunk> {
        let (first, last) = (raw.first.value(), raw.last.value());
        let candidates = self
            .previous
            .iter()
            .copied()
            .enumerate()
            .skip(self.previous.partition_point(|old| old.last < first));
        // Within a large partition, a chunk that was cut at the maximum size can be recognized only by its place.
        let similarity = |(index, old): &(usize, &Chunk)| {
            (
                old.anchor == raw.anchor,
                old.last.min(last).abs_diff(old.first.max(first)),
                *index == self.next_previous,
            )
        };
        let (matched, old) = candidates
            .take_while(|(_, old)| old.first <= last)
            .max_by_key(similarity)?;
        self.next_previous = matched + 1;
        Some(old)
    }
}

impl<'a> BackupWriter<'a> {
    /// Starts to write ranges of one group. A group requires format level 5.
    pub fn new(repository: &'a Repository, backup: &'a str, group: Option<PartGroup>) -> Self {
        Self {
            repository,
            backup,
            group,
            uploads: Pipeline::default(),
            next_number: 0,
            pack: Vec::new(),
            pack_bytes: 0,
            stored: BTreeMap::new(),
            finished: Vec::new(),
            batch_bytes: 0,
        }
    }

    /// Runs other work, such as reading the next page, while the uploads continue.
    pub async fn alongside<F: Future>(&mut self, work: F) -> F::Output {
        self.uploads.alongside(work).await
    }

    /// Adds the next page of a range read.
    pub async fn push(
        &mut self,
        range: &mut OpenRange<'a>,
        page: Vec<PartitionData>,
        all_replicas: bool,
    ) -> Result<(), RepositoryError> {
        range.pending.part.all_replicas &= all_replicas;
        for mut partition in page {
            let token = Token::of_key(&partition.key);
            let mut repeated = Vec::new();
            match range.last.take() {
                Some((_, last)) if last.key == partition.key => repeated = last.entries,
                Some((last, _)) if last < token && range.part_bytes >= PART_BYTES => {
                    self.end_part(range, last.value()).await?;
                }
                _ => {}
            }
            for entry in &partition.entries {
                if !contains(&repeated, entry) && range.builder.push(token, &partition.key, entry) {
                    self.end_chunk(range).await?;
                }
            }
            partition
                .entries
                .retain(|entry| EntryKind::of_suffix(&entry.suffix) != Some(EntryKind::Row));
            range.last = Some((token, partition));
        }
        Ok(())
    }

    /// Ends a range. It counts as written after the next [`Self::flush`].
    pub async fn end_range(&mut self, mut range: OpenRange<'a>) -> Result<(), RepositoryError> {
        let end = range.pending.part.end;
        self.end_part(&mut range, end).await
    }

    /// Returns whether enough work is finished to call [`Self::flush`].
    pub const fn needs_flush(&self) -> bool {
        !self.finished.is_empty()
            && (self.group.is_none()
                || self.batch_bytes >= BATCH_BYTES
                || self.finished.len() >= BATCH_PARTS)
    }

    /// Waits for all uploads, then stores the finished parts (**BR1**) and adds them to `parts`. Returns the names of
    /// their objects.
    pub async fn flush(&mut self, parts: &mut Parts) -> Result<Vec<String>, RepositoryError> {
        while self.collect_upload().await? {}
        self.end_pack();
        while self.collect_upload().await? {}
        let mut batch = Vec::new();
        for mut pending in take(&mut self.finished) {
            // Only a part that continues one of the previous backup has its chunks already.
            let chunks = if pending.part.chunks.is_empty() {
                &mut pending.part.chunks
            } else {
                &mut pending.part.patch
            };
            for number in pending.chunk_numbers {
                chunks.push(
                    self.stored
                        .remove(&number)
                        .expect("BR1: every upload has succeeded"),
                );
            }
            batch.push((pending.table, pending.part));
        }
        self.batch_bytes = 0;
        let mut names = Vec::new();
        for object in batch.chunks(if self.group.is_some() { BATCH_PARTS } else { 1 }) {
            let stored = self
                .repository
                .add_parts(self.backup, self.group, object.to_vec())
                .await?;
            names.push(stored.name.clone());
            parts.add(stored);
        }
        Ok(names)
    }

    async fn end_part(
        &mut self,
        range: &mut OpenRange<'a>,
        end: i64,
    ) -> Result<(), RepositoryError> {
        self.end_chunk(range).await?;
        let pending = &mut range.pending;
        self.finished.push(PendingPart {
            table: pending.table,
            part: Part {
                end,
                ..pending.part.clone()
            },
            chunk_numbers: take(&mut pending.chunk_numbers),
        });
        pending.part.start = end;
        range.part_bytes = 0;
        Ok(())
    }

    async fn end_chunk(&mut self, range: &mut OpenRange<'a>) -> Result<(), RepositoryError> {
        let Some(raw) = range.builder.finish() else {
            return Ok(());
        };
        let bytes = raw.bytes.len() as u64;
        let is_packed = self.group.is_some() && raw.bytes.len() <= PACKED_CHUNK_BYTES_MAX;
        let old = range.match_previous(&raw);
        self.uploads.push(
            bytes,
            self.repository
                .upload_chunk(self.next_number, raw, old, is_packed),
        );
        range.pending.chunk_numbers.push(self.next_number);
        range.part_bytes += bytes;
        self.next_number += 1;
        self.batch_bytes += bytes;
        while self.uploads.is_full() {
            self.collect_upload().await?;
        }
        Ok(())
    }

    /// Waits for the oldest upload. Returns whether there was one.
    async fn collect_upload(&mut self) -> Result<bool, RepositoryError> {
        match self.uploads.pop().await.transpose()? {
            None => return Ok(false),
            Some(Uploaded::Stored(chunks)) => self.stored.extend(chunks),
            Some(Uploaded::NeedsPack(number, new)) => {
                self.pack_bytes += new.raw.bytes.len();
                self.pack.push((number, new));
                if self.pack_bytes >= PACK_BYTES {
                    self.end_pack();
                }
            }
        }
        Ok(true)
    }

    fn end_pack(&mut self) {
        if !self.pack.is_empty() {
            let upload = self.repository.upload_pack(take(&mut self.pack));
            self.uploads.push(take(&mut self.pack_bytes) as u64, upload);
        }
    }
}

/// The writer of one token range, in the format of level 4. It has no uploads in flight between calls, so many can be
/// open at once. After an error, it must be dropped.
pub struct RangeWriter<'a> {
    writer: BackupWriter<'a>,
    range: OpenRange<'a>,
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
        Self {
            writer: BackupWriter::new(repository, backup, None),
            range: OpenRange::new(table, range, previous),
        }
    }

    /// Adds the next page of a range read.
    pub async fn push(
        &mut self,
        page: Vec<PartitionData>,
        all_replicas: bool,
    ) -> Result<(), RepositoryError> {
        self.writer
            .push(&mut self.range, page, all_replicas)
            .await?;
        self.writer.flush(&mut Parts::default()).await.map(drop)
    }

    /// Stores the rest of the range.
    pub async fn finish(mut self) -> Result<(), RepositoryError> {
        self.writer.end_range(self.range).await?;
        self.writer.flush(&mut Parts::default()).await.map(drop)
    }
}

/// Returns whether entries in suffix order include this one.
fn contains(sorted: &[Entry], entry: &Entry) -> bool {
    let found = sorted.binary_search_by(|other| other.suffix.cmp(&entry.suffix));
    found.is_ok_and(|index| sorted.get(index) == Some(entry))
}
