//! A node's report on its snapshots and jobs.

use quorate_types::{Epoch, TableId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The snapshots that a node stores, and its share of the running jobs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BackupStatus {
    /// The size in bytes of each exported table, by snapshot.
    pub snapshots: BTreeMap<Epoch, BTreeMap<TableId, u64>>,
    /// The progress of each job.
    pub jobs: Vec<JobProgress>,
    /// The time up to which the node has archived its commit log, if it has uploaded any since it started.
    pub archived_secs: Option<u32>,
    /// The reason why archiving cannot proceed, or empty.
    pub archive_obstacle: String,
    /// Whether an upload of the commit log is in progress and has not failed.
    pub is_archiving: bool,
}

/// The progress of one node's share of a job.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct JobProgress {
    /// The job's ID.
    pub job: Epoch,
    /// The finished work, in the unit of `total`.
    pub done: u64,
    /// The work of the current step.
    pub total: u64,
    /// The bytes processed within `elapsed`.
    pub bytes: u64,
    /// The time since the work started or resumed.
    pub elapsed: Duration,
    /// The estimated time for the remaining work.
    pub time_left: Option<Duration>,
    /// The reason why the node cannot proceed, or empty.
    pub obstacle: String,
}
