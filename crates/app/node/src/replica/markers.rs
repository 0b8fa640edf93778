//! Keeps a *marker* for each partition whose Paxos state has a lock or a commit record. Markers let a node find
//! abandoned transactions and confirm a drain without scanning its tables.
//!
//! A marker is stored in a node-local table under a random key, so that a deletion never covers a later marker.
//!
//! # Invariants
//!
//! * **MK1** A marker is open in memory before its state is submitted, and is durable before that is acknowledged.

use super::LocalReplica;
use crate::World;
use crate::context::NodeContext;
use crate::context::world::random_bytes;
use bytes::Bytes;
use quorate_cluster::{BATCHES_VALUE, markers_table_id};
use quorate_data::key::{header_suffix, row_suffix};
use quorate_data::paxos_state::{Accepted, PaxosInstance, TransactionState, proposals_in};
use quorate_data::{
    Cell, CellState, EncodedMutation, Mutation, PartitionData, ReadCommand, ReadTarget, Row,
    Tombstone,
};
use quorate_engine::{DiskAdmission, Engine, EngineError};
use quorate_types::sync::lock;
use quorate_types::{Ballot, Epoch, NowInSeconds, TableId, Token, TokenRange};
use std::sync::{Arc, Mutex};
use uuid::Uuid;

/// The key of the row which says that markers were lost, and that the tables must be scanned for them.
const INCOMPLETE: Uuid = Uuid::nil();
/// The number of partitions in one page of a scan.
const PAGE_ROWS: u32 = 1_024;

type Completion = Box<dyn FnOnce(Result<(), EngineError>) + Send>;

/// The effect of a mutation on the marker of its partition.
pub(super) struct MarkerUpdate {
    partition: PaxosInstance,
    proposal: Accepted,
}

impl MarkerUpdate {
    /// Returns the update for a mutation with Paxos state, if its table is or was transactional.
    pub(super) fn of<W: World>(context: &NodeContext<W>, mutation: &Mutation) -> Option<Box<Self>> {
        let has_markers = context
            .cluster
            .with_metadata(|metadata| metadata.transactions.periods.contains_key(&mutation.table));
        if !has_markers {
            return None;
        }
        Some(Box::new(Self {
            proposal: proposals_in(mutation).find(|proposal| proposal.transactions.is_some())?,
            partition: PaxosInstance {
                table: mutation.table,
                // The mutation's buffer may be large.
                key: Bytes::copy_from_slice(&mutation.key),
                datacenter: None,
            },
        }))
    }

    fn is_open(&self) -> bool {
        self.proposal
            .transactions
            .as_deref()
            .is_some_and(TransactionState::is_open)
    }

    /// Returns the disk space that the mutation needs. Transactions can end on a nearly full disk, because their locks
    /// would otherwise block other partitions, and deletions too.
    pub(super) fn admission<W: World>(
        &self,
        context: &NodeContext<W>,
        wanted: DiskAdmission,
    ) -> DiskAdmission {
        if context.engine().disk_admission() >= wanted {
            return wanted;
        }
        let writes_nothing = self.proposal.entries.is_empty() && !self.is_open();
        let mut markers = context.markers.lock();
        if writes_nothing
            || markers
                .get_mut(&self.partition)
                .is_some_and(|marker| marker.is_open())
        {
            DiskAdmission::Deletions
        } else {
            wanted
        }
    }

    /// Opens the marker if the proposal has a lock or record. Returns its key if it must be stored.
    fn open<W: World>(&self, context: &NodeContext<W>) -> Option<Uuid> {
        if !self.is_open() {
            return None;
        }
        let now = context.now();
        let mut markers = context.markers.lock();
        let marker = markers.entry(self.partition.clone(), now, || {
            context.markers.added.notify_one();
            Uuid::from_bytes(random_bytes(&context.world))
        });
        marker.on_open_proposal(&self.proposal, now);
        (!marker.is_durable).then_some(marker.key)
    }

    /// Returns the ballot that closes the marker once the proposal is stored.
    fn closing_ballot(&self) -> Option<Ballot> {
        (self.proposal.is_decided && !self.is_open()).then_some(self.proposal.ballot)
    }

