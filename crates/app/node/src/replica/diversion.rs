//! Diverts writes while a new node streams its ranges, because bulk ingestion is fast only into an empty table.
//!
//! The writes are stored as hints for this node itself, which makes them durable, but they never expire. The node serves
//! no reads yet. Paxos reads its state from the table, so an LWT ends the diversion for its table.
//!
//! # Invariants
//!
//! * **DV1** A node applies all diverted writes before it reports that it has streamed its ranges. The repair that
//!   follows may pass a row before the current replicas have received the same write.
//! * **DV2** Diversion begins only when a node first learns of its bootstrap. After a restart, the node may not know that
//!   it has already reported.

use super::write_kind::WriteKind;
use super::{LocalReplica, markers, outboxes};
use crate::World;
use crate::context::NodeContext;
use quorate_cluster::{Level, Metadata, MovementStep};
use quorate_data::EncodedMutation;
use quorate_engine::prelude::*;
use quorate_engine::{EngineError, Hint};
use quorate_types::TableId;
use quorate_types::sync::lock;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use tokio::sync::{OwnedRwLockReadGuard, RwLock, RwLockWriteGuard};

/// The size of the diverted writes that are read at once.
const PAGE_BYTES: usize = 1 << 20;

/// The approximate size of a hint beyond its mutation.
const HINT_OVERHEAD_BYTES: u64 = 32;

/// The tables whose writes are diverted.
#[derive(Default)]
pub(super) struct Diversion {
    /// Whether `tables` may have any, so that ordinary writes take no lock.
    is_active: AtomicBool,
    tables: Mutex<BTreeSet<TableId>>,
    /// The size of the writes that may still be diverted. Unlike rows, they are neither compacted nor compressed.
    bytes_left: AtomicU64,
    /// Held for reading by each write that is being diverted.
    in_flight: Arc<RwLock<()>>,
}

impl Diversion {
    /// Returns a guard if this write must be diverted.
    #[inline]
    pub(super) fn admit(
        &self,
        mutation: &EncodedMutation,
        kind: &WriteKind,
    ) -> Option<OwnedRwLockReadGuard<()>> {
        if !self.is_active.load(Ordering::Acquire) {
            return None;
        }
        let mut tables = lock(&self.tables);
        if matches!(kind, WriteKind::PaxosState(_)) {
            tables.remove(&mutation.table);
        }
        tables.get(&mutation.table)?;
        let bytes = mutation.bytes().len() as u64 + HINT_OVERHEAD_BYTES;
        if self.bytes_left.fetch_sub(bytes, Ordering::Relaxed) < bytes {
            tables.clear();
            return None;
        }
        self.in_flight.clone().try_read_owned().ok()
    }

    /// Begins the diversion, if this node is about to stream its first ranges (**DV2**).
    pub(super) fn begin<W: World>(&self, context: &NodeContext<W>, metadata: &Metadata) {
        let is_new = metadata
            .nodes
            .get(&context.me())
            .is_some_and(|node| !node.state.owns_ranges());
        let streams = metadata.movement.as_ref().is_some_and(|movement| {
            movement.step == MovementStep::Copying && movement.waits_for.contains(&context.me())
        });
        // An earlier release would not apply the writes after a downgrade.
        if is_new && streams && metadata.level >= Level::BACKUPS {
            let mut tables: BTreeSet<_> = metadata
                .topology()
                .ranges_gained_by(context.me())
                .into_keys()
                .collect();
            tables.retain(|id| derives_nothing(metadata, *id));
            self.bytes_left
                .store(bytes_max(&context.world), Ordering::Relaxed);
            *lock(&self.tables) = tables;
            self.is_active.store(true, Ordering::Release);
        }
    }

    /// Stores a write for which [`Self::admit`] has returned `guard`.
    #[cold]
    pub(super) fn store<W: World>(
        context: &NodeContext<W>,
        mutation: &EncodedMutation,
        guard: OwnedRwLockReadGuard<()>,
        on_complete: Box<dyn FnOnce(Result<(), EngineError>) + Send>,
    ) {
        let (rows, changes) = outboxes::split_late_write(mutation);
        let changes = changes.map(|changes| context.engine().apply(changes.into()));
        let hint = Hint {
            created_millis: context.clock.write_millis(),
            gc_grace_secs: 0,
            mutation: rows,
        };
        let stored = context.engine().store_hint(context.me(), hint);
        context.world.spawn(async move {
            let mut result = stored.await;
            if let Some(changes) = changes {
                result = result.and(changes.await);
            }
            on_complete(result);
            drop(guard);
        });
    }

