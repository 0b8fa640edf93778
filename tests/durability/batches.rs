//! Tests that a logged batch is atomic, even if its coordinator crashes partway through.

use anyhow::ensure;
use futures_util::{StreamExt, stream};
use quorate_client::proto::Consistency;
use quorate_tests::{Cluster, Setup, until, with_cluster};
use std::collections::BTreeMap;
use std::time::Duration;

/// For each round, the number of acknowledged batches after which the coordinator is killed.
const KILL_AFTER: [usize; 3] = [1, 10, 25];
const BATCHES: i32 = 60;
const IN_FLIGHT: usize = 24;
/// The number of partitions in a batch, enough for every node to own some.
const PARTS: i32 = 12;
/// Replication factor 1, so that no other replica can hide a missing write.
const KEYSPACE: &str =
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";

fn batch(number: i32) -> String {
    let parts = (0..PARTS).map(|part| {
        let key = number * PARTS + part;
        format!("INSERT INTO shop.parts (k, batch_number) VALUES ({key}, {number}); ")
    });
    format!("BEGIN BATCH {}APPLY BATCH", parts.collect::<String>())
}

/// Sends batches to node 1, `IN_FLIGHT` at a time, and kills it when it has acknowledged `kill_after`
/// of them. Returns the batches that it acknowledged.
async fn send_and_kill(
    cluster: &mut Cluster,
    round: i32,
    kill_after: usize,
) -> anyhow::Result<Vec<i32>> {
    let node = cluster.direct(1)?;
    let sends = (round * BATCHES..(round + 1) * BATCHES).map(|number| {
        let node = node.clone();
        tokio::spawn(async move {
            let sent = node
                .execute(&batch(number), Vec::new(), Consistency::One)
                .await;
            sent.is_ok().then_some(number)
        })
    });
    let mut sends = stream::iter(sends).buffer_unordered(IN_FLIGHT);
    let mut acknowledged = Vec::new();
    while let Some(sent) = sends.next().await {
        let Some(number) = sent? else { continue };
        acknowledged.push(number);
        if acknowledged.len() == kill_after {
            cluster.kill(1)?;
        }
    }
    ensure!(
        acknowledged.len() >= kill_after,
        "only {} batches were acknowledged",
        acknowledged.len()
    );
    Ok(acknowledged)
}

/// Returns the number of stored partitions of each batch.
async fn parts(cluster: &Cluster) -> anyhow::Result<BTreeMap<i64, i32>> {
    use quorate_client::proto::value::Kind;
    let rows = cluster
        .direct(2)?
        .read_all_pages(
            "SELECT batch_number FROM shop.parts",
            Consistency::One,
            1_000,
        )
        .await?;
    let mut parts = BTreeMap::new();
    for row in rows {
        if let Some(Kind::Integer(batch)) = row.first().and_then(|value| value.kind.clone()) {
            *parts.entry(batch).or_default() += 1;
        }
    }
    Ok(parts)
}

#[test]
fn logged_batches_are_atomic_after_a_coordinator_crash() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = cluster.client().await?;
        client.execute(KEYSPACE, ()).await?;
        let table = "CREATE TABLE shop.parts (k int PRIMARY KEY, batch_number int)";
        client.execute(table, ()).await?;
        let mut acknowledged = Vec::new();
        for (round, kill_after) in (0..).zip(KILL_AFTER) {
            acknowledged.extend(send_and_kill(cluster, round, kill_after).await?);
            cluster.start(1)?;
            cluster.wait_until_ready().await?;
        }
        // Batch log holders look for abandoned batches every ten seconds.
        until(
            "every batch is there whole or not at all",
            Duration::from_mins(1),
            async || {
                let parts = parts(cluster).await?;
                let torn: Vec<_> = parts.iter().filter(|(_, held)| **held != PARTS).collect();
                ensure!(torn.is_empty(), "batches in parts: {torn:?}");
                for batch in &acknowledged {
                    let is_there = parts.contains_key(&i64::from(*batch));
                    ensure!(is_there, "the acknowledged batch {batch} is not there");
                }
                Ok(())
            },
        )
        .await
    })
}
