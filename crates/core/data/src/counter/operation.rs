//! Idempotent counter updates: increments that a client can retry without counting them twice.
//!
//! The client identifies an operation by an idempotency key (operation ID). The leader that counts it writes a
//! `Record` in the same mutation as the shards, so a replica has either both or neither. A record is a hidden row of
//! the partition ([`key::hidden_clustering`]): no statement can read it, and replicas treat it like any other row.
//!
//! ```text
//!   first attempt     claims the key on the replicas, one of which then counts it
//!   later attempts    ask every replica whether the operation was counted
//!                       one has it          that replica sends it to the others
//!                       none has it         count it now: each has promised to count no earlier attempt
//!                       one is unreachable  the outcome is not known yet
//! ```
//!
//! # Invariants
//!
//! * **OP1** A leader counts an attempt only if it has made no promise to a later attempt.
//! * **OP2** Records outlive the period in which their operation is accepted.
//! * **OP3** A replica that may have lost records neither counts nor promises the operations that they may have
//!   covered.
//! * **OP4** A replica grants a key to at most one attempt: all claims have the same ballot, which it promises once.

use crate::counter::Increments;
use crate::read::digest::murmur3;
use crate::{Cell, CellState, ColumnId, Expiring, Row, key};
use bytes::Bytes;
use quorate_types::NowInSeconds;
use uuid::Uuid;

/// One attempt by a client to execute an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attempt {
    /// The operation ID: a time UUID.
    pub operation: Uuid,
    /// Orders the retries, in microseconds since 1970. `None` for a first attempt without a claim.
    pub ballot: Option<i64>,
}

/// A replica's record of an operation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Record {
    /// The ballot of the latest attempt that reached this replica.
    promised: Option<i64>,
    /// The [`digest`] of the increments, if they were counted.
    pub counted: Option<Bytes>,
}

/// The TTL of a record, in seconds.
const RECORD_TTL_SECS: u32 = 600;
const MICROS_PER_SEC: i64 = 1_000_000;
/// The maximum age of an operation ID (**OP2**), in microseconds.
pub const AGE_MAX_MICROS: i64 = 300 * MICROS_PER_SEC;
/// The maximum time by which an operation ID may be ahead of the node's clock, in microseconds.
pub const AHEAD_MAX_MICROS: i64 = 10 * MICROS_PER_SEC;

const PROMISED: ColumnId = ColumnId(0);
const COUNTED: ColumnId = ColumnId(1);

/// The reason for rejecting an operation ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidOperationId {
    /// The ID contains no timestamp.
    #[error("the idempotency key (operation ID) must be a time UUID (version 1), but {0} is not")]
    NotTimeUuid(Uuid),
    /// The ID's time is outside the accepted window, so the records cannot show whether the operation was counted.
    #[error(
        "idempotency key {0} is too old or too far in the future: its time must be at most 5 minutes ago and at most 10 seconds ahead"
    )]
    OutOfTime(Uuid),
}

impl Attempt {
    /// Returns whether this is the latest attempt to reach the replica, so that it may be counted (**OP1**).
    pub fn is_latest(&self, record: &Record) -> bool {
        self.ballot == record.promised
    }

    /// Returns whether this attempt follows all that have reached the replica, so that the replica can promise to count
    /// none of them.
    pub fn is_later(&self, record: &Record) -> bool {
        self.ballot > record.promised
    }

    /// Returns the row that records the promise to this attempt and, if it was counted, the [`digest`] of its
    /// increments.
    pub fn record(&self, counted: Option<Bytes>, now: NowInSeconds) -> Row {
        let cell = |column, at: i64, value| Cell {
            column,
            path: None,
            // The future timestamp keeps a partition deletion from removing the record before it expires.
            timestamp: at.saturating_add(i64::from(RECORD_TTL_SECS) * MICROS_PER_SEC),
            state: CellState::Expiring(
                value,
                Expiring {
                    ttl: RECORD_TTL_SECS,
                    expiry: now.0.saturating_add(RECORD_TTL_SECS),
                },
            ),
        };
        let promised = self
            .ballot
            .map(|ballot| cell(PROMISED, ballot, Bytes::new()));
        let counted_at = i64::from(now.0) * MICROS_PER_SEC;
        let counted = counted.map(|digest| cell(COUNTED, counted_at, digest));
        Row {
            cells: promised.into_iter().chain(counted).collect(),
            ..Row::default()
        }
    }
}

