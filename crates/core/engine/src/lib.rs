//! The storage engine interface: the [`Engine`] trait and the types in its signatures.
//!
//! The disk engine (`io/storage`) and the simulator's in-memory engine both implement the trait, so the node's services
//! run the same code on either. Both compute their garbage statistics with [`SummaryBuilder`].

mod damage;
mod error;
mod garbage;
mod ingestion;
pub mod journal;
mod large_partition;
mod latencies;
mod log_tail;
mod read_origin;
mod snapshots;

pub use damage::{damaged_ranges, equal_parts, lost_ranges};
pub use error::{EngineError, LOG_QUEUE_FULL};
pub use garbage::{
    Deletions, FileGarbage, GarbageSummary, Samples, Shadowed, SummaryBuilder, extend_span,
};
pub use ingestion::{INGESTION_BYTES, Ingestion};
pub use large_partition::LargePartition;
pub use latencies::{Distribution, Latencies};
pub use log_tail::{LogPage, LogRecord};
pub use read_origin::ReadOrigin;
pub use snapshots::{SnapshotRequest, StoredSnapshot};

use bytes::Bytes;
use journal::{ChangePage, Cursor, Visit};
use quorate_cluster::TableSchema;
use quorate_data::outbox::{OutboxId, OutboxPage, OutboxQuery, OutboxSummary};
use quorate_data::partition::PartitionEstimate;
use quorate_data::{DataReply, EncodedMutation, ReadCommand};
use quorate_types::{Epoch, HostId, NowInSeconds, TableId, TokenRange};
use std::future::Future;
use std::ops::AddAssign;
use std::sync::Arc;
use std::time::Duration;

