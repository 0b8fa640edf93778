//! What clients asked and what they got, and what was seen of the nodes: all that checkers judge.

use crate::plan::COLUMNS;
use bytes::Bytes;
use quorate_cluster::Metadata;
use quorate_data::Mutation;
use quorate_data::Row;
use quorate_types::ConsistencyLevel;
use quorate_types::HostId;
use quorate_types::Token;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// One cell that clients write and read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Register {
    /// Index of its table in the plan.
    pub table: usize,
    /// Its partition key.
    pub partition: i64,
    /// Its clustering key; 0 in a table without.
    pub row: i64,
    /// Index of its column.
    pub column: usize,
}

/// What a client knows of the timestamp of a write: equal bounds when it knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp {
    /// Not before.
    pub low: i64,
    /// Not after.
    pub high: i64,
}

impl Stamp {
    /// A timestamp that is known.
    pub const fn exactly(micros: i64) -> Self {
        Self {
            low: micros,
            high: micros,
        }
    }

    /// The timestamp, when the client knows it.
    pub fn known(self) -> Option<i64> {
        (self.low == self.high).then_some(self.low)
    }

    /// Whether it may be this one.
    pub const fn may_be(self, micros: i64) -> bool {
        self.low <= micros && micros <= self.high
    }
}

/// How a write ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteOutcome {
    /// Acknowledged, at this time.
    Acknowledged(u64),
    /// It may or may not be there, now or later.
    Unknown,
    /// Refused before anything was done.
    Refused,
}

/// One write request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    /// When it left the client.
    pub invoked: u64,
    /// How it ended.
    pub outcome: WriteOutcome,
    /// Its level.
    pub level: ConsistencyLevel,
    /// Its timestamp.
    pub stamp: Stamp,
    /// The cells it writes: a value that no other write has, or `None` for a deletion.
    pub cells: Vec<(Register, Option<i64>)>,
    /// The statement, for people.
    pub text: String,
}

/// A write that a replica made durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stored {
    /// When.
    pub at: u64,
    /// The replica.
    pub host: HostId,
    /// The partition key. Its table is left out: a partition has the same replicas in each.
    pub partition: i64,
    /// The timestamp of what was written.
    pub timestamp: i64,
}

/// The timestamp of the first thing that a mutation writes: one request gives the same to all.
fn timestamp_of(mutation: &Mutation) -> Option<i64> {
    mutation.entries.iter().find_map(|entry| {
        let row = Row::decode(&entry.fragment).ok()?;
        let liveness = row.liveness.map(|liveness| liveness.timestamp);
        let deletion = row.deletion.map(|deletion| deletion.deleted_at);
        let cell = row.cells.first().map(|cell| cell.timestamp);
        liveness.or(deletion).or(cell)
    })
}

/// An `int` or a `bigint`, from its bytes.
pub(crate) fn integer(bytes: &[u8]) -> Option<i64> {
    match bytes.len() {
        4 => bytes
            .first_chunk()
            .map(|four| i64::from(i32::from_be_bytes(*four))),
        _ => bytes.first_chunk().map(|eight| i64::from_be_bytes(*eight)),
    }
}

/// A value as a read showed it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seen {
    /// The value.
    pub value: i64,
    /// Its timestamp.
    pub timestamp: i64,
}

/// One read that was answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Read {
    /// When it left the client.
    pub invoked: u64,
    /// When its last page came.
    pub completed: u64,
    /// Its level.
    pub level: ConsistencyLevel,
    /// Every cell it asked for, and what it showed there.
    pub cells: Vec<(Register, Option<Seen>)>,
    /// Whether it was made after everything had healed.
    pub is_final: bool,
    /// The statement, for people.
    pub text: String,
}

/// A read of the rows of a table whose values fulfil conditions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Search {
    /// Of all cells of the table, row by row; those of rows that it did not show have nothing.
    pub read: Read,
    /// By column: where the value must lie, if that is tested.
    pub wanted: [Option<RangeInclusive<i64>>; COLUMNS.len()],
}

