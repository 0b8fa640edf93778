//! A node that cannot write: for a moment, which it waits out, or for good, which ends it.

use anyhow::Context;
use anyhow::ensure;
use quorate_client::Client;
use quorate_client::PreparedStatement;
use quorate_client::RequestOptions;
use quorate_client::proto::Consistency;
use quorate_tests::Cluster;
use quorate_tests::Setup;
use quorate_tests::until;
use quorate_tests::with_cluster;
use std::time::Duration;

/// So large that some hundred fill a segment of the log.
const VALUE_BYTES: usize = 8 << 10;
/// More than two segments: one may be made ahead.
const WRITES: i64 = 400;

fn setup(nodes: u8) -> Setup {
    Setup::nodes(nodes).set("commit_log_segment_bytes=1048576")
}

async fn prepared(client: &Client, replicas: u8) -> anyhow::Result<PreparedStatement> {
    let keyspace = format!(
        "CREATE KEYSPACE shop WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}"
    );
    client.execute(&keyspace, ()).await?;
    client
        .execute("CREATE TABLE shop.log (k bigint PRIMARY KEY, v text)", ())
        .await?;
    let insert = "INSERT INTO shop.log (k, v) VALUES (?, ?)";
    Ok(client.prepare(insert).await?)
}

async fn write(client: &Client, insert: &PreparedStatement, key: i64) -> anyhow::Result<()> {
    let values = (key, "x".repeat(VALUE_BYTES));
    let options = RequestOptions::default();
    client.execute_prepared(insert, values, options).await?;
    Ok(())
}

async fn count(client: &Client) -> anyhow::Result<i64> {
    let counted = client.execute("SELECT count(*) FROM shop.log", ()).await?;
    Ok(counted.single()?)
}

/// Whether node 1 takes another node for running.
async fn is_up(cluster: &Cluster, number: u8) -> anyhow::Result<bool> {
    let address = cluster.internode_address(number)?;
    let status = cluster.direct(1)?.status().await?;
    let node = status.nodes.iter().find(|node| node.address == address);
    Ok(node.context("it is not in the cluster")?.up)
}

#[test]
fn a_node_whose_log_fails_ends_and_the_others_go_on_without_it() -> anyhow::Result<()> {
    with_cluster(setup(3), async |cluster| {
        let client = cluster.client().await?;
        let insert = prepared(&client, 3).await?;
        // No segment can be made any more.
        std::fs::remove_dir_all(cluster.data_directory(3)?.join("commitlog"))?;
        for key in 0..WRITES {
            write(&client, &insert, key).await?;
        }
        let status = cluster.wait_for_end(3, Duration::from_secs(20)).await?;
        ensure!(!status.success(), "it ended with {status}");
        let log = cluster.log(3)?;
        let last = log.lines().last().unwrap_or_default();
        ensure!(
            last.starts_with("error: the node stopped because it can no longer write: "),
            "its last words are: {last}"
        );
        until("the others know", Duration::from_secs(5), async || {
            ensure!(!is_up(cluster, 3).await?, "it is still taken for running");
            Ok(())
        })
        .await?;

        // What it acknowledged is in its files; what it missed, the others kept.
        cluster.start(3)?;
        cluster.settle().await?;
        until("hints are delivered", Duration::from_secs(20), async || {
            for keeper in [1, 2] {
                let pending = cluster.direct(keeper)?.pending_hints().await?;
                ensure!(pending == 0, "node {keeper} keeps {pending} hints");
            }
            Ok(())
        })
        .await?;
        cluster.kill(1)?;
        cluster.kill(2)?;
        let held = cluster.direct(3)?;
        let held = held
            .every_row("SELECT k FROM shop.log", Consistency::One, 100)
            .await?;
        assert_eq!(held.len(), usize::try_from(WRITES)?);
        Ok(())
    })
}

#[test]
fn a_node_that_is_out_of_files_for_a_moment_writes_again() -> anyhow::Result<()> {
    with_cluster(setup(1), async |cluster| {
        let client = cluster.client().await?;
        let insert = prepared(&client, 1).await?;
        cluster.limit_files(1, 8)?;
        let mut acknowledged = 0;
        while write(&client, &insert, acknowledged).await.is_ok() {
            acknowledged += 1;
            ensure!(acknowledged < WRITES, "it needs no files");
        }
        cluster.limit_files(1, 1_024)?;
        until("writes are taken", Duration::from_secs(10), async || {
            write(&client, &insert, acknowledged).await
        })
        .await?;
        assert_eq!(count(&client).await?, acknowledged + 1);
        cluster.kill(1)?;
        cluster.start(1)?;
        cluster.settle().await?;
        let client = cluster.client().await?;
        assert_eq!(count(&client).await?, acknowledged + 1);
        Ok(())
    })
}
