//! R6: executes a read on this replica.
//!
//! `dispatch` chooses the thread. This module gives the read a consistent view of its table, and
//! `quorate_data::partition` computes the reply.

mod dispatch;
mod fair_queue;
pub(crate) mod pool;
pub(crate) mod route;

pub(crate) use dispatch::{Readers, read};

use crate::large_partitions::TOMBSTONES_MIN;
use crate::operands;
use crate::pairs::{ReadStop, Skipping, StoredPairs, Tier};
use crate::state::State;
use crate::table::Table;
use crate::work_budget::WorkBudget;
use bytes::Bytes;
use quorate_data::growth::{RowGrowth, SHADOWED_BYTES_MAX};
use quorate_data::partition::ReadError;
use quorate_data::reconcile::Versions;
use quorate_data::{DataReply, ReadCommand, ReadTarget, partition};
use quorate_engine::EngineError;
use quorate_types::{TableId, Token};
use route::{is_bulk, wants_indexes};
use std::sync::atomic::Ordering::Relaxed;

/// The way in which a read gets a consistent state. A snapshot takes RocksDB's global mutex, so short reads avoid it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Isolation {
    /// The read makes one lookup or uses one cursor, and ignores entries other than rows.
    OnlyRows,
    /// See [`Table::read_with_stable_non_rows`].
    StableNonRows,
    /// The read has a snapshot, and ignores entries other than rows.
    SnapshotOfRows,
    Snapshot,
}

/// Executes a read without a budget.
pub(crate) fn execute(
    state: &State,
    table: &Table,
    command: &ReadCommand,
    tier: Tier,
) -> Result<DataReply, ReadStop> {
    let mut reply = DataReply::default();
    execute_within(state, table, command, tier, None, &mut reply)?;
    Ok(reply)
}

/// Executes a read on this thread, and stops with [`ReadStop::WouldBlock`] when the budget is spent. The reply is stored
/// in place, because each level that returned it would copy it. After an error, it is meaningless.
fn execute_within(
    state: &State,
    table: &Table,
    command: &ReadCommand,
    tier: Tier,
    budget: Option<&WorkBudget>,
    reply: &mut DataReply,
) -> Result<(), ReadStop> {
    operands::watching(state, table.id, || {
        read_table(state, table, command, tier, budget, reply)
    })
}

fn read_table(
    state: &State,
    table: &Table,
    command: &ReadCommand,
    tier: Tier,
    budget: Option<&WorkBudget>,
    reply: &mut DataReply,
) -> Result<(), ReadStop> {
    // Repair would otherwise scan every table twice.
    if matches!(command.target, ReadTarget::PaxosStates(_))
        && table.versions().paxos_states.to_bytes() == Versions::NONE.to_bytes()
    {
        *reply = DataReply::default();
        return Ok(());
    }
    if wants_indexes(command)
        && let Some(found) = execute_indexed(state, table, command, tier, budget)?
    {
        *reply = found;
        return Ok(());
    }
    let mut tombstones = 0;
    let mut read = |isolation: Isolation| -> Result<(), ReadError<ReadStop>> {
        // Frees the rows of a previous attempt.
        reply.partitions.clear();
        let skipping = Skipping::begin(table, &state.tables, &state.skip_memory, &state.backlog);
        let family = table
            .handle(&state.db)
            .ok_or(ReadError::Store(ReadStop::Failed(
                EngineError::UnknownTable(table.id),
            )))?;
        let snapshot = matches!(isolation, Isolation::SnapshotOfRows | Isolation::Snapshot)
            .then(|| state.db.snapshot());
        let mut pairs = StoredPairs::new(&state.db, table.id, family, tier, snapshot);
        pairs.set_skipping(skipping);
        pairs.set_budget(budget);
        match isolation {
            Isolation::OnlyRows | Isolation::SnapshotOfRows => pairs.assume_only_rows(),
            Isolation::StableNonRows | Isolation::Snapshot => {
                pairs.expect_non_rows(table.may_hold_static_rows());
            }
        }
        *reply = partition::read_counting(&pairs, command, &mut tombstones)?;
        Ok(())
    };
    let optimistic = match &command.target {
        ReadTarget::Entries(_, suffixes) if suffixes.len() == 1 => Some(read(Isolation::OnlyRows)),
        ReadTarget::Partition(_) if command.slices.len() != 1 => None,
        ReadTarget::Partition(key) => {
            match table.read_only_rows_of(key, || read(Isolation::OnlyRows)) {
                // A long read would often have to be repeated.
                None if budget.is_some() => {
                    table.read_with_stable_non_rows(|| read(Isolation::StableNonRows))
                }
                outcome => outcome,
            }
        }
        // The lookup of an absent header would read a filter block at every level.
        ReadTarget::Points(..) => table.read_only_rows(|| read(Isolation::SnapshotOfRows)),
        _ => None,
    };
    let outcome = optimistic.unwrap_or_else(|| read(Isolation::Snapshot));
    if tombstones > 0 && !is_bulk(command) && !matches!(outcome, Err(ReadError::Store(_))) {
        table
            .counters
            .tombstones_read
            .fetch_add(u64::from(tombstones), Relaxed);
        // Tombstones in a collection, and expired cells, escape the sampling of writes.
        if let ReadTarget::Partition(key) = &command.target
            && u64::from(tombstones) >= TOMBSTONES_MIN
        {
            let measurements = &state.backlog.measurements;
            measurements.push(table.id, Token::of_key(key), 1);
        }
    }
    if let (ReadTarget::Growth(key, _), Ok(())) = (&command.target, &outcome)
        && RowGrowth::all_in(reply).any(|growth| growth.shadowed >= SHADOWED_BYTES_MAX)
    {
        let token = Token::of_key(key).to_sorted_bytes();
        state.backlog.sweep(table.id, token);
    }
    outcome.map_err(|error| refused(table.id, error))
}

