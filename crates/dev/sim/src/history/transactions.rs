//! The history of the transaction workloads. A transaction is identified by its index in
//! [`TransactionHistory::transactions`], and writes this number as its value.

use super::WriteOutcome;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The index of a transaction, which is also the unique value that it writes.
pub type Value = usize;

/// The contents of lists.
pub type Lists = BTreeMap<RowKey, Vec<Value>>;

/// The address of a row in a transactional table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowKey {
    /// The index of the table.
    pub table: usize,
    /// The partition key.
    pub partition: i64,
    /// The clustering key.
    pub row: i64,
}

impl fmt::Debug for RowKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "t{}/{}/{}", self.table, self.partition, self.row)
    }
}

/// The version of a list that a transaction has read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Observation {
    /// The whole list.
    List(Vec<Value>),
    /// Only the last element, which a condition has tested.
    Last(Option<Value>),
}

impl Observation {
    /// Returns the transaction that wrote this version, unless the list was empty.
    pub fn writer(&self) -> Option<Value> {
        match self {
            Self::List(values) => values.last().copied(),
            Self::Last(value) => *value,
        }
    }
}

/// The outcome of a transaction, with the time at which its client learned it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionOutcome {
    /// The transaction succeeded, so plain quorum reads see all of it.
    Acknowledged(u64),
    /// The transaction committed, but some of its writes may not have been applied yet.
    Committed(u64),
    /// The transaction wrote nothing, because it is read-only or its condition was false. Its reads are valid.
    Unchanged(u64),
    /// The client was told that nothing was written.
    Aborted,
    /// The transaction may commit at any time, or never.
    Unknown,
}

impl TransactionOutcome {
    /// Returns the time by which the transaction had taken its place in the serial order.
    pub const fn completed(self) -> Option<u64> {
        match self {
            Self::Acknowledged(at) | Self::Committed(at) | Self::Unchanged(at) => Some(at),
            Self::Aborted | Self::Unknown => None,
        }
    }

    /// Returns whether the transaction is known to have written.
    pub const fn has_written(self) -> bool {
        matches!(self, Self::Acknowledged(_) | Self::Committed(_))
    }

    /// Returns whether a read may return the transaction's writes.
    pub const fn may_have_written(self) -> bool {
        !matches!(self, Self::Unchanged(_) | Self::Aborted)
    }

    /// Returns whether the transaction was acknowledged before `time`.
    pub const fn is_acknowledged_before(self, time: u64) -> bool {
        matches!(self, Self::Acknowledged(at) if at < time)
    }
}

/// A request that must be strictly serializable: a transaction, an LWT, a serial read or a plain write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    /// The time at which the client first sent the request.
    pub invoked: u64,
    /// The outcome of the request.
    pub outcome: TransactionOutcome,
    /// The lists to which it appends its value.
    pub appends: Vec<RowKey>,
    /// The lists that it has read. If the outcome is unknown, this is the version that its condition requires.
    pub reads: Vec<(RowKey, Observation)>,
    /// Whether it inserts its value into both partitions of the truncated table.
    pub inserts_pair: bool,
    /// The first error that the client received, other than an expected violation of a constraint.
    pub error: Option<String>,
    /// The ticket with which `SETTLE` resolves an unknown outcome.
    pub ticket: Option<String>,
    /// The statement, for reports.
    pub text: String,
}

/// Describes a successful read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reading<T> {
    /// The time at which the client sent the request. For a restore, the start of its snapshot or backup.
    pub invoked: u64,
    /// The time of the response. For a restore, the end of its snapshot or backup.
    pub completed: u64,
    /// The statement, for reports.
    pub text: String,
    /// The values that were read.
    pub result: T,
}

impl<T> fmt::Display for Reading<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "'{}' from {} to {}",
            self.text, self.invoked, self.completed
        )
    }
}

/// The result of a plain quorum read or scan, which is not isolated from concurrent transactions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlainRows {
    /// The index of the table.
    pub table: usize,
    /// The partition, or `None` for a scan.
    pub partition: Option<i64>,
    /// The lists that were returned.
    pub lists: Lists,
}

/// Everything that the transaction workloads have recorded.
#[derive(Debug, Clone, Default)]
pub struct TransactionHistory {
    /// The requests, in order of invocation.
    pub transactions: Vec<Transaction>,
    /// Whether `transactions` ends with reads of all lists, made after the last write.
    pub has_final_reads: bool,
    /// The plain reads and scans.
    pub plain_reads: Vec<Reading<PlainRows>>,
    /// All lists of a keyspace that no transaction was writing, usually a restored one.
    pub copies: Vec<Reading<Lists>>,
    /// The balances of all accounts.
    pub audits: Vec<Reading<Vec<Option<i64>>>>,
    /// The shifts of both members of a team. A member who is off duty has none.
    pub rosters: Vec<Reading<[Option<i64>; 2]>>,
    /// The times by which shifts had ended.
    pub ended_shifts: BTreeMap<i64, u64>,
    /// The values in the two partitions of the truncated table.
    pub pairs: Vec<Reading<[BTreeSet<Value>; 2]>>,
    /// The same for restored keyspaces.
    pub restored_pairs: Vec<Reading<[BTreeSet<Value>; 2]>>,
    /// The invocation time and the outcome of each `TRUNCATE`.
    pub truncations: Vec<(u64, WriteOutcome)>,
}

/// The numbers of requests of the transaction workloads, by outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TransactionCounts {
    /// The requests that are known to have written.
    pub committed: usize,
    /// The requests that only read.
    pub unchanged: usize,
    /// The requests that failed without an effect.
    pub aborted: usize,
    /// The requests whose outcome remained unknown.
    pub unknown: usize,
}

impl TransactionHistory {
    /// Counts the requests.
    pub fn counts(&self) -> TransactionCounts {
        let mut counts = TransactionCounts::default();
        for transaction in &self.transactions {
            *match transaction.outcome {
                TransactionOutcome::Acknowledged(_) | TransactionOutcome::Committed(_) => {
                    &mut counts.committed
                }
                TransactionOutcome::Unchanged(_) => &mut counts.unchanged,
                TransactionOutcome::Aborted => &mut counts.aborted,
                TransactionOutcome::Unknown => &mut counts.unknown,
            } += 1;
        }
        counts
    }

    /// Describes a transaction for a report.
    pub fn describe(&self, value: Value) -> String {
        match self.transactions.get(value) {
            Some(one) => format!(
                "T{value} ('{}' from {}, {:?})",
                one.text, one.invoked, one.outcome
            ),
            None => format!("T{value}, which does not exist"),
        }
    }
}
