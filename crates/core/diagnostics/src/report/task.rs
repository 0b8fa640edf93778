//! Background work and its progress.

use serde::{Deserialize, Serialize};

/// A piece of background work.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Task {
    /// An identifier that is unique in the cluster, and needs no quoting in a shell.
    pub id: String,
    /// `movement`, `streaming` (one node's part of a movement), `repair`, `background_repair`, `index_build`,
    /// `view_build`, `hints`, `tombstone_gc`, `compaction`, or a job: `backup`, `restore`, `verify`, `prune` or `delete`.
    pub kind: String,
    /// A description of the object of the work.
    pub subject: String,
    /// The keyspace, if the work concerns one table.
    pub keyspace: Option<String>,
    /// That table.
    pub table: Option<String>,
    /// The node that does the work, or `None` for work of the whole cluster.
    pub node: Option<String>,
    /// `running`, `waiting` or `paused`; for a finished job, `succeeded`, `failed` or `cancelled`.
    pub state: String,
    /// The current step of a movement or a restore.
    pub step: Option<String>,
    /// The finished part of the work or of its current step, from 0 to 1.
    pub fraction: Option<f64>,
    /// The bytes processed so far.
    pub bytes_done: Option<u64>,
    /// An estimate of the bytes that remain.
    pub bytes_left: Option<u64>,
    /// The rate of progress.
    pub bytes_per_second: Option<u64>,
    /// An estimate of the remaining time.
    pub secs_left: Option<u64>,
    /// The time for which the reporting node has seen a movement make no progress.
    pub stalled_secs: Option<u64>,
    /// The start, in milliseconds since 1970.
    pub started_millis: Option<u64>,
    /// The end of a finished job, in milliseconds since 1970.
    pub ended_millis: Option<u64>,
    /// The reason why the work cannot proceed, or the result of a finished job.
    pub message: Option<String>,
    /// Whether `quorate admin tasks cancel` can stop the work.
    pub cancellable: bool,
}
