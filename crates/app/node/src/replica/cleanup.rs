//! Deletes the local data of ranges that this node gains or loses in a range movement.

use super::LocalReplica;
use super::storage_error::StorageError;
use crate::World;
use crate::context::state_files;
use crate::membership::metadata_log::{ListenerError, MetadataListener};
use bytes::Bytes;
use futures_util::future::{BoxFuture, try_join_all};
use quorate_cluster::Metadata;
use quorate_engine::EngineError;
use quorate_engine::prelude::*;
use quorate_types::{Epoch, TableId, TokenRange};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The last movement whose gained ranges were cleared, and the last layout whose lost ranges were cleared.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct CleanupState {
    pub(crate) gained_for: Epoch,
    pub(crate) lost_since: Epoch,
}

impl CleanupState {
    pub(crate) fn load<W: World>(world: &W) -> Result<Self, StorageError> {
        let bytes = state_files::MOVEMENT.load(world, |bytes| {
            bytes.len().is_multiple_of(8).then_some(bytes)
        })?;
        let bytes = bytes.unwrap_or_default();
        let (epochs, _) = bytes.as_chunks::<8>();
        let epoch = |at: usize| {
            let bytes = epochs.get(at).copied();
            Epoch(bytes.map_or(0, u64::from_be_bytes))
        };
        Ok(Self {
            gained_for: epoch(0),
            lost_since: epoch(1),
        })
    }

    pub(crate) async fn persist<W: World>(self, world: &W) -> Result<(), StorageError> {
        let epochs = [self.gained_for, self.lost_since];
        let bytes = epochs.map(|epoch| epoch.0.to_be_bytes()).concat();
        Ok(world
            .persist_blob(state_files::MOVEMENT.name, Bytes::from(bytes))
            .await?)
    }
}

impl<W: World> LocalReplica<W> {
    /// Deletes this node's old data in the ranges that it gains. Called before `metadata` is published
    /// (**MO1**).
    pub(crate) async fn clear_gained(
        self: &Arc<Self>,
        metadata: &Metadata,
    ) -> Result<(), StorageError> {
        let known = self.context.current_metadata();
        let id = |metadata: &Metadata| metadata.movement.as_ref().map(|movement| movement.id);
        if id(&known).is_some() && id(&known) != id(metadata) {
            self.acceptor.ranges_have_moved(self).await?;
            self.participation.record().await;
        }
        clear_missed_gains(self, metadata).await?;
        let Some(movement) = &metadata.movement else {
            return Ok(());
        };
        let cleared = CleanupState::load(&self.context.world)?;
        if cleared.gained_for == movement.id {
            return Ok(());
        }
        self.acceptor.ranges_are_moving(self, metadata).await?;
        let me = self.context.me();
        let gained = metadata.topology().ranges_gained_by(me);
        if !gained.is_empty() {
            self.clear(metadata.absences.ranges_to_clear(me, movement.id, gained))
                .await?;
            self.counter_listener.ranges_cleared(&self.context.world);
            debug_assert!(
                CleanupState::load(&self.context.world)
                    .ok()
                    .is_none_or(|stored| stored.gained_for != movement.id),
                "DV2: this node has known of movement {} before",
                movement.id
            );
            self.diversion.begin(&self.context, metadata);
        }
        let cleared = CleanupState {
            gained_for: movement.id,
            ..cleared
        };
        cleared.persist(&self.context.world).await
    }

    /// Durably removes the rows and repair watermarks of these ranges.
    pub(crate) async fn clear(
        &self,
        ranges: BTreeMap<TableId, Vec<TokenRange>>,
    ) -> Result<(), StorageError> {
        self.watermarks.remove(&ranges).await?;
        let cleared = ranges.into_iter().map(async |(table, ranges)| {
            match self.context.engine().clear(table, ranges).await {
                // The table was dropped, so there is nothing to delete.
                Ok(()) | Err(EngineError::UnknownTable(_)) => Ok(()),
                Err(failure) => Err(StorageError::Engine(failure)),
            }
        });
        try_join_all(cleared).await.map(drop)
    }
}

/// Deletes the old data in the ranges that this node gained in movements of which it has seen no step (**MO1**).
async fn clear_missed_gains<W: World>(
    replica: &Arc<LocalReplica<W>>,
    metadata: &Metadata,
) -> Result<(), StorageError> {
    let (context, absences) = (&replica.context, &metadata.absences);
    if absences.gains.is_empty() {
        return Ok(());
    }
    let mut cleared = CleanupState::load(&context.world)?;
    for (movement, gained) in absences.missed_gains(context.me(), cleared.gained_for) {
        replica.acceptor.ranges_have_moved(replica).await?;
        let ranges = absences.ranges_to_clear(context.me(), movement, gained);
        replica.clear(ranges).await?;
        replica.counter_listener.ranges_cleared(&context.world);
        cleared.gained_for = movement;
        cleared.persist(&context.world).await?;
    }
    Ok(())
}

impl<W: World> MetadataListener for Arc<LocalReplica<W>> {
    fn before_publish<'a>(
        &'a self,
        metadata: &'a Metadata,
    ) -> BoxFuture<'a, Result<(), ListenerError>> {
        Box::pin(async move {
            self.clear_gained(metadata).await?;
            let (context, known) = (&self.context, self.context.current_metadata());
            let (losses, world) = (&context.loss_store, &context.world);
            losses
                .record_removed_replicas(world, &known, metadata)
                .await?;
            losses
                .record_lost_snapshot_parts(world, &known, metadata)
                .await?;
            self.catalog_log.log_changed_catalog(metadata).await;
            Ok(())
        })
    }

    fn before_export<'a>(&'a self, metadata: &'a Metadata) -> BoxFuture<'a, ()> {
        Box::pin(self.journals.take_export_cursors(metadata))
    }
}
