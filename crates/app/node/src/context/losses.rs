//! Stores the [`Losses`] that this node has detected, for `quorate admin verify`.

use super::world::BlobError;
use crate::World;
use crate::context::state_files;
use quorate_cluster::{Level, Metadata, NodeState, ReplicaSet};
use quorate_types::sync::lock;
use quorate_types::{HostId, TableId, TokenRange};
use quorate_verify::Losses;
use quorate_verify::message::{decode, encode};
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard};

/// The recorded losses and their durable copy.
pub(crate) struct LossStore {
    current: Mutex<Losses>,
    /// The contents of the blob, or `None` if it is unreadable. The lock orders the writes.
    stored: tokio::sync::Mutex<Option<Losses>>,
    /// Held while records are on their way to a peer, so that none arrives after this node has deleted it.
    pub(crate) sending: tokio::sync::Mutex<()>,
}

impl LossStore {
    pub(crate) fn load<W: World>(world: &W, metadata: &Metadata, me: HostId) -> Self {
        let stored = state_files::LOSSES.load(world, |bytes| decode::<Losses>(&bytes).ok());
        let stored = stored.ok().map(Option::unwrap_or_default);
        let current = stored.clone().unwrap_or_else(|| {
            let mut losses = Losses::default();
            for table in metadata.keyspaces.base_tables() {
                losses.record(table.id, table.truncated, TokenRange::FULL, me);
            }
            losses
        });
        Self {
            current: Mutex::new(current),
            stored: tokio::sync::Mutex::new(stored),
            sending: tokio::sync::Mutex::new(()),
        }
    }

    pub(crate) fn current(&self) -> MutexGuard<'_, Losses> {
        lock(&self.current)
    }

    /// Returns the number of tables that have a recorded loss.
    pub(crate) fn affected_tables(&self, metadata: &Metadata) -> u64 {
        let losses = self.current();
        metadata
            .keyspaces
            .base_tables()
            .filter_map(|table| losses.find(table.id, table.truncated, TokenRange::FULL))
            .count() as u64
    }

    /// Records in memory that `node` may have lost the last copy of a write.
    pub(crate) fn record(
        &self,
        metadata: &Metadata,
        table: TableId,
        range: TokenRange,
        node: HostId,
    ) {
        if metadata.level >= Level::HISTORY
            && let Some(table) = metadata.table_by_id(table)
        {
            self.current()
                .record(table.id, table.truncated, range, node);
        }
    }

    /// Records in memory that one of these replicas has lost data, while the others cover every quorum.
    pub(crate) fn record_replica_loss(
        &self,
        metadata: &Metadata,
        table: TableId,
        set: &ReplicaSet,
    ) {
        if metadata.level >= Level::HISTORY
            && set.policy.allows_single_copy()
            && let Some(table) = metadata.table_by_id(table)
        {
            self.current()
                .record_replica_loss(table.id, table.truncated);
        }
    }

    /// Records in memory that the nodes in `lost` no longer have their rows of a range, whose replicas are `set`.
    pub(crate) fn record_lost_copies(
        &self,
        metadata: &Metadata,
        table: TableId,
        range: TokenRange,
        set: &ReplicaSet,
        lost: &BTreeSet<HostId>,
    ) {
        if let Some(node) = member_of_lost_quorum(set, lost) {
            self.record(metadata, table, range, node);
        } else if lost.iter().any(|host| set.is_natural(*host)) {
            self.record_replica_loss(metadata, table, set);
        }
    }

    /// Makes the changes durable.
    pub(crate) async fn persist<W: World>(&self, world: &W) -> Result<(), BlobError> {
        let mut stored = self.stored.lock().await;
        let current = self.current().clone();
        if stored.as_ref() != Some(&current) {
            world
                .persist_blob(state_files::LOSSES.name, encode(&current))
                .await?;
            *stored = Some(current);
        }
        Ok(())
    }

    /// Records the ranges whose snapshot some replicas have lost, if `next` publishes a restore from it.
    pub(crate) async fn record_lost_snapshot_parts<W: World>(
        &self,
        world: &W,
        metadata: &Metadata,
        next: &Metadata,
    ) -> Result<(), BlobError> {
        let parts = metadata
            .backups
            .lost_parts(next.topology(), &metadata.catch_up.left_out);
        if parts.is_empty() {
            return Ok(());
        }
        for part in parts {
            self.record_lost_copies(next, part.table, part.range, &part.replicas, &part.hosts);
        }
        self.persist(world).await
    }

    /// Records the ranges that lose replicas if `next` completes the removal or replacement of dead nodes.
    pub(crate) async fn record_removed_replicas<W: World>(
        &self,
        world: &W,
        metadata: &Metadata,
        next: &Metadata,
    ) -> Result<(), BlobError> {
        let removed: BTreeSet<HostId> = metadata
            .movement
            .iter()
            .flat_map(|movement| movement.dead.iter().copied())
            .filter(|host| {
                next.nodes
                    .get(host)
                    .is_none_or(|node| node.state == NodeState::Left)
            })
            .collect();
        if removed.is_empty() {
            return Ok(());
        }
        for table in metadata
            .keyspaces
            .values()
            .flat_map(|keyspace| keyspace.tables.values())
        {
            for (range, set) in metadata.ranges_of(table) {
                self.record_lost_copies(metadata, table.id, range, &set, &removed);
            }
        }
        self.persist(world).await
    }
}

/// Returns one of the `lost` replicas if they include a quorum of all replicas, or of those in one datacenter.
fn member_of_lost_quorum(set: &ReplicaSet, lost: &BTreeSet<HostId>) -> Option<HostId> {
    let mut candidates = set
        .natural
        .iter()
        .filter(|replica| lost.contains(&replica.host_id));
    let member = candidates.find(|member| {
        [false, true].into_iter().any(|is_local| {
            let replicas = set
                .natural
                .iter()
                .filter(|replica| !is_local || replica.datacenter == member.datacenter);
            let quorum = set
                .policy
                .smallest_protected_write(replicas.clone().count(), is_local);
            replicas
                .filter(|replica| lost.contains(&replica.host_id))
                .count()
                >= quorum
        })
    })?;
    Some(member.host_id)
}
