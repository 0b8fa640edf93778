//! The part of a receipt that describes a transaction.

use quorate_types::Token;
use std::fmt;
use std::time::Duration;

/// The attempts and partitions of a transaction.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TransactionReceipt {
    /// The number of attempts, including the last.
    pub attempts: u32,
    /// The partitions of the last attempt, in lock order.
    pub partitions: Vec<PartitionReceipt>,
    /// The text of the first condition that did not hold.
    pub false_condition: Option<String>,
}

/// One partition's part in a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionReceipt {
    /// The table, as `keyspace.table`.
    pub table: String,
    /// The partition's token.
    pub token: Token,
    /// The way in which the transaction used the partition.
    pub role: PartitionRole,
    /// The time for which the transaction waited for the locks of others.
    pub lock_wait: Duration,
}

/// The way in which a transaction uses a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartitionRole {
    /// The transaction was evaluated and committed in a Paxos round of this partition.
    Primary,
    /// The partition was locked in order to be written.
    WriteLock,
    /// The partition was locked only in order to be read.
    ReadLock,
    /// The partition was read without a lock, by a transaction that writes nothing.
    Snapshot,
}

impl PartitionRole {
    /// Returns the name in the client protocols.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Primary => "primary",
            Self::WriteLock => "write_lock",
            Self::ReadLock => "read_lock",
            Self::Snapshot => "snapshot",
        }
    }
}

impl fmt::Display for PartitionReceipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let token = self.token.value();
        write!(f, "{} token {token}: {}", self.table, self.role.name())?;
        if !self.lock_wait.is_zero() {
            write!(f, ", waited {} µs", self.lock_wait.as_micros())?;
        }
        Ok(())
    }
}
