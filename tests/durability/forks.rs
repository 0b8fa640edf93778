//! A majority that is restored from old copies neither mixes two metadata histories nor hides its loss.

use anyhow::{Context, ensure};
use quorate_client::proto::Consistency;
use quorate_tests::{Cluster, Setup, copy_directory, fails_with, paths_below, until, with_cluster};
use std::fs;
use std::time::Duration;
use uuid::Uuid;

const WITHIN: Duration = Duration::from_secs(40);

fn setup() -> Setup {
    Setup::nodes(3)
        .set("num_tokens=2")
        .set("write_timeout_ms=4000")
}

async fn execute(
    cluster: &Cluster,
    number: u8,
    cql: &str,
    level: Consistency,
) -> anyhow::Result<()> {
    cluster
        .direct(number)?
        .execute(cql, Vec::new(), level)
        .await?;
    Ok(())
}

async fn count(cluster: &Cluster, rows: &str) -> anyhow::Result<usize> {
    let select = format!("SELECT k FROM {rows} ALLOW FILTERING");
    Ok(cluster
        .direct(1)?
        .read_all_pages(&select, Consistency::All, 100)
        .await?
        .len())
}

/// Leaves all nodes stopped, and nodes 2 and 3 with copies that lack a column and some rows. Returns the host id of node 1.
async fn restore_majority(cluster: &mut Cluster) -> anyhow::Result<String> {
    for cql in [
        "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
        "CREATE TABLE shop.users (k int PRIMARY KEY)",
        "CREATE TABLE shop.items (k int PRIMARY KEY)",
        "CREATE KEYSPACE single WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TABLE single.notes (k int PRIMARY KEY)",
        "INSERT INTO shop.users (k) VALUES (0)",
    ] {
        execute(cluster, 1, cql, Consistency::All).await?;
    }
    cluster.wait_until_ready().await?;
    cluster.kill(2)?;
    cluster.kill(3)?;
    for number in [2, 3] {
        let data = cluster.data_directory(number)?;
        copy_directory(&data, &data.with_extension("copy"))?;
        cluster.start(number)?;
    }
    cluster.wait_until_ready().await?;
    for cql in [
        "ALTER TABLE shop.users ADD password text",
        "ALTER TABLE single.notes ADD body text",
        "ALTER TABLE shop.items WITH comment = 'same columns'",
        "INSERT INTO shop.users (k, password) VALUES (1, 'secret')",
        "INSERT INTO shop.items (k) VALUES (1)",
    ] {
        execute(cluster, 1, cql, Consistency::All).await?;
    }
    cluster.admin(1, &["snapshot", "create", "newest"]).await?;
    let address = cluster.internode_address(1)?;
    let nodes = cluster.direct(1)?.status().await?.nodes;
    let first = nodes
        .iter()
        .find(|node| node.address == address)
        .context("node 1 is not a member")?;
    cluster.stop(1).await?;
    for number in [2, 3] {
        cluster.kill(number)?;
        let data = cluster.data_directory(number)?;
        fs::remove_dir_all(&data)?;
        fs::rename(data.with_extension("copy"), &data)?;
    }
    Ok(Uuid::from_slice(&first.host_id)?.to_string())
}

/// **FK3**.
#[test]
fn restored_majority_waits_for_the_newest_metadata() -> anyhow::Result<()> {
    with_cluster(setup(), async |cluster| {
        restore_majority(cluster).await?;
        cluster.start(2)?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        let alter = "ALTER TABLE shop.users ADD nickname text";
        fails_with(
            execute(cluster, 2, alter, Consistency::One).await,
            "may have newer metadata",
        )?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        execute(cluster, 2, alter, Consistency::One).await?;
        assert_eq!(
            count(cluster, "shop.users WHERE password = 'secret'").await?,
            1
        );
        Ok(())
    })
}

