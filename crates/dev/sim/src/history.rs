//! The history of a run, which is the input of the checkers: client requests with their results, and
//! observations of the nodes. Times are virtual microseconds since the start of the run.

pub mod feeds;
pub(crate) mod members;
pub mod transactions;

use crate::plan::COLUMNS;
use bytes::Bytes;
use quorate_cluster::{CatchUp, Metadata};
use quorate_data::{Mutation, Row};
use quorate_types::{ConsistencyLevel, Epoch, HostId, TableId, Token};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use transactions::TransactionHistory;

/// One cell that clients write and read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Register {
    /// The index of the table in the plan.
    pub table: usize,
    /// The partition key.
    pub partition: i64,
    /// The clustering key, or 0 if the table has none.
    pub row: i64,
    /// The index of the column.
    pub column: usize,
}

/// Bounds on the timestamp of a write. They are equal if the client knows the timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp {
    /// The inclusive lower bound.
    pub low: i64,
    /// The inclusive upper bound.
    pub high: i64,
}

impl Stamp {
    /// Returns the bounds of a known timestamp.
    pub const fn exactly(micros: i64) -> Self {
        Self {
            low: micros,
            high: micros,
        }
    }

    /// Returns the timestamp if it is known.
    pub fn known(self) -> Option<i64> {
        (self.low == self.high).then_some(self.low)
    }

    /// Returns true if `micros` lies within the bounds.
    pub const fn may_be(self, micros: i64) -> bool {
        self.low <= micros && micros <= self.high
    }
}

/// The outcome of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteOutcome {
    /// The write was acknowledged at this time.
    Acknowledged(u64),
    /// The write may take effect at any time, or never.
    Unknown,
    /// The write was rejected before any work was done.
    Refused,
}

/// One write request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    /// The time at which the client sent the request.
    pub invoked: u64,
    /// The outcome of the request.
    pub outcome: WriteOutcome,
    /// The consistency level.
    pub level: ConsistencyLevel,
    /// The write timestamp.
    pub stamp: Stamp,
    /// The written cells, each with a unique value or `None` for a deletion.
    pub cells: Vec<(Register, Option<i64>)>,
    /// The statement, for reports.
    pub text: String,
}

/// A write that a replica made durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stored {
    /// The time at which the write became durable.
    pub at: u64,
    /// The replica.
    pub host: HostId,
    /// The partition key. The table is omitted, because a key has the same replicas in every table.
    pub partition: i64,
    /// The write timestamp.
    pub timestamp: i64,
}

/// Returns the first timestamp in a mutation. All cells of one request have the same timestamp.
fn timestamp_of(mutation: &Mutation) -> Option<i64> {
    mutation.stored_entries().find_map(|entry| {
        let row = Row::decode(&entry.fragment).ok()?;
        let liveness = row.liveness.map(|liveness| liveness.timestamp);
        let deletion = row.deletion.map(|deletion| deletion.deleted_at);
        let cell = row.cells.first().map(|cell| cell.timestamp);
        liveness.or(deletion).or(cell)
    })
}

/// Decodes an `int` or a `bigint`.
pub(crate) fn integer(bytes: &[u8]) -> Option<i64> {
    match bytes.len() {
        4 => bytes
            .first_chunk()
            .map(|four| i64::from(i32::from_be_bytes(*four))),
        _ => bytes.first_chunk().map(|eight| i64::from_be_bytes(*eight)),
    }
}

/// A value that a read returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seen {
    /// The value.
    pub value: i64,
    /// The write timestamp.
    pub timestamp: i64,
}

/// A successful read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Read {
    /// The time at which the client sent the request.
    pub invoked: u64,
    /// The time at which the last page arrived.
    pub completed: u64,
    /// The consistency level.
    pub level: ConsistencyLevel,
    /// Every requested cell, with the value that was returned for it.
    pub cells: Vec<(Register, Option<Seen>)>,
    /// Whether this is a final read, made after all faults had healed.
    pub is_final: bool,
    /// The statement, for reports.
    pub text: String,
}

/// An index query: a read of the rows whose values match conditions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Search {
    /// A read of all cells of the table, row by row. The cells of rows that were not returned are empty.
    pub read: Read,
    /// For each column, the range that its value must lie in, if it is restricted.
    pub wanted: [Option<RangeInclusive<i64>>; COLUMNS.len()],
}

impl Search {
    /// Returns the cells of each row.
    pub fn rows(&self) -> impl Iterator<Item = &[(Register, Option<Seen>)]> {
        self.read.cells.chunks(self.wanted.len())
    }