/// Executes a read through the table's indexes. Returns `None` if a scan is needed.
fn execute_indexed(
    state: &State,
    table: &Table,
    command: &ReadCommand,
    tier: Tier,
    budget: Option<&WorkBudget>,
) -> Result<Option<DataReply>, ReadStop> {
    if tier == Tier::Cache && !asks_for_one_row(command) {
        return Err(ReadStop::WouldBlock);
    }
    let read = |has_only_rows: bool| loop {
        let skipping = Skipping::begin(table, &state.tables, &state.skip_memory, &state.backlog);
        let Some(indexes) = table.indexes() else {
            return Ok(None);
        };
        let family = table
            .handle(&state.db)
            .ok_or(ReadStop::Failed(EngineError::UnknownTable(table.id)))?;
        let snapshot = Some(state.db.snapshot());
        // IX5: if the indexes are unchanged after the snapshot was taken, it contains all their entries.
        if !table.has_indexes(&indexes) {
            continue;
        }
        let mut pairs =
            StoredPairs::new(&state.db, table.id, family, tier, snapshot).filling_cache();
        pairs.set_skipping(skipping);
        pairs.set_budget(budget);
        if has_only_rows {
            pairs.assume_only_rows();
        }
        let mut suspects = Vec::new();
        let reply = partition::read_indexed(&pairs, command, &indexes.built(), &mut suspects);
        if !suspects.is_empty() {
            table.suspects.add(suspects);
        }
        return reply.map_err(|error| refused(table.id, error));
    };
    table
        .read_only_rows(|| read(true))
        .unwrap_or_else(|| read(false))
}

fn asks_for_one_row(command: &ReadCommand) -> bool {
    let is_partition = matches!(command.target, ReadTarget::Partition(_));
    is_partition && matches!(&command.slices[..], [slice] if slice.is_point())
}

pub(crate) fn refused(table: TableId, error: ReadError<ReadStop>) -> ReadStop {
    let corrupt = |key: Bytes, what: String| EngineError::Corrupt {
        table,
        key,
        what,
        is_file: false,
    };
    ReadStop::Failed(match error {
        ReadError::Store(stop) => return stop,
        ReadError::CorruptFragment { key, source } => corrupt(key, source.to_string()),
        ReadError::CorruptKey { key, source } => corrupt(key, source.to_string()),
        ReadError::TooManyTombstones {
            tombstones,
            live_rows,
            token,
            partition,
        } => EngineError::TooManyTombstones {
            table,
            tombstones,
            live_rows,
            token,
            partition,
        },
    })
}