    /// Records that the proposal has been stored, together with the marker `stored` if it needed one.
    fn on_stored<W: World>(&self, context: &NodeContext<W>, stored: Option<Uuid>) {
        if stored.is_none() && self.closing_ballot().is_none() {
            return;
        }
        if let Some(marker) = context.markers.lock().get_mut(&self.partition) {
            marker.is_durable |= stored == Some(marker.key);
            if let Some(ballot) = self.closing_ballot() {
                marker.on_closed(ballot);
            }
        }
    }

    /// Applies the mutation, after its marker (**MK1**). The two share a commit batch.
    pub(super) fn apply<W: World>(
        self: Box<Self>,
        replica: &Arc<LocalReplica<W>>,
        mutation: EncodedMutation,
        on_complete: Completion,
    ) {
        let context = replica.context.clone();
        let key = self.open(&context);
        let marker = key.map(|key| marker_row(key, Some(&self.partition)));
        let finish: Completion = Box::new(move |stored| {
            if stored.is_ok() {
                self.on_stored(&context, key);
            }
            on_complete(stored);
        });
        let world = &replica.context.world;
        let Some(marker) = marker else {
            return world.apply_with_callback(mutation, |stored, _| finish(stored));
        };
        // The first completion leaves its result for the second.
        let shared = Arc::new(Mutex::new((None, Some(finish))));
        for part in [marker.into(), mutation] {
            let shared = shared.clone();
            world.apply_with_callback(part, move |stored, _| {
                let mut guard = lock(&shared);
                let Some(first) = guard.0.take() else {
                    guard.0 = Some(stored);
                    return;
                };
                let finish = guard.1.take();
                drop(guard);
                if let Some(finish) = finish {
                    finish(Result::and(first, stored));
                }
            });
        }
    }
}

/// Returns the mutation that stores a marker. Its value is the partition's table ID and key.
fn marker_row(key: Uuid, partition: Option<&PaxosInstance>) -> Mutation {
    let value = partition.map(|one| [one.table.0.as_bytes(), &one.key[..]].concat());
    let row = Row {
        cells: vec![Cell {
            column: BATCHES_VALUE,
            path: None,
            timestamp: 1,
            state: CellState::Live(value.unwrap_or_default().into()),
        }],
        ..Row::default()
    };
    let mut mutation = empty_mutation(key);
    mutation.insert(row_suffix(&[0x38]), &row);
    mutation
}

fn empty_mutation(key: Uuid) -> Mutation {
    Mutation::new(
        markers_table_id(),
        Epoch::NONE,
        Bytes::copy_from_slice(key.as_bytes()),
    )
}

/// Returns the key and the partition of a stored marker, unless it is deleted.
fn read_marker(stored: &PartitionData) -> Option<(Uuid, Option<PaxosInstance>)> {
    let row = Row::decode(&stored.entries.last()?.fragment).ok()?;
    let CellState::Live(value) = &row.cells.first()?.state else {
        return None;
    };
    let partition = value.first_chunk().map(|table: &[u8; 16]| PaxosInstance {
        table: TableId(Uuid::from_bytes(*table)),
        key: value.slice(table.len()..),
        datacenter: None,
    });
    Some((Uuid::from_slice(&stored.key).ok()?, partition))
}

/// Loads, checks and deletes the stored markers.
pub(crate) struct MarkerStore<'c, W: World>(pub(crate) &'c NodeContext<W>);

