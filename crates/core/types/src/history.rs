//! The result of checking a history of receipts, which both a node and the admin tool do with `quorate_verify`.

use std::time::Duration;

/// The result of checking a history. Each operation is counted in `operations` and in one other number.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// All operations.
    pub operations: u64,
    /// Acknowledged single-row writes.
    pub writes: u64,
    /// Reads that included every earlier operation that they were compared with.
    pub ok: u64,
    /// Reads that missed an earlier write, as their guarantees allowed.
    pub stale: u64,
    /// Reads that broke a guarantee.
    pub violations: u64,
    /// Unchecked: requests whose outcome is not `ok`.
    pub unsuccessful: u64,
    /// Unchecked: requests without a record, such as scans and counter updates.
    pub unrecorded: u64,
    /// Unchecked: reads that no operation on their row is known to precede.
    pub unordered: u64,
    /// Unchecked: reads that missed only data that a purged tombstone may have deleted.
    pub purgeable: u64,
    /// Some of the violations, in the order of the reads' IDs.
    pub examples: Vec<Violation>,
    /// The statistics of the reads that missed a write.
    pub stale_reads: StaleReads,
}

impl Report {
    /// Returns the number of reads that got a verdict.
    pub const fn checked(&self) -> u64 {
        self.ok + self.stale + self.violations
    }

    /// Returns the number of operations that are neither recorded writes nor reads with a verdict.
    pub const fn unchecked(&self) -> u64 {
        self.unsuccessful + self.unrecorded + self.unordered + self.purgeable
    }
}

/// A read that lacks data which its guarantee covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Violation {
    /// The ID of the write, or of the earlier read that saw the data.
    pub earlier: u64,
    /// The ID of the read.
    pub read: u64,
    /// The name of the broken guarantee.
    pub guarantee: &'static str,
    /// The timestamp of the missing cell.
    pub expected: i64,
    /// The timestamp that the read saw for this cell, if any.
    pub found: Option<i64>,
}

/// The statistics of stale reads. Ages and versions are lower bounds, because the history may be incomplete.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StaleReads {
    /// The reads that were checked.
    pub reads: u64,
    /// The reads that missed an acknowledged write, whether or not that was allowed.
    pub stale: u64,
    /// The median time from the acknowledgement of the first missed write to the read.
    pub median_age: Duration,
    /// The largest such time.
    pub max_age: Duration,
    /// The most versions of a cell that one read missed.
    pub max_versions_missed: u64,
}
