//! Keeps a *marker* for each partition whose Paxos state has a lock or a commit record. Markers let a node find
//! abandoned transactions and confirm a drain without scanning its tables. This module also decides which other requests
//! a replica must refuse because of locks and drains.
//!
//! Markers are stored in a node-local table, where each group is a partition with a random key. A deletion therefore
//! never covers a later marker.
//!
//! # Invariants
//!
//! * **MK1** A marker is open in memory before its state is submitted, and is durable before that is acknowledged.
//! * **MK2** Before markers are discarded, or their loss is forgotten, the state file `markers` durably demands a scan.

use super::LocalReplica;
use super::batch_record::has_write;
use crate::World;
use crate::context::world::{BlobError, random_bytes};
use crate::context::{NodeContext, state_files};
use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use quorate_cluster::{MARKERS_VALUE, Metadata, markers_table_id};
use quorate_data::key::{header_suffix, row_suffix};
use quorate_data::paxos_state::{
    Accepted, KeptResult, PaxosInstance, TransactionState, proposals_in,
};
use quorate_data::{
    Cell, CellState, EncodedMutation, Entry, Mutation, PartitionData, ReadCommand, ReadTarget, Row,
    Tombstone,
};
use quorate_engine::prelude::*;
use quorate_engine::{DiskAdmission, EngineError};
use quorate_transaction::{Marker, MarkerCopy};
use quorate_types::sync::lock;
use quorate_types::{Ballot, Epoch, Monotonic, NowInSeconds, TableId, Token, TokenRange};
use quorate_value::ordered::encode_blob_escaped;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use uuid::Uuid;

/// The number of rows in one page of a scan.
const PAGE_ROWS: u32 = 1_024;
/// The interval between cleanups during a long scan or a long series of checks.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(1);

type Completion = Box<dyn FnOnce(Result<(), EngineError>) + Send>;

/// Returns whether a table has markers, because it is or was transactional.
#[inline]
pub(super) fn are_kept_for(metadata: &Metadata, table: TableId) -> bool {
    metadata.transactions.periods.contains_key(&table)
}

/// Returns whether a drain may have been confirmed without the lock or record of a request that was planned at `epoch`
/// (**TD1**).
pub(super) fn may_miss_drain(metadata: &Metadata, table: TableId, epoch: Epoch) -> bool {
    let transactions = &metadata.transactions;
    transactions.is_fenced(table, epoch) || transactions.is_frozen(table)
}

/// Fails if the batch log must not store a record.
pub(super) fn check_batch(record: &Mutation, metadata: &Metadata) -> Result<(), EngineError> {
    if bypasses_locks(record, metadata) {
        return Err(EngineError::BecameTransactional);
    }
    Ok(())
}

/// Returns whether the replay of a record would write to a transactional table without a lock (**BL4**).
fn bypasses_locks(record: &Mutation, metadata: &Metadata) -> bool {
    // A later epoch has turned the mode off again.
    let needs_lock = |table, epoch| {
        epoch <= metadata.epoch
            && metadata
                .table_by_id(table)
                .is_some_and(|table| table.is_transactional())
    };
    metadata.transactions.is_used
        && record.entries.iter().any(|entry| {
            Row::decode_shared(&entry.fragment).is_ok_and(|row| has_write(&row, needs_lock))
        })
}

/// The effect of a mutation on the marker of its partition.
pub(super) struct MarkerUpdate {
    partition: PaxosInstance,
    proposal: Accepted,
}

