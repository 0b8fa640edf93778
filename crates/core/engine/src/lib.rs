//! What a node asks of whatever keeps its rows: the trait [`Engine`] and its nouns.
//!
//! Decides nothing. The engine on disk (`io/storage`) and the one in memory on which the simulator runs
//! implement the trait as it is, so that the drivers above them are the same code.

mod error;
mod latencies;

pub use error::EngineError;
pub use latencies::Distribution;
pub use latencies::Latencies;

use bytes::Bytes;
use quorate_cluster::TableSchema;
use quorate_data::DataReply;
use quorate_data::EncodedMutation;
use quorate_data::ReadCommand;
use quorate_data::partition::PartitionEstimate;
use quorate_types::Epoch;
use quorate_types::HostId;
use quorate_types::NowInSeconds;
use quorate_types::TableId;
use quorate_types::TokenRange;
use std::future::Future;
use std::ops::AddAssign;
use std::sync::Arc;
use std::time::Duration;

/// The rows, hints and logs of one node. Futures complete when the effect is durable.
pub trait Engine: Send + Sync + 'static {
    /// Makes a mutation durable (as the log's mode says) and visible. The work starts with
    /// the call, not with the first poll.
    fn apply(
        &self,
        mutation: EncodedMutation,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + 'static;

    /// What its disk has room for.
    fn room(&self) -> Room {
        Room::Everything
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

    /// Durably removes all rows of a table without reading its files, so that it can be fetched again.
    fn discard(&self, table: TableId) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.clear(table, vec![TokenRange::FULL])
    }

    /// Keeps background work from treating cells as expired after `now`, whatever the system clock shows.
    fn limit_expiry(&self, _now: NowInSeconds) {}

    /// Answers a read.
    fn read(
        &self,
        command: ReadCommand,
    ) -> impl Future<Output = Result<DataReply, EngineError>> + Send + 'static;

    /// Follows the schema: empties tables that were truncated, makes room for new ones, drops those that are gone, takes over
    /// changed options. Waits for the disk (milliseconds per changed table).
    ///
    /// A table is emptied once for each TRUNCATE, durably: no crash at any point brings its rows back, and what was planned before
    /// is refused from then on.
    ///
    /// # Errors
    /// What the disk says. Tables changed till then stay changed; call it again.
    fn set_tables(
        &self,
        tables: Vec<Arc<TableSchema>>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Forgets the rows of a table in these ranges, durably: no crash brings them back. Nobody may write there meanwhile.
    fn clear(
        &self,
        table: TableId,
        ranges: Vec<TokenRange>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Writes memtables to files: of one table, or of all.
    fn flush(&self, table: Option<TableId>)
    -> impl Future<Output = Result<(), EngineError>> + Send;

    /// A mark of a token range of a table that stays as it is until something is written there. All that was
    /// acknowledged before is durable then, whatever the log's mode.
    fn write_mark(
        &self,
        table: TableId,
        range: TokenRange,
    ) -> impl Future<Output = Result<WriteMark, EngineError>> + Send;

    /// Takes dead data of a token range off the disk. Writes go on meanwhile.
    fn sweep(
        &self,
        table: TableId,
        range: TokenRange,
        policy: PurgePolicy,
    ) -> impl Future<Output = Result<SweepReport, EngineError>> + Send;

    /// Writes a table's files anew, without what was overwritten.
    fn compact(&self, table: TableId) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Numbers of a table.
    fn table_stats(&self, table: TableId) -> TableStats;

    /// Estimates the number and size of a table's partitions in `ranges` by reading a sample of them.
    fn estimate_partitions(
        &self,
        table: TableId,
        ranges: Vec<TokenRange>,
    ) -> impl Future<Output = Result<PartitionEstimate, EngineError>> + Send;

    /// How far an index of a table is, by its id. An engine without indexes scans, and answers the same.
    fn index_state(&self, _table: TableId, _index: Epoch) -> IndexState {
        IndexState::default()
    }

    /// Returns the time of the table's last TRUNCATE, in milliseconds since 1970, if it was recorded in the
    /// legacy format. Such a TRUNCATE has no epoch, so only this time identifies the hints and logged batches
    /// that it made obsolete.
    fn legacy_truncation_millis(&self, _table: TableId) -> Option<u64> {
        None
    }

    /// Keeps a mutation for a node that missed it.
    fn store_hint(
        &self,
        target: HostId,
        hint: Hint,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + 'static;

    /// The oldest hints that were not delivered yet, each with the position after it: at least one if
    /// there is one, and no more than about `bytes_max`.
    fn hints(
        &self,
        target: HostId,
        bytes_max: usize,
    ) -> impl Future<Output = Result<Vec<(HintPosition, Hint)>, EngineError>> + Send;

    /// Forgets the hints up to a position that [`Engine::hints`] gave.
    fn hints_delivered(
        &self,
        target: HostId,
        up_to: HintPosition,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// What is kept, by target.
    fn hint_summary(&self) -> Vec<HintSummary>;

    /// Completes when a failure has left the state on disk unknown, with what failed: no write is
    /// taken until the engine is opened again.
    fn poisoned(&self) -> impl Future<Output = String> + Send;

    /// The clean end: refuses new writes, answers those taken in, makes everything durable. The next
    /// start replays nothing.
    fn close(&self) -> impl Future<Output = Result<(), EngineError>> + Send;
}

/// What a disk has room for, each with all that comes before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Room {
    /// No write at all. Tables can be dropped or truncated.
    Nothing,
    /// Writes that only delete.
    Deletions,
    /// What other replicas have and this one lacks: reads wait for that.
    Repairs,
    /// New rows, hints, ranges that move here.
    Everything,
}

impl Room {
    /// Whether there is room for something.
    ///
    /// # Errors
    /// [`EngineError::DiskFull`].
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
    /// When the write was made, milliseconds since 1970.
    pub created_millis: u64,
    /// The table's gc_grace then: later than that the hint must not be delivered.
    pub gc_grace_secs: u32,
    /// The encoded mutation.
    pub mutation: Bytes,
}

/// The place after a hint, among the hints of its target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct HintPosition {
    /// Which file, in the order they were written.
    pub file: u64,
    /// The offset after the hint.
    pub offset: u64,
}

/// What is kept for one target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HintSummary {
    /// For whom.
    pub target: HostId,
    /// Files they lie in.
    pub files: u64,
    /// Hints not yet delivered.
    pub hints: u64,
    /// Bytes of their files.
    pub bytes: u64,
    /// When the oldest was made, milliseconds since 1970.
    pub oldest_millis: Option<u64>,
}

/// See [`Engine::write_mark`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriteMark {
    /// A random number of each time that the engine is opened: what an earlier one forgot was not asked for since.
    pub life: u64,
    /// The number of the last write in that time.
    pub write: u64,
}

