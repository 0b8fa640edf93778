//! Named operations: increments that a client may ask for again without having them counted twice.
//!
//! Whoever counts one writes a record beside the shards, in the same mutation, so that whoever has the one has the
//! other. A record is a row of the partition that lies behind every bound ([`key::hidden_clustering`]): no
//! statement reaches it, and replicas treat it like any row.
//!
//! ```text
//!   first attempt     a leader counts it, if no later attempt has asked there
//!   later attempts    ask every replica: has it been counted?
//!                       one has it          that one brings it to the others
//!                       nobody has          counted now: each has promised to count no earlier attempt
//!                       one cannot be asked nobody can tell yet
//! ```
//!
//! # Invariants
//!
//! * **OP1** A leader counts an attempt only if it has promised nothing to a later one.
//! * **OP2** Records outlive the time in which an operation is taken.
//! * **OP3** Who may have lost records neither counts nor promises what they may have been of.

use crate::Cell;
use crate::CellState;
use crate::ColumnId;
use crate::Expiring;
use crate::Row;
use crate::counter::Increments;
use crate::key;
use crate::read::digest::murmur3;
use bytes::Bytes;
use quorate_types::NowInSeconds;
use uuid::Uuid;

/// One time that a client asks for an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attempt {
    /// The operation's name: a time UUID.
    pub operation: Uuid,
    /// Later attempts have larger ones, microseconds since 1970; `None`: the first attempt.
    pub ballot: Option<i64>,
}

/// What a replica knows of an operation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Record {
    /// The ballot of the latest attempt that asked here.
    promised: Option<i64>,
    /// The [`digest`] of what was counted.
    pub counted: Option<Bytes>,
}

/// How long a record is kept, seconds.
const KEPT_SECS: u32 = 600;
const MICROS_PER_SEC: i64 = 1_000_000;
/// How old an operation's name may be (**OP2**), microseconds.
pub const AGE_MAX_MICROS: i64 = 300 * MICROS_PER_SEC;
/// How far ahead of a node's clock an operation's name may be, microseconds.
pub const AHEAD_MAX_MICROS: i64 = 10 * MICROS_PER_SEC;

const PROMISED: ColumnId = ColumnId(0);
const COUNTED: ColumnId = ColumnId(1);

/// An operation that cannot be taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadOperation {
    /// Its name does not say when it was given.
    #[error("the idempotency key (operation ID) must be a time UUID (version 1), but {0} is not")]
    NoTime(Uuid),
    /// Nobody can tell any more whether it was counted.
    #[error(
        "idempotency key {0} is too old or too far in the future: its time must be at most 5 minutes ago and at most 10 seconds ahead"
    )]
    OutOfTime(Uuid),
}

impl Attempt {
    /// Whether it is the latest that has asked here, so that it may be counted (**OP1**).
    pub fn is_latest(&self, record: &Record) -> bool {
        self.ballot == record.promised
    }

    /// Whether it comes after all that have asked here, so that it can be promised to count none of them.
    pub fn is_later(&self, record: &Record) -> bool {
        self.ballot > record.promised
    }

    /// The record of having promised it, or counted something, of which it is the [`digest`].
    pub fn record(&self, counted: Option<Bytes>, now: NowInSeconds) -> Row {
        let cell = |column, at: i64, value| Cell {
            column,
            path: None,
            // No deletion of the partition takes it away before its time.
            timestamp: at.saturating_add(i64::from(KEPT_SECS) * MICROS_PER_SEC),
            state: CellState::Expiring(
                value,
                Expiring {
                    ttl: KEPT_SECS,
                    expiry: now.0.saturating_add(KEPT_SECS),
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
    /// Reads what [`Attempt::record`] wrote, as far as it is live; `None`: nothing was.
    pub fn of(row: Option<&Row>) -> Self {
        let cells = row.map_or(&[][..], |row| &row.cells);
        let of = |column| cells.iter().find(|cell| cell.column == column);
        let ballot = |cell: &Cell| cell.timestamp - i64::from(KEPT_SECS) * MICROS_PER_SEC;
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

/// The framed clustering of an operation's record.
pub fn clustering(operation: Uuid) -> Bytes {
    key::hidden_clustering(operation.as_bytes())
}

/// When an operation was named, microseconds since 1970; `None`: its name is no time UUID.
pub fn named_at(operation: Uuid) -> Option<i64> {
    let (secs, nanos) = operation.get_timestamp()?.to_unix();
    let secs = i64::try_from(secs).unwrap_or(i64::MAX);
    let micros = secs.saturating_mul(MICROS_PER_SEC);
    Some(micros.saturating_add(i64::from(nanos / 1_000)))
}

/// Gives [`named_at`] of an operation that can be taken at `now_micros`.
///
/// # Errors
/// [`BadOperation`].
pub fn judge(operation: Uuid, now_micros: i64) -> Result<i64, BadOperation> {
    let named_at = named_at(operation).ok_or(BadOperation::NoTime(operation))?;
    let age = now_micros.saturating_sub(named_at);
    if (-AHEAD_MAX_MICROS..=AGE_MAX_MICROS).contains(&age) {
        Ok(named_at)
    } else {
        Err(BadOperation::OutOfTime(operation))
    }
}

/// What tells increments from others: a name means one statement.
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
    use crate::Limits;
    use crate::Mutation;
    use crate::ReadCommand;
    use crate::ReadTarget;
    use crate::Slice;
    use crate::counter::OfCounters;
    use crate::key::row_suffix;
    use crate::memory::MemoryTable;
    use crate::partition;
    use crate::reconcile::merge_rows;
    use quorate_types::Epoch;
    use quorate_types::TableId;
    use quorate_types::TokenRange;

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
        Increments::sum([OfCounters(vec![one])].iter())
    }

    #[test]
    fn increments_are_told_from_others() {
        assert_eq!(digest(&adding(1)), digest(&adding(1)));
        assert_ne!(digest(&adding(1)), digest(&adding(10)));
    }

    /// How many rows of the partition a read is told.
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
            limits: Limits {
                rows: all,
                rows_per_partition: all,
                reply_bytes: all,
                tombstones: all,
            },
            after: None,
        };
        let reply = partition::read(table, &command).unwrap();
        reply.partitions.iter().map(|one| one.entries.len()).sum()
    }

    #[test]
    fn records_are_no_statements_rows_and_go_when_they_expire() {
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
    fn an_operation_is_taken_for_five_minutes() {
        let operation = attempt(None).operation;
        let named_at = |later: i64| judge(operation, NOW_MICROS + later * MICROS_PER_SEC);
        assert_eq!([0, 300, -10].map(named_at), [Ok(NOW_MICROS); 3]);
        let late = Err(BadOperation::OutOfTime(attempt(None).operation));
        assert_eq!([301, -11].map(named_at), [late; 2]);
        let nameless = Uuid::from_u128(7);
        let refused = Err(BadOperation::NoTime(nameless));
        assert_eq!(judge(nameless, NOW_MICROS), refused);
    }

    #[test]
    fn whoever_promised_counts_no_earlier_attempt() {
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