    /// Returns true if one of [`Self::rows`] was in the result.
    pub fn shows(&self, row: &[(Register, Option<Seen>)]) -> bool {
        row.iter().any(|(_, seen)| seen.is_some())
    }
}

/// An observation of a node's metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetadataSeen {
    /// The observed node.
    pub host: HostId,
    /// The time of the observation.
    pub at: u64,
    /// The metadata epoch.
    pub epoch: u64,
    /// The encoded state.
    pub bytes: Bytes,
}

/// A schema change request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaRequest {
    /// The time at which the client sent the request.
    pub invoked: u64,
    /// The name of the table.
    pub table: String,
    /// The kind of change.
    pub action: SchemaAction,
    /// The outcome of the request.
    pub outcome: WriteOutcome,
}

/// The kind of a schema change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SchemaAction {
    /// CREATE TABLE, without IF NOT EXISTS.
    Create,
    /// DROP TABLE.
    Drop,
}

/// The number of rows in a partition of the LWT table.
pub const ROWS: usize = 3;

/// The model of one partition of the LWT table.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    /// The value of the static column.
    pub shared: Option<i64>,
    /// The values of its rows.
    pub rows: [Option<i64>; ROWS],
}

impl Partition {
    fn value(&self, row: i64) -> Option<i64> {
        self.rows.get(row as usize).copied().flatten()
    }

    fn with(&self, row: i64, value: Option<i64>) -> Self {
        let mut next = self.clone();
        if let Some(place) = next.rows.get_mut(row as usize) {
            *place = value;
        }
        next
    }
}

/// The operation of a lightweight transaction (LWT) or a serial read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LwtOperation {
    /// Inserts a row if it does not exist.
    Insert {
        /// The clustering key.
        row: i64,
        /// The value to insert.
        value: i64,
    },
    /// Replaces a row's value by compare-and-set.
    Replace {
        /// The clustering key.
        row: i64,
        /// The expected value.
        old: i64,
        /// The new value.
        value: i64,
    },
    /// Deletes a row if it exists.
    Remove {
        /// The clustering key.
        row: i64,
    },
    /// Replaces a row's value by compare-and-set, and writes the new value to a second row in the same batch.
    Both {
        /// The clustering key.
        row: i64,
        /// The expected value.
        old: i64,
        /// The new value of both rows.
        value: i64,
        /// The clustering key of the second row.
        other: i64,
    },
    /// Replaces the static value by compare-and-set.
    Share {
        /// The expected value.
        old: Option<i64>,
        /// The new value.
        value: i64,
    },
    /// Reads the partition.
    Read,
}

impl LwtOperation {
    /// Applies the operation to a partition and returns the new state.
    ///
    /// # Errors
    /// If the operation changes nothing, returns the non-null values that the client receives. As in
    /// Cassandra, these include the static column only if the request tests or writes it.
    pub fn apply(self, key: i64, state: &Partition) -> Result<Partition, Vec<i64>> {
        let refused = |values: &[Option<i64>]| Err(values.iter().copied().flatten().collect());
        match self {
            Self::Insert { row, value } => match state.value(row) {
                None => Ok(state.with(row, Some(value))),
                known => refused(&[Some(key), Some(row), known]),
            },
            Self::Replace { row, old, value } => match state.value(row) {
                Some(known) if known == old => Ok(state.with(row, Some(value))),
                known => refused(&[known]),
            },
            Self::Remove { row } => match state.value(row) {
                Some(_) => Ok(state.with(row, None)),
                None => refused(&[]),
            },
            Self::Both {
                row,
                old,
                value,
                other,
            } => match state.value(row) {
                Some(known) if known == old => {
                    Ok(state.with(row, Some(value)).with(other, Some(value)))
                }
                Some(known) => refused(&[Some(key), Some(row), Some(known)]),
                None => refused(&[]),
            },
            Self::Share { old, value } if state.shared == old => Ok(Partition {
                shared: Some(value),
                rows: state.rows,
            }),
            Self::Share { .. } => refused(&[state.shared]),
            Self::Read => {
                let rows = (0_i64..).zip(state.rows);
                let rows = rows.filter(|(_, value)| value.is_some());
                let shown = rows.flat_map(|(row, value)| [Some(row), value, state.shared]);
                let shown: Vec<_> = shown.collect();
                refused(if shown.is_empty() {
                    std::slice::from_ref(&state.shared)
                } else {
                    &shown
                })
            }
        }
    }
}

/// The outcome of an LWT or a serial read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The LWT was applied.
    Applied,
    /// The values returned by a read, or by an LWT whose condition failed.
    Shown(Vec<i64>),
    /// The request was not applied and never will be.
    Never,
    /// The request may have been applied, or may be applied later.
    Unknown,
}

