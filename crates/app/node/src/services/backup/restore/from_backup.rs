//! The only step of a restore from a backup: downloads the chunks that overlap this node's ranges, and ingests its rows.
//! A point-in-time restore then continues in `from_log.rs`.

use super::Step;
use crate::World;
use crate::services::backup::{BackupError, ranges_of};
use futures_util::future::join;
use quorate_backup::{Chunk, Manifest, Part, Patch, shift_expiry};
use quorate_cluster::{LogReplay, LostRange};
use quorate_data::{CorruptFragment, PartitionData};
use quorate_engine::prelude::*;
use quorate_engine::{INGESTION_BYTES, Ingestion};
use quorate_repository::{Pipeline, ReadAhead, Repository};
use quorate_types::{TableId, TokenRange};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Mutex;

/// The origin of the rows.
pub(super) struct Source {
    pub(super) repository: Repository,
    /// The time that is restored.
    pub(super) as_of_secs: u32,
    pub(super) ttl_shift_secs: u32,
}

/// The patch that was loaded last, with its table and the start of its part.
type LastPatch = Mutex<Option<((TableId, i64), Arc<Patch>)>>;

/// A chunk that this node needs.
struct Download<'m> {
    table: TableId,
    chunk: &'m Chunk,
    part: &'m Part,
    /// Whether the chunk belongs to the part's patch.
    is_patch: bool,
    /// The ranges to keep, each with whether this node is its first replica.
    ranges: Vec<(TokenRange, bool)>,
}

impl Download<'_> {
    /// Returns the patch that replaces rows of this chunk.
    async fn patch(
        &self,
        repository: &Repository,
        last: &LastPatch,
    ) -> Result<Option<Arc<Patch>>, BackupError> {
        if self.is_patch || self.part.patch.is_empty() {
            return Ok(None);
        }
        let (mut last, part) = (last.lock().await, (self.table, self.part.start));
        if last.as_ref().is_none_or(|(known, _)| *known != part) {
            *last = Some((part, Arc::new(repository.read_patch(self.part).await?)));
        }
        Ok(last.as_ref().map(|(_, patch)| Arc::clone(patch)))
    }
}

