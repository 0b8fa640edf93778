//! Tests that an operation without the nodes that it needs says so at once, and names them.

use crate::KEYSPACE;
use anyhow::ensure;
use quorate_client::proto::Consistency::One;
use quorate_tests::{Cluster, Setup, fails_with, program, until, with_cluster};
use std::time::Duration;

const WAIT: Duration = Duration::from_mins(2);

async fn run(cluster: &Cluster, text: &str) -> anyhow::Result<()> {
    cluster.direct(1)?.execute(text, vec![], One).await?;
    Ok(())
}

async fn create_table_and_kill(cluster: &mut Cluster, nodes: &[u8]) -> anyhow::Result<()> {
    run(cluster, KEYSPACE).await?;
    run(cluster, "CREATE TABLE shop.stock (k int PRIMARY KEY)").await?;
    cluster.wait_until_ready().await?;
    nodes.iter().try_for_each(|node| cluster.kill(*node))?;
    cluster.wait_until_ready().await
}

#[test]
#[ignore = "release tier: process"]
fn change_without_a_metadata_majority_is_not_made_and_names_the_nodes() -> anyhow::Result<()> {
    // The test would not outlast this timeout.
    let setup = Setup::nodes(3).set("metadata_timeout_ms=600000");
    with_cluster(setup, async |cluster| {
        create_table_and_kill(cluster, &[2, 3]).await?;
        let create = "CREATE TABLE shop.orders (k int PRIMARY KEY)";
        for expected in [
            "the metadata log has no majority",
            "the change was not made",
            &cluster.internode_address(2)?,
            &cluster.internode_address(3)?,
        ] {
            fails_with(
                tokio::time::timeout(WAIT, run(cluster, create)).await?,
                expected,
            )?;
        }
        cluster.start(2)?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        run(cluster, create).await
    })
}
