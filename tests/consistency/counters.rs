//! Tests counters while nodes are killed and paused. Every acknowledged increment is counted, and none is
//! counted twice.

use crate::{KEYSPACE, Workload, inject_faults};
use anyhow::{Context, ensure};
use quorate_client::proto::value::Kind;
use quorate_client::proto::{Consistency, Value};
use quorate_tests::{Random, Setup, rows_of, until, with_cluster};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;

const CLIENTS: u64 = 16;
/// The number of increments that must be acknowledged.
const INCREMENTS: u64 = 8_000;
const COUNTERS: i32 = 4;
const TIMEOUT: Duration = Duration::from_secs(30);

/// The number of increments of one counter, by outcome.
#[derive(Debug, Default)]
struct Tally {
    acknowledged: AtomicI64,
    unknown: AtomicI64,
}

#[test]
fn no_increment_is_lost_or_counted_twice() -> anyhow::Result<()> {
    let seed = Random::seed();
    let setup = Setup::nodes(3)
        .short_timeouts()
        .set("write_timeout_ms=1000");
    with_cluster(setup, async |cluster| {
        let client = cluster.client().await?;
        client.execute(KEYSPACE, ()).await?;
        client
            .execute("CREATE TABLE shop.counts (k int PRIMARY KEY, n counter)", ())
            .await?;
        let nodes = [cluster.direct(1)?, cluster.direct(2)?, cluster.direct(3)?];
        let tallies: Arc<[Tally]> = (0..COUNTERS).map(|_| Tally::default()).collect();
        let workload = Arc::new(Workload::default());
        let mut clients = JoinSet::new();
        for number in 0..CLIENTS {
            let (nodes, tallies) = (nodes.clone(), Arc::clone(&tallies));
            let workload = Arc::clone(&workload);
            let mut random = Random::new(seed.wrapping_add(number));
            clients.spawn(async move {
                while !workload.is_stopped.load(Ordering::Relaxed) {
                    let key = i32::try_from(random.below(COUNTERS as u64)).unwrap_or(0);
                    let Some((node, tally)) = random.choice(&nodes).zip(tallies.get(key as usize))
                    else {
                        return;
                    };
                    let cql = format!("UPDATE shop.counts SET n = n + 1 WHERE k = {key}");
                    let done = node.execute(&cql, Vec::new(), Consistency::Quorum).await;
                    let count = if done.is_ok() {
                        workload.answered.fetch_add(1, Ordering::Relaxed);
                        &tally.acknowledged
                    } else {
                        // The increment may or may not have been applied. Back off, since the node may be
                        // down.
                        tokio::time::sleep(Duration::from_millis(5)).await;
                        &tally.unknown
                    };
                    count.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        inject_faults(cluster, &workload, INCREMENTS, clients, Random::new(seed)).await?;
        for (key, tally) in (0..COUNTERS).zip(tallies.iter()) {
            let cql = format!("SELECT n FROM shop.counts WHERE k = {key}");
            let rows = until("the counter is read", TIMEOUT, async || {
                Ok(rows_of(nodes[0].execute(&cql, Vec::new(), Consistency::All).await?))
            })
            .await?;
            let value = rows.first().and_then(|row| row.first());
            let Some(Value { kind: Some(Kind::Integer(value)) }) = value else {
                anyhow::bail!("the counter {key} is {value:?}");
            };
            let acknowledged = tally.acknowledged.load(Ordering::Relaxed);
            let unknown = tally.unknown.load(Ordering::Relaxed);
            ensure!(
                (acknowledged..=acknowledged + unknown).contains(value),
                "the counter {key} is {value}: {acknowledged} were acknowledged, {unknown} are unknown"
            );
            // With more unknown outcomes, that range would also allow every increment to count twice.
            ensure!(
                unknown < acknowledged,
                "the counter {key} has {unknown} unknown increments, and only {acknowledged} acknowledged"
            );
        }
        Ok(())
    })
    .with_context(|| format!("seed {seed}"))
}

#[test]
#[ignore = "release tier: process"]
fn counter_is_deleted_beside_a_hung_replica_and_counts_again_afterwards() -> anyhow::Result<()> {
    let setup = Setup::nodes(4)
        .production_timing()
        .set("hinted_handoff=false");
    with_cluster(setup, async |cluster| {
        let client = cluster.client().await?;
        let table = "CREATE TABLE shop.counts (k int PRIMARY KEY, n counter)";
        for statement in [KEYSPACE, table] {
            client.execute(statement, ()).await?;
        }
        cluster.wait_until_ready().await?;
        let node = cluster.direct(1)?;
        // The other nodes lead the keys of which node 1 is no replica.
        let add_to_all = async || {
            for key in 0..30 {
                let add = format!("UPDATE shop.counts SET n = n + 1 WHERE k = {key}");
                node.execute(&add, vec![], Consistency::All).await?;
            }
            anyhow::Ok(())
        };
        add_to_all().await?;
        cluster.pause(3)?;
        for key in 0..30 {
            let delete = format!("DELETE FROM shop.counts WHERE k = {key}");
            node.execute(&delete, vec![], Consistency::One).await?;
        }
        cluster.resume(3)?;
        cluster.wait_until_ready().await?;
        add_to_all().await?;
        let select = "SELECT n FROM shop.counts";
        let rows = node.read_all_pages(select, Consistency::All, 100).await?;
        ensure!(rows == vec![[quorate_tests::integer(1)]; 30], "{rows:?}");
        Ok(())
    })
}
