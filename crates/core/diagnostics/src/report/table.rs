//! The statistics of a table.

use super::Latency;
use serde::{Deserialize, Serialize};

/// The statistics of a table, summed over the nodes that replied. Sizes and ranges count once for each replica.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableReport {
    /// The keyspace's name.
    pub keyspace: String,
    /// The table's name.
    pub table: String,
    /// The longest time for which a running node has known the table.
    pub age_secs: u64,
    /// The size of the files.
    pub disk_bytes: u64,
    /// The size of the memtables.
    pub memtable_bytes: u64,
    /// The number of files.
    pub files: u64,
    /// The number of rows, estimated from a sample if the query names the table. Otherwise it is the storage engine's
    /// estimate of its entries, which include Paxos state and overwritten rows.
    pub rows_estimated: u64,
    /// The size of the largest partition that has been measured.
    pub max_partition_bytes: Option<u64>,
    /// The coordinated reads of the last 5 to 10 seconds.
    pub reads: Latency,
    /// The coordinated writes of the last 5 to 10 seconds.
    pub writes: Latency,
    /// The coordinated reads since the nodes started.
    pub total_reads: Latency,
    /// The coordinated writes since the nodes started.
    pub total_writes: Latency,
    /// The reads in the storage engines since the nodes started.
    pub local_reads: u64,
    /// The writes in the storage engines since the nodes started.
    pub local_writes: u64,
    /// The tombstones that those reads scanned.
    pub tombstones_read: u64,
    /// The ranges that have several replicas, and therefore need repair.
    pub ranges: u64,
    /// Those that have never been repaired with all replicas.
    pub ranges_never_repaired: u64,
    /// The longest time since one of the other ranges was repaired.
    pub repair_age_secs: Option<u64>,
    /// The ranges that may lack writes that only repair can deliver.
    pub ranges_with_gap: u64,
    /// The statements that define the table, its indexes and its views, if the query names the table.
    pub schema: Vec<String>,
}

impl TableReport {
    /// Adds the statistics of the same table on another node.
    pub fn merge(&mut self, other: &Self) {
        self.age_secs = self.age_secs.max(other.age_secs);
        self.disk_bytes += other.disk_bytes;
        self.memtable_bytes += other.memtable_bytes;
        self.files += other.files;
        self.rows_estimated += other.rows_estimated;
        self.local_reads += other.local_reads;
        self.local_writes += other.local_writes;
        self.tombstones_read += other.tombstones_read;
        self.ranges += other.ranges;
        self.ranges_never_repaired += other.ranges_never_repaired;
        self.ranges_with_gap += other.ranges_with_gap;
        if self.schema.is_empty() {
            self.schema.clone_from(&other.schema);
        }
        self.reads.merge(&other.reads);
        self.writes.merge(&other.writes);
        self.total_reads.merge(&other.total_reads);
        self.total_writes.merge(&other.total_writes);
        self.max_partition_bytes = self.max_partition_bytes.max(other.max_partition_bytes);
        self.repair_age_secs = self.repair_age_secs.max(other.repair_age_secs);
    }
}
