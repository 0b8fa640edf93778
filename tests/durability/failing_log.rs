//! Tests commit log write failures. A node survives a transient failure and exits after a permanent one.

use anyhow::{Context, ensure};
use quorate_client::proto::Consistency;
use quorate_client::{Client, PreparedStatement, RequestOptions};
use quorate_tests::{Cluster, Setup, until, with_cluster};
use std::time::Duration;

/// The size of a value. About a hundred values fill a commit log segment.
const VALUE_BYTES: usize = 8 << 10;
/// Enough writes for more than two segments, because one segment may be preallocated.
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

/// Returns true if node 1 sees another node as up.
async fn is_up(cluster: &Cluster, number: u8) -> anyhow::Result<bool> {
    let address = cluster.internode_address(number)?;
    let status = cluster.direct(1)?.status().await?;
    let node = status.nodes.iter().find(|node| node.address == address);
    Ok(node.context("it is not in the cluster")?.up)
}

#[test]
fn node_exits_after_commit_log_failure_and_cluster_continues() -> anyhow::Result<()> {
    // Only the exit of node 3 can then make the others mark it down.
    with_cluster(setup(3).without_silence_detection(), async |cluster| {
        let client = cluster.client().await?;
        let insert = prepared(&client, 3).await?;
        // Without the directory, no new segment can be created.
        std::fs::remove_dir_all(cluster.data_directory(3)?.join("commitlog"))?;
        for key in 0..WRITES {
            write(&client, &insert, key).await?;
        }
        let status = cluster.wait_for_exit(3, Duration::from_secs(20)).await?;
        ensure!(!status.success(), "it ended with {status}");
        let log = cluster.log(3)?;
        let last = log.lines().last().unwrap_or_default();
        ensure!(
            last.starts_with("error: the node stopped because it can no longer write: "),
            "its last words are: {last}"
        );
        until("the others know", Duration::from_secs(20), async || {
            ensure!(!is_up(cluster, 3).await?, "it is still taken for running");
            Ok(())
        })
        .await?;

        // The node's acknowledged writes are in its table files, and the writes that it missed are hints.
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        until("hints are delivered", Duration::from_secs(20), async || {
            for coordinator in [1, 2] {
                let pending = cluster.direct(coordinator)?.pending_hints().await?;
                ensure!(pending == 0, "node {coordinator} keeps {pending} hints");
            }
            Ok(())
        })
        .await?;
        cluster.kill(1)?;
        cluster.kill(2)?;
        let held = cluster.direct(3)?;
        let held = held
            .read_all_pages("SELECT k FROM shop.log", Consistency::One, 100)
            .await?;
        assert_eq!(held.len(), usize::try_from(WRITES)?);
        Ok(())
    })
}

#[test]
fn writes_resume_after_file_descriptor_exhaustion() -> anyhow::Result<()> {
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
        cluster.wait_until_ready().await?;
        let client = cluster.client().await?;
        assert_eq!(count(&client).await?, acknowledged + 1);
        Ok(())
    })
}
