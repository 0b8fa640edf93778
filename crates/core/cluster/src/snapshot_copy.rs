//! The hidden tables through which a backup reads its snapshot (**BK3**), and a node its late part of a restore
//! (**CU4**). Like staging tables, they are in no keyspace.

use crate::{BackupState, CatchUp, TableSchema, batches_table};
use quorate_types::{Epoch, TableId};
use std::sync::Arc;
use uuid::Uuid;

/// The first 32 bits of the ID of every copy. The job's ID and the table's place in the snapshot follow.
const ID_PREFIX: u128 = 0xbac0_c0b1;

/// A hidden table into which each node imports its export of one table of a backup's snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotCopy {
    /// The ID of the hidden table.
    pub id: TableId,
    /// The ID of the backup job, which is also the epoch of the snapshot.
    pub job: Epoch,
    /// The ID of the table in the snapshot.
    pub source: TableId,
}

impl SnapshotCopy {
    /// Returns the IDs for the copies that the entry with this epoch creates.
    pub(crate) fn ids(epoch: Epoch) -> impl Iterator<Item = TableId> {
        let first = (ID_PREFIX << 96) | (u128::from(epoch.0) << 32);
        (first..).map(|id| TableId(Uuid::from_u128(id)))
    }

    /// Returns whether a table is a copy that the backup with this ID reads.
    pub const fn is_of_job(id: TableId, job: Epoch) -> bool {
        Self::may_have_id(id) && (id.0.as_u128() >> 32) as u64 == job.0
    }

    /// Returns whether an ID has the form of a copy's ID. `CREATE TABLE` can give such an ID to a user table too.
    #[inline]
    pub const fn may_have_id(id: TableId) -> bool {
        id.0.as_u128() >> 96 == ID_PREFIX
    }
}

impl BackupState {
    /// Returns the copies that a job reads.
    pub fn snapshot_copies(&self, job: Epoch) -> Vec<SnapshotCopy> {
        let Some(snapshot) = self.snapshot_of_job(job) else {
            return Vec::new();
        };
        let copies = snapshot.tables.iter().zip(SnapshotCopy::ids(job));
        copies
            .map(|(table, id)| SnapshotCopy {
                id,
                job,
                source: table.id,
            })
            .collect()
    }

    /// Returns the schemas with which the engine stores the copies of all jobs and late parts. Their columns are placeholders.
    pub fn snapshot_copy_schemas(&self, catch_up: &CatchUp) -> Vec<Arc<TableSchema>> {
        let jobs = self.jobs_with_snapshots();
        let late = catch_up.late_parts.values().map(|part| SnapshotCopy {
            id: part.copy,
            job: part.published,
            source: part.source,
        });
        let copies = jobs.flat_map(|job| self.snapshot_copies(job)).chain(late);
        let schemas = copies.map(|copy| {
            let mut schema = Arc::unwrap_or_clone(batches_table());
            schema.id = copy.id;
            schema.name = format!("backup_{}_{}", copy.job, copy.source.0.simple());
            schema.truncated = copy.job;
            Arc::new(schema)
        });
        schemas.collect()
    }
}
