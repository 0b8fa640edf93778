//! Resource limit tests: a node stays within its memory, disk and CPU limits, and recovers by itself when
//! resources become available. These tests create control groups and mount file systems. Without the
//! privileges for that, they report themselves as skipped.

mod disk;
mod memory;
#[cfg(target_arch = "x86_64")]
mod processor;
mod rows;
mod scaling;
mod tables;
mod threads;

use quorate_tests::Cluster;
use std::time::Duration;

const MINUTE: Duration = Duration::from_mins(1);

/// Returns true if node 1 runs in the test's control group.
fn is_in_control_group(cluster: &Cluster) -> anyhow::Result<bool> {
    cluster.is_in_control_group(1)
}
