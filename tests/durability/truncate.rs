//! Tests that commit log replay and hint delivery do not resurrect truncated rows.

use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_tests::{Cluster, Setup, integer, with_cluster};

const KEYSPACE: &str =
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";
const SELECT: &str = "SELECT k FROM shop.log";

async fn write(cluster: &Cluster, keys: std::ops::Range<i32>) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    for key in keys {
        let insert = "INSERT INTO shop.log (k, v) VALUES (?, 1)";
        node.execute(insert, vec![integer(key)], Consistency::Quorum)
            .await?;
    }
    Ok(())
}

#[test]
fn a_truncated_table_stays_empty_through_replay_and_hints() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = cluster.client().await?;
        client.execute(KEYSPACE, ()).await?;
        let table = "CREATE TABLE shop.log (k int PRIMARY KEY, v int)";
        client.execute(table, ()).await?;
        write(cluster, 0..100).await?;

        // Hints of older writes are kept for node 3 when the table is truncated.
        cluster.pause(3)?;
        write(cluster, 100..120).await?;
        cluster.resume(3)?;
        cluster.wait_until_ready().await?;
        let node = cluster.direct(2)?;
        node.execute("TRUNCATE shop.log", Vec::new(), Consistency::One)
            .await?;
        write(cluster, 500..510).await?;
        cluster.kill_all()?;
        for number in 1..=3 {
            cluster.start(number)?;
        }
        cluster.wait_until_ready().await?;
        for number in 1..=3 {
            let rows = cluster
                .direct(number)?
                .read_all_pages(SELECT, Consistency::All, 1_000)
                .await?;
            ensure!(rows.len() == 10, "node {number} counts {} rows", rows.len());
        }

        // A node that was down applies the truncation before it serves requests.
        cluster.kill(3)?;
        cluster.wait_until_ready().await?;
        let node = cluster.direct(1)?;
        node.execute("TRUNCATE shop.log", Vec::new(), Consistency::One)
            .await?;
        write(cluster, 600..605).await?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        let rows = cluster.direct(3)?;
        let rows = rows.read_all_pages(SELECT, Consistency::All, 1_000).await?;
        ensure!(rows.len() == 5, "node 3 counts {} rows", rows.len());

        cluster.kill(2)?;
        cluster.kill(3)?;
        cluster.wait_until_ready().await?;
        let refused = cluster
            .direct(1)?
            .execute("TRUNCATE shop.log", Vec::new(), Consistency::One)
            .await
            .expect_err("a majority must do it");
        ensure!(refused.code() == Some(0x1000), "{refused}");
        let missing = cluster.internode_address(3)?;
        ensure!(refused.to_string().contains(&missing), "{refused}");
        Ok(())
    })
}
