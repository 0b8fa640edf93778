//! Converts a [`BackupStatus`] to and from protobuf.

use super::{Malformed, id_from_bytes, id_to_bytes};
use crate::proto::backup_status::{Export, Job};
use crate::{BackupStatus, JobProgress, proto};
use quorate_types::{Epoch, TableId};
use std::time::Duration;

pub(super) fn to_proto(status: BackupStatus) -> proto::BackupStatus {
    let exports = status.snapshots.into_iter().flat_map(|(epoch, tables)| {
        tables.into_iter().map(move |(table, bytes)| Export {
            snapshot: epoch.0,
            table: id_to_bytes(table.0),
            bytes,
        })
    });
    let jobs = status.jobs.into_iter().map(|job| Job {
        id: job.job.0,
        done: job.done,
        total: job.total,
        bytes: job.bytes,
        elapsed_millis: job.elapsed.as_millis() as u64,
        left_millis: job.time_left.map(|left| left.as_millis() as u64),
        obstacle: job.obstacle,
    });
    proto::BackupStatus {
        exports: exports.collect(),
        archived_secs: status.archived_secs,
        archive_obstacle: status.archive_obstacle,
        is_archiving: status.is_archiving,
        jobs: jobs.collect(),
    }
}

pub(super) fn from_proto(message: proto::BackupStatus) -> Result<BackupStatus, Malformed> {
    let jobs = message.jobs.into_iter().map(|job| JobProgress {
        job: Epoch(job.id),
        done: job.done,
        total: job.total,
        bytes: job.bytes,
        elapsed: Duration::from_millis(job.elapsed_millis),
        time_left: job.left_millis.map(Duration::from_millis),
        obstacle: job.obstacle,
    });
    let mut status = BackupStatus {
        archived_secs: message.archived_secs,
        archive_obstacle: message.archive_obstacle,
        is_archiving: message.is_archiving,
        jobs: jobs.collect(),
        ..BackupStatus::default()
    };
    for export in message.exports {
        let tables = status.snapshots.entry(Epoch(export.snapshot)).or_default();
        tables.insert(TableId(id_from_bytes(&export.table)?), export.bytes);
    }
    Ok(status)
}
