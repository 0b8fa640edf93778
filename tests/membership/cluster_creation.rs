//! Tests cluster creation and metadata recovery. Losing a node's data never creates a second cluster.

use crate::KEYSPACE;
use anyhow::{Context, ensure};
use quorate_client::proto::Consistency;
use quorate_tests::{Cluster, Setup, fails_with, integer, until, with_cluster};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

const WITHIN: Duration = Duration::from_secs(20);
const ROWS: i32 = 20;

async fn fill(cluster: &Cluster) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    let create = "CREATE TABLE shop.carts (user int PRIMARY KEY)";
    for statement in [KEYSPACE, create] {
        node.execute(statement, Vec::new(), Consistency::Quorum)
            .await?;
    }
    for user in 0..ROWS {
        let insert = "INSERT INTO shop.carts (user) VALUES (?)";
        node.execute(insert, vec![integer(user)], Consistency::All)
            .await?;
    }
    Ok(())
}

async fn count(cluster: &Cluster, number: u8, level: Consistency) -> anyhow::Result<usize> {
    let select = "SELECT * FROM shop.carts";
    Ok(cluster
        .direct(number)?
        .read_all_pages(select, level, 100)
        .await?
        .len())
}

async fn wait_for_log(cluster: &Cluster, number: u8, words: &str) -> anyhow::Result<()> {
    until(
        &format!("node {number} says '{words}'"),
        WITHIN,
        async || {
            cluster
                .log(number)?
                .contains(words)
                .then_some(())
                .context("not yet")
        },
    )
    .await
}

#[test]
fn seed_that_lost_its_disk_does_not_create_a_second_cluster() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        fill(cluster).await?;
        cluster.kill_all()?;
        std::fs::remove_dir_all(cluster.data_directory(1)?)?;
        cluster.start(1)?;
        wait_for_log(cluster, 1, "no cluster found yet").await?;
        fails_with(
            cluster.direct(1)?.status().await,
            "cannot serve requests yet",
        )?;

        cluster.start(2)?;
        cluster.start(3)?;
        let status = cluster.wait_for_exit(1, WITHIN).await?;
        ensure!(!status.success(), "it ended with {status}");
        wait_for_log(cluster, 1, "start it with the data directory of that node").await?;
        // The other nodes are unaffected, and load their metadata log on every start.
        for number in [2, 3] {
            cluster.stop(number).await?;
            cluster.start(number)?;
            until("the rows are read", WITHIN, async || {
                let rows = count(cluster, number, Consistency::Quorum).await?;
                ensure!(rows == ROWS as usize, "{rows} rows");
                Ok(())
            })
            .await?;
        }
        Ok(())
    })
}

#[test]
fn found_cluster_flag_creates_a_cluster_without_the_other_seeds() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2), async |cluster| {
        cluster.kill_all()?;
        for number in [1, 2] {
            std::fs::remove_dir_all(cluster.data_directory(number)?)?;
        }
        cluster.start_with(2, &["--found-cluster"])?;
        cluster.wait_until_ready().await?;
        // The flag has no effect if an existing cluster is found.
        cluster.start_with(1, &["--found-cluster"])?;
        cluster.wait_until_ready().await?;
        assert_eq!(cluster.direct(1)?.status().await?.nodes.len(), 2);
        Ok(())
    })
}

#[test]
fn seeds_with_alias_addresses_create_one_cluster() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        cluster.kill_all()?;
        // 127.0.258 is another spelling of 127.0.1.2.
        let name = |number: u8| -> anyhow::Result<String> {
            let [_, _, third, fourth] = cluster.host(number).parse::<Ipv4Addr>()?.octets();
            Ok(format!("127.0.{}", u16::from_be_bytes([third, fourth])))
        };
        let seeds = format!("seeds={},{},{}", name(1)?, name(2)?, name(3)?);
        for number in 1..=3 {
            std::fs::remove_dir_all(cluster.data_directory(number)?)?;
            cluster.set(number, &seeds)?;
        }
        for number in 1..=3 {
            cluster.start(number)?;
        }
        cluster.wait_until_ready().await?;
        assert_eq!(cluster.direct(3)?.status().await?.nodes.len(), 3);
        Ok(())
    })
}

