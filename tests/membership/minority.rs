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

#[test]
#[ignore = "release tier: process"]
fn copy_without_a_quorum_says_what_it_waits_for() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        create_table_and_kill(cluster, &[2, 3]).await?;
        let directory = cluster.data_directory(3)?;
        std::fs::write(directory.join("in.csv"), "1\n")?;
        for direction in ["FROM 'in.csv'", "TO STDOUT"] {
            let copy = format!("COPY shop.stock {direction} WITH MAXATTEMPTS = 4");
            let mut command = program()?;
            command.args(["shell", "--consistency", "QUORUM", "-e", &copy]);
            command.args(["--host", &cluster.client_address(1)?]);
            command.current_dir(&directory).env("HOME", &directory);
            cluster.authorize(&mut command);
            let output = tokio::process::Command::from(command).output().await?;
            let errors = String::from_utf8_lossy(&output.stderr);
            let mut lines = errors.lines();
            let warns = lines.any(|line| line.contains("MAXATTEMPTS") && line.contains("QUORUM"));
            ensure!(warns && !output.status.success(), "{errors}");
        }
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn joining_node_keeps_naming_the_nodes_that_it_needs() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        run(cluster, &KEYSPACE.replace('3', "2")).await?;
        run(cluster, "CREATE TABLE shop.stock (k int PRIMARY KEY)").await?;
        cluster.kill(3)?;
        cluster.wait_until_ready().await?;
        let (new, missing) = (cluster.add()?, cluster.internode_address(3)?);
        until("the probe names node 3", WAIT, async || {
            let (_, page) = cluster.page(new, "/ready").await?;
            ensure!(
                page.contains("cannot start bootstrapping") && page.contains(&missing),
                "{page}"
            );
            Ok(())
        })
        .await
    })
}

#[test]
#[ignore = "release tier: process"]
fn verification_does_not_wait_for_a_hung_node() -> anyhow::Result<()> {
    let setup = Setup::nodes(3).without_silence_detection();
    with_cluster(setup.set("read_timeout_ms=600000"), async |cluster| {
        create_table_and_kill(cluster, &[]).await?;
        cluster.pause(3)?;
        let verified = tokio::time::timeout(WAIT, cluster.admin(1, &["verify"])).await?;
        fails_with(verified, &cluster.host(3))
    })
}
