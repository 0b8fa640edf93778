//! Asks the nodes which writes they have received, through their replica lag and through `admin verify`, and has
//! the receipt checker compare the answers with their disks.

use super::KEYSPACE;
use crate::cluster::{Cluster, index_of};
use crate::history::Register;
use crate::plan::{Disaster, NodeIndex};
use crate::rng::Rng;
use crate::world::SimWorld;
use quorate_cluster::Metadata;
use quorate_node::{Node, TableVerification, VerifyOptions};
use quorate_types::sync::lock;
use quorate_verify::RangeStatus;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The interval at which lags are checked, and the number of partitions that are checked each time.
const PROBE_INTERVAL: Duration = Duration::from_millis(170);
const PROBED_PARTITIONS: usize = 6;

/// Checks the lags of random partitions until `stopped`.
pub(crate) async fn watch_lags(cluster: Cluster, stopped: Arc<Mutex<bool>>) {
    let mut rng = Rng::stream(cluster.plan().seed, "lags", 0);
    while !*lock(&stopped) {
        cluster.executor().sleep(PROBE_INTERVAL).await;
        let partitions = lock(cluster.receipts()).partitions();
        // Each table has the same chance, however many partitions it has.
        let tables: Vec<&[Register]> = partitions
            .chunk_by(|one, other| one.table == other.table)
            .collect();
        for _ in 0..PROBED_PARTITIONS {
            let table = rng.pick(&tables).copied().unwrap_or_default();
            if let Some(partition) = rng.pick(table) {
                check_lags(&cluster, *partition);
            }
        }
    }
}

/// Checks the lag of every replica of every partition.
pub(crate) fn check_all_lags(cluster: &Cluster) {
    let partitions = lock(cluster.receipts()).partitions();
    for partition in partitions {
        check_lags(cluster, partition);
    }
}

fn check_lags(cluster: &Cluster, partition: Register) {
    let Some((table, token)) = lock(cluster.receipts()).copies.locate(partition) else {
        return;
    };
    let now = cluster.executor().now_micros();
    for index in cluster.indices() {
        if let Some(lag) = cluster
            .node(index)
            .and_then(|node| node.consistency().replica_lag(table, token))
        {
            let times = (now.saturating_sub(lag.as_micros() as u64), now);
            lock(cluster.receipts()).check_delivered("replica lag", index, partition, times);
        }
    }
}

/// Runs `admin verify` on the tuned table and checks its report. Returns the statuses of the unverified ranges.
pub(crate) async fn verify(
    cluster: &Cluster,
    node: NodeIndex,
    repair: bool,
    wait: Duration,
) -> Result<Vec<String>, String> {
    let executor = cluster.executor();
    let began = executor.now_micros();
    let before = cluster
        .node(node)
        .ok_or("the node is down")?
        .current_metadata();
    executor.note(format_args!("n{node} verifies, repair {repair}"));
    // Without an injected loss, a recorded one is a false alarm. A node cannot know that a missing log was empty.
    let accept_loss = lock(cluster.receipts()).has_losses()
        || matches!(cluster.plan().disaster, Some(Disaster::LostLog { .. }));
    let asked = move |node: Node<SimWorld>| async move {
        let tables = node.tables(KEYSPACE, "rows");
        let verifier = node.consistency().verifier();
        let verified = verifier
            .verify(
                &tables,
                VerifyOptions {
                    repair,
                    accept_loss,
                    wait,
                },
            )
            .await;
        verified.map_err(|error| format!("verification fails: {error}"))
    };
    let answer = cluster.request(node, wait * 8, asked).await;
    let report = answer.map_err(|why| format!("verification ends as {why:?}"))??;
    let mut unverified = Vec::new();
    for table in &report.tables {
        executor.note(format_args!("n{node} has verified {:?}", table.ranges));
        check_ranges(cluster, table, &before, began);
        let open = table
            .ranges
            .iter()
            .filter(|(_, status)| matches!(status, RangeStatus::Unverified(_)));
        unverified.extend(open.map(|range| format!("{range:?}")));
    }
    let mut checker = lock(cluster.receipts());
    checker
        .coverage
        .add("sampled verdict ok", report.history.ok);
    if report.history.violations + report.lost_writes > 0 && !checker.has_losses() {
        let (lost, history) = (report.lost_writes, &report.history);
        let what = format!(
            "the verification by n{node} at {began} reports {lost} lost writes and {history:?}"
        );
        checker.report("no false violation", what);
    }
    Ok(unverified)
}

/// Checks that the replicas of each verified range have all writes from before the command.
fn check_ranges(cluster: &Cluster, report: &TableVerification, before: &Metadata, began: u64) {
    let (now, after) = (cluster.executor().now_micros(), cluster.newest_metadata());
    let mut checker = lock(cluster.receipts());
    for partition in checker.partitions() {
        let located = checker.copies.locate(partition);
        let Some((table, token)) = located.filter(|(table, _)| *table == report.table.id) else {
            continue;
        };
        let claim = match report
            .ranges
            .iter()
            .find(|(range, _)| range.contains(token))
        {
            Some((_, RangeStatus::Delivered)) => "verified as delivered",
            Some((_, RangeStatus::Repaired)) => "verified as repaired",
            _ => continue,
        };
        let still = after
            .as_ref()
            .and_then(|after| after.replicas_in(table, token));
        let Some((then, still)) = before.replicas_in(table, token).zip(still) else {
            continue;
        };
        // A replica may have handed the range over, or lost data, after it reported.
        for host in then.natural.iter().map(|replica| replica.host_id) {
            if still.is_natural(host) && !checker.has_lost_since(host, began) {
                checker.check_delivered(claim, index_of(host), partition, (began, now));
            }
        }
    }
}