/// **FK1**.
#[test]
fn forked_nodes_exchange_no_rows_until_one_side_adopts_the_other() -> anyhow::Result<()> {
    with_cluster(setup(), async |cluster| {
        let first = restore_majority(cluster).await?;
        for number in [2, 3] {
            cluster.start_with(number, &["--accept-data-loss", &first])?;
        }
        cluster.wait_until_ready().await?;
        for cql in [
            "ALTER TABLE shop.users ADD nickname text",
            "INSERT INTO shop.users (k, nickname) VALUES (2, 'ada')",
        ] {
            execute(cluster, 2, cql, Consistency::Quorum).await?;
        }
        cluster.start(1)?;
        until("every node reports the fork", WITHIN, async || {
            for number in 1..=3 {
                let (status, text) = cluster.page(number, "/ready").await?;
                ensure!(
                    text.contains("has forked") && (status == 503) == (number == 1),
                    "node {number}: {text}"
                );
                ensure!(cluster.log(number)?.contains("--adopt-metadata"));
            }
            fails_with(cluster.admin(1, &["verify"]).await, "metadata_forked")
        })
        .await?;
        fails_with(cluster.admin(2, &["verify"]).await, "metadata_forked")?;
        fails_with(count(cluster, "shop.users").await, "Cannot achieve")?;

        cluster.kill(1)?;
        let source = cluster.internode_address(2)?;
        cluster.start_with(1, &["--adopt-metadata", &source])?;
        cluster.wait_for_exit(1, WITHIN).await?;
        ensure!(
            cluster
                .log(1)?
                .contains("must discard its rows of table single.notes")
        );
        cluster.start_with(
            1,
            &["--adopt-metadata", &source, "--accept-data-loss", &first],
        )?;
        cluster.wait_until_ready().await?;
        // The commit log must not bring the discarded rows back, and the option may stay.
        cluster.kill(1)?;
        cluster.start_with(1, &["--adopt-metadata", &source])?;
        cluster.wait_until_ready().await?;
        assert_eq!(
            count(cluster, "shop.users WHERE nickname = 'secret'").await?,
            0
        );
        assert_eq!(count(cluster, "shop.users").await?, 2);
        assert_eq!(count(cluster, "shop.items").await?, 1);
        ensure!(!cluster.admin(2, &["status"]).await?.contains("forked"));
        // This snapshot has a lower epoch than the one that node 1 has discarded.
        cluster.admin(2, &["snapshot", "create", "later"]).await?;
        until("every node has the snapshot", WITHIN, async || {
            let list = cluster.admin(2, &["snapshot", "list"]).await?;
            ensure!(list.contains("restorable"), "{list}");
            Ok(())
        })
        .await?;
        Ok(())
    })
}

#[test]
fn verify_reports_a_detected_loss_until_it_is_accepted() -> anyhow::Result<()> {
    with_cluster(setup(), async |cluster| {
        restore_majority(cluster).await?;
        (1..=3).try_for_each(|number| cluster.start(number))?;
        cluster.wait_until_ready().await?;
        let record = |number| anyhow::Ok(cluster.data_directory(number)?.join("blobs/losses"));
        let [intact, second, third] = [record(1)?, record(2)?, record(3)?];
        until("the intact node has the record", WITHIN, async || {
            Ok(fs::metadata(&intact).map(drop)?)
        })
        .await?;
        cluster.kill_all()?;
        // The record must outlast the disks of the nodes that made it.
        fs::remove_file(second)?;
        fs::remove_file(third)?;
        (1..=3).try_for_each(|number| cluster.start(number))?;
        cluster.wait_until_ready().await?;
        // A node that is down hides the loss, which must not be accepted unseen.
        cluster.stop(3).await?;
        let accept = ["verify", "shop", "--accept-loss", "--wait", "1"];
        fails_with(cluster.admin(1, &accept).await, "node_down")?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        fails_with(
            cluster.admin(1, &["verify", "shop", "--repair"]).await,
            "data_lost",
        )?;
        fails_with(cluster.admin(1, &["doctor"]).await, "may have been lost")?;
        until("a node exports the loss", WITHIN, async || {
            let mut is_exported = false;
            for number in 1..=3 {
                let (_, metrics) = cluster.page(number, "/metrics").await?;
                is_exported |= metrics.lines().any(|line| {
                    line.starts_with("quorate_tables_with_losses ") && !line.ends_with(" 0")
                });
            }
            ensure!(is_exported);
            Ok(())
        })
        .await?;
        cluster
            .admin(1, &["verify", "shop", "--accept-loss"])
            .await?;
        ensure!(
            cluster
                .admin(2, &["verify", "shop"])
                .await?
                .contains("Verified:")
        );
        fails_with(
            cluster.admin(1, &["verify", "single", "--repair"]).await,
            "data_lost",
        )
    })
}

#[test]
fn verify_fails_while_a_table_has_a_corrupt_file() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        for cql in [
            "CREATE KEYSPACE single WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
            "CREATE TABLE single.notes (k int PRIMARY KEY)",
            "INSERT INTO single.notes (k) VALUES (1)",
        ] {
            execute(cluster, 1, cql, Consistency::One).await?;
        }
        cluster.stop(1).await?;
        for path in paths_below(&cluster.data_directory(1)?.join("rocksdb")) {
            if path.extension().is_some_and(|extension| extension == "sst") {
                let mut bytes = fs::read(&path)?;
                *bytes.get_mut(10).context("the file is too short")? ^= 0x10;
                fs::write(&path, bytes)?;
            }
        }
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        until("verify reports the file", WITHIN, async || {
            drop(count(cluster, "single.notes").await);
            fails_with(cluster.admin(1, &["verify"]).await, "read_failed")
        })
        .await
    })
}
