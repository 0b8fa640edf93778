//! The storage engine interface: [`Engine`], the traits that it consists of, and the types in their signatures.
//!
//! The disk engine (`io/storage`) and the simulator's in-memory engine both implement it, so the node's services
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
mod traits;

pub use damage::{damaged_ranges, equal_parts, lost_ranges};
pub use error::{
    BECAME_TRANSACTIONAL, COMPACTIONS_BEHIND, EngineError, FLUSHES_BEHIND, LOG_QUEUE_FULL,
    LogFault, MEMORY_LOW,
};
pub use garbage::{
    Deletions, FileGarbage, GarbageSummary, Samples, Shadowed, SummaryBuilder, extend_span,
};
pub use ingestion::{INGESTION_BYTES, Ingestion};
pub use large_partition::LargePartition;
pub use latencies::{Distribution, Latencies};
pub use log_tail::{LogPage, LogRecord};
pub use read_origin::ReadOrigin;
pub use snapshots::{SnapshotRequest, StoredSnapshot};
pub use traits::{
    DiskAdmission, Health, Hint, HintPosition, HintSummary, Hints, IndexState, Journals, LogTail,
    Maintenance, PurgePolicy, Rows, Snapshots, Statistics, SweepReport, TableStats, WriteMark,
};

/// Brings [`Engine`] and the methods of all its traits into scope.
pub mod prelude {
    pub use crate::{
        Engine, Health as _, Hints as _, Journals as _, LogTail as _, Maintenance as _, Rows as _,
        Snapshots as _, Statistics as _,
    };
}

/// The rows, hints and logs of one node. Futures complete when the effect is durable.
///
/// Each responsibility is a trait of its own. No method has a default, so every engine must decide what it does.
pub trait Engine:
    Rows + Snapshots + LogTail + Journals + Hints + Maintenance + Statistics + Health
{
}