impl Record {
    /// Decodes the live part of a row written by [`Attempt::record`]. `None` yields an empty record.
    pub fn of(row: Option<&Row>) -> Self {
        let cells = row.map_or(&[][..], |row| &row.cells);
        let of = |column| cells.iter().find(|cell| cell.column == column);
        let ballot = |cell: &Cell| cell.timestamp - i64::from(RECORD_TTL_SECS) * MICROS_PER_SEC;
        let digest = |cell: &Cell| match &cell.state {
            CellState::Live(value) | CellState::Expiring(value, _) => value.clone(),
            CellState::Tombstone { .. } => Bytes::new(),
        };
        Self {
            promised: of(PROMISED).map(ballot),
            counted: of(COUNTED).map(digest),
        }
    }
}

/// Returns the framed clustering of an operation's record.
pub fn clustering(operation: Uuid) -> Bytes {
    key::hidden_clustering(operation.as_bytes())
}

/// Returns the time in an operation ID, in microseconds since 1970, or `None` if the ID is not a time UUID.
pub fn named_at(operation: Uuid) -> Option<i64> {
    let (secs, nanos) = operation.get_timestamp()?.to_unix();
    let secs = i64::try_from(secs).unwrap_or(i64::MAX);
    let micros = secs.saturating_mul(MICROS_PER_SEC);
    Some(micros.saturating_add(i64::from(nanos / 1_000)))
}

/// Checks that an operation is acceptable at `now_micros`, and returns its [`named_at`] time.
///
/// # Errors
/// [`InvalidOperationId`].
pub fn check_id(operation: Uuid, now_micros: i64) -> Result<i64, InvalidOperationId> {
    let named_at = named_at(operation).ok_or(InvalidOperationId::NotTimeUuid(operation))?;
    let age = now_micros.saturating_sub(named_at);
    if (-AHEAD_MAX_MICROS..=AGE_MAX_MICROS).contains(&age) {
        Ok(named_at)
    } else {
        Err(InvalidOperationId::OutOfTime(operation))
    }
}