/// The rows, hints and logs of one node. Futures complete when the effect is durable.
pub trait Engine: Send + Sync + 'static {
    /// Makes a mutation visible, and durable as the commit log's sync mode specifies. The work starts with the call,
    /// not with the first poll.
    fn apply(
        &self,
        mutation: EncodedMutation,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + 'static;

    /// Returns the classes of writes that the free disk space allows.
    fn disk_admission(&self) -> DiskAdmission {
        DiskAdmission::Everything
    }

    /// Returns a number that grows with every acknowledged write, also across restarts. It decreases only if
    /// writes were lost.
    fn log_position(&self) -> u64 {
        0
    }

    /// Returns the reason if opening found that acknowledged writes may be missing. Every later opening reports
    /// it too, until [`Engine::clear_lost_writes`] is called.
    fn lost_writes(&self) -> Option<String> {
        None
    }

    /// Records that the lost writes have been repaired.
    fn clear_lost_writes(&self) -> impl Future<Output = Result<(), EngineError>> + Send {
        std::future::ready(Ok(()))
    }

    /// Returns the number of completed commit batches if writes are queued. The disk is stalled while the
    /// result stays the same.
    fn batches_if_waiting(&self) -> Option<u64> {
        None
    }

    /// Returns how long the commit log's current sync has been running, or zero if there is none.
    fn current_sync_duration(&self) -> Duration {
        Duration::ZERO
    }

    /// Returns the tables in which a corrupt file was found since the engine was opened.
    fn corrupt_tables(&self) -> Vec<TableId> {
        Vec::new()
    }

    /// Saves what is readable in a table's corrupt files, and returns the [`damaged_ranges`] that hold the other rows.
    /// No read changes its result. Each file is read only in the first call after it was found.
    fn confine_damage(
        &self,
        _table: TableId,
    ) -> impl Future<Output = Result<Vec<TokenRange>, EngineError>> + Send {
        std::future::ready(Ok(vec![TokenRange::FULL]))
    }

    /// Durably removes the corrupt files whose damage has been confined to these ranges, and every partition that their
    /// unreadable parts may have held. Other rows in the ranges may remain. If a file cannot be removed,
    /// [`Engine::confine_damage`] returns the whole ring from then on.
    fn discard_damage(
        &self,
        table: TableId,
        ranges: Vec<TokenRange>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.clear(table, ranges)
    }

    /// Durably removes all rows of a table without reading its files, so that it can be fetched again.
    fn discard(&self, table: TableId) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.clear(table, vec![TokenRange::FULL])
    }

    /// Keeps background work from treating cells as expired after `now`, whatever the system clock shows.
    fn limit_expiry(&self, _now: NowInSeconds) {}

    /// Executes a read.
    fn read(
        &self,
        command: ReadCommand,
    ) -> impl Future<Output = Result<DataReply, EngineError>> + Send + 'static;

    /// Like [`Engine::read`], but takes turns with the reads of other origins if it must wait for a thread.
    fn read_for(
        &self,
        _origin: ReadOrigin,
        command: ReadCommand,
    ) -> impl Future<Output = Result<DataReply, EngineError>> + Send {
        self.read(command)
    }

    /// Describes the outboxes of a table that may have changes. Does not read the disk.
    fn outboxes(&self, table: TableId) -> Vec<OutboxSummary>;

    /// Returns the first page of an outbox. Mutations add and remove its changes ([`quorate_data::change`]).
    fn read_outbox(
        &self,
        table: TableId,
        outbox: OutboxId,
        query: OutboxQuery,
    ) -> impl Future<Output = Result<OutboxPage, EngineError>> + Send;

    /// Applies the schema: empties truncated tables, creates new ones, drops absent ones and applies changed options.
    /// Takes milliseconds of disk I/O per changed table.
    ///
    /// Each TRUNCATE empties its table once, durably: no crash brings the rows back, and mutations planned before it
    /// are rejected from then on.
    ///
    /// # Errors
    /// Fails on a disk error. The changes made until then remain, and the call can be repeated.
    fn set_tables(
        &self,
        tables: Vec<Arc<TableSchema>>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Exports the tables of new snapshots, with all writes acknowledged so far, and deletes the exports that are not
    /// listed. A snapshot is attempted only once, even across restarts, because a later export would hold later data.
    /// A failure is logged, and leaves that table out.
    fn set_snapshots(&self, snapshots: Vec<SnapshotRequest>) -> impl Future<Output = ()> + Send;

    /// Durably marks the snapshots up to `epoch` as attempted and all later ones as new, because another metadata
    /// history will use those epochs again. The exports of later epochs must have been deleted.
    fn resume_snapshots_after(
        &self,
        epoch: Epoch,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Returns the snapshots that this node has exported.
    fn stored_snapshots(&self) -> Vec<StoredSnapshot>;

    /// Durably replaces the rows of a staging table with an export of `source`. Returns false, and empties the table, if
    /// there is no such export. Fails as stale if the table was truncated after the epoch in `target`.
    fn import_snapshot(
        &self,
        snapshot: Epoch,
        source: TableId,
        target: (TableId, Epoch),
    ) -> impl Future<Output = Result<bool, EngineError>> + Send;

    /// Begins a bulk ingestion into a table without indexes. It fails as stale if the table is truncated after the epoch
    /// in `target`.
    fn ingest(&self, target: (TableId, Epoch)) -> impl Ingestion;

    /// Keeps the commit log from a position on, as far as disk space allows, and logs a [`LogRecord::Clock`] before the
    /// first record of each second. `None` ends both.
    fn hold_log(&self, from: Option<u64>);

    /// Durably logs a [`LogRecord::Clock`] and a [`LogRecord::Catalog`]. Returns the position before them.
    fn log_catalog(&self, catalog: Bytes) -> impl Future<Output = Result<u64, EngineError>> + Send;

    /// Logs the current second if necessary, and reads the records after a position. Returns `None` if they have been
    /// deleted or are corrupt.
    fn read_log(
        &self,
        from: u64,
    ) -> impl Future<Output = Result<Option<LogPage>, EngineError>> + Send;

    /// Durably deletes a table's rows in these ranges, so that no crash brings them back. The ranges must not be
    /// written to meanwhile.
    fn clear(
        &self,
        table: TableId,
        ranges: Vec<TokenRange>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Writes memtables to files: of one table, or of all.
    fn flush(&self, table: Option<TableId>)
    -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Makes all acknowledged writes durable, and returns a cursor after them for each table that can have a journal.
    /// Starts the missing journals, which requires format level 5.
    fn journal_cursors(
        &self,
        _tables: Vec<TableId>,
    ) -> impl Future<Output = Result<Vec<(TableId, Cursor)>, EngineError>> + Send {
        std::future::ready(Ok(Vec::new()))
    }

    /// Returns the first page of the changes since the start of a visit, or `None` if either cursor is invalid (**CJ1**).
    fn changes(
        &self,
        _table: TableId,
        _range: TokenRange,
        _since: Visit,
    ) -> impl Future<Output = Result<Option<ChangePage>, EngineError>> + Send {
        std::future::ready(Ok(None))
    }

    /// Durably invalidates all cursors.
    fn end_journals(&self) -> impl Future<Output = Result<(), EngineError>> + Send {
        std::future::ready(Ok(()))
    }

    /// Returns a mark that stays the same until the table is written to in this token range. All writes acknowledged
    /// before the call are then durable, regardless of the sync mode.
    fn write_mark(
        &self,
        table: TableId,
        range: TokenRange,
    ) -> impl Future<Output = Result<WriteMark, EngineError>> + Send;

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
        _table: TableId,
        _range: TokenRange,
    ) -> impl Future<Output = Result<(), EngineError>> + Send {
        std::future::ready(Ok(()))
    }

    /// Verifies the checksums of a range's files at a limited rate, and treats a corrupt one as a read does. Each file
    /// belongs to one token, so ranges that cover the ring verify every file once.
    fn verify(
        &self,
        _table: TableId,
        _range: TokenRange,
    ) -> impl Future<Output = Result<(), EngineError>> + Send {
        std::future::ready(Ok(()))
    }

    /// Compacts a table's files, which removes overwritten data.
    fn compact(&self, table: TableId) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Returns the statistics of a table.
    fn table_stats(&self, table: TableId) -> TableStats;

    /// Returns the largest partitions of a table and those with the most tombstones, as last measured, sorted by
    /// descending size. Does not read the disk, but may request new measurements.
    fn large_partitions(&self, _table: TableId) -> Vec<LargePartition> {
        Vec::new()
    }

    /// Returns a time that no timestamp of a table's rows exceeds, apart from those of static rows.
    fn timestamp_bound(&self, _table: TableId) -> i64 {
        i64::MAX
    }

    /// Like [`Self::timestamp_bound`], for the row with this storage key.
    fn row_timestamp_bound(&self, table: TableId, _storage_key: &[u8]) -> i64 {
        self.timestamp_bound(table)
    }

    /// Returns the size of a table's largest measured partition.
    fn max_partition_bytes(&self, _table: TableId) -> Option<u64> {
        None
    }

    /// Estimates the number and size of a table's partitions in `ranges` by reading a sample of them.
    fn estimate_partitions(
        &self,
        table: TableId,
        ranges: Vec<TokenRange>,
    ) -> impl Future<Output = Result<PartitionEstimate, EngineError>> + Send;

    /// Returns the build state of an index, given its ID. An engine without indexes scans, with the same results.
    fn index_state(&self, _table: TableId, _index: Epoch) -> IndexState {
        IndexState::default()
    }

    /// Returns the time of the table's last TRUNCATE, in milliseconds since 1970, if it was recorded in the
    /// legacy format. Such a TRUNCATE has no epoch, so only this time identifies the hints and logged batches
    /// that it made obsolete.
    fn legacy_truncation_millis(&self, _table: TableId) -> Option<u64> {
        None
    }

    /// Stores a mutation for a node that missed it.
    fn store_hint(
        &self,
        target: HostId,
        hint: Hint,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + 'static;

    /// Returns the oldest undelivered hints, each with the position after it. Returns about `bytes_max` at most, but at
    /// least one hint if there is any.
    fn hints(
        &self,
        target: HostId,
        bytes_max: usize,
    ) -> impl Future<Output = Result<Vec<(HintPosition, Hint)>, EngineError>> + Send;

    /// Deletes the hints up to a position that [`Engine::hints`] returned.
    fn hints_delivered(
        &self,
        target: HostId,
        up_to: HintPosition,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Returns a summary of the stored hints for each target.
    fn hint_summary(&self) -> Vec<HintSummary>;

    /// Completes, with the reason, when a failure has left the state on disk unknown. The engine then rejects all
    /// writes until it is reopened.
    fn poisoned(&self) -> impl Future<Output = String> + Send;

    /// Shuts down cleanly: rejects new writes, completes the accepted ones and makes everything durable. The next start
    /// replays nothing.
    fn close(&self) -> impl Future<Output = Result<(), EngineError>> + Send;
}

/// The disk admission level: the writes that the free space allows. Each level includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskAdmission {
    /// No writes. Tables can still be dropped or truncated.
    Nothing,
    /// Writes that only delete.
    Deletions,
    /// Repair writes, which reads may be waiting for.
    Repairs,
    /// All writes, including new rows, hints and streamed ranges.
    Everything,
}

impl DiskAdmission {
    /// Checks that this level allows writes of the class `wanted`.
    ///
    /// # Errors
    /// [`EngineError::DiskFull`].
    #[inline]
    pub fn check(self, wanted: Self) -> Result<(), EngineError> {
        if self >= wanted {
            return Ok(());
        }
        let why = "writes are rejected until disk space is freed";
        Err(EngineError::DiskFull(why.to_owned()))
    }
}

/// A mutation kept for a replica that missed it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hint {
    /// The time of the write, in milliseconds since 1970.
    pub created_millis: u64,
    /// The table's `gc_grace` at that time. The hint must not be delivered after this period.
    pub gc_grace_secs: u32,
    /// The encoded mutation.
    pub mutation: Bytes,
}

/// The position after a hint, within the hints of its target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct HintPosition {
    /// The file number. Numbers ascend in the order of writing.
    pub file: u64,
    /// The offset after the hint.
    pub offset: u64,
}