impl MarkerUpdate {
    /// Returns the update for a mutation with Paxos state, if its table is or was transactional.
    pub(super) fn of(metadata: &Metadata, mutation: &Mutation) -> Option<Box<Self>> {
        if !are_kept_for(metadata, mutation.table) {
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

    /// Returns the results that become final when the mutation is applied.
    pub(super) fn results(&self) -> Vec<KeptResult> {
        match &self.proposal.transactions {
            Some(state) if self.proposal.is_decided => state.results.0.clone(),
            _ => Vec::new(),
        }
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

    /// Opens the marker if the proposal has a lock or record. Returns the key of its copy if that must be stored.
    fn open<W: World>(&self, context: &NodeContext<W>) -> Option<MarkerCopy<Uuid>> {
        if !self.is_open() {
            return None;
        }
        let now = context.now();
        let mut markers = context.markers.lock();
        markers.open(self.partition.clone(), &self.proposal, now, || {
            context.markers.added.notify_one();
            new_group(&context.world)
        })
    }

    /// Returns the ballot that closes the marker once the proposal is stored.
    fn closing_ballot(&self) -> Option<Ballot> {
        (self.proposal.is_decided && !self.is_open()).then_some(self.proposal.ballot)
    }

    /// Records that the proposal has been stored, together with the marker `stored` if it needed one.
    fn on_stored<W: World>(&self, context: &NodeContext<W>, stored: Option<MarkerCopy<Uuid>>) {
        if stored.is_none() && self.closing_ballot().is_none() {
            return;
        }
        if let Some(marker) = context.markers.lock().get_mut(&self.partition) {
            if let Some(copy) = &stored {
                marker.on_stored(copy);
            }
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
        let copy = self.open(&context);
        let marker = copy.map(|copy| marker_row(copy, &self.partition));
        let finish = move |stored: Result<(), EngineError>| {
            if stored.is_ok() {
                self.on_stored(&context, copy);
            }
            on_complete(stored);
        };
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

fn new_group<W: World>(world: &W) -> Uuid {
    Uuid::from_bytes(random_bytes(world))
}

/// Returns the mutation that stores a marker. Its value is the partition's table ID and key.
fn marker_row(copy: MarkerCopy<Uuid>, partition: &PaxosInstance) -> Mutation {
    let value = [partition.table.0.as_bytes(), &partition.key[..]].concat();
    let row = Row {
        cells: vec![Cell {
            column: MARKERS_VALUE,
            path: None,
            timestamp: 1,
            state: CellState::Live(value.into()),
        }],
        ..Row::default()
    };
    // Ascending keys are the cheapest to insert into a memtable.
    let mut clustering = vec![0x40];
    encode_blob_escaped(&copy.number.to_be_bytes(), &mut clustering);
    clustering.push(0x38);
    let mut mutation = empty_mutation(copy.group);
    mutation.insert(row_suffix(&clustering), &row);
    mutation
}

fn empty_mutation(key: Uuid) -> Mutation {
    Mutation::new(
        markers_table_id(),
        Epoch::NONE,
        Bytes::copy_from_slice(key.as_bytes()),
    )
}

/// Returns the partition that a stored marker names, unless the entry is a tombstone.
fn read_marker(entry: &Entry) -> Option<PaxosInstance> {
    let CellState::Live(value) = Row::decode(&entry.fragment).ok()?.cells.pop()?.state else {
        return None;
    };
    value.first_chunk().map(|table: &[u8; 16]| PaxosInstance {
        table: TableId(Uuid::from_bytes(*table)),
        key: value.slice(table.len()..),
        datacenter: None,
    })
}

/// Must precede dropping the table of markers, because the tables that remain may have locks (**MK2**).
pub(crate) async fn prepare_to_drop<W: World>(
    world: &W,
    metadata: &Metadata,
) -> Result<(), BlobError> {
    if metadata.transactions.is_used {
        persist_incomplete(world, true).await?;
    }
    Ok(())
}

/// Records durably whether the tables must be scanned for missing markers (**MK2**).
async fn persist_incomplete<W: World>(world: &W, is_incomplete: bool) -> Result<(), BlobError> {
    let bytes = Bytes::from_static(if is_incomplete { &[1] } else { &[] });
    world.persist_blob(state_files::MARKERS.name, bytes).await
}

/// Loads, checks and deletes the stored markers.
pub(crate) struct MarkerStore<'c, W: World>(pub(crate) &'c NodeContext<W>);

impl<W: World> MarkerStore<'_, W> {
    /// Makes the markers in memory complete: from their table, or by a scan if some may have been lost.
    pub(crate) async fn load(&self, has_lost_writes: bool) -> Result<(), EngineError> {
        let (context, engine) = (self.0, self.0.engine());
        if has_lost_writes || engine.corrupt_tables().contains(&markers_table_id()) {
            context.markers.set_complete(false);
            self.set_incomplete(true).await?; // MK2
            engine.discard(markers_table_id()).await?;
            context
                .markers
                .lock()
                .forget_durability(new_group(&context.world));
        }
        let mut groups = BTreeMap::new();
        let mut pages = Pages::new(markers_table_id(), ReadTarget::Range(TokenRange::FULL));
        while let Some(page) = pages.next(context).await? {
            let (mut markers, now) = (context.markers.lock(), context.now());
            for stored in &page {
                let Ok(group) = Uuid::from_slice(&stored.key) else {
                    continue;
                };
                for partition in stored.entries.iter().filter_map(read_marker) {
                    markers.on_loaded(partition, group, now);
                    *groups.entry(group).or_default() += 1;
                }
            }
        }
        context.markers.lock().on_groups_loaded(groups);
        let incomplete = state_files::MARKERS.load(&context.world, Some);
        if incomplete.map_or(true, |blob| blob.is_some_and(|bytes| !bytes.is_empty())) {
            tracing::warn!(
                "markers of transactions may have been lost; scanning the transactional tables for locks"
            );
            let mut cleaned_at = context.now();
            for table in context.current_metadata().transactions.periods.keys() {
                match self.scan(*table, &mut cleaned_at).await {
                    Err(EngineError::UnknownTable(_)) => {}
                    scanned => scanned?,
                }
            }
            self.set_incomplete(false).await?;
        }
        context.markers.set_complete(true);
        Ok(())
    }

    /// Makes the next start scan for markers, unless this run has done so. The engine may then forget that it has
    /// lost writes (**MK2**).
    pub(crate) async fn note_loss(&self) -> Result<(), EngineError> {
        let context = self.0;
        let is_scan_due = context.engine().lost_writes().is_some()
            && context.peek().transactions.is_used
            && !context.markers.is_complete();
        if is_scan_due {
            self.set_incomplete(true).await?;
        }
        Ok(())
    }

    async fn set_incomplete(&self, is_incomplete: bool) -> Result<(), EngineError> {
        let stored = persist_incomplete(&self.0.world, is_incomplete).await;
        stored.map_err(|error| EngineError::Io(error.to_string()))
    }

    /// Opens a marker for each lock and commit record of a table.
    async fn scan(&self, table: TableId, cleaned_at: &mut Monotonic) -> Result<(), EngineError> {
        let mut pages = Pages::new(table, ReadTarget::PaxosStates(TokenRange::FULL));
        while let Some(page) = pages.next(self.0).await? {
            for stored in page {
                self.check(table, stored).await?;
            }
            self.remove_obsolete_if_due(cleaned_at).await;
        }
        Ok(())
    }

    /// Updates the marker of a partition from its stored state. An old proposal that a hint has delivered late opens a
    /// marker although it has lost the merge.
    pub(crate) async fn check_partition(
        &self,
        partition: &PaxosInstance,
    ) -> Result<(), EngineError> {
        let range = TokenRange::only(Token::of_key(&partition.key));
        let mut pages = Pages::new(partition.table, ReadTarget::PaxosStates(range));
        let mut is_conclusive = true;
        while let Some(page) = pages.next(self.0).await? {
            for stored in page {
                is_conclusive &= self.check(partition.table, stored).await?;
            }
        }
        if is_conclusive && let Some(marker) = self.0.markers.lock().get_mut(partition) {
            marker.on_checked();
        }
        Ok(())
    }

    /// Passes a stored state to its marker. Returns `false` for an undecided state without a lock or record, which
    /// may have replaced a chosen one that has either.
    async fn check(&self, table: TableId, stored: PartitionData) -> Result<bool, EngineError> {
        let context = self.0;
        let mut state = Mutation::new(table, Epoch::NONE, stored.key);
        state.entries = stored.entries;
        let Some(update) = MarkerUpdate::of(&context.peek(), &state) else {
            return Ok(true);
        };
        let copy = update.open(context);
        if let Some(copy) = copy {
            let row = marker_row(copy, &update.partition);
            context.engine().apply(row.into()).await?;
        }
        update.on_stored(context, copy);
        Ok(update.is_open() || update.proposal.is_decided)
    }

    /// Runs a cleanup in the course of longer work, during which each transaction adds markers.
    pub(crate) async fn remove_obsolete_if_due(&self, cleaned_at: &mut Monotonic) {
        if self.0.now().since(*cleaned_at) >= CLEANUP_INTERVAL {
            // The next regular cleanup repeats whatever fails, and reports it.
            let _ = self.remove_obsolete().await;
            *cleaned_at = self.0.now();
        }
    }

    /// Removes the markers that are closed, and those of partitions that this node no longer replicates. Deletes
    /// the groups that are no longer needed.
    pub(crate) async fn remove_obsolete(&self) -> Result<(), EngineError> {
        let (context, me) = (self.0, self.0.me());
        let cleanup = {
            let mut markers = context.markers.lock();
            // Metadata that is read under the lock is at least as new as every marker.
            let metadata = context.current_metadata();
            let is_obsolete = |partition: &PaxosInstance, marker: &Marker<Uuid>| {
                let replicas =
                    || metadata.replicas_in(partition.table, Token::of_key(&partition.key));
                !marker.is_open() || !replicas().is_some_and(|replicas| replicas.contains(me))
            };
            markers.begin_cleanup(is_obsolete, || new_group(&context.world))
        };
        self.delete(&cleanup.unused).await?;
        for page in cleanup.moving.chunks(PAGE_ROWS as usize) {
            let moves = page.iter().map(async |(partition, copy)| {
                let row = marker_row(*copy, partition);
                context.engine().apply(row.into()).await?;
                context.markers.lock().on_moved(partition, copy.group);
                Ok::<_, EngineError>(())
            });
            try_join_all(moves).await?;
        }
        Ok(())
    }

    async fn delete(&self, groups: &[Uuid]) -> Result<(), EngineError> {
        let row = Row {
            deletion: Some(Tombstone {
                deleted_at: 2,
                local_deletion_secs: self.0.clock.now_in_seconds().0,
            }),
            ..Row::default()
        };
        for page in groups.chunks(PAGE_ROWS as usize) {
            let deletions = page.iter().map(async |group| {
                let mut mutation = empty_mutation(*group);
                mutation.insert(header_suffix(), &row);
                self.0.engine().apply(mutation.into()).await?;
                self.0.markers.lock().on_deleted(*group);
                Ok(())
            });
            // Wait for all, so that no deletion is still queued when the next load reads its group.
            join_all(deletions)
                .await
                .into_iter()
                .collect::<Result<(), EngineError>>()?;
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