impl Search {
    /// The cells of each row.
    pub fn rows(&self) -> impl Iterator<Item = &[(Register, Option<Seen>)]> {
        self.read.cells.chunks(self.wanted.len())
    }

    /// Whether one of [`Self::rows`] was among the result.
    pub fn shows(&self, row: &[(Register, Option<Seen>)]) -> bool {
        row.iter().any(|(_, seen)| seen.is_some())
    }
}

/// A node's state of the cluster at some moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetadataSeen {
    /// Which node.
    pub host: HostId,
    /// When.
    pub at: u64,
    /// Its epoch.
    pub epoch: u64,
    /// The encoded state.
    pub bytes: Bytes,
}

/// A change of the schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaRequest {
    /// When it left the client.
    pub invoked: u64,
    /// The table it is about.
    pub table: String,
    /// What it does to it.
    pub action: SchemaAction,
    /// How it ended.
    pub outcome: WriteOutcome,
}

/// What a schema change does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SchemaAction {
    /// CREATE TABLE, without IF NOT EXISTS.
    Create,
    /// DROP TABLE.
    Drop,
}

/// Rows of a partition that conditional requests write.
pub const ROWS: usize = 3;

/// A partition that conditional requests write.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    /// Its static column.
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

/// What a conditional request does, or a serial read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deed {
    /// Inserts a row if it is not there.
    Insert {
        /// Which.
        row: i64,
        /// With this value.
        value: i64,
    },
    /// Replaces a row's value.
    Replace {
        /// Which row.
        row: i64,
        /// The value that it must have.
        old: i64,
        /// The new one.
        value: i64,
    },
    /// Deletes a row if it is there.
    Remove {
        /// Which.
        row: i64,
    },
    /// Replaces a row's value, and writes it to another row too.
    Both {
        /// Which row.
        row: i64,
        /// The value that it must have.
        old: i64,
        /// The new one of both.
        value: i64,
        /// The other row.
        other: i64,
    },
    /// Replaces the static value.
    Share {
        /// That it must have.
        old: Option<i64>,
        /// The new one.
        value: i64,
    },
    /// Reads the partition.
    Look,
}

impl Deed {
    /// What it makes of a partition; or, if it changes nothing, what its client is shown: all values that are not null.
    /// As in Cassandra, a request that neither tests nor writes the static column is not shown its value.
    ///
    /// # Errors
    /// See above.
    pub fn act(self, key: i64, state: &Partition) -> Result<Partition, Vec<i64>> {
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
            Self::Look => {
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

/// What became of a conditional request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// It was applied.
    Applied,
    /// It was not, for this was there; or this was read.
    Shown(Vec<i64>),
    /// It never happened, nor will.
    Never,
    /// It may have happened, or may still.
    Unknown,
}

/// A conditional request, or a serial read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// When it left the client.
    pub invoked: u64,
    /// When its outcome was known.
    pub completed: Option<u64>,
    /// What it does.
    pub deed: Deed,
    /// How it ended.
    pub verdict: Verdict,
    /// With this its client can ask, when it does not know.
    pub ticket: Option<String>,
}

/// A row of the table that is truncated under load. Nobody writes it twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FilledRow {
    /// Its partition key.
    pub partition: i64,
    /// Its clustering key.
    pub row: i64,
    /// When its write left the client.
    pub invoked: u64,
    /// When that was answered, however.
    pub ended: Option<u64>,
    /// How it ended.
    pub outcome: WriteOutcome,
}

/// A write of the table that has a view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Move {
    /// Its key.
    pub row: i64,
    /// The partition of the view that it puts the row into; `None`: it deletes it.
    pub group: Option<i64>,
    /// A value that no other write has.
    pub mark: i64,
    /// Its timestamp; of a conditional write, which is its row's only one, any.
    pub timestamp: i64,
    /// When it left the client.
    pub invoked: u64,
    /// How it ended.
    pub outcome: WriteOutcome,
}

