//! The trait [`Snapshots`].

use crate::{EngineError, SnapshotRequest, StoredSnapshot};
use quorate_types::{Epoch, TableId};

/// The exports of tables that this node keeps as its part of a snapshot.
pub trait Snapshots: Send + Sync + 'static {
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
}
