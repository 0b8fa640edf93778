//! Warns the client of a DROP or TRUNCATE whose automatic snapshot has failed.

use super::Request;
use crate::World;
use crate::context::NodeContext;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_cluster::{Selection, SnapshotCause};
use quorate_engine::prelude::*;
use quorate_internode::{PeerReply, PeerRequest};
use quorate_types::{Deadline, Epoch, HostId, TableId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for other nodes. Some drivers give a statement only two seconds.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Asks the nodes whether they have taken an automatic snapshot.
pub(super) struct SnapshotCheck<W: World> {
    context: Arc<NodeContext<W>>,
}

impl<W: World> SnapshotCheck<W> {
    pub(super) fn new(context: &Arc<NodeContext<W>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
        })
    }

    /// Returns a warning if a node failed to take the snapshot of a committed statement, and too few others are known
    /// to have it. `table` is empty for a whole keyspace.
    pub(super) async fn snapshot_warning(
        &self,
        request: &Request<'_>,
        keyspace: &str,
        table: &str,
    ) -> Option<String> {
        let selection = Selection {
            keyspace: keyspace.to_owned(),
            table: table.to_owned(),
        };
        let metadata = self.context.current_metadata();
        let (epoch, snapshot) = metadata.backups.snapshot_to_undrop(&selection)?;
        if epoch <= request.metadata.epoch || self.context.config.skips_snapshot(snapshot.cause) {
            return None;
        }
        let catalog = metadata.backups.snapshot_catalog(epoch).ok()?;
        let mut replies: FuturesUnordered<_> = catalog
            .nodes
            .keys()
            .map(|&host| async move { (host, self.exported_tables(host, epoch).await) })
            .collect();
        let mut exported = BTreeMap::new();
        let mut uncovered: Vec<TableId> = snapshot.tables.iter().map(|table| table.id).collect();
        while !uncovered.is_empty()
            && let Some((host, tables)) = replies.next().await
        {
            exported.extend(tables.map(|tables| (host, tables)));
            uncovered.retain(|id| {
                !catalog
                    .catch_up
                    .is_covered(catalog.topology(), *id, |host| {
                        exported
                            .get(&host)
                            .is_some_and(|tables| tables.contains_key(id))
                    })
            });
        }
        // A node that is down or slow has not failed: it takes the snapshot when it applies the statement.
        let (&failed, _) = exported
            .iter()
            .find(|(_, tables)| uncovered.iter().any(|id| !tables.contains_key(id)))?;
        let statement = if snapshot.cause == SnapshotCause::Truncate {
            "TRUNCATE"
        } else {
            "DROP"
        };
        Some(format!(
            "Too few replicas took the automatic snapshot of {selection}, so undrop may not be able to undo this {statement}. \
             Node {} is short of disk space, has damaged data or has auto_snapshot turned off; see its log",
            self.context.cluster.named(failed)
        ))
    }

    /// Returns the sizes of the tables that a node holds in a snapshot, or `None` if it does not reply.
    async fn exported_tables(&self, host: HostId, epoch: Epoch) -> Option<BTreeMap<TableId, u64>> {
        if host == self.context.me() {
            let stored = self
                .context
                .engine()
                .stored_snapshots()
                .into_iter()
                .find(|stored| stored.epoch == epoch);
            return Some(stored.map_or_default(|stored| stored.tables));
        }
        if !self.context.is_peer_up(host) {
            return None;
        }
        let deadline = Deadline(self.context.now().after(TIMEOUT));
        match self
            .context
            .calls
            .ask_peer(host, PeerRequest::BackupStatus(epoch, 0), deadline)
            .await
        {
            Ok(PeerReply::BackupStatus(mut status)) => {
                Some(status.snapshots.remove(&epoch).unwrap_or_default())
            }
            _ => None,
        }
    }
}