/// Numbers of one table on this node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TableStats {
    /// Entries (rows, static rows, deletions), as RocksDB estimates them.
    pub entries_estimated: u64,
    /// Bytes of files.
    pub bytes_on_disk: u64,
    /// Bytes of memtables.
    pub memtable_bytes: u64,
    /// Files.
    pub files: u64,
    /// Reads since the start.
    pub reads: u64,
    /// Deletions that clients' reads had to step over.
    pub tombstones_read: u64,
    /// Mutations applied since the start.
    pub writes: u64,
    /// Sweeps since the start.
    pub sweeps: u64,
    /// Entries that they dropped or made smaller.
    pub swept_entries: u64,
}

/// An index on this node.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct IndexState {
    /// Whether it has all entries, so that reads use it.
    pub is_built: bool,
    /// The share of the ring that is done, while it is built or built anew, or waits for that.
    pub building: Option<f64>,
    /// Entries that were written for it since its last build began.
    pub entries_written: u64,
}

/// What may go.
#[derive(Clone)]
pub struct PurgePolicy {
    /// By which second expiry is judged.
    pub now: NowInSeconds,
    /// Tombstones made before this second may go, if the table's gc_grace allows it too.
    pub purge_before_secs: u32,
    /// Whether that still holds: asked again and again in the moment in which something goes. A range that moves meanwhile may get rows
    /// after their deletion.
    pub still_holds: Arc<dyn Fn() -> bool + Send + Sync>,
}

impl PurgePolicy {
    /// Whatever the table's gc_grace allows.
    pub fn after_gc_grace(now: NowInSeconds) -> Self {
        Self {
            now,
            purge_before_secs: now.0,
            still_holds: Arc::new(|| true),
        }
    }
}

/// What a sweep did.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SweepReport {
    /// Entries looked at.
    pub entries_read: u64,
    /// Entries of which nothing is left.
    pub entries_dropped: u64,
    /// Entries that lost a part.
    pub entries_rewritten: u64,
    /// Deletions of partitions and ranges that could go and were kept, since the partition was
    /// being written or cannot be read wholly. The next sweep tries again.
    pub tombstones_postponed: u64,
    /// Entries that cannot be read; they stay.
    pub entries_corrupt: u64,
}

impl AddAssign for SweepReport {
    fn add_assign(&mut self, other: Self) {
        self.entries_read += other.entries_read;
        self.entries_dropped += other.entries_dropped;
        self.entries_rewritten += other.entries_rewritten;
        self.tombstones_postponed += other.tombstones_postponed;
        self.entries_corrupt += other.entries_corrupt;
    }
}

impl SweepReport {
    /// Entries that went, or lost a part.
    pub const fn entries_purged(&self) -> u64 {
        self.entries_dropped + self.entries_rewritten
    }
}
