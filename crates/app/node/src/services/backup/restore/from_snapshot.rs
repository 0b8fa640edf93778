//! The three steps of a restore from a snapshot: import, repair and cleanup.

use super::Step;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use crate::services::backup::BackupError;
use crate::services::backup::proposals::complete_proposal;
use crate::services::repair::session::{RepairSession, RepairTrigger};
use quorate_backup::close_paxos_state;
use quorate_cluster::{Metadata, ReplicaSet, StagingTable};
use quorate_data::{Mutation, ReadCommand, ReadTarget};
use quorate_engine::EngineError;
use quorate_engine::prelude::*;
use quorate_types::{Epoch, FailureReason, HostId, TokenRange};
use std::time::Duration;

/// The interval at which the progress of the repair is made durable.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);
/// The size of a page of Paxos state.
const PAGE_BYTES: u32 = 1 << 20;

/// A range with the same replicas throughout, both at the time of the snapshot and now.
struct Piece {
    range: TokenRange,
    former: ReplicaSet,
    current: ReplicaSet,
}

impl<W: World> Step<'_, W> {
    /// Imports this node's exports, without the ranges that it did not own. Rows there may be leftovers whose
    /// tombstones have been purged.
    pub(super) async fn import_snapshot(
        &mut self,
        snapshot: Epoch,
        allows_partial: bool,
    ) -> Result<(), BackupError> {
        let (context, progress) = (self.worker.context(), &self.worker.progress);
        let catalog = self.metadata.backups.snapshot_catalog(snapshot)?;
        let (done, tables) = (self.checkpoint.items_done, &self.state.tables);
        progress.begin(done as u64, tables.len() as u64, context.now());
        for (index, table) in tables.iter().enumerate().skip(done) {
            if catalog.catch_up.is_behind(table.source, context.me()) {
                // The export is incomplete. It is loaded as a late part.
                self.checkpoint.missing.insert(table.id);
                progress.advance(1, 0);
                continue;
            }
            let imported = context.engine().import_snapshot(
                snapshot,
                table.source,
                (table.id, self.state.attempt),
            );
            let is_imported = match imported.await {
                // The files may be intact. If the error lasts, the node is left out, and adds them as a late part.
                Err(error @ EngineError::Io(_)) if !allows_partial => {
                    // Importing the earlier tables again would look like progress.
                    if index > done {
                        self.checkpoint.items_done = index;
                        self.checkpoint.persist(&context.world).await?;
                    }
                    return Err(BackupError::UnreadableSnapshot(error));
                }
                Err(
                    error @ (EngineError::Corrupt { .. }
                    | EngineError::CorruptStore(_)
                    | EngineError::DiskFault(_)
                    | EngineError::Io(_)),
                ) => {
                    tracing::warn!(table = table.name, %error, "failed to import a snapshot; using those of the other replicas");
                    self.while_staging(async { context.engine().discard(table.id).await })
                        .await?;
                    false
                }
                imported => imported?,
            };
            if is_imported {
                self.clear(&catalog, table, |piece| {
                    !piece.former.is_natural(context.me())
                })
                .await?;
            } else {
                self.checkpoint.missing.insert(table.id);
            }
            progress.advance(1, 0);
        }
        Ok(())
    }

    /// Repairs the ranges of which this node is the first replica that takes part. Former replicas are only read.
    pub(super) async fn repair_from_former_replicas(
        &mut self,
        snapshot: Epoch,
    ) -> Result<(), BackupError> {
        let (context, progress) = (self.worker.context(), &self.worker.progress);
        let catalog = self.metadata.backups.snapshot_catalog(snapshot)?;
        let mut work = Vec::new();
        for table in &self.state.tables {
            let mut pieces = self.pieces(&catalog, table);
            pieces.retain(|piece| self.present(&piece.current).first() == Some(&context.me()));
            work.extend(pieces.into_iter().map(|piece| (table, piece)));
        }
        progress.begin(
            self.checkpoint.items_done as u64,
            work.len() as u64,
            context.now(),
        );
        let mut last_persisted = context.now();
        for (table, piece) in work.iter().skip(self.checkpoint.items_done) {
            self.worker
                .interruptible(Some(self.state.attempt), self.repair(table, piece))
                .await?;
            self.checkpoint.items_done += 1;
            // An estimate from the size of the local files, which hold this node's share of the ring.
            let share =
                piece.current.natural.len() as f64 / self.metadata.present_nodes().count() as f64;
            let local_bytes = context.engine().table_stats(table.id).bytes_on_disk as f64;
            progress.advance(1, (local_bytes * piece.range.fraction() / share) as u64);
            progress.clear_obstacle();
            if context.now().since(last_persisted) >= CHECKPOINT_INTERVAL {
                self.checkpoint.persist(&context.world).await?;
                last_persisted = context.now();
            }
        }
        Ok(())
    }

    /// Returns the replicas that the restore has not left out.
    fn present(&self, set: &ReplicaSet) -> Vec<HostId> {
        let hosts = set.natural.iter().map(|replica| replica.host_id);
        hosts
            .filter(|host| !self.metadata.catch_up.left_out.contains(host))
            .collect()
    }

    async fn repair(&self, table: &StagingTable, piece: &Piece) -> Result<(), BackupError> {
        let mut read_only = self.present(&piece.former);
        read_only.retain(|host| {
            !piece.current.is_natural(*host)
                && !table.missing_on.contains(host)
                && !self.worker.context().cluster.has_left(*host)
        });
        let session = RepairSession {
            comparer: &self.worker.service.comparer,
            table: table.id,
            epoch: self.metadata.epoch,
            hosts: [self.present(&piece.current), read_only.clone()].concat(),
            read_only,
            trigger: RepairTrigger::Restore,
        };
        let repaired = session.repair(&mut Some(piece.range), None).await;
        repaired.map(drop).map_err(|failure: PeerFailure| {
            if failure.is_corruption() || failure.reason == FailureReason::DiskFull {
                BackupError::Replica(failure.message)
            } else {
                failure.into()
            }
        })
    }

    /// Deletes the imported ranges that this node no longer owns, and closes the Paxos state of the others.
    pub(super) async fn delete_former_ranges(&self, snapshot: Epoch) -> Result<(), BackupError> {
        let (catalog, me) = (
            self.metadata.backups.snapshot_catalog(snapshot)?,
            self.worker.context().me(),
        );
        for table in &self.state.tables {
            self.clear(&catalog, table, |piece| {
                piece.former.is_natural(me) && !piece.current.is_natural(me)
            })
            .await?;
            let schema = catalog.table_by_id(table.source);
            if schema.is_some_and(|schema| schema.is_transactional()) {
                self.close_paxos_states(table).await?;
            }
        }
        Ok(())
    }

    /// Overwrites the Paxos state that has a lock, a commit record or undecided rows. The drain needs only majorities, so
    /// another replica may have exported such state, and the repair has copied it to all. Each replica writes the same.
    /// Rows that were left to the first Paxos round would appear in the table's new feed.
    async fn close_paxos_states(&self, table: &StagingTable) -> Result<(), BackupError> {
        let (context, replica) = (
            self.worker.context(),
            self.worker.service.comparer.replica(),
        );
        let mut command = ReadCommand::all_of(
            (table.id, self.state.attempt),
            ReadTarget::PaxosStates(TokenRange::FULL),
            context.clock.expiry_time(),
            PAGE_BYTES,
        );
        command.purge_before_secs = 0;
        let local = RepairSession {
            comparer: &self.worker.service.comparer,
            table: table.id,
            epoch: self.metadata.epoch,
            hosts: vec![context.me()],
            read_only: Vec::new(),
            trigger: RepairTrigger::Restore,
        };
        loop {
            let page = context.engine().read(command.clone()).await?;
            let mut closed = Vec::new();
            for partition in page.partitions {
                let state = Mutation::of_copy(table.id, self.state.attempt, partition);
                complete_proposal(&local, &state).await?;
                closed.extend(close_paxos_state(&state).map(Into::into));
            }
            replica.apply_all(closed).await?;
            command.after = page.stopped_at;
            if command.after.is_none() {
                return Ok(replica.sync_log().await?);
            }
        }
    }

    async fn clear(
        &self,
        catalog: &Metadata,
        table: &StagingTable,
        is_cleared: impl Fn(&Piece) -> bool,
    ) -> Result<(), BackupError> {
        let pieces = self.pieces(catalog, table).into_iter().filter(is_cleared);
        let ranges: Vec<TokenRange> = pieces.map(|piece| piece.range).collect();
        if ranges.is_empty() {
            return Ok(());
        }
        let context = self.worker.context();
        self.while_staging(async { context.engine().clear(table.id, ranges).await })
            .await
    }

    /// Divides the ring at the tokens of both the snapshot's ring and the current one.
    fn pieces(&self, catalog: &Metadata, table: &StagingTable) -> Vec<Piece> {
        let former_ranges = catalog.topology().ranges_by_id(table.source);
        let mut pieces = Vec::new();
        for (range, current) in self.metadata.topology().staging_ranges(table) {
            let first =
                former_ranges.partition_point(|(former, _)| former.end().value() <= range.start());
            pieces.extend(
                former_ranges
                    .iter()
                    .skip(first)
                    .map_while(|(former_range, former)| {
                        Some(Piece {
                            range: former_range.intersection(range)?,
                            former: former.clone(),
                            current: current.clone(),
                        })
                    }),
            );
        }
        pieces
    }
}
