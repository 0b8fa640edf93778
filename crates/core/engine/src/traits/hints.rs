//! The trait [`Hints`] and the types in its signatures.

use crate::EngineError;
use bytes::Bytes;
use quorate_types::HostId;

/// The stored mutations for nodes that missed them.
pub trait Hints: Send + Sync + 'static {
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

    /// Deletes the hints up to a position that [`Hints::hints`] returned.
    fn hints_delivered(
        &self,
        target: HostId,
        up_to: HintPosition,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Returns a summary of the stored hints for each target.
    fn hint_summary(&self) -> Vec<HintSummary>;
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
