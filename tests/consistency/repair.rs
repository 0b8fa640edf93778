//! Tests anti-entropy repair, which delivers missed writes without a read, and the purging of tombstones.

use anyhow::{Context, ensure};
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_client::proto::Consistency;
use quorate_tests::{Cluster, Setup, integer, until, with_cluster};
use std::time::Duration;

const ROWS: i32 = 300;
/// Slightly more than the server's purge delay of one minute. It is both the least effective gc_grace
/// and the time from a repair until its watermark applies.
const PURGE_DELAY: Duration = Duration::from_secs(62);

#[test]
fn a_replica_that_missed_writes_has_them_after_repair() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(3).set("hinted_handoff=false"),
        async |cluster| {
            let node = cluster.direct(1)?;
            for statement in [
                "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
                "CREATE TABLE shop.carts (user int PRIMARY KEY, items int)",
            ] {
                node.execute(statement, Vec::new(), Consistency::Quorum)
                    .await?;
            }
            cluster.kill(3)?;
            let insert = "INSERT INTO shop.carts (user, items) VALUES (?, 1)";
            for user in 0..ROWS {
                node.execute(insert, vec![integer(user)], Consistency::Quorum)
                    .await?;
            }
            cluster.start(3)?;
            cluster.wait_until_ready().await?;
            let output = cluster
                .admin(2, &["repair", "shop", "--output", "json"])
                .await?;
            ensure!(output.contains(r#""incomplete":0,"failed":0"#), "{output}");
            ensure!(
                output.contains(&format!(r#""partitions":{ROWS}"#)),
                "{output}"
            );
            let again = cluster.admin(1, &["repair", "shop.carts"]).await?;
            ensure!(again.contains(" 0 partitions"), "{again}");
            // Stop the other replicas, so that the rows can only come from node 3.
            cluster.kill(1)?;
            cluster.kill(2)?;
            let select = "SELECT user FROM shop.carts";
            let rows = cluster
                .direct(3)?
                .read_all_pages(select, Consistency::One, 1_000)
                .await?;
            ensure!(rows.len() == ROWS as usize, "{} rows", rows.len());
            Ok(())
        },
    )
}

/// Executes a statement concurrently for each key below `keys`.
async fn for_each_key(cluster: &Cluster, keys: i32, statement: &str) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    let asked = (0..keys).map(|key| {
        let asked = node.execute(statement, vec![integer(key)], Consistency::Quorum);
        async move { asked.await.map(drop) }
    });
    let asked = stream::iter(asked).buffer_unordered(64);
    asked.try_collect::<()>().await?;
    Ok(())
}

async fn purged(cluster: &Cluster, number: u8) -> anyhow::Result<u64> {
    let output = cluster.admin(number, &["compact", "shop", "--output", "json"]);
    let output: serde_json::Value = serde_json::from_str(&output.await?)?;
    let purged = output
        .get("entries_purged")
        .and_then(serde_json::Value::as_u64);
    purged.context("a number")
}

#[test]
fn deleted_rows_are_not_resurrected_after_an_outage_longer_than_gc_grace() -> anyhow::Result<()> {
    deleted_rows_stay_deleted(2_000)
}

#[test]
#[ignore = "release tier: process"]
fn none_of_100000_deleted_rows_is_resurrected_after_gc_grace() -> anyhow::Result<()> {
    deleted_rows_stay_deleted(100_000)
}

/// Deletes rows while a replica is down, and keeps it down for longer than gc_grace.
fn deleted_rows_stay_deleted(deleted: i32) -> anyhow::Result<()> {
    let setup = Setup::nodes(3)
        .set("hinted_handoff=false")
        .set("hint_window_ms=1000");
    with_cluster(setup, async |cluster| {
        let node = cluster.direct(1)?;
        for statement in [
            "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
            "CREATE TABLE shop.carts (user int PRIMARY KEY, items int) WITH gc_grace_seconds = 1",
        ] {
            node.execute(statement, Vec::new(), Consistency::Quorum)
                .await?;
        }
        for_each_key(
            cluster,
            deleted,
            "INSERT INTO shop.carts (user, items) VALUES (?, 1)",
        )
        .await?;
        cluster.kill(3)?;
        for_each_key(cluster, deleted, "DELETE FROM shop.carts WHERE user = ?").await?;
        // Give the two live replicas every chance to purge too early. These waits are lower bounds: a
        // slow machine only makes them longer.
        tokio::time::sleep(PURGE_DELAY).await;
        cluster.admin(1, &["repair", "shop"]).await?;
        tokio::time::sleep(PURGE_DELAY).await;
        for number in [1, 2] {
            purged(cluster, number).await?;
        }
        let why = cluster.admin(1, &["repair", "shop", "--why"]).await?;
        ensure!(why.contains("is down"), "{why}");
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        let select = "SELECT user FROM shop.carts";
        let back = async |level| {
            let node = cluster.direct(3)?;
            // The scan reads every tombstone and may time out on a busy machine. The first successful result
            // is used.
            let read = async || Ok(node.read_all_pages(select, level, 1_000).await?.len());
            until(select, Duration::from_mins(5), read).await
        };
        ensure!(back(Consistency::Quorum).await? == 0);
        ensure!(back(Consistency::All).await? == 0);
        cluster.admin(2, &["repair", "shop"]).await?;
        for number in 1..=3 {
            let mut total = 0;
            until("the tombstones are purged", 3 * PURGE_DELAY, async || {
                // Each attempt runs a compaction, so poll slowly.
                tokio::time::sleep(Duration::from_secs(1)).await;
                total += purged(cluster, number).await?;
                ensure!(total >= deleted as u64, "node {number} purged {total}");
                Ok(())
            })
            .await?;
        }
        ensure!(back(Consistency::All).await? == 0);
        Ok(())
    })
}