    /// Returns whether the writes of a table are still diverted. They no longer are once it derives other data.
    fn keeps<W: World>(&self, context: &NodeContext<W>, table: TableId) -> bool {
        let mut tables = lock(&self.tables);
        if !derives_nothing(&context.current_metadata(), table) {
            tables.remove(&table);
        }
        tables.contains(&table)
    }

    /// Ends the diversion, and waits until the writes that it has admitted are stored.
    async fn end(&self) -> RwLockWriteGuard<'_, ()> {
        lock(&self.tables).clear();
        self.is_active.store(false, Ordering::Release);
        self.in_flight.write().await
    }
}

impl<W: World> LocalReplica<W> {
    /// Returns whether the next streamed rows of a table should be ingested. If not, its writes are no longer diverted.
    pub(crate) async fn keeps_diverting(
        self: &Arc<Self>,
        table: TableId,
    ) -> Result<bool, EngineError> {
        // Draining needs disk space, so it must happen before the streamed rows use that up.
        if self.context.engine().hint_summary().iter().any(|hints| {
            hints.target == self.context.me() && hints.bytes > bytes_max(&self.context.world)
        }) {
            self.drain_diverted().await?;
        }
        Ok(self.diversion.keeps(&self.context, table))
    }

    /// Ends the diversion and applies the diverted writes (**DV1**). A node whose bootstrap was aborted discards them.
    pub(crate) async fn drain_diverted(self: &Arc<Self>) -> Result<(), EngineError> {
        let engine = self.context.engine();
        let _draining = self.diversion.end().await;
        while engine
            .hint_summary()
            .iter()
            .any(|hints| hints.target == self.context.me() && hints.hints > 0)
        {
            let page = engine.hints(self.context.me(), PAGE_BYTES).await?;
            let Some(&(end, _)) = page.last() else { break };
            if !self.context.cluster.has_left(self.context.me()) {
                let mutations = page
                    .into_iter()
                    .map(|(_, hint)| EncodedMutation::decode(hint.mutation));
                let mutations = mutations
                    .collect::<Result<_, _>>()
                    .map_err(|error| EngineError::Io(error.to_string()))?;
                self.apply_all(mutations).await?;
                self.sync_log().await?;
            }
            engine.hints_delivered(self.context.me(), end).await?;
        }
        Ok(())
    }
}

/// Returns the size of the writes that may be diverted.
fn bytes_max(world: &impl World) -> u64 {
    world.free_bytes().map_or(u64::MAX, |free| free / 4)
}

/// Returns whether the table needs neither index entries nor markers, which ingested files would lack.
fn derives_nothing(metadata: &Metadata, table: TableId) -> bool {
    metadata
        .table_by_id(table)
        .is_some_and(|table| table.indexes.is_empty())
        && !markers::are_kept_for(metadata, table)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::with_nodes;
    use quorate_data::Mutation;
    use quorate_types::{ConsistencyLevel, Epoch};

    #[test]
    fn diversion_ends_at_its_limit_even_if_nothing_is_streamed() {
        let table = TableId(uuid::Uuid::nil());
        let diversion = Diversion {
            is_active: true.into(),
            tables: Mutex::new([table].into()),
            bytes_left: 2_500.into(),
            ..Diversion::default()
        };
        let mutation = Mutation::new(table, Epoch(1), vec![0; 1_000].into()).into();
        assert_eq!(
            [(); 4].map(|()| diversion.admit(&mutation, &WriteKind::Plain).is_some()),
            [true, true, false, false]
        );
    }

    #[test]
    fn drain_applies_the_diverted_writes_and_ends_the_diversion() {
        with_nodes(2, async |cluster| {
            let (table, node) = (cluster.create_table(2, 86_400).id, cluster.node(2));
            let diversion = &node.replica().diversion;
            lock(&diversion.tables).insert(table);
            diversion.bytes_left.store(u64::MAX, Ordering::Relaxed);
            diversion.is_active.store(true, Ordering::Release);
            let insert = async |key: u32| {
                let insert = format!("INSERT INTO ks.t (k, v) VALUES ({key}, 1)");
                let all = ConsistencyLevel::All;
                cluster.execute(1, &insert, all).await.unwrap();
            };
            insert(1).await;
            assert_eq!(node.engine().count(table), 0);
            node.replica().drain_diverted().await.unwrap();
            insert(2).await;
            assert_eq!(node.engine().count(table), 2, "DV1");
        });
    }
}