impl<W: World> Step<'_, W> {
    pub(super) async fn load_backup(
        &mut self,
        repository: &str,
        backup: &str,
        ttl_shift_secs: u32,
        replay: Option<&LogReplay>,
        lost: &BTreeMap<TableId, Vec<LostRange>>,
    ) -> Result<(), BackupError> {
        let repository = self
            .worker
            .service
            .repositories
            .open_reading(repository, &[ReadAhead::Manifest(backup)])
            .await?
            .with_pack_cache();
        let mut manifest = repository.manifest(backup).await?;
        let tables = self.state.tables.iter();
        let staging: BTreeMap<_, _> = tables.map(|table| (table.source, table)).collect();
        for table in &mut manifest.tables {
            if let Some(ranges) = lost.get(&table.version.id) {
                table.exclude(ranges);
            }
            let placement = staging
                .get(&table.version.id)
                .map_or_else(Vec::new, |staging| {
                    self.metadata.topology().staging_ranges(staging)
                });
            table.retain_chunks_in(&ranges_of(self.worker.context().me(), placement));
        }
        let as_of_secs = replay.map_or(manifest.header.started_secs, |replay| replay.until_secs);
        let source = Source {
            repository,
            as_of_secs,
            ttl_shift_secs,
        };
        let downloads = self.downloads(&manifest, replay)?;
        self.ingest_chunks(&source, &downloads).await?;
        match replay {
            Some(replay) => {
                self.replay_log(&source, &manifest, replay, downloads.len())
                    .await
            }
            None => Ok(()),
        }
    }

    async fn ingest_chunks(
        &mut self,
        source: &Source,
        downloads: &[Download<'_>],
    ) -> Result<(), BackupError> {
        let (worker, attempt) = (self.worker, self.state.attempt);
        let bytes_of = |count| {
            downloads
                .iter()
                .take(count)
                .map(|download| download.chunk.bytes)
                .sum()
        };
        worker.progress.begin(
            bytes_of(self.checkpoint.items_done),
            bytes_of(usize::MAX),
            worker.context().now(),
        );
        // Each file is synced and added to its table while the next one is written.
        let (mut filled, mut checkpoint) = (None, self.checkpoint.clone());
        let step = &*self;
        let last_patch = &LastPatch::default();
        let mut upcoming = downloads.iter().skip(checkpoint.items_done);
        let mut prefetched = Pipeline::default();
        while filled.is_some() || checkpoint.items_done < downloads.len() {
            let (done, rest) = downloads.split_at(checkpoint.items_done);
            // Two ingestions must not write the same partition at once.
            let must_wait = filled.is_some()
                && done
                    .last()
                    .zip(rest.first())
                    .is_some_and(|(last, next)| last.chunk.last >= next.chunk.first);
            let (previous, reached) = (filled.take(), checkpoint.clone());
            let finish = async {
                if let Some(ingestion) = previous {
                    step.while_staging(async move { Ingestion::finish(ingestion).await })
                        .await?;
                    reached.persist(&worker.context().world).await?;
                    worker.progress.clear_obstacle();
                }
                Ok::<_, BackupError>(())
            };
            let fill = async {
                let Some(first) = rest.first().filter(|_| !must_wait) else {
                    return Ok(None);
                };
                let (mut ingestion, mut bytes) =
                    (worker.context().engine().ingest((first.table, attempt)), 0);
                while let Some(download) = downloads.get(checkpoint.items_done)
                    && download.table == first.table
                    && download.is_patch == first.is_patch
                    && bytes < INGESTION_BYTES
                {
                    prefetched.fill(&mut upcoming, |next| {
                        (next.chunk.bytes, step.download(source, next, last_patch))
                    });
                    let next = async {
                        prefetched
                            .pop()
                            .await
                            .expect("every download is started in order")
                    };
                    let (partitions, expired) = worker.interruptible(Some(attempt), next).await?;
                    let added = step.while_staging(async { ingestion.add(partitions).await });
                    prefetched.alongside(added).await?;
                    bytes += download.chunk.bytes;
                    checkpoint.items_done += 1;
                    checkpoint.expired_cells += expired;
                    worker
                        .progress
                        .advance(download.chunk.bytes, download.chunk.bytes);
                }
                Ok::<_, BackupError>(Some(ingestion))
            };
            let (finished, next) = join(finish, fill).await;
            filled = finished.and(next)?;
        }
        drop(prefetched);
        self.checkpoint = checkpoint;
        Ok(())
    }

    /// Returns the chunks to load. The list is the same throughout an attempt, so the checkpoint can count them.
    fn downloads<'m>(
        &self,
        manifest: &'m Manifest,
        replay: Option<&LogReplay>,
    ) -> Result<Vec<Download<'m>>, BackupError> {
        let (me, mut downloads) = (self.worker.context().me(), Vec::new());
        let tables = manifest.tables.iter();
        let by_id: BTreeMap<_, _> = tables.map(|saved| (saved.version.id, saved)).collect();
        for table in &self.state.tables {
            if replay.is_some_and(|replay| replay.without_base.contains(&table.source)) {
                continue;
            }
            let saved = by_id.get(&table.source).copied().ok_or_else(|| {
                BackupError::invalid(format!("the manifest lacks table {}", table.source))
            })?;
            let owned = self
                .metadata
                .topology()
                .staging_ranges(table)
                .into_iter()
                .filter_map(|(range, replicas)| {
                    Some((
                        range,
                        replicas
                            .natural
                            .iter()
                            .position(|replica| replica.host_id == me)?
                            == 0,
                    ))
                });
            let owned: Vec<_> = owned.collect();
            // The patches follow all other chunks, because an ingestion needs its rows in order.
            let rows = saved.parts.iter().map(|part| (part, &part.chunks, false));
            let patches = saved.parts.iter().map(|part| (part, &part.patch, true));
            let chunks = rows.chain(patches).flat_map(|(part, chunks, is_patch)| {
                chunks.iter().map(move |chunk| (part, chunk, is_patch))
            });
            for (part, chunk, is_patch) in chunks {
                let Some(tokens) = part.tokens_of(chunk) else {
                    continue;
                };
                let ranges: Vec<_> = owned
                    .iter()
                    .filter_map(|(range, is_first)| Some((range.intersection(tokens)?, *is_first)))
                    .collect();
                if !ranges.is_empty() {
                    downloads.push(Download {
                        table: table.id,
                        chunk,
                        part,
                        is_patch,
                        ranges,
                    });
                }
            }
        }
        Ok(downloads)
    }

    /// Returns this node's partitions of a chunk, and the expired cells that it counts. Each cell is counted by its first
    /// replica.
    async fn download(
        &self,
        source: &Source,
        download: &Download<'_>,
        last_patch: &LastPatch,
    ) -> Result<(Vec<PartitionData>, u64), BackupError> {
        let Source {
            ref repository,
            as_of_secs,
            ttl_shift_secs,
        } = *source;
        let is_first_replica = download.ranges.iter().any(|(_, is_first)| *is_first);
        let (patch, is_patch) = (
            download.patch(repository, last_patch).await?,
            download.is_patch,
        );
        let all = repository
            .read_chunk(download.chunk, is_first_replica)
            .await?;
        let (ranges, now) = (
            download.ranges.clone(),
            self.worker.context().clock.expiry_time(),
        );
        let selected = repository.offload(move || {
            let (mut kept, mut expired) = (Vec::with_capacity(all.len()), 0);
            for (token, mut partition) in all {
                if is_patch {
                    Patch::remove_markers(&mut partition);
                } else if let Some(patch) = &patch {
                    patch.remove_replaced(token, &mut partition);
                }
                if partition.entries.is_empty() {
                    continue;
                }
                if let Some((_, is_first)) = ranges.iter().find(|(range, _)| range.contains(token))
                {
                    if *is_first || ttl_shift_secs > 0 {
                        expired +=
                            shift_expiry(&mut partition.entries, as_of_secs, ttl_shift_secs, now)?
                                * u64::from(*is_first);
                    }
                    kept.push(partition);
                }
            }
            Ok((kept, expired))
        });
        selected.await.map_err(|error: CorruptFragment| {
            BackupError::invalid(format!("{}: {error}", download.chunk.base.name()))
        })
    }
}
