//! Starts clusters, and waits for their states.

use anyhow::{Context, ensure};
use quorate_benches::native::Connection;
use quorate_benches::nodes::Cluster;
use quorate_harness::Process;
use quorate_types::ConsistencyLevel;
use std::time::{Duration, Instant};
use std::{fs, thread};
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// Repair runs only when a section starts it, and a busy machine causes no timeouts.
const SETTINGS: [&str; 7] = [
    "repair_interval_ms=0",
    "stop_delay_ms=0",
    "disk_preallocation=false",
    "write_timeout_ms=10s",
    "read_timeout_ms=60s",
    "range_timeout_ms=10m",
    "metadata_timeout_ms=30s",
];
const WAIT_MAX: Duration = Duration::from_mins(30);

/// Returns a cluster without nodes, in which `count` nodes will share the cores.
pub(crate) fn empty(count: usize, settings: &[&str]) -> anyhow::Result<Cluster> {
    let cores = thread::available_parallelism()?.get();
    let threads = format!("worker_threads={}", (cores / count).max(1));
    let settings = [SETTINGS.as_slice(), &[threads.as_str()], settings].concat();
    Cluster::start(0, &settings)
}

/// Starts these numbers of nodes in `dc1`, `dc2` and so on, and creates the keyspace `scale`.
pub(crate) fn start(
    counts: &[usize],
    replication: &str,
    settings: &[&str],
) -> anyhow::Result<Cluster> {
    let mut cluster = empty(counts.iter().sum(), settings)?;
    for (datacenter, &count) in (1..).zip(counts) {
        for _ in 0..count {
            let number = cluster.add_with(&[format!("datacenter=dc{datacenter}")])?;
            // Many nodes that start at once on one machine time out on their seed.
            if number.is_multiple_of(4) {
                wait_until_ready(&cluster)?;
            }
        }
    }
    create_keyspace(&cluster, replication)?;
    Ok(cluster)
}

pub(crate) fn create_keyspace(cluster: &Cluster, replication: &str) -> anyhow::Result<()> {
    wait_until_ready(cluster)?;
    connect(cluster, 1, ConsistencyLevel::One)?.query(&format!(
        "CREATE KEYSPACE scale WITH replication = {{'class': 'NetworkTopologyStrategy', {replication}}}"
    ))
}

/// Starts three replicas with the encrypted repository `main`, which is in the returned directory.
pub(crate) fn with_repository(settings: &[&str]) -> anyhow::Result<(TempDir, Cluster)> {
    let directory = tempfile::tempdir()?;
    fs::write(
        directory.path().join("key"),
        "a key that protects nothing of value",
    )?;
    let repository = format!(
        "repositories={{ main = {{ url = 'file://{0}', key_files = ['{0}/key'] }} }}",
        directory.path().display()
    );
    let cluster = start(
        &[3],
        "'dc1': 3",
        &[settings, &[repository.as_str()]].concat(),
    )?;
    cluster.admin(1, "backup init main")?;
    Ok((directory, cluster))
}

pub(crate) fn connect(
    cluster: &Cluster,
    node: u8,
    level: ConsistencyLevel,
) -> anyhow::Result<Connection> {
    Connection::open(&cluster.native_address(node), level)
}

pub(crate) fn wait_until_ready(cluster: &Cluster) -> anyhow::Result<()> {
    Runtime::new()?.block_on(async { cluster.wait_until_ready().await.map(drop) })
}

/// Polls a condition. The pause is 2% of the time so far, so that polling adds little to a long measurement.
pub(crate) fn wait_for(
    state: &str,
    mut is_reached: impl FnMut() -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let started_at = Instant::now();
    while !is_reached().with_context(|| format!("while waiting for {state}"))? {
        ensure!(
            started_at.elapsed() < WAIT_MAX,
            "timed out waiting for {state}"
        );
        thread::sleep(Duration::from_millis(10).max(started_at.elapsed() / 50));
    }
    Ok(())
}

/// Waits until the current run of a node has logged `text`, and returns that time.
pub(crate) fn wait_for_log(node: &mut Process, text: &str) -> anyhow::Result<Instant> {
    wait_for(text, || {
        ensure!(node.is_running(), "the node exited:\n{}", node.log());
        Ok(node.log_since_start().contains(text))
    })?;
    Ok(Instant::now())
}

/// Sends a signal to a node, and waits until it has exited.
pub(crate) fn stop(cluster: &mut Cluster, number: u8, signal: &str) -> anyhow::Result<()> {
    let node = cluster.node(number)?;
    node.signal(signal)?;
    node.reap()
}

pub(crate) fn start_again(cluster: &mut Cluster, number: u8) -> anyhow::Result<()> {
    cluster.node(number)?.start(&[])?;
    wait_until_ready(cluster)
}
