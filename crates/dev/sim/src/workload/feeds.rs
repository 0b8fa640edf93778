//! The feed workload: clients write to two tables, consumers follow their change feeds, and an operator enables a feed or
//! truncates a table meanwhile.

mod consumer;
mod final_state;
mod member;
mod writer;

pub(crate) use consumer::Consumer;
pub(crate) use final_state::{check_restored, finish, wait_until_published};
pub(crate) use writer::{FeedWriter, LARGE_BYTES};

use super::schema::{CLIENT_TIMEOUT, statement};
use crate::cluster::Cluster;
use crate::executor::Group;
use crate::history::WriteOutcome;
use crate::history::feeds::FeedTable;
use crate::phases::joined;
use crate::plan::FeedPlan;
use crate::rng::Rng;
use futures_util::future::join_all;
use member::Member;
use quorate_cluster::Metadata;
use quorate_feed::Start;
use quorate_request::Frontend;
use quorate_types::sync::lock;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The interval at which the exceptions to the order of changes are sampled.
pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);
/// The mean time between the operator's statements.
const OPERATOR_PAUSE_MICROS: f64 = 3_000_000.0;

fn has_feed(metadata: &Metadata, table: FeedTable) -> bool {
    metadata
        .table("ks", table.name())
        .is_ok_and(|table| metadata.feed_of(table.id).is_some())
}

fn feed_option(plan: FeedPlan) -> String {
    format!(
        "cdc = {{'enabled': true, 'streams': {}, 'ttl': {}, 'preimage': {images}, 'postimage': {images}}}",
        plan.streams,
        plan.ttl_secs,
        images = plan.has_images
    )
}

pub(crate) fn enabling_statement(plan: FeedPlan, table: FeedTable) -> String {
    format!("ALTER TABLE ks.{} WITH {}", table.name(), feed_option(plan))
}

/// Runs a schema statement that must succeed.
async fn define(cluster: &Cluster, text: String) -> Result<(), String> {
    let node = cluster.members().first().copied().unwrap_or_default();
    match statement(cluster, node, CLIENT_TIMEOUT, text.clone()).await {
        WriteOutcome::Acknowledged(_) => Ok(()),
        outcome => Err(format!("without faults, '{text}' ended as {outcome:?}")),
    }
}

/// Creates the tables in the keyspace `ks`.
pub(crate) async fn create(cluster: &Cluster, plan: FeedPlan) -> Result<(), String> {
    for (table, mode) in FeedTable::EVERY.into_iter().zip(["off", "full"]) {
        let feed = if plan.enabled_late == Some(table) {
            "cdc = false".to_owned()
        } else {
            feed_option(plan)
        };
        let text = format!(
            "CREATE TABLE ks.{} (k int, c int, amount bigint, filler text, PRIMARY KEY (k, c)) \
             WITH transactional_mode = '{mode}' AND gc_grace_seconds = {} AND {feed}",
            table.name(),
            cluster.plan().gc_grace.as_secs()
        );
        define(cluster, text).await?;
    }
    cluster
        .executor()
        .spawn(Group::WORLD, watch_order_exceptions(cluster.clone()));
    Ok(())
}

/// Runs the workload until `stopped`, and returns its consumers.
pub(crate) async fn work(
    cluster: &Cluster,
    plan: FeedPlan,
    stopped: &Arc<Mutex<bool>>,
) -> Vec<Consumer> {
    let mut tasks = Vec::new();
    for number in 0..plan.clients {
        tasks.push(joined(
            cluster,
            FeedWriter::new(cluster, number, stopped.clone()).work(plan),
        ));
    }
    let mut consumers = Vec::new();
    for table in FeedTable::EVERY {
        let start = if plan.enabled_late == Some(table) {
            Start::InitialScan
        } else {
            Start::Oldest
        };
        consumers.push(Consumer::new(cluster, "ks", table, start, false));
        consumers.push(Consumer::new(
            cluster,
            "ks",
            table,
            Start::InitialScan,
            true,
        ));
    }
    for (number, consumer) in (0..).zip(&consumers) {
        let rng = Rng::stream(cluster.plan().seed, "consumer", number);
        tasks.push(joined(cluster, consumer.clone().work(rng, stopped.clone())));
    }
    for number in 0..plan.members {
        let rng = Rng::stream(cluster.plan().seed, "member", number);
        let member = Member::new(cluster, plan, number);
        tasks.push(joined(cluster, member.work(rng, stopped.clone())));
    }
    let enabling = plan
        .enabled_late
        .map(|table| enabling_statement(plan, table));
    let truncation = plan
        .truncated
        .map(|table| format!("TRUNCATE ks.{}", table.name()));
    for text in enabling.into_iter().chain(truncation) {
        tasks.push(joined(
            cluster,
            repeat(cluster.clone(), text, stopped.clone()),
        ));
    }
    join_all(tasks).await;
    consumers
}

/// Sends a schema statement to random nodes until `stopped`, or until a random number of them have succeeded. The last
/// TRUNCATE then often falls among the faults.
async fn repeat(cluster: Cluster, text: String, stopped: Arc<Mutex<bool>>) {
    let mut rng = Rng::stream(cluster.plan().seed, &text, 0);
    let mut remaining = rng.between(1, 4);
    while remaining > 0 {
        let pause = Duration::from_micros(
            rng.exponential(OPERATOR_PAUSE_MICROS)
                .min(2.0 * OPERATOR_PAUSE_MICROS) as u64,
        );
        cluster.executor().sleep(pause).await;
        if *lock(&stopped) {
            return;
        }
        let outcome = statement(
            &cluster,
            rng.index(cluster.plan().nodes),
            CLIENT_TIMEOUT,
            text.clone(),
        )
        .await;
        remaining -= u64::from(matches!(outcome, WriteOutcome::Acknowledged(_)));
    }
}

/// Records the times at which ranges move or a datacenter is cut off, for the rest of the run.
async fn watch_order_exceptions(cluster: Cluster) {
    let plan = cluster.plan();
    let mut previous = cluster.newest_metadata();
    loop {
        cluster.executor().sleep(SAMPLE_INTERVAL).await;
        let Some(metadata) = cluster.newest_metadata() else {
            continue;
        };
        let is_moving = metadata.movement.is_some()
            || previous.is_some_and(|previous| previous.layout != metadata.layout);
        // A datacenter has at most two replicas, so it has no quorum if one node is down.
        let is_cut_off = plan.datacenters > 1
            && cluster
                .indices()
                .filter_map(|index| cluster.node(index))
                .any(|node| {
                    metadata
                        .present_nodes()
                        .any(|other| !node.is_up(other.host_id))
                });
        if is_moving || is_cut_off {
            lock(cluster.history())
                .feeds
                .unordered_times
                .push(cluster.executor().now_micros());
        }
        previous = Some(metadata);
    }
}