/// An LWT or a serial read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// The time at which the client sent the request.
    pub invoked: u64,
    /// The time at which the outcome became known.
    pub completed: Option<u64>,
    /// The operation.
    pub operation: LwtOperation,
    /// The outcome of the request.
    pub verdict: Verdict,
    /// The ticket with which `SETTLE` resolves an unknown outcome.
    pub ticket: Option<String>,
}

/// A row of the table that is truncated under load. Each row is written only once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FilledRow {
    /// The partition key.
    pub partition: i64,
    /// The clustering key.
    pub row: i64,
    /// The time at which the client sent the request.
    pub invoked: u64,
    /// The time of the response, whether it was a success or an error.
    pub ended: Option<u64>,
    /// The outcome of the request.
    pub outcome: WriteOutcome,
}

/// A write to the base table of the view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Move {
    /// The row's key.
    pub row: i64,
    /// The view partition that the write puts the row into, or `None` for a deletion.
    pub group: Option<i64>,
    /// A value that is unique to this write.
    pub mark: i64,
    /// The write timestamp. It is arbitrary for an LWT, which is the only write of its row.
    pub timestamp: i64,
    /// The time at which the client sent the request.
    pub invoked: u64,
    /// The outcome of the request.
    pub outcome: WriteOutcome,
}

/// A successful read of one view partition. Like all writes to the base table, it uses QUORUM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ViewRead {
    /// The view's partition key.
    pub group: i64,
    /// The time at which the client sent the request.
    pub invoked: u64,
    /// The time of the response.
    pub completed: u64,
    /// The returned rows, with their marks.
    pub rows: BTreeMap<i64, i64>,
}

/// Rows of numbers, sorted.
pub type Table = Vec<Vec<i64>>;

/// The results of restores. A restored table is recorded as a quorum read of the original table that lasted as long
/// as the snapshot or backup.
#[derive(Debug, Clone, Default)]
pub struct Restored {
    /// The plain tables and the ledger.
    pub reads: Vec<Read>,
    /// The counters.
    pub counted: Vec<Read>,
    /// The partitions of the table that is truncated under load.
    pub refilled: Vec<Read>,
    /// The numbers of attempted and of successful restores. Commands that failed during the faults do not count.
    pub jobs: (u64, u64),
    /// For each restored table, the nodes that added their part of the snapshot after it was published.
    pub late_nodes: BTreeMap<TableId, BTreeSet<HostId>>,
}

impl Restored {
    /// Records the nodes that have yet to add their part of a snapshot.
    pub fn note_late_parts(&mut self, catch_up: &CatchUp) {
        for (table, behind) in &catch_up.tables {
            if catch_up.late_parts.contains_key(table) {
                let nodes = self.late_nodes.entry(*table).or_default();
                nodes.extend(behind.keys());
            }
        }
    }
}

/// Everything that a run has recorded.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// The initial replication factor.
    pub replication_factor: u32,
    /// Whether the replication factor and replica placement can change in this run.
    pub moves: bool,
    /// The metadata at the start of the workload, which determines replica placement.
    pub formed: Option<Arc<Metadata>>,
    /// The writes, in order of invocation.
    pub writes: Vec<Write>,
    /// The writes that replicas have stored, in chronological order.
    pub stored: Vec<Stored>,
    /// The successful reads.
    pub reads: Vec<Read>,
    /// The index queries. The rows that they returned are also in `reads`.
    pub searches: Vec<Search>,
    /// The counter increments, in order of invocation.
    pub increments: Vec<Write>,
    /// The successful counter reads. Their timestamps are meaningless.
    pub counted: Vec<Read>,
    /// The LWTs and serial reads of each partition, in order of invocation.
    pub decisions: BTreeMap<i64, Vec<Decision>>,
    /// The rows written to the truncated table.
    pub filled: Vec<FilledRow>,
    /// The successful reads of that table, with one cell for each returned row.
    pub refilled: Vec<Read>,
    /// The invocation and acknowledgement times of its acknowledged truncations.
    pub truncated: Vec<(u64, u64)>,
    /// The writes to the view's base table, in order of invocation.
    pub base_writes: Vec<Move>,
    /// Reads of the view.
    pub view_reads: Vec<ViewRead>,
    /// The final contents of the view and of its base table.
    pub view_and_base: Option<(Table, Table)>,
    /// The requests on transactional tables.
    pub transactions: TransactionHistory,
    pub(crate) feeds: feeds::FeedHistory,
    /// The results of restores.
    pub restored: Restored,
    /// The time at which a replica first lost acknowledged writes. At most one replica loses writes.
    pub log_lost_at: Option<u64>,
    /// The time at which that replica last lost writes.
    pub last_loss_at: u64,
    /// The number of datacenters.
    pub datacenters: usize,
    /// Whether that replica must be fenced, so that the loss does not affect what a quorum held.
    pub is_loss_fenced: bool,
    /// Whether that replica answers reads at ONE while it reaches no peer: it is an old copy, or has periodic sync.
    pub serves_alone_after_loss: bool,
    /// The observations of the nodes' metadata, in chronological order.
    pub metadata: Vec<MetadataSeen>,
    /// The epochs at which any of those states says that `ks.emptied` was truncated.
    pub truncation_epochs: BTreeSet<Epoch>,
    /// The schema changes.
    pub schema: Vec<SchemaRequest>,
    /// The final table names on each node.
    pub final_tables: Vec<Vec<String>>,
    /// The number of requests that failed with an error.
    pub errors: u64,
    /// The number of pages that needed read repair.
    pub read_repairs: u64,
    /// Failures that no checker covers, such as a node that does not start or a cluster that does not
    /// converge.
    pub failures: Vec<String>,
}

