//! Replays the archived commit logs of all nodes into this node's ranges of the staging tables. Merging is commutative
//! and idempotent, so neither the order nor the copies from other replicas matter. [`WriteSelector`] chooses the
//! writes, and [`Overlap`] excludes those that precede the backup.

use super::Step;
use super::from_backup::Source;
use crate::World;
use crate::services::backup::BackupError;
use crate::services::backup::archive_reader::{catalog_of, read_catalog};
use futures_util::StreamExt;
use quorate_backup::{LogIndex, LogName, Manifest, Overlap, WriteSelector, shift_expiry};
use quorate_cluster::{Level, LogReplay};
use quorate_data::Mutation;
use quorate_types::{ClusterId, Epoch, NowInSeconds, TableId, Token, TokenRange};
use std::collections::BTreeMap;

/// The number of mutations that are decoded at once.
const MUTATIONS_AT_ONCE: usize = 1_024;

/// The replayed bytes after which the commit log is synced and the progress is recorded.
const CHECKPOINT_BYTES: u64 = 16 << 20;

/// The staging table for the writes of an archived table.
struct Target {
    id: TableId,
    since: Epoch,
    /// This node's ranges, in token order.
    ranges: Vec<TokenRange>,
}

/// Returns the staging table for a partition, if this node needs its writes.
fn target_of(targets: &BTreeMap<TableId, Target>, table: TableId, token: Token) -> Option<&Target> {
    targets.get(&table).filter(|Target { ranges, .. }| {
        ranges
            .get(ranges.partition_point(|range| range.end() < token))
            .is_some_and(|range| range.contains(token))
    })
}

impl<W: World> Step<'_, W> {
    /// The checkpoint counts the objects after the `chunks` of the backup.
    pub(super) async fn replay_log(
        &mut self,
        source: &Source,
        manifest: &Manifest,
        replay: &LogReplay,
        chunks: usize,
    ) -> Result<(), BackupError> {
        let catalog = catalog_of(manifest)?;
        let (worker, cluster) = (self.worker, catalog.cluster_id);
        let replica = worker.service.comparer.replica();
        let started_secs = manifest.header.started_secs;
        let listing = source.repository.list_log(cluster).await?;
        let corruption = listing.describe_corruption(cluster, started_secs);
        let Some(names) = LogIndex::planned(listing.intact, started_secs, replay) else {
            return Err(BackupError::invalid(format!(
                "objects below log/ in the repository were lost or added during the restore{corruption}; start it again"
            )));
        };
        let (targets, done) = (self.targets(replay), self.checkpoint.items_done - chunks);
        worker
            .progress
            .begin(done as u64, replay.objects, worker.context().now());
        let overlap = Overlap::new(manifest, &catalog, replay, &names);
        drop(catalog);
        let mut selector = self
            .selector(source, manifest, cluster, &names, replay)
            .await?;
        let is_needed = |table, token| target_of(&targets, table, token).is_some();
        let first = if selector.needs_earlier_objects() {
            0
        } else {
            done
        };
        let mut repeated = done - first;
        let mut objects = source
            .repository
            .read_logs(cluster, names.into_iter().skip(first).collect());
        let mut unsynced_bytes = 0;
        loop {
            let read = async { Ok(objects.next().await) };
            let Some((name, contents)) =
                worker.interruptible(Some(self.state.attempt), read).await?
            else {
                return Ok(replica.sync_log().await?);
            };
            let contents = contents?;
            selector.begin_object(name.from.secs);
            for group in contents.mutations.chunks(MUTATIONS_AT_ONCE) {
                let mut selected = Vec::new();
                for (secs, bytes) in group.iter().filter(|(secs, _)| *secs < replay.until_secs) {
                    let mut writes = selector.select(*secs, bytes, is_needed).map_err(corrupt)?;
                    writes.retain(|write| !overlap.skips(&name, *secs, write));
                    selected.extend(writes);
                }
                if repeated > 0 {
                    continue;
                }
                let mut pieces = Vec::new();
                for mutation in selected {
                    if let Some(mutation) = self.rewrite(source, &targets, mutation)? {
                        let split = worker.context().split_mutation(mutation);
                        pieces.extend(split.into_iter().map(Into::into));
                    }
                }
                self.while_staging(replica.apply_all(pieces)).await?;
                let bytes: u64 = group.iter().map(|(_, bytes)| bytes.len() as u64).sum();
                worker.progress.advance(0, bytes);
                unsynced_bytes += bytes;
            }
            if repeated > 0 {
                repeated -= 1;
                continue;
            }
            self.checkpoint.items_done += 1;
            if unsynced_bytes >= CHECKPOINT_BYTES {
                unsynced_bytes = 0;
                replica.sync_log().await?;
                self.checkpoint.persist(&worker.context().world).await?;
            }
            worker.progress.advance(1, 0);
            worker.progress.clear_obstacle();
        }
    }

    fn targets(&self, replay: &LogReplay) -> BTreeMap<TableId, Target> {
        let targets = self.state.tables.iter().map(|table| {
            let ranges = self.metadata.topology().staging_ranges(table).into_iter();
            let owned =
                ranges.filter(|(_, replicas)| replicas.is_natural(self.worker.context().me()));
            let since = replay.since.get(&table.source).copied().unwrap_or_default();
            (
                table.source,
                Target {
                    id: table.id,
                    since,
                    ranges: owned.map(|(range, _)| range).collect(),
                },
            )
        });
        targets.collect()
    }

    /// Returns the selector of the writes. It depends only on the planned objects, so all nodes have the same.
    async fn selector(
        &self,
        source: &Source,
        manifest: &Manifest,
        cluster: ClusterId,
        names: &[LogName],
        replay: &LogReplay,
    ) -> Result<WriteSelector, BackupError> {
        if self.metadata.level < Level::LOG_CUTS {
            return Ok(WriteSelector::default());
        }
        let index = LogIndex::new(names, manifest.header.started_secs, replay.until_secs);
        let Some(last) = index.periods().pop() else {
            return Ok(WriteSelector::default());
        };
        let catalog = read_catalog(&source.repository, cluster, last.catalog).await?;
        let tables = self.state.tables.iter().map(|table| table.source);
        Ok(WriteSelector::new(&index, manifest, &catalog, tables))
    }

    /// Returns a mutation as it applies to its staging table, or `None` if it is empty or precedes a TRUNCATE.
    fn rewrite(
        &self,
        source: &Source,
        targets: &BTreeMap<TableId, Target>,
        mut mutation: Mutation,
    ) -> Result<Option<Mutation>, BackupError> {
        let Some(target) = targets.get(&mutation.table) else {
            return Ok(None);
        };
        if mutation.epoch < target.since || mutation.entries.is_empty() {
            return Ok(None);
        }
        if source.ttl_shift_secs > 0 {
            shift_expiry(
                &mut mutation.entries,
                source.as_of_secs,
                source.ttl_shift_secs,
                NowInSeconds(0),
            )
            .map_err(corrupt)?;
        }
        Ok(Some(Mutation {
            table: target.id,
            epoch: self.state.attempt,
            ..mutation
        }))
    }
}

fn corrupt(error: impl std::fmt::Display) -> BackupError {
    BackupError::invalid(format!("the commit log archive is invalid: {error}"))
}
