//! Runs that measure work in large clusters and over long links. They use the default timing and no random faults.

mod large_cluster;
mod transfers;

pub use large_cluster::{Phase, run_large_cluster};
pub use transfers::{Change, Transfer, TransferReport, run_slow_metadata};

use crate::cluster::Cluster;
use crate::cluster::convergence::{check_converged, until};
use crate::disk_profile::DiskProfile;
use crate::plan::{NodeIndex, Plan};
use crate::workload::{execute, summary};
use crate::{TIME_MAX, create};
use bytes::Bytes;
use quorate_data::memory::MemoryTable;
use quorate_node::NodeConfig;
use quorate_query::BoundValue;
use quorate_request::{Options, Outcome};
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, Token};
use std::collections::BTreeMap;
use std::time::Duration;

const WAIT_MAX: Duration = Duration::from_mins(5);

fn plan(nodes: usize, datacenters: usize) -> Plan {
    let config = NodeConfig::default();
    Plan {
        nodes,
        datacenters,
        racks: 3,
        seeds: 1,
        num_tokens: config.num_tokens,
        request_timeout: config.write_timeout,
        gossip_interval: config.gossip_interval,
        barrier_interval: config.barrier_interval,
        barrier_interval_min: config.barrier_interval_min,
        sweep_interval: config.sweep_interval,
        repair_interval: config.repair_interval,
        hint_window: config.hints.window,
        hint_interval: config.hint_dispatch_interval,
        disk: DiskProfile::HEALTHY,
        disaster: None,
        has_wrong_clocks: false,
        periodic_sync: false,
        tuned: None,
        ..Plan::draw(0)
    }
}

fn run<T: Send + 'static, F>(plan: Plan, script: impl FnOnce(Cluster) -> F) -> Result<T, String>
where
    F: Future<Output = Result<T, String>> + Send + 'static,
{
    let cluster = create(plan, None, None);
    let result = cluster.executor().run(script(cluster.clone()), TIME_MAX);
    cluster.shut_down();
    if let Some(failure) = lock(cluster.history()).failures.pop() {
        return Err(failure);
    }
    result.map_err(|stuck| stuck.to_string())?
}

fn now(cluster: &Cluster) -> Duration {
    Duration::from_micros(cluster.executor().now_micros())
}

async fn converge(cluster: &Cluster) -> Result<(), String> {
    until(
        cluster,
        WAIT_MAX,
        "the nodes did not converge",
        check_converged,
    )
    .await
}

/// Executes a statement, and returns the values of the first column of its rows.
async fn query(
    cluster: &Cluster,
    node: NodeIndex,
    text: &str,
    values: Vec<BoundValue>,
    level: ConsistencyLevel,
) -> Result<Vec<Bytes>, String> {
    let options = Options {
        consistency: Some(level),
        ..Options::default()
    };
    let request = |node| execute(node, false, text.to_owned(), values, options);
    match cluster.request(node, WAIT_MAX, request).await {
        Ok(Ok(response)) => match response.outcome {
            Outcome::Rows(result) => Ok(result
                .rows
                .iter()
                .filter_map(|row| row.first()?.clone())
                .collect()),
            _ => Ok(Vec::new()),
        },
        Ok(Err(error)) => Err(format!(
            "'{text:.80}' at {level:?} on node {node} failed: {error}"
        )),
        failed @ Err(_) => Err(format!(
            "'{text:.80}' on node {node} ended as {}",
            summary(&failed)
        )),
    }
}

/// Creates the table `ks.t`.
async fn create_table(cluster: &Cluster, class: &str, factor: usize) -> Result<(), String> {
    let keyspace = format!(
        "CREATE KEYSPACE ks WITH replication = {{'class': '{class}', 'replication_factor': {factor}}}"
    );
    query(cluster, 0, &keyspace, Vec::new(), ConsistencyLevel::One).await?;
    query(
        cluster,
        0,
        "CREATE TABLE ks.t (k int PRIMARY KEY, v blob)",
        Vec::new(),
        ConsistencyLevel::One,
    )
    .await
    .map(drop)
}

async fn insert(
    cluster: &Cluster,
    node: NodeIndex,
    key: usize,
    value: Bytes,
    level: ConsistencyLevel,
) -> Result<(), String> {
    let values = vec![BoundValue::Integer(key as i64), BoundValue::Wire(value)];
    query(
        cluster,
        node,
        "INSERT INTO ks.t (k, v) VALUES (?, ?)",
        values,
        level,
    )
    .await
    .map(drop)
}

/// Checks that the disk of each node has as many rows as it replicates among the first `keys`.
fn check_placement(cluster: &Cluster, keys: usize) -> Result<(), String> {
    let metadata = cluster.newest_metadata().ok_or("no node runs")?;
    let table = metadata
        .table("ks", "t")
        .map_err(|missing| missing.to_string())?
        .id;
    let mut expected = BTreeMap::new();
    for key in 0..keys as i32 {
        let token = Token::of_key(&key.to_be_bytes());
        for replica in metadata
            .replicas_in(table, token)
            .ok_or("no replicas")?
            .all()
        {
            *expected.entry(replica.host_id).or_insert(0) += 1;
        }
    }
    for node in cluster.indices() {
        let disk = cluster.disk(node).ok_or("no disk")?;
        let rows = lock(&disk).tables.get(&table).map_or(0, MemoryTable::len);
        let expected = expected.get(&cluster.host(node)).copied().unwrap_or(0);
        if rows != expected {
            return Err(format!("node {node} has {rows} rows instead of {expected}"));
        }
    }
    Ok(())
}
