//! The part of a partition's Paxos state that transactions across partitions use. Every proposal carries all of it.
//! `quorate_lwt::steps` has the rules that change it.

use super::{PaxosInstance, RequestId};
use crate::field::{Field, Trailing, fields};
use crate::fragment::reader::{ByteReader, DecodeError};
use bytes::Bytes;
use quorate_types::{Epoch, HostId, NowInSeconds};
use uuid::Uuid;

/// The age, in microseconds before a round's ballot, from which an attempt counts as aborted. State is kept for this
/// long after the repair watermark has passed it, so purging never lowers an abort bound.
pub const ATTEMPT_AGE_MAX_MICROS: u64 = 600_000_000;

/// The transaction state of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct TransactionState {
    /// The time of the last change to the rows, in microseconds, or zero if it is not known. It is not earlier than the
    /// timestamp of that change.
    pub version: u64,
    /// No attempt with this ID or a lower one may commit here.
    pub abort_bound: RequestId,
    /// The lock, if an attempt holds it.
    pub lock: Option<Lock>,
    /// The transactions that have committed here, and whose other partitions may not be written yet.
    pub records: Vec<Record>,
    /// The results of the transactions that this proposal commits.
    pub results: Trailing<Vec<KeptResult>>,
}

impl TransactionState {
    /// The state of a partition that no transaction has used.
    pub const NEW: Self = Self {
        version: 0,
        abort_bound: RequestId {
            micros: 0,
            unique: Uuid::nil(),
        },
        lock: None,
        records: Vec::new(),
        results: Trailing(Vec::new()),
    };

    /// Returns whether the partition has a lock or a commit record.
    pub const fn is_open(&self) -> bool {
        self.lock.is_some() || !self.records.is_empty()
    }

    /// Returns the commit record of an attempt.
    pub fn record_of(&self, attempt: RequestId) -> Option<&Record> {
        self.records.iter().find(|record| record.attempt == attempt)
    }
}

/// The lock of one attempt on a secondary partition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Lock {
    /// The attempt.
    pub attempt: RequestId,
    /// Whether the transaction may write the partition.
    pub is_write: bool,
    /// The time of the grant, in microseconds.
    pub granted: u64,
    /// The epoch under which the attempt began.
    pub epoch: Epoch,
    /// The node that runs the attempt.
    pub coordinator: HostId,
    /// The partition that decides the attempt.
    pub primary: PaxosInstance,
}

/// A commit record: the writes of a committed transaction to its secondary partitions.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Record {
    /// The attempt that committed.
    pub attempt: RequestId,
    /// The transaction.
    pub request: RequestId,
    /// The timestamp of its writes, in microseconds.
    pub timestamp: u64,
    /// The epoch of the commit.
    pub epoch: Epoch,
    /// One encoded mutation for each secondary partition that is written.
    pub mutations: Vec<Bytes>,
}

impl Record {
    /// Returns the approximate size of the encoded record.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.mutations.iter().map(Bytes::len).sum::<usize>()
    }
}

/// The inputs of a committed transaction's SELECT, from which a retry builds the same result.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct KeptResult {
    /// The transaction.
    pub request: RequestId,
    /// The time at which it evaluated TTLs.
    pub now: NowInSeconds,
    /// The encoded replies to the reads of each partition, without the values that no query uses.
    pub rows: Vec<Vec<Bytes>>,
}

impl KeptResult {
    /// Returns the approximate size of the encoding.
    pub fn bytes(&self) -> usize {
        let replies = self.rows.iter().flatten().map(|reply| reply.len() + 2);
        size_of::<Self>() + self.rows.len() + replies.sum::<usize>()
    }
}

fields! {
    TransactionState { version, abort_bound, lock, records, results }
    KeptResult { request, now, rows }
    Lock { attempt, is_write, granted, epoch, coordinator, primary }
    Record { attempt, request, timestamp, epoch, mutations }
}