/// A summary of the stored hints for one target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HintSummary {
    /// The node that missed the writes.
    pub target: HostId,
    /// The number of hint files.
    pub files: u64,
    /// Hints not yet delivered.
    pub hints: u64,
    /// The total size of the files.
    pub bytes: u64,
    /// The creation time of the oldest hint, in milliseconds since 1970.
    pub oldest_millis: Option<u64>,
}

/// See [`Engine::write_mark`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriteMark {
    /// The engine's incarnation: a random number chosen at each opening. Write numbers are not persistent, so marks
    /// from different incarnations never compare equal.
    pub incarnation: u64,
    /// The sequence number of the last write in this incarnation.
    pub write: u64,
}

/// The statistics of one table on this node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TableStats {
    /// Entries (rows, static rows, deletions), as RocksDB estimates them.
    pub entries_estimated: u64,
    /// Bytes of files.
    pub bytes_on_disk: u64,
    /// Bytes of memtables.
    pub memtable_bytes: u64,
    /// The number of files.
    pub files: u64,
    /// Reads since the start.
    pub reads: u64,
    /// The number of tombstones that client reads stepped over.
    pub tombstones_read: u64,
    /// Mutations applied since the start.
    pub writes: u64,
    /// Sweeps since the start.
    pub sweeps: u64,
    /// The number of entries that sweeps dropped or shrank.
    pub swept_entries: u64,
}

/// The build state of an index on this node.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct IndexState {
    /// Whether the index is complete, so that reads use it.
    pub is_built: bool,
    /// The completed fraction of the ring, while a build or rebuild is running or pending.
    pub building: Option<f64>,
    /// The number of entries written since the last build began.
    pub entries_written: u64,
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
    /// Whether the sweep limits its rate, and leaves the compaction to [`Engine::reclaim`].
    pub is_background: bool,
    /// Whether the caller runs [`Engine::compact`] afterwards, so that the sweep need not compact its range.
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
