//! Tests restores from a snapshot of which a part is absent, unreadable or damaged.

use super::{DROP, ROWS, change, strand_rows, undrop, wait_until_caught_up, without_hints};
use crate::absence::{TABLE, WAIT, create_table, expect_rows_at_all, insert, run};
use anyhow::ensure;
use quorate_client::proto::Consistency::One;
use quorate_tests::{Cluster, fails_with, paths_below, until, with_cluster};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

/// Restores the table while node 3, whose snapshot has the only copy of the rows, is stopped. Returns the directory of
/// its snapshots.
async fn undrop_without_snapshot_of_third(cluster: &mut Cluster) -> anyhow::Result<PathBuf> {
    let snapshots = drop_rows_of_third(cluster).await?;
    cluster.stop(3).await?;
    cluster.wait_until_ready().await?;
    undrop(cluster).await?;
    Ok(snapshots)
}

/// Drops a table whose rows only node 3 has. Returns the directory of its snapshots.
async fn drop_rows_of_third(cluster: &mut Cluster) -> anyhow::Result<PathBuf> {
    strand_rows(cluster).await?;
    change(cluster, DROP).await?;
    cluster.start(3)?;
    cluster.wait_until_ready().await?;
    let snapshots = cluster.data_directory(3)?.join("snapshots");
    until("node 3 has taken the snapshot", WAIT, async || {
        ensure!(!sst_files(&snapshots).is_empty());
        Ok(())
    })
    .await?;
    Ok(snapshots)
}

/// Makes files unreadable. Permissions do not stop root, but a directory cannot be linked.
fn hide(files: &[PathBuf]) -> io::Result<()> {
    files.iter().try_for_each(|file| {
        fs::rename(file, file.with_extension("away"))?;
        fs::create_dir(file)
    })
}

fn put_back(files: &[PathBuf]) -> io::Result<()> {
    files.iter().try_for_each(|file| {
        fs::remove_dir(file)?;
        fs::rename(file.with_extension("away"), file)
    })
}

fn zero_files(snapshots: &Path) -> io::Result<()> {
    let zero = |file: &PathBuf| fs::write(file, vec![0; fs::read(file)?.len()]);
    sst_files(snapshots).iter().try_for_each(zero)
}