/// Returns a hash of the increments, which detects an operation ID that is reused for a different statement.
pub fn digest(increments: &Increments) -> Bytes {
    let mut content = Vec::new();
    for (suffix, column, delta) in increments.iter() {
        content.extend_from_slice(&(suffix.len() as u32).to_be_bytes());
        content.extend_from_slice(suffix);
        content.extend_from_slice(&column.0.to_be_bytes());
        content.extend_from_slice(&delta.to_be_bytes());
    }
    Bytes::copy_from_slice(&murmur3(&content).to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::counter::CounterMap;
    use crate::key::row_suffix;
    use crate::memory::MemoryTable;
    use crate::reconcile::merge_rows;
    use crate::{Limits, Mutation, ReadCommand, ReadTarget, Slice, partition};
    use quorate_types::{Epoch, TableId, TokenRange};

    const NOW: NowInSeconds = NowInSeconds(1_000_000);
    const NOW_MICROS: i64 = 1_000_000 * MICROS_PER_SEC;

    fn attempt(ballot: Option<i64>) -> Attempt {
        let time = uuid::Timestamp::from_unix(uuid::NoContext, u64::from(NOW.0), 0);
        Attempt {
            operation: Uuid::new_v1(time, &[1; 6]),
            ballot,
        }
    }

    fn adding(delta: i64) -> Increments {
        let one = (row_suffix(b"8"), ColumnId(1), delta);
        Increments::sum(
            [CounterMap {
                counters: vec![one],
                spellings: Vec::new(),
            }]
            .iter(),
        )
    }

    #[test]
    fn different_increments_have_different_digests() {
        assert_eq!(digest(&adding(1)), digest(&adding(1)));
        assert_ne!(digest(&adding(1)), digest(&adding(10)));
    }

    /// Returns the number of rows that a read of the partition finds.
    fn rows(table: &MemoryTable, slice: Slice, now: u32) -> usize {
        let all = u32::MAX;
        let command = ReadCommand {
            choice: None,
            table: TableId(Uuid::nil()),
            epoch: Epoch(1),
            now: NowInSeconds(now),
            purge_before_secs: now,
            target: ReadTarget::Partition(Bytes::from_static(b"k")),
            slices: vec![slice],
            reversed: false,
            purpose: crate::ReadPurpose::Maintenance,
            limits: Limits {
                rows: all,
                rows_per_partition: all,
                reply_bytes: crate::ReadBudget::MAX,
                tombstones: all,
            },
            after: None,
            cells: None,
            omitted_rows_max: 0,
        };
        let reply = partition::read(table, &command).unwrap();
        reply.partitions.iter().map(|one| one.entries.len()).sum()
    }

    #[test]
    fn operation_records_are_hidden_and_purged_on_expiry() {
        let attempt = attempt(Some(3));
        let clustering = clustering(attempt.operation);
        let key = Bytes::from_static(b"k");
        let mut mutation = Mutation::new(TableId(Uuid::nil()), Epoch(1), key);
        mutation.insert(
            row_suffix(&clustering),
            &attempt.record(Some(digest(&adding(1))), NOW),
        );
        let mutation = Mutation::decode(mutation.encode()).unwrap();
        let mut table = MemoryTable::default();
        table.apply(&mutation);
        assert_eq!(rows(&table, Slice::everything(), NOW.0), 0);
        assert_eq!(rows(&table, Slice::point(&clustering), NOW.0), 1);
        table
            .sweep(TokenRange::FULL, NowInSeconds(NOW.0 + 599), 0)
            .unwrap();
        assert_eq!(table.len(), 1, "OP2");
        table
            .sweep(TokenRange::FULL, NowInSeconds(NOW.0 + 601), 0)
            .unwrap();
        assert_eq!(table.len(), 0);
    }

    #[test]
    fn operation_id_is_accepted_for_five_minutes() {
        let operation = attempt(None).operation;
        let named_at = |later: i64| check_id(operation, NOW_MICROS + later * MICROS_PER_SEC);
        assert_eq!([0, 300, -10].map(named_at), [Ok(NOW_MICROS); 3]);
        let late = Err(InvalidOperationId::OutOfTime(attempt(None).operation));
        assert_eq!([301, -11].map(named_at), [late; 2]);
        let nameless = Uuid::from_u128(7);
        let refused = Err(InvalidOperationId::NotTimeUuid(nameless));
        assert_eq!(check_id(nameless, NOW_MICROS), refused);
    }

    #[test]
    fn promise_rejects_earlier_attempts() {
        let [first, second, third] = [None, Some(NOW_MICROS), Some(NOW_MICROS + 1)].map(attempt);
        let nothing = Record::default();
        assert!(first.is_latest(&nothing) && !second.is_latest(&nothing));
        let promised = second.record(None, NOW);
        let known = Record::of(Some(&promised));
        assert!(second.is_later(&nothing) && third.is_later(&known) && !second.is_later(&known));
        assert!(!first.is_latest(&known) && second.is_latest(&known), "OP1");
        let counted = merge_rows(&promised, &second.record(Some(digest(&adding(1))), NOW));
        let counted = merge_rows(&counted, &third.record(None, NOW));
        assert!(known.counted.is_none() && Record::of(Some(&counted)).counted.is_some());
    }
}
