//! The part of a receipt that describes a transaction.

use super::Micros;
use crate::proto;
use quorate_types::Token;
use std::fmt;
use std::time::Duration;

/// The attempts and partitions of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionReceipt {
    attempts: u32,
    partitions: Vec<PartitionReceipt>,
    false_condition: String,
}

/// One partition's part in a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionReceipt {
    table: String,
    token: Token,
    /// The node's name for the role, which this driver may not know.
    pub(super) role: String,
    pub(super) lock_wait_micros: u64,
}

/// The way in which a transaction uses a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum PartitionRole {
    /// The transaction was evaluated and committed at this partition.
    Primary,
    /// The partition was locked in order to be written.
    WriteLock,
    /// The partition was locked only in order to be read.
    ReadLock,
    /// The partition was read without a lock, by a transaction that writes nothing.
    Snapshot,
}

impl TransactionReceipt {
    pub(super) fn from_proto(transaction: proto::receipt::Transaction) -> Self {
        let partitions = transaction
            .partitions
            .into_iter()
            .map(|partition| PartitionReceipt {
                table: partition.table,
                token: Token::new(partition.token),
                role: partition.role,
                lock_wait_micros: partition.lock_wait_micros,
            });
        Self {
            attempts: transaction.attempts,
            partitions: partitions.collect(),
            false_condition: transaction.false_condition,
        }
    }

    /// Returns the number of attempts that the coordinator made, including the last.
    pub const fn attempts(&self) -> u32 {
        self.attempts
    }

    /// Returns the partitions of the last attempt, in lock order.
    pub fn partitions(&self) -> &[PartitionReceipt] {
        &self.partitions
    }

    /// Returns the text of the first condition that did not hold.
    pub fn false_condition(&self) -> Option<&str> {
        (!self.false_condition.is_empty()).then_some(self.false_condition.as_str())
    }
}

impl PartitionReceipt {
    /// Returns the table, as `keyspace.table`.
    pub fn table(&self) -> &str {
        &self.table
    }

    /// Returns the partition's token.
    pub const fn token(&self) -> Token {
        self.token
    }

    /// Returns the partition's role, or `None` if it is newer than this driver.
    pub fn role(&self) -> Option<PartitionRole> {
        match self.role.as_str() {
            "primary" => Some(PartitionRole::Primary),
            "write_lock" => Some(PartitionRole::WriteLock),
            "read_lock" => Some(PartitionRole::ReadLock),
            "snapshot" => Some(PartitionRole::Snapshot),
            _ => None,
        }
    }

    /// Returns the time for which the transaction waited for the locks of others.
    pub const fn lock_wait(&self) -> Duration {
        Duration::from_micros(self.lock_wait_micros)
    }
}

/// Formats the transaction as lines of a receipt, without a trailing newline.
impl fmt::Display for TransactionReceipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "attempts     {}", self.attempts)?;
        for (index, partition) in self.partitions.iter().enumerate() {
            let label = if index == 0 { "partitions" } else { "" };
            write!(f, "\n{label:<12} {partition}")?;
        }
        if let Some(condition) = self.false_condition() {
            write!(f, "\ncondition    {condition} did not hold")?;
        }
        Ok(())
    }
}

impl fmt::Display for PartitionReceipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let token = self.token.value();
        write!(f, "{} token {token}: {}", self.table, self.role)?;
        if self.lock_wait_micros > 0 {
            write!(f, ", waited {}", Micros(self.lock_wait_micros))?;
        }
        Ok(())
    }
}