async fn expect_reported_loss(cluster: &Cluster) -> anyhow::Result<()> {
    let verify = ["verify", "shop", "--repair", "--output", "json"];
    let report = cluster.admin(1, &verify).await?;
    ensure!(report.contains(r#""replica_lost_data":true"#), "{report}");
    Ok(())
}

async fn wait_for_failed_restore(cluster: &Cluster, limit: Duration) -> anyhow::Result<()> {
    let jobs = ["job", "list", "--output", "json"];
    until("the restore has failed", limit, async || {
        let listed = cluster.admin(1, &jobs).await?;
        let has_failed = listed.contains(r#""failed""#) && listed.contains("--allow-partial");
        ensure!(has_failed, "{listed}");
        Ok(())
    })
    .await
}

fn sst_files(directory: &Path) -> Vec<PathBuf> {
    let mut paths = paths_below(directory);
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "sst"));
    paths
}

#[test]
#[ignore = "release tier: process"]
fn undrop_keeps_the_rows_of_a_snapshot_that_is_unreadable_for_a_while() -> anyhow::Result<()> {
    with_cluster(without_hints(3), async |cluster| {
        let files = sst_files(&undrop_without_snapshot_of_third(cluster).await?);
        hide(&files)?;
        cluster.start(3)?;
        until("node 3 has failed to load its part", WAIT, async || {
            ensure!(cluster.log(3)?.contains("shop.stock yet: failed to"));
            Ok(())
        })
        .await?;
        put_back(&files)?;
        wait_until_caught_up(cluster).await?;
        expect_rows_at_all(cluster, ROWS.into()).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn undrop_reports_the_loss_of_a_deleted_or_corrupt_snapshot() -> anyhow::Result<()> {
    let damages: [fn(&Path) -> io::Result<()>; 3] = [
        |snapshots| fs::remove_dir_all(snapshots),
        // The manifest, which lists the export, remains.
        |snapshots| {
            let files = sst_files(snapshots);
            let exports: BTreeSet<_> = files.iter().filter_map(|file| file.parent()).collect();
            exports.into_iter().try_for_each(fs::remove_dir_all)
        },
        zero_files,
    ];
    for damage in damages {
        with_cluster(without_hints(3), async |cluster| {
            damage(&undrop_without_snapshot_of_third(cluster).await?)?;
            cluster.start(3)?;
            cluster.wait_until_ready().await?;
            wait_until_caught_up(cluster).await?;
            expect_reported_loss(cluster).await
        })?;
    }
    Ok(())
}

#[test]
#[ignore = "release tier: process"]
fn undrop_reports_the_corrupt_snapshot_of_a_running_node() -> anyhow::Result<()> {
    with_cluster(without_hints(3), async |cluster| {
        let snapshots = drop_rows_of_third(cluster).await?;
        // The export is complete once the node has stopped.
        cluster.stop(3).await?;
        zero_files(&snapshots)?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        undrop(cluster).await?;
        expect_reported_loss(cluster).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn partial_restore_reports_the_transactional_rows_of_an_absent_node() -> anyhow::Result<()> {
    with_cluster(without_hints(3), async |cluster| {
        let keyspace = "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";
        for text in [
            keyspace,
            &format!("{TABLE} WITH transactional_mode = 'full'"),
        ] {
            change(cluster, text).await?;
        }
        insert(cluster, 1, 0..ROWS.into()).await?;
        cluster
            .admin(1, &["snapshot", "create", "s", "shop"])
            .await?;
        cluster.stop(3).await?;
        cluster.wait_until_ready().await?;
        let replication = "{'class': 'SimpleStrategy', 'replication_factor': 3}";
        let mut command = vec!["restore", "--snapshot", "s", "shop", "--as", "copy"];
        command.extend(["--replication", replication]);
        fails_with(cluster.admin(1, &command).await, "never gets their rows")?;
        command.push("--allow-partial");
        cluster.admin(1, &command).await?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        wait_until_caught_up(cluster).await?;
        let verify = ["verify", "copy", "--repair"];
        fails_with(cluster.admin(1, &verify).await, "NOT VERIFIED")
    })
}

#[test]
#[ignore = "release tier: process"]
fn undrop_fails_if_the_only_snapshot_stays_unreadable() -> anyhow::Result<()> {
    with_cluster(without_hints(1), async |cluster| {
        let keyspace = "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";
        for text in [
            keyspace,
            "CREATE TABLE shop.stock (k int PRIMARY KEY, v int)",
        ] {
            run(cluster, 1, text, One).await?;
        }
        insert(cluster, 1, 0..ROWS.into()).await?;
        run(cluster, 1, DROP, One).await?;
        cluster.stop(1).await?;
        let files = sst_files(&cluster.data_directory(1)?.join("snapshots"));
        hide(&files)?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        cluster
            .admin(1, &["undrop", "shop.stock", "--detach"])
            .await?;
        until("doctor names the cause", WAIT, async || {
            let output = cluster.admin(1, &["doctor"]).await;
            let text = output.unwrap_or_else(|error| format!("{error:#}"));
            ensure!(text.contains("A restore job cannot proceed"), "{text}");
            Ok(())
        })
        .await?;
        wait_for_failed_restore(cluster, 2 * WAIT).await?;
        put_back(&files)?;
        undrop(cluster).await?;
        expect_rows_at_all(cluster, ROWS.into()).await
    })
}

/// Only one of the two nodes can be left out at a time, and leaving out the other takes it back.
#[test]
#[ignore = "release tier: process"]
fn undrop_fails_if_two_of_three_snapshots_stay_unreadable() -> anyhow::Result<()> {
    with_cluster(without_hints(3), async |cluster| {
        create_table(cluster, TABLE).await?;
        insert(cluster, 1, 0..ROWS.into()).await?;
        expect_rows_at_all(cluster, ROWS.into()).await?;
        change(cluster, DROP).await?;
        let mut files = Vec::new();
        for number in [2, 3] {
            cluster.stop(number).await?;
            let of_node = sst_files(&cluster.data_directory(number)?.join("snapshots"));
            ensure!(!of_node.is_empty(), "node {number} has no snapshot");
            hide(&of_node)?;
            files.extend(of_node);
        }
        cluster.start(2)?;
        cluster.wait_until_ready().await?;
        let command = ["undrop", "shop.stock", "--detach"];
        cluster.admin(1, &command).await?;
        cluster.start(3)?;
        // The nodes are left out after one and two minutes, and the last attempt fails after three.
        wait_for_failed_restore(cluster, 4 * WAIT).await?;
        put_back(&files)?;
        undrop(cluster).await?;
        expect_rows_at_all(cluster, ROWS.into()).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn undrop_keeps_the_rows_that_a_running_node_cannot_read_for_a_while() -> anyhow::Result<()> {
    with_cluster(without_hints(3), async |cluster| {
        let snapshots = drop_rows_of_third(cluster).await?;
        cluster.stop(3).await?;
        let files = sst_files(&snapshots);
        hide(&files)?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        cluster
            .admin(1, &["undrop", "shop.stock", "--detach"])
            .await?;
        until("the table is restored without node 3", WAIT, async || {
            run(cluster, 1, "SELECT * FROM shop.stock", One).await
        })
        .await?;
        put_back(&files)?;
        wait_until_caught_up(cluster).await?;
        expect_rows_at_all(cluster, ROWS.into()).await
    })
}
