//! Limits the memory of reads on a replica: [`ReadBudget`] for one reply, [`ReadTotal`] for the replies of one Paxos
//! round, and [`ReadMemory`] for all replies that exist at one time.
//!
//! A read ends after the row that reaches its budget, because every read must make progress. For the same reason, the
//! reads that fill a total or a pool succeed, and only later ones are refused.

use super::{DataReply, Entry, Limits, PartitionData, ReadCommand};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Replies of up to this size are not charged, so that small reads succeed while large ones exhaust a pool.
const FREE_BYTES: usize = 16 << 10;

/// The size of a reply at which a replica stops reading. Every command has one, and none exceeds [`Self::MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadBudget(u32);

impl ReadBudget {
    /// The largest budget, for reads whose callers cannot continue them. Unless such a read names only one row, its
    /// caller must check [`Limits::check_whole`].
    pub const MAX: Self = Self(32 << 20);

    /// Returns a budget of `bytes`, or [`Self::MAX`] if that is less.
    pub const fn new(bytes: u32) -> Self {
        if bytes < Self::MAX.0 {
            Self(bytes)
        } else {
            Self::MAX
        }
    }

    /// Returns the size in bytes, as it is encoded.
    pub const fn get(self) -> u32 {
        self.0
    }

    /// Returns the size in bytes.
    pub const fn bytes(self) -> usize {
        self.0 as usize
    }
}

/// The error for reads that must be complete, but do not fit into their budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OverBudget;

/// The size of the replies to a series of reads. The budget of each read also covers those before it, so that the
/// total does not grow with their number.
#[derive(Debug, Default)]
pub struct ReadTotal(usize);

impl ReadTotal {
    /// Checks that the earlier replies leave a part of the command's budget.
    pub const fn admit(&self, command: &ReadCommand) -> Result<(), OverBudget> {
        if self.0 > command.limits.reply_bytes.bytes() {
            return Err(OverBudget);
        }
        Ok(())
    }

    /// Counts a reply.
    pub fn add(&mut self, reply: &DataReply) {
        self.0 += reply.bytes();
    }
}

impl Limits {
    /// Fails if the budget is the largest, and has ended the reply before the row limit. The reply must come from this
    /// node, because an encoded one has no count of rows.
    pub fn check_whole(self, reply: &DataReply) -> Result<(), OverBudget> {
        let is_cut = reply.stopped_at.is_some()
            && self.reply_bytes == ReadBudget::MAX
            && reply.scanned.rows < self.rows
            && reply.bytes() >= ReadBudget::MAX.bytes() / 2;
        if is_cut { Err(OverBudget) } else { Ok(()) }
    }
}

impl DataReply {
    /// Returns the memory of the decoded reply. For small rows and tombstones, it is several times [`Self::bytes`].
    #[inline]
    pub fn memory_bytes(&self) -> usize {
        let entries = self
            .partitions
            .iter()
            .map(|partition| partition.entries.len());
        self.bytes()
            + entries.sum::<usize>() * size_of::<Entry>()
            + self.partitions.len() * size_of::<PartitionData>()
    }
}

/// A pool of memory for replies.
#[derive(Debug)]
pub struct ReadMemory {
    used: AtomicUsize,
    bytes_max: usize,
}

impl ReadMemory {
    /// Creates a pool of `bytes_max` bytes.
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self {
            used: AtomicUsize::new(0),
            bytes_max,
        })
    }

    /// Charges `bytes` until the result is dropped. Returns `None` if earlier charges have exhausted the pool. One
    /// charge may exceed the pool, so that a row of any size can be read when the node is idle.
    #[inline]
    pub fn charge(self: &Arc<Self>, bytes: usize) -> Option<Charge> {
        self.charge_beside(bytes, || 0)
    }

    /// Like [`Self::charge`], for a caller that needs several replies at once. The bytes that it has already charged,
    /// which `own` returns, do not count against it.
    #[inline]
    pub fn charge_beside(
        self: &Arc<Self>,
        bytes: usize,
        own: impl FnOnce() -> usize,
    ) -> Option<Charge> {
        if bytes <= FREE_BYTES {
            return Some(Charge::default());
        }
        let before = self.used.fetch_add(bytes, Ordering::Relaxed);
        let held = Held {
            memory: Arc::clone(self),
            bytes,
        };
        (before.saturating_sub(own()) < self.bytes_max).then(|| Charge(Some(Arc::new(held))))
    }
}

/// Memory that is charged to a [`ReadMemory`] until the last clone is dropped. The default is no charge.
#[derive(Debug, Clone, Default)]
pub struct Charge(Option<Arc<Held>>);

impl Charge {
    /// Returns the number of bytes that are charged.
    pub fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |held| held.bytes)
    }
}

#[derive(Debug)]
struct Held {
    memory: Arc<ReadMemory>,
    bytes: usize,
}

impl Drop for Held {
    fn drop(&mut self) {
        self.memory.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::row_suffix;
    use crate::partition::test_support::{clustering, everything};
    use crate::{Position, ScanCounts};
    use bytes::Bytes;
    use quorate_types::Token;

    #[test]
    fn exhausted_pool_admits_only_small_replies_until_a_charge_is_dropped() {
        let memory = ReadMemory::new(1 << 20);
        let first = memory.charge(5 << 20).unwrap();
        assert!(memory.charge(FREE_BYTES + 1).is_none());
        assert_eq!(memory.charge(FREE_BYTES).unwrap().bytes(), 0);
        let copy = first.clone();
        drop(first);
        assert!(memory.charge(FREE_BYTES + 1).is_none());
        drop(copy);
        assert_eq!(memory.charge(1 << 20).unwrap().bytes(), 1 << 20);
    }

    #[test]
    fn only_the_charges_of_others_exhaust_a_pool() {
        let memory = ReadMemory::new(1 << 20);
        let first = memory.charge(5 << 20).unwrap();
        let _second = memory.charge_beside(5 << 20, || first.bytes()).unwrap();
        assert!(memory.charge_beside(5 << 20, || first.bytes()).is_none());
    }

    #[test]
    fn budget_from_a_peer_is_limited() {
        let mut command = everything();
        command.limits.reply_bytes = ReadBudget(u32::MAX);
        let decoded = ReadCommand::decode(command.encode()).unwrap();
        assert_eq!(decoded.limits.reply_bytes, ReadBudget::MAX);
    }

    #[test]
    fn reply_that_the_largest_budget_has_ended_is_not_whole() {
        let key = Bytes::from_static(b"k");
        let entry = Entry {
            suffix: row_suffix(&clustering(&[1])),
            fragment: vec![0; 1 << 20].into(),
        };
        let reply = DataReply {
            stopped_at: Some(Position {
                token: Token::of_key(&key),
                key: key.clone(),
                suffix: entry.suffix.clone(),
                rows_seen: 32,
            }),
            partitions: vec![PartitionData {
                key,
                entries: vec![entry; 32],
            }],
            scanned: ScanCounts {
                rows: 32,
                tombstones: 0,
            },
            ..DataReply::default()
        };
        let mut command = everything();
        assert_eq!(command.limits.check_whole(&reply), Err(OverBudget));
        command.limits.rows = 32;
        assert_eq!(command.limits.check_whole(&reply), Ok(()));
    }
}
