//! The trait [`Maintenance`] and the types in its signatures.

use crate::{EngineError, FileGarbage};
use quorate_types::{NowInSeconds, TableId, TokenRange};
use std::ops::AddAssign;
use std::sync::Arc;

/// Flushes, compactions, checksum verification and tombstone GC.
pub trait Maintenance: Send + Sync + 'static {
    /// Keeps background work from treating cells as expired after `now`, whatever the system clock shows.
    fn limit_expiry(&self, now: NowInSeconds);

    /// Writes memtables to files: of one table, or of all.
    fn flush(&self, table: Option<TableId>)
    -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Runs a sweep (tombstone GC) over a token range, which removes shadowed data, expired values and purgeable
    /// tombstones from the disk. Writes continue meanwhile.
    fn sweep(
        &self,
        table: TableId,
        range: TokenRange,
        policy: PurgePolicy,
    ) -> impl Future<Output = Result<SweepReport, EngineError>> + Send;

    /// Estimates the garbage in each file of a table, and in its memtables, without scanning the files.
    fn garbage(
        &self,
        table: TableId,
    ) -> impl Future<Output = Result<Vec<FileGarbage>, EngineError>> + Send;

    /// Compacts a range, which frees the space of the entries that background sweeps have purged from it.
    fn reclaim(
        &self,
        table: TableId,
        range: TokenRange,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Verifies the checksums of a range's files at a limited rate, and treats a corrupt one as a read does. Each file
    /// belongs to one token, so ranges that cover the ring verify every file once.
    fn verify(
        &self,
        table: TableId,
        range: TokenRange,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Compacts a table's files, which removes overwritten data.
    fn compact(&self, table: TableId) -> impl Future<Output = Result<(), EngineError>> + Send;
}

/// Specifies the data that a sweep may purge.
#[derive(Clone)]
pub struct PurgePolicy {
    /// The time at which expiry is evaluated.
    pub now: NowInSeconds,
    /// Tombstones created before this second may be purged, if the table's `gc_grace` also allows it.
    pub purge_before_secs: u32,
    /// Decided Paxos state with a ballot before this second may be purged, if tombstones of that age may.
    pub paxos_before_secs: u32,
    /// Whether the sweep limits its rate, and leaves the compaction to [`Maintenance::reclaim`].
    pub is_background: bool,
    /// Whether the caller runs [`Maintenance::compact`] afterwards, so that the sweep need not compact its range.
    pub precedes_compaction: bool,
    /// Returns whether the policy is still valid, and is called immediately before each purge. A range that starts to
    /// move during the sweep may receive rows that are older than their tombstones.
    pub is_still_valid: Arc<dyn Fn() -> bool + Send + Sync>,
}

impl PurgePolicy {
    /// Returns a policy that purges everything the table's `gc_grace` allows.
    pub fn after_gc_grace(now: NowInSeconds) -> Self {
        Self {
            now,
            purge_before_secs: now.0,
            paxos_before_secs: now.0,
            is_background: false,
            precedes_compaction: false,
            is_still_valid: Arc::new(|| true),
        }
    }
}

/// The statistics of a sweep.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SweepReport {
    /// Entries looked at.
    pub entries_read: u64,
    /// Entries that were deleted entirely.
    pub entries_dropped: u64,
    /// Entries from which some data was removed.
    pub entries_rewritten: u64,
    /// Purgeable partition and range tombstones that were kept because the partition was being written or is partly
    /// corrupt. The next sweep tries again.
    pub tombstones_postponed: u64,
    /// Corrupt entries, which are kept.
    pub entries_corrupt: u64,
    /// Entries that were read a second time, while writes waited.
    pub entries_read_again: u64,
    /// The uncompressed size of the data that the scan found to purge.
    pub bytes_purged: u64,
}

impl AddAssign for SweepReport {
    fn add_assign(&mut self, other: Self) {
        self.entries_read += other.entries_read;
        self.entries_dropped += other.entries_dropped;
        self.entries_rewritten += other.entries_rewritten;
        self.tombstones_postponed += other.tombstones_postponed;
        self.entries_corrupt += other.entries_corrupt;
        self.entries_read_again += other.entries_read_again;
        self.bytes_purged += other.bytes_purged;
    }
}

impl SweepReport {
    /// Returns the number of entries that were dropped or rewritten.
    pub const fn entries_purged(&self) -> u64 {
        self.entries_dropped + self.entries_rewritten
    }
}
