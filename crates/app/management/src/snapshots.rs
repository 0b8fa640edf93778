//! Reports on snapshots.

use crate::convert::millis;
use crate::{AdminApi, AdminError};
use quorate_cluster::{SavedTable, SnapshotCause};
use quorate_node::{SnapshotState, SnapshotStatus, World};
use quorate_proto::v1 as proto;
use quorate_types::HostId;

impl<W: World> AdminApi<W> {
    /// Lists the snapshots, oldest first.
    pub async fn list_snapshots(&self) -> Result<proto::ListSnapshotsResponse, AdminError> {
        let statuses = self.node.backups().snapshots(&[]).await?;
        Ok(proto::ListSnapshotsResponse {
            snapshots: statuses.iter().map(describe).collect(),
        })
    }

    /// Returns the names of the snapshots that would become partial without these nodes.
    pub(crate) async fn snapshots_that_need(
        &self,
        leaving: &[HostId],
    ) -> Result<Vec<String>, AdminError> {
        let mut names = self.partial_snapshots(leaving).await?;
        if !names.is_empty() {
            let already_partial = self.partial_snapshots(&[]).await?;
            names.retain(|name| !already_partial.contains(name));
        }
        Ok(names)
    }

    async fn partial_snapshots(&self, without: &[HostId]) -> Result<Vec<String>, AdminError> {
        let statuses = self.node.backups().snapshots(without).await?.into_iter();
        let partial = statuses.filter(|status| status.state == SnapshotState::Partial);
        Ok(partial.map(|status| status.snapshot.name.clone()).collect())
    }
}

fn describe(status: &SnapshotStatus) -> proto::Snapshot {
    let (snapshot, created_millis) = (&status.snapshot, millis(status.created_secs));
    let state = match status.state {
        SnapshotState::Restorable => "restorable",
        SnapshotState::Unknown => "unknown",
        SnapshotState::Partial => "partial",
    };
    let cause = match snapshot.cause {
        SnapshotCause::Manual => "manual",
        SnapshotCause::DropKeyspace => "drop_keyspace",
        SnapshotCause::DropTable => "drop_table",
        SnapshotCause::Truncate => "truncate",
        SnapshotCause::Replace => "replace",
        SnapshotCause::Backup => "backup",
    };
    proto::Snapshot {
        name: snapshot.name.clone(),
        state: state.to_owned(),
        cause: cause.to_owned(),
        created_millis,
        expires_millis: snapshot.ttl_secs.map(|ttl| created_millis + millis(ttl)),
        bytes: status.bytes,
        tables: snapshot.tables.iter().map(SavedTable::full_name).collect(),
    }
}