/// A read of a partition of the view that was answered, at QUORUM as all writes of its base.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ViewRead {
    /// Which partition.
    pub group: i64,
    /// When it left the client.
    pub invoked: u64,
    /// When it was answered.
    pub completed: u64,
    /// The rows that it shows, with their marks.
    pub rows: BTreeMap<i64, i64>,
}

/// Rows of numbers, sorted.
pub type Table = Vec<Vec<i64>>;

/// Everything that was recorded.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// Replicas of each partition.
    pub replication_factor: u32,
    /// Whether that changes, and who replicates what.
    pub moves: bool,
    /// The cluster when it began to work: who replicates what.
    pub formed: Option<Arc<Metadata>>,
    /// Writes, as they were invoked.
    pub writes: Vec<Write>,
    /// What the replicas have stored, in order of time.
    pub stored: Vec<Stored>,
    /// Reads that were answered, as they were.
    pub reads: Vec<Read>,
    /// Reads by indexes. The rows that they showed are among the reads too.
    pub searches: Vec<Search>,
    /// What was added to counters, as it was invoked.
    pub increments: Vec<Write>,
    /// Reads of counters that were answered; their timestamps mean nothing.
    pub counted: Vec<Read>,
    /// Conditional requests and serial reads, by partition, as they were invoked.
    pub decisions: BTreeMap<i64, Vec<Decision>>,
    /// Rows that were written to the table that is truncated.
    pub filled: Vec<FilledRow>,
    /// Reads of its partitions that were answered: a cell for each row that they show.
    pub refilled: Vec<Read>,
    /// Its truncations that were acknowledged: when each was asked for, and answered.
    pub truncated: Vec<(u64, u64)>,
    /// Writes of the table that has a view, as they were invoked.
    pub moves_of_rows: Vec<Move>,
    /// Reads of the view.
    pub view_reads: Vec<ViewRead>,
    /// What the view showed in the end, and what its base.
    pub view_and_base: Option<(Table, Table)>,
    /// When a replica first lost writes that it had acknowledged. Only one replica does.
    pub log_lost_at: Option<u64>,
    /// When it last did.
    pub last_loss_at: u64,
    /// The number of datacenters.
    pub datacenters: usize,
    /// Whether that replica must be fenced, so that the loss does not affect what a quorum held.
    pub is_loss_fenced: bool,
    /// What the nodes knew of the cluster, in order of time.
    pub metadata: Vec<MetadataSeen>,
    /// Changes of the schema.
    pub schema: Vec<SchemaRequest>,
    /// The tables that each node knew in the end.
    pub final_tables: Vec<Vec<String>>,
    /// Requests that were answered with an error.
    pub errors: u64,
    /// Pages whose read found replicas different and repaired them.
    pub read_repairs: u64,
    /// What went wrong beyond what checkers look for: nodes that do not start, no convergence.
    pub troubles: Vec<String>,
}

impl History {
    /// Records that a replica may have lost acknowledged writes now.
    pub(crate) fn note_loss(&mut self, now: u64) {
        self.log_lost_at.get_or_insert(now);
        self.last_loss_at = now;
    }

    /// A node has made a mutation durable, which counts when it is a replica.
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

    /// Replicas that certainly have a write, or certainly were asked by a read, at a level. When ranges move, only
    /// majorities mean something.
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

    /// Whether a read must meet what so many replicas held at some time before it: R + W > N. One that
    /// lost its log since then does not count, unless a quorum held the write and the replica is fenced.
    pub fn must_meet(&self, holders: u32, since: u64, read: &Read) -> bool {
        let is_repaired = self.is_loss_fenced && holders > self.replication_factor / 2;
        let lost = !is_repaired
            && self
                .log_lost_at
                .is_some_and(|at| since <= at.max(self.last_loss_at) && at <= read.completed);
        let readers = self.replicas_at(read.level);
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
