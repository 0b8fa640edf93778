//! The trait [`Statistics`] and the types in its signatures.

use crate::{EngineError, LargePartition};
use quorate_data::partition::PartitionEstimate;
use quorate_types::{Epoch, TableId, TokenRange};

/// The sizes of tables and partitions, and the progress of index builds.
pub trait Statistics: Send + Sync + 'static {
    /// Returns the statistics of a table.
    fn table_stats(&self, table: TableId) -> TableStats;

    /// Returns the largest partitions of a table and those with the most tombstones, as last measured, sorted by
    /// descending size. Does not read the disk, but may request new measurements.
    fn large_partitions(&self, table: TableId) -> Vec<LargePartition>;

    /// Returns the size of a table's largest measured partition.
    fn max_partition_bytes(&self, table: TableId) -> Option<u64>;

    /// Estimates the number and size of a table's partitions in `ranges` by reading a sample of them.
    fn estimate_partitions(
        &self,
        table: TableId,
        ranges: Vec<TokenRange>,
    ) -> impl Future<Output = Result<PartitionEstimate, EngineError>> + Send;

    /// Returns the build state of an index, given its ID. An engine without indexes scans, with the same results.
    fn index_state(&self, table: TableId, index: Epoch) -> IndexState;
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
