//! `quorate serve --adopt-metadata`: resolves a fork by replacing this node's metadata with that of another node.
//!
//! The node fences itself, deletes everything that only its own history can interpret, and replaces the metadata last.
//! After a crash, the command can therefore be repeated. Recovery then treats the node like any restored copy.

use crate::context::fence::{Cause, Fence};
use crate::context::forks::mark_of;
use crate::context::losses::LossStore;
use crate::context::state_files;
use crate::context::world::BlobError;
use crate::membership::metadata_log::{
    engine_snapshots, engine_tables, fetch_snapshot, replace_stored,
};
use crate::replica::cleanup::CleanupState;
use crate::replica::markers;
use crate::replica::storage_error::StorageError;
use crate::replica::watermarks::RepairState;
use crate::services::backup::invalidate_restore_checkpoint;
use crate::{NodeConfig, World};
use bytes::Bytes;
use futures_util::future::join_all;
use quorate_cluster::{Ancestry, CorruptMetadata, Metadata, TableSchema};
use quorate_engine::EngineError;
use quorate_engine::prelude::*;
use quorate_internode::{Destination, MessageHeader, PeerReply, PeerRequest};
use quorate_paxos::Request;
use quorate_types::{Endpoint, Epoch, HostId, ProtocolBug, TokenRange, WriteTimestamp};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
const HINT_PAGE_BYTES: usize = 4 << 20;