impl<W: World> MarkerStore<'_, W> {
    /// Makes the markers in memory complete: from their table, or by a scan if some may have been lost.
    pub(crate) async fn load(&self, has_lost_writes: bool) -> Result<(), EngineError> {
        let (context, engine) = (self.0, self.0.engine());
        if has_lost_writes || engine.corrupt_tables().contains(&markers_table_id()) {
            context.markers.set_complete(false);
            engine.discard(markers_table_id()).await?;
            engine.apply(marker_row(INCOMPLETE, None).into()).await?;
            context.markers.lock().forget_durability();
        }
        let mut needs_scan = false;
        let mut pages = Pages::new(markers_table_id(), ReadTarget::Range(TokenRange::FULL));
        while let Some(page) = pages.next(context).await? {
            let (mut markers, now) = (context.markers.lock(), context.now());
            for (key, partition) in page.iter().filter_map(read_marker) {
                match partition {
                    Some(partition) => {
                        let marker = markers.entry(partition, now, || key);
                        marker.is_durable |= marker.key == key;
                    }
                    None => needs_scan = true,
                }
            }
        }
        if needs_scan {
            tracing::warn!(
                "markers of transactions may have been lost; scanning the transactional tables for locks"
            );
            for table in context.current_metadata().transactions.periods.keys() {
                match self.check(*table, TokenRange::FULL).await {
                    Err(EngineError::UnknownTable(_)) => {}
                    scanned => scanned?,
                }
            }
            // A later scan stores this row again only after it has emptied the table.
            self.delete(vec![INCOMPLETE]).await?;
        }
        context.markers.set_complete(true);
        Ok(())
    }

    /// Updates the marker of a partition from its stored state. An old proposal that a hint has delivered late opens a
    /// marker although it has lost the merge.
    pub(crate) async fn check_partition(
        &self,
        partition: &PaxosInstance,
    ) -> Result<(), EngineError> {
        self.check(
            partition.table,
            TokenRange::only(Token::of_key(&partition.key)),
        )
        .await
    }

    async fn check(&self, table: TableId, range: TokenRange) -> Result<(), EngineError> {
        let context = self.0;
        let mut pages = Pages::new(table, ReadTarget::PaxosStates(range));
        while let Some(page) = pages.next(context).await? {
            for stored in page {
                let mut state = Mutation::new(table, Epoch::NONE, stored.key);
                state.entries = stored.entries;
                let Some(update) = MarkerUpdate::of(context, &state) else {
                    continue;
                };
                let key = update.open(context);
                if let Some(key) = key {
                    let row = marker_row(key, Some(&update.partition));
                    context.engine().apply(row.into()).await?;
                }
                update.on_stored(context, key);
            }
        }
        Ok(())
    }

    /// Removes the markers that are closed, and those of partitions that this node no longer replicates.
    pub(crate) async fn remove_obsolete(&self) -> Result<(), EngineError> {
        let (context, me) = (self.0, self.0.me());
        let keys = {
            let mut markers = context.markers.lock();
            // Metadata that is read under the lock is at least as new as every marker.
            let metadata = context.current_metadata();
            markers.remove_where(|partition, marker| {
                let replicas =
                    || metadata.replicas_in(partition.table, Token::of_key(&partition.key));
                !marker.is_open() || !replicas().is_some_and(|replicas| replicas.contains(me))
            })
        };
        self.delete(keys).await
    }

    async fn delete(&self, keys: Vec<Uuid>) -> Result<(), EngineError> {
        let row = Row {
            deletion: Some(Tombstone {
                deleted_at: 2,
                local_deletion_secs: self.0.clock.now_in_seconds().0,
            }),
            ..Row::default()
        };
        for group in keys.chunks(PAGE_ROWS as usize) {
            let deletions = group.iter().map(|key| {
                let mut mutation = empty_mutation(*key);
                mutation.insert(header_suffix(), &row);
                self.0.engine().apply(mutation.into())
            });
            futures_util::future::try_join_all(deletions).await?;
        }
        Ok(())
    }
}

/// A local scan, page by page.
struct Pages(Option<ReadCommand>);

impl Pages {
    fn new(table: TableId, target: ReadTarget) -> Self {
        let mut command =
            ReadCommand::all_of((table, Epoch::NONE), target, NowInSeconds(0), 1 << 20);
        command.limits.rows = PAGE_ROWS;
        command.purge_before_secs = 0;
        Self(Some(command))
    }

    async fn next<W: World>(
        &mut self,
        context: &NodeContext<W>,
    ) -> Result<Option<Vec<PartitionData>>, EngineError> {
        let Some(mut command) = self.0.take() else {
            return Ok(None);
        };
        let reply = context.engine().read(command.clone()).await?;
        if reply.stopped_at.is_some() {
            command.after = reply.stopped_at;
            self.0 = Some(command);
        }
        Ok(Some(reply.partitions))
    }
}
