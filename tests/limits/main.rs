//! The promise: a node stays within the memory, disk and processors that it was given, and goes on by itself when there is room
//! again. These tests make control groups and mount file systems; where they may not, they say so.

mod disk;
mod memory;
#[cfg(target_arch = "x86_64")]
mod processor;
mod rows;
mod threads;

use quorate_tests::Cluster;
use std::time::Duration;

const MINUTE: Duration = Duration::from_mins(1);

/// Whether the first node is in the control group that the test wanted.
fn is_confined(cluster: &Cluster) -> anyhow::Result<bool> {
    let groups = std::fs::read_to_string(cluster.process_directory(1)?.join("cgroup"))?;
    Ok(groups.contains("quorate-test-"))
}