impl History {
    /// Records that a replica may have lost acknowledged writes now.
    pub(crate) fn note_loss(&mut self, now: u64) {
        self.log_lost_at.get_or_insert(now);
        self.last_loss_at = now;
    }

    /// Records that a node has made a mutation durable, if the node is one of its replicas.
    pub fn note_stored(&mut self, mutation: &Mutation, host: HostId, at: u64) {
        let place = integer(&mutation.key).zip(timestamp_of(mutation));
        let Some((partition, timestamp)) = place else {
            return;
        };
        if self.is_replica(host, mutation.token()) {
            self.stored.push(Stored {
                at,
                host,
                partition,
                timestamp,
            });
        }
    }

    fn is_replica(&self, host: HostId, token: Token) -> bool {
        if self.moves {
            return true;
        }
        self.formed.as_ref().is_some_and(|metadata| {
            let keyspace = metadata.keyspace("ks");
            let replicas = keyspace.map(|keyspace| metadata.replicas(keyspace, token));
            replicas.is_ok_and(|replicas| replicas.all().any(|replica| replica.host_id == host))
        })
    }

    /// Returns the number of replicas that a write or read at `level` certainly reaches. In runs with range
    /// movements, only majorities give a guarantee.
    pub const fn replicas_at(&self, level: ConsistencyLevel) -> u32 {
        let level = match level {
            // A datacenter may have a single replica.
            ConsistencyLevel::LocalQuorum if self.datacenters > 1 => ConsistencyLevel::LocalOne,
            other => other,
        };
        match (self.moves, level) {
            (false, level) => replicas_at(level, self.replication_factor),
            (
                true,
                ConsistencyLevel::Any
                | ConsistencyLevel::One
                | ConsistencyLevel::LocalOne
                | ConsistencyLevel::Two
                | ConsistencyLevel::Three,
            ) => 0,
            (true, _) => replicas_at(ConsistencyLevel::Quorum, self.replication_factor),
        }
    }

    /// Returns true if a read must overlap with the `holders` replicas that had a write at time `since`: R +
    /// W > N. A replica that has lost its log since then does not count, unless a quorum had the write and
    /// the replica is fenced.
    pub fn must_overlap(&self, holders: u32, since: u64, read: &Read) -> bool {
        let readers = self.replicas_at(read.level);
        let is_fenced = self.is_loss_fenced && (readers > 1 || !self.serves_alone_after_loss);
        let is_repaired = is_fenced && holders > self.replication_factor / 2;
        let lost = !is_repaired
            && self
                .log_lost_at
                .is_some_and(|at| since <= at.max(self.last_loss_at) && at <= read.completed);
        holders.saturating_sub(u32::from(lost)) + readers > self.replication_factor
    }
}

const fn replicas_at(level: ConsistencyLevel, replication_factor: u32) -> u32 {
    match level {
        ConsistencyLevel::Any => 0,
        ConsistencyLevel::One | ConsistencyLevel::LocalOne => 1,
        ConsistencyLevel::Two => 2,
        ConsistencyLevel::Three => 3,
        ConsistencyLevel::Quorum
        | ConsistencyLevel::LocalQuorum
        | ConsistencyLevel::EachQuorum
        | ConsistencyLevel::Serial
        | ConsistencyLevel::LocalSerial => replication_factor / 2 + 1,
        ConsistencyLevel::All => replication_factor,
    }
}
