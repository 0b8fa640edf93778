//! Imports this node's exports of a backup's snapshot into hidden tables, and serves the reads of those tables.
//!
//! # Invariants
//!
//! * **SC1** A copy is read only if this process has imported it and has not been fenced since. Any other copy may be
//!   empty or lack writes, and must not count as a replica.

use crate::World;
use crate::context::NodeContext;
use crate::context::peer_calls::PeerFailure;
use quorate_cluster::SnapshotCopy;
use quorate_data::{DataReply, ReadCommand};
use quorate_engine::prelude::*;
use quorate_engine::{EngineError, ReadOrigin};
use quorate_types::sync::lock;
use quorate_types::{Epoch, FailureReason, TableId};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The result of an import.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Import {
    /// The copy has the rows of the export. The import began when the fence had been raised this many times.
    Complete { fences: u64 },
    /// The export is missing or unreadable.
    Failed,
}

/// The copies that this process has tried to import.
pub(crate) struct SnapshotCopies<W: World> {
    context: Arc<NodeContext<W>>,
    imports: Mutex<BTreeMap<TableId, (SnapshotCopy, Import)>>,
}

impl<W: World> SnapshotCopies<W> {
    pub(super) fn new(context: &Arc<NodeContext<W>>) -> Self {
        Self {
            context: context.clone(),
            imports: Mutex::default(),
        }
    }

    /// Returns whether a table is a copy, even if its job has ended.
    #[inline]
    pub(super) fn includes(&self, table: TableId) -> bool {
        SnapshotCopy::may_have_id(table)
            && !self
                .context
                .cluster
                .with_metadata(|metadata| metadata.backups.stores_table(&metadata.keyspaces, table))
    }

    /// Returns the number of times that the fence has been raised, unless it is raised now.
    fn past_fences(&self) -> Option<u64> {
        let fences = self.context.fence.times_raised();
        self.context.fence.cause().is_none().then_some(fences)
    }

    fn result_of(&self, copy: TableId) -> Option<Import> {
        lock(&self.imports).get(&copy).map(|(_, import)| *import)
    }

    /// Returns the import that makes a copy readable (**SC1**).
    fn valid_import(&self, copy: TableId) -> Option<Import> {
        let valid = Import::Complete {
            fences: self.past_fences()?,
        };
        (self.result_of(copy)? == valid).then_some(valid)
    }

    /// Imports a copy, unless it is readable or has failed before. The future must not be dropped while the job runs.
    pub(crate) async fn import(&self, copy: SnapshotCopy) -> Result<(), EngineError> {
        let Some(fences) = self.past_fences() else {
            return Ok(());
        };
        let complete = Import::Complete { fences };
        if [Some(complete), Some(Import::Failed)].contains(&self.result_of(copy.id)) {
            return Ok(());
        }
        let engine = self.context.engine();
        let imported = engine.import_snapshot(copy.job, copy.source, (copy.id, copy.job));
        let import = match imported.await {
            Ok(true) => complete,
            Ok(false) => Import::Failed,
            Err(
                error @ (EngineError::Corrupt { .. }
                | EngineError::CorruptStore(_)
                | EngineError::DiskFault(_)
                | EngineError::Io(_)
                | EngineError::DiskFull(_)
                | EngineError::UnknownTable(_)),
            ) => {
                tracing::warn!(job = copy.job.0, table = %copy.source, %error, "failed to open the snapshot of a backup; the backup will use the other replicas");
                Import::Failed
            }
            Err(error) => return Err(error),
        };
        lock(&self.imports).insert(copy.id, (copy, import));
        Ok(())
    }

    /// Forgets the copies of a job that has ended.
    pub(crate) fn remove(&self, job: Epoch) {
        lock(&self.imports).retain(|_, (copy, _)| copy.job != job);
    }

    /// Adds the readable copies to a list of this node's exports, and removes the exports that have proved unreadable.
    pub(crate) fn amend_report(&self, snapshots: &mut BTreeMap<Epoch, BTreeMap<TableId, u64>>) {
        let imports: Vec<_> = lock(&self.imports).values().copied().collect();
        for (copy, import) in imports {
            let tables = snapshots.entry(copy.job).or_default();
            if import == Import::Failed {
                tables.remove(&copy.source);
            } else if self.valid_import(copy.id).is_some() {
                tables.insert(copy.id, 0);
            }
        }
    }

    /// Reads a copy, with all its tombstones.
    pub(super) async fn read(
        &self,
        origin: ReadOrigin,
        mut command: ReadCommand,
    ) -> Result<DataReply, PeerFailure> {
        let copy = command.table;
        let not_ready = || {
            let message = "the replica has no readable copy of the backup's snapshot";
            PeerFailure::new(FailureReason::NodeDown, message)
        };
        let import = self.valid_import(copy).ok_or_else(not_ready)?;
        command.purge_before_secs = 0;
        let reply = self.context.engine().read_for(origin, command).await;
        if matches!(reply, Err(EngineError::Corrupt { .. }))
            && let Some((_, import)) = lock(&self.imports).get_mut(&copy)
        {
            // The export consists of the same files, so another import would not help.
            *import = Import::Failed;
        }
        let reply = reply?;
        if self.valid_import(copy) != Some(import) {
            return Err(not_ready());
        }
        Ok(reply)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::fence::Cause;
    use crate::testing::with_nodes;

    #[test]
    fn copy_is_readable_only_from_its_import_until_a_fence() {
        with_nodes(1, async |cluster| {
            let (id, node) = (cluster.create_table(1, 0).id, cluster.node(1));
            let copies = &node.replica().snapshot_copies;
            assert_eq!(copies.valid_import(id), None, "SC1");
            let (job, source, fences) = (Epoch(1), id, copies.past_fences().unwrap());
            let import = Import::Complete { fences };
            lock(&copies.imports).insert(id, (SnapshotCopy { id, job, source }, import));
            assert_eq!(copies.valid_import(id), Some(import));
            let cause = Cause::LostWrites("test".to_owned());
            node.context().fence.raise(cause);
            assert_eq!(copies.valid_import(id), None, "SC1");
        });
    }
}