/// The reason why another node's metadata was not adopted.
#[derive(Debug, thiserror::Error)]
pub(super) enum AdoptionError {
    #[error("no node of this cluster answers at {0}; give the internode address of a running node")]
    NoAnswer(Endpoint),
    #[error("this node is not a member in that history; start it with an empty data directory")]
    NotMember,
    #[error(
        "this node must discard its rows of table {table}, and some of them have no replica among the running nodes \
         that you keep; start those nodes, or export the table and add --accept-data-loss {me}"
    )]
    LastCopy { table: String, me: HostId },
    #[error(transparent)]
    Corrupt(#[from] CorruptMetadata),
    #[error(transparent)]
    Blob(#[from] BlobError),
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl AdoptionError {
    pub(super) fn is_disk_fault(&self) -> bool {
        match self {
            Self::Blob(error) => error.is_disk_fault(),
            Self::Engine(error) => error.is_disk_fault(),
            Self::Storage(error) => error.is_disk_fault(),
            Self::NoAnswer(_) | Self::NotMember | Self::LastCopy { .. } | Self::Corrupt(_) => false,
        }
    }
}

/// The state of a node that has not started its services yet.
pub(super) struct Adoption<'a, W: World> {
    pub(super) world: &'a W,
    pub(super) config: &'a NodeConfig,
    pub(super) fence: &'a Fence,
    pub(super) me: HostId,
    pub(super) own: &'a Metadata,
}

impl<W: World> Adoption<'_, W> {
    /// Adopts the metadata of the node at `source`, if the two histories have forked.
    pub(super) async fn run(&self, source: &Endpoint) -> Result<(), AdoptionError> {
        let to = Destination {
            address: source.clone(),
            host: None,
            cluster: self.own.cluster_id,
        };
        // A peer that saw a newer epoch would try to catch up with this node before it answered the ping.
        let header = MessageHeader {
            epoch: Epoch::NONE,
            history: 0,
            clock: WriteTimestamp::saturating(0),
            service_level: None,
        };
        let call = |timeout, request| self.world.call(to.clone(), header, timeout, request);
        let Some(bytes) = fetch_snapshot(call).await else {
            return Err(AdoptionError::NoAnswer(source.clone()));
        };
        let adopted = Metadata::decode(&bytes)?;
        if !adopted.is_forked_from(self.own) {
            tracing::info!(%source, "that node has the same metadata history; ignoring --adopt-metadata");
            return Ok(());
        }
        if !adopted.present_nodes().any(|node| node.host_id == self.me) {
            return Err(AdoptionError::NotMember);
        }
        let shared = self.own.history.last_shared(&adopted.history);
        let (kept, discarded): (Vec<_>, Vec<_>) = self
            .own
            .keyspaces
            .values()
            .flat_map(|keyspace| keyspace.tables.values().cloned())
            .partition(|table| adopted.keyspaces.can_keep_rows_of(table, shared));
        if !self.config.lost_for_good.contains(&self.me) {
            self.check_other_copies(source, &adopted, &discarded)
                .await?;
        }

        self.fence.raise(Cause::LostWrites(format!(
            "this node has adopted the metadata of {source}"
        )));
        self.fence.prepare_to_delete_rows(self.world).await?;
        self.record_losses(&adopted, &kept, &discarded).await?;
        self.discard_progress(&kept, shared).await?;
        self.discard_hints().await?;
        markers::prepare_to_drop(self.world, self.own).await?;
        self.discard_tables(&adopted, kept, shared).await?;
        replace_stored(self.world, self.own, &adopted).await?;
        self.world
            .engine()
            .set_tables(engine_tables(&adopted))
            .await?;
        tracing::warn!(%source, last_shared_epoch = shared.0, epoch = adopted.epoch.0, "adopted another metadata history");
        Ok(())
    }

    /// Returns whether a node answers at an address, and has the adopted history.
    async fn has_history(&self, host: HostId, address: &Endpoint, adopted: &Metadata) -> bool {
        let probe = PeerRequest::Metadata(Request::Fetch {
            after: adopted.epoch,
            count_max: 1,
        });
        let to = Destination {
            address: address.clone(),
            host: Some(host),
            cluster: adopted.cluster_id,
        };
        let header = MessageHeader {
            epoch: adopted.epoch,
            history: adopted.history.head(),
            clock: WriteTimestamp::saturating(0),
            service_level: None,
        };
        self.world
            .call(to, header, REPLY_TIMEOUT, probe)
            .await
            .is_ok_and(|answer| {
                matches!(answer.reply, PeerReply::Metadata(_))
                    && adopted.ancestry(mark_of(answer.header)) != Ancestry::Forked
            })
    }

    /// Fails if rows from before the fork would lose their last replica.
    async fn check_other_copies(
        &self,
        source: &Endpoint,
        adopted: &Metadata,
        discarded: &[Arc<TableSchema>],
    ) -> Result<(), AdoptionError> {
        let mut probes = Vec::new();
        for node in adopted
            .present_nodes()
            .filter(|node| node.host_id != self.me)
        {
            // A side without a majority cannot register new addresses.
            probes.push(async move {
                let is_keeper = self
                    .has_history(node.host_id, &node.internode, adopted)
                    .await
                    || self.has_history(node.host_id, source, adopted).await;
                is_keeper.then_some(node.host_id)
            });
        }
        let keepers: BTreeSet<HostId> = join_all(probes).await.into_iter().flatten().collect();
        for table in discarded
            .iter()
            .filter_map(|table| adopted.table_by_id(table.id))
        {
            let has_last_copy = adopted.ranges_of(table).iter().any(|(_, set)| {
                set.is_natural(self.me) && !keepers.iter().any(|host| set.is_natural(*host))
            });
            if has_last_copy {
                return Err(AdoptionError::LastCopy {
                    table: table.full_name(),
                    me: self.me,
                });
            }
        }
        Ok(())
    }

    async fn record_losses(
        &self,
        adopted: &Metadata,
        kept: &[Arc<TableSchema>],
        discarded: &[Arc<TableSchema>],
    ) -> Result<(), BlobError> {
        let losses = LossStore::load(self.world, adopted, self.me);
        for table in discarded {
            tracing::warn!(
                table = table.full_name(),
                "discarding this node's rows of a table that differs in the adopted history"
            );
            // Each side may have created a table of that name.
            let successor = adopted
                .table_by_id(table.id)
                .or_else(|| adopted.table(&table.keyspace, &table.name).ok());
            if let Some(successor) = successor {
                losses.record(adopted, successor.id, TokenRange::FULL, self.me);
            }
        }
        // Repair merges this node's rows into the base table, but writes no view entries for them.
        let is_kept = |id| kept.iter().any(|table| table.id == id);
        for (view, definition) in adopted.keyspaces.directory().views() {
            if definition.built_through.is_some() && is_kept(definition.base) && !is_kept(view.id) {
                tracing::warn!(
                    view = view.full_name(),
                    "a materialized view lacks the rows that this node's side wrote during the fork; drop it and create it again"
                );
                losses.record(adopted, view.id, TokenRange::FULL, self.me);
            }
        }
        losses.persist(self.world).await
    }

    /// Removes the records of repairs and range movements that do not hold in the adopted history.
    async fn discard_progress(
        &self,
        kept: &[Arc<TableSchema>],
        shared: Epoch,
    ) -> Result<(), StorageError> {
        let mut valid = BTreeSet::new();
        if self.own.layout.changed > shared && !ProtocolBug::KeepForkedMovement.is_injected() {
            // Repairs since then have compared other replicas, and the movement's id will be used again.
            CleanupState::default().persist(self.world).await?;
        } else {
            valid.extend(kept.iter().map(|table| table.id));
        }
        self.world
            .persist_blob(state_files::COPIED.name, Bytes::new())
            .await?;
        invalidate_restore_checkpoint(self.world).await?;
        // A fenced peer would empty its own copy in favor of an emptied one that has a newer watermark.
        RepairState::retain_stored(self.world, self.config.purge_delay, |table| {
            valid.contains(&table)
        })
        .await
    }

    async fn discard_hints(&self) -> Result<(), EngineError> {
        let engine = self.world.engine();
        for backlog in engine.hint_summary() {
            while let Some((end, _)) = engine.hints(backlog.target, HINT_PAGE_BYTES).await?.pop() {
                engine.hints_delivered(backlog.target, end).await?;
            }
        }
        Ok(())
    }

    /// Drops all tables but `kept`, and so the batch log and the markers too. Snapshots and indexes are identified by
    /// their epoch, so those from after the fork must go as well.
    async fn discard_tables(
        &self,
        adopted: &Metadata,
        mut kept: Vec<Arc<TableSchema>>,
        shared: Epoch,
    ) -> Result<(), EngineError> {
        let engine = self.world.engine();
        let mut snapshots = engine_snapshots(adopted);
        snapshots.retain(|snapshot| snapshot.epoch <= shared);
        engine.set_snapshots(snapshots).await;
        engine.resume_snapshots_after(adopted.epoch).await?;
        for table in &mut kept {
            Arc::make_mut(table)
                .indexes
                .retain(|index| index.id <= shared);
        }
        engine.set_tables(kept).await
    }
}
