//! Bulk ingestion: adding sorted rows to a table as whole files, without the commit log.

use crate::EngineError;
use quorate_data::PartitionData;

/// The amount of rows after which a caller should finish an [`Ingestion`] and begin the next.
pub const INGESTION_BYTES: u64 = 128 << 20;

/// An ingestion in progress. Its rows are merged with the stored ones, but it is fast only where the table has none.
/// If it fails or is dropped, some of the rows may have been stored.
pub trait Ingestion: Send {
    /// Adds the next partitions in key order. The first may continue the last one of the previous call.
    fn add(
        &mut self,
        partitions: Vec<PartitionData>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Makes all rows visible and durable.
    fn finish(self) -> impl Future<Output = Result<(), EngineError>> + Send;
}