fn find(directory: &Path, name: &str) -> anyhow::Result<PathBuf> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir()
            && let Ok(found) = find(&path, name)
        {
            return Ok(found);
        }
        if path.file_name().is_some_and(|file| file == name) {
            return Ok(path);
        }
    }
    anyhow::bail!("{} holds no {name}", directory.display())
}

/// Stops a node, corrupts its metadata log, checks that it refuses to start, and starts it with
/// `--renew-metadata`.
async fn corrupt_and_renew(cluster: &mut Cluster, number: u8) -> anyhow::Result<()> {
    cluster.stop(number).await?;
    let log = find(&cluster.data_directory(number)?, "metadata-log")?;
    std::fs::write(log, "damaged")?;
    cluster.start(number)?;
    let status = cluster.wait_for_exit(number, WITHIN).await?;
    ensure!(!status.success(), "it ended with {status}");
    wait_for_log(cluster, number, "--renew-metadata").await?;
    cluster.start_with(number, &["--renew-metadata"])?;
    cluster.wait_until_ready().await
}

#[test]
fn renew_metadata_replaces_a_corrupt_log_and_keeps_the_rows() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        fill(cluster).await?;
        // Renew two nodes in sequence. The log makes progress although the first cannot vote yet.
        corrupt_and_renew(cluster, 3).await?;
        corrupt_and_renew(cluster, 2).await?;
        let create = "CREATE TABLE shop.orders (number int PRIMARY KEY)";
        cluster
            .direct(3)?
            .execute(create, Vec::new(), Consistency::Quorum)
            .await?;
        // The flag has no further effect if it stays on the command line.
        cluster.stop(3).await?;
        cluster.start_with(3, &["--renew-metadata"])?;
        cluster.wait_until_ready().await?;
        cluster.kill(1)?;
        cluster.kill(2)?;
        assert_eq!(count(cluster, 3, Consistency::One).await?, ROWS as usize);
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn renew_metadata_names_the_replica_that_it_needs() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        cluster.stop(2).await?;
        cluster.kill(3)?;
        std::fs::write(
            find(&cluster.data_directory(2)?, "metadata-log")?,
            "damaged",
        )?;
        cluster.start_with(2, &["--renew-metadata"])?;
        let missing = cluster.internode_address(3)?;
        until("the probe names node 3", WITHIN, async || {
            let (_, page) = cluster.page(2, "/ready").await?;
            ensure!(page.contains(&missing), "{page}");
            Ok(())
        })
        .await?;
        cluster.start(3)?;
        cluster.wait_until_ready().await
    })
}

#[test]
fn only_seed_does_not_create_a_cluster_to_replace_itself() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2), async |cluster| {
        let only_seed = format!("seeds=[\"{}\"]", cluster.host(1));
        let restart_empty = |cluster: &mut Cluster, arguments: &[&str]| {
            cluster.kill(1)?;
            std::fs::remove_dir_all(cluster.data_directory(1)?)?;
            cluster.start_with(1, &[&["--set", only_seed.as_str()], arguments].concat())
        };
        let lost = "52bde68a-bfea-4207-814c-49d3df07ea12";
        restart_empty(cluster, &["--replace", lost])?;
        wait_for_log(cluster, 1, "seeds must name a member that is running").await?;
        fails_with(
            cluster.direct(1)?.status().await,
            "cannot serve requests yet",
        )?;

        restart_empty(cluster, &["--found-cluster"])?;
        for number in [1, 2] {
            until("doctor names the conflict", WITHIN, async || {
                fails_with(
                    cluster.admin(number, &["doctor"]).await,
                    "Another cluster has the same name",
                )?;
                Ok(())
            })
            .await?;
        }
        Ok(())
    })
}
