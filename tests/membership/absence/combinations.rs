//! Tests the return of a node that has missed several kinds of work.

use super::{
    TABLE, WAIT, count, create_table, expect_rows_at_all, insert, isolate_third, run,
    swap_third_for_others, wait_for_movement_end,
};
use crate::hold::wait_for_output;
use crate::movement::host_id;
use anyhow::ensure;
use quorate_client::proto::Consistency::{All, One, Quorum};
use quorate_tests::native::{Native, statement};
use quorate_tests::{
    Cluster, ReplyGate, Setup, fails_with, integer, paths_below, rows_of, until, with_cluster,
};
use quorate_types::ConsistencyLevel;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

const DROP: &str = "DROP TABLE IF EXISTS shop.stock";
const SET_MODE: &str = "ALTER TABLE shop.stock WITH transactional_mode = 'mixed_reads'";
const SET_POLICY: &str = "ALTER TABLE shop.stock WITH consistency = {'min_write_level': 'QUORUM'}";
const ROWS: u8 = 50;

fn without_hints(nodes: u8) -> Setup {
    Setup::nodes(nodes)
        .set("hinted_handoff=false")
        .set("auto_snapshot=true")
}

/// Changes the schema. After a restart of the majority, the metadata waits for the other nodes for a while.
async fn change(cluster: &mut Cluster, text: &str) -> anyhow::Result<()> {
    until(text, WAIT, async || run(cluster, 1, text, One).await).await?;
    wait_for_movement_end(cluster).await?;
    cluster.wait_until_ready().await
}

async fn undrop(cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.admin(1, &["undrop", "shop.stock"]).await?;
    cluster.wait_until_ready().await
}

async fn join(cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.add()?;
    cluster.wait_until_ready().await?;
    wait_for_movement_end(cluster).await
}

/// Leaves node 3 down with the only copy of all rows, whose timestamps are in the future.
async fn strand_rows(cluster: &mut Cluster) -> anyhow::Result<()> {
    create_table(cluster, TABLE).await?;
    isolate_third(cluster).await?;
    let future = jiff::Timestamp::now().as_microsecond() + 1_800_000_000;
    for key in 0..ROWS {
        let text =
            format!("INSERT INTO shop.stock (k, v) VALUES ({key}, 1) USING TIMESTAMP {future}");
        run(cluster, 3, &text, One).await?;
    }
    swap_third_for_others(cluster).await
}

/// Waits until no node is behind or owes a handover.
async fn wait_until_caught_up(cluster: &Cluster) -> anyhow::Result<()> {
    until("the node has caught up", WAIT, async || {
        let output =
            cluster.admin(1, &["status"]).await? + &cluster.admin(1, &["movement"]).await?;
        ensure!(
            !output.contains("is behind") && !output.contains("Handover owed"),
            "{output}"
        );
        Ok(())
    })
    .await
}

async fn update_in_transactions(cluster: &Cluster) -> anyhow::Result<()> {
    for key in 1..ROWS {
        let text = format!(
            "BEGIN TRANSACTION UPDATE shop.stock SET v = 2 WHERE k = {key}; COMMIT TRANSACTION"
        );
        run(cluster, 1, &text, Quorum).await?;
    }
    Ok(())
}

/// Checks that only key 0 has the value of [`strand_rows`].
async fn expect_transactions_to_win(cluster: &Cluster) -> anyhow::Result<()> {
    wait_until_caught_up(cluster).await?;
    expect_rows_at_all(cluster, ROWS.into()).await?;
    for key in 0..ROWS {
        let select = format!("SELECT v FROM shop.stock WHERE k = {key}");
        let rows = rows_of(cluster.direct(1)?.execute(&select, vec![], All).await?);
        let value = if key == 0 { 1 } else { 2 };
        ensure!(rows == [[integer(value)]], "key {key}: {rows:?}");
    }
    Ok(())
}

async fn build_view(cluster: &mut Cluster) -> anyhow::Result<()> {
    let view = "CREATE MATERIALIZED VIEW IF NOT EXISTS shop.by_v AS SELECT * FROM shop.stock \
                WHERE v IS NOT NULL AND k IS NOT NULL PRIMARY KEY (v, k)";
    change(cluster, view).await?;
    until("the view is built", WAIT, async || {
        run(cluster, 1, "SELECT k FROM shop.by_v", Quorum).await
    })
    .await
}

/// Checks that the table and its view have this many rows.
async fn expect_rows_in_view(cluster: &Cluster, expected: usize) -> anyhow::Result<()> {
    wait_until_caught_up(cluster).await?;
    expect_rows_at_all(cluster, expected).await?;
    let node = cluster.direct(1)?;
    let rows = until("the view is read at ALL", WAIT, async || {
        Ok(node
            .read_all_pages("SELECT k FROM shop.by_v", All, 500)
            .await?
            .len())
    })
    .await?;
    ensure!(rows == expected, "the view has {rows} of {expected} rows");
    Ok(())
}

/// Adds rows in every part of the ring that the gate keeps back, and with them the `copying` step of any later movement.
async fn hold_copying(cluster: &mut Cluster, gate: &ReplyGate) -> anyhow::Result<()> {
    change(
        cluster,
        "CREATE TABLE IF NOT EXISTS shop.large (k int PRIMARY KEY, b blob)",
    )
    .await?;
    // These bytes do not compress.
    let words = (1..=8192_u64).map(|n| format!("{:016x}", n.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
    let blob = words.collect::<Vec<_>>().concat();
    for key in 0..24 {
        let text = format!("INSERT INTO shop.large (k, b) VALUES ({key}, 0x{blob})");
        run(cluster, 1, &text, Quorum).await?;
    }
    gate.close(48 << 10);
    Ok(())
}

#[test]
#[ignore = "release tier: process"]
fn late_part_does_not_override_a_transaction() -> anyhow::Result<()> {
    with_cluster(without_hints(3), async |cluster| {
        strand_rows(cluster).await?;
        change(cluster, DROP).await?;
        undrop(cluster).await?;
        // Node 3 must now send some of its rows to other replicas.
        join(cluster).await?;
        change(cluster, SET_MODE).await?;
        update_in_transactions(cluster).await?;
        cluster.start(3)?;
        expect_transactions_to_win(cluster).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn dead_replica_is_removed_while_another_cannot_catch_up_without_it() -> anyhow::Result<()> {
    with_cluster(without_hints(3), async |cluster| {
        strand_rows(cluster).await?;
        change(cluster, SET_MODE).await?;
        update_in_transactions(cluster).await?;
        let dead = host_id(cluster, 2).await?;
        cluster.kill(2)?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        until("node 2 is removed", WAIT, async || {
            cluster.admin(1, &["remove", &dead]).await
        })
        .await?;
        join(cluster).await?;
        expect_transactions_to_win(cluster).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn undrop_of_a_transactional_table_keeps_the_rows_that_a_node_owes() -> anyhow::Result<()> {
    with_cluster(without_hints(3), async |cluster| {
        strand_rows(cluster).await?;
        change(cluster, SET_MODE).await?;
        update_in_transactions(cluster).await?;
        change(cluster, DROP).await?;
        undrop(cluster).await?;
        cluster.start(3)?;
        expect_transactions_to_win(cluster).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn undrop_keeps_the_rows_of_a_node_that_was_behind() -> anyhow::Result<()> {
    for returns_first in [false, true] {
        with_cluster(without_hints(3), async |cluster| {
            strand_rows(cluster).await?;
            change(cluster, SET_POLICY).await?;
            change(cluster, DROP).await?;
            if returns_first {
                cluster.start(3)?;
                cluster.wait_until_ready().await?;
                undrop(cluster).await?;
            } else {
                undrop(cluster).await?;
                cluster.start(3)?;
            }
            wait_until_caught_up(cluster).await?;
            expect_rows_at_all(cluster, ROWS.into()).await
        })?;
    }
    Ok(())
}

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
        let jobs = ["job", "list", "--output", "json"];
        until("the restore has failed", 2 * WAIT, async || {
            let listed = cluster.admin(1, &jobs).await?;
            ensure!(listed.contains(r#""failed""#) && listed.contains("--allow-partial"));
            Ok(())
        })
        .await?;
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

#[test]
#[ignore = "release tier: process"]
fn undrop_keeps_the_rows_that_a_node_owes_and_a_view_gets_them() -> anyhow::Result<()> {
    with_cluster(without_hints(3), async |cluster| {
        strand_rows(cluster).await?;
        join(cluster).await?;
        change(cluster, DROP).await?;
        undrop(cluster).await?;
        build_view(cluster).await?;
        cluster.start(3)?;
        expect_rows_in_view(cluster, ROWS.into()).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn rows_that_are_handed_over_get_view_entries() -> anyhow::Result<()> {
    with_cluster(without_hints(3), async |cluster| {
        strand_rows(cluster).await?;
        join(cluster).await?;
        build_view(cluster).await?;
        cluster.start(3)?;
        expect_rows_in_view(cluster, ROWS.into()).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn node_that_crashed_while_leaving_is_named_until_it_hands_over() -> anyhow::Result<()> {
    let gate = ReplyGate::default();
    with_cluster(without_hints(4).with_gate(&gate, 1..=4), async |cluster| {
        create_table(cluster, TABLE).await?;
        let id = host_id(cluster, 3).await?;
        cluster.kill(4)?;
        isolate_third(cluster).await?;
        let mut written = 0;
        for key in 0..50 {
            match insert(cluster, 3, key..key + 1).await {
                Ok(()) => written += 1,
                // Node 3 is not a replica of every key.
                refused => fails_with(refused, "Cannot achieve")?,
            }
        }
        for number in [1, 2, 4] {
            cluster.start(number)?;
        }
        cluster.wait_until_ready().await?;
        hold_copying(cluster, &gate).await?;
        tokio::select! {
            left = cluster.admin(3, &["leave"]) => anyhow::bail!("the command has ended: {left:?}"),
            seen = wait_for_output(cluster, "copying") => seen?,
        }
        cluster.kill(3)?;
        gate.open();
        wait_for_output(cluster, &format!("(host ID {id})")).await?;
        build_view(cluster).await?;

        let advice = format!("quorate admin remove {id}");
        fails_with(cluster.admin(1, &["doctor"]).await, &id)?;
        let mut native = Native::open(&cluster.host(1)).await?;
        for select in ["SELECT k FROM shop.stock", "SELECT k FROM shop.by_v"] {
            let request = statement(select, ConsistencyLevel::All, &[]);
            fails_with(native.execute(&request).await.map(drop), &advice)?;
        }
        cluster.start(3)?;
        cluster.wait_for_exit(3, WAIT).await?;
        expect_rows_in_view(cluster, written).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn node_catches_up_while_a_movement_waits_for_it() -> anyhow::Result<()> {
    let gate = ReplyGate::default();
    // Seven nodes have five metadata replicas, so that any two may be down.
    let setup = without_hints(7)
        .in_datacenters(&["dc1", "dc1", "dc1", "east", "east", "east", "east"])
        .set("internode_compression=none")
        .with_gate(&gate, 1..=3);
    with_cluster(setup, async |cluster| {
        let keyspace = |verb: &str, more: &str| {
            format!(
                "{verb} KEYSPACE shop WITH replication = {{'class': 'NetworkTopologyStrategy', 'dc1': 3{more}}}"
            )
        };
        change(cluster, &keyspace("CREATE", "")).await?;
        change(cluster, TABLE).await?;
        cluster.kill(3)?;
        cluster.wait_until_ready().await?;
        insert(cluster, 1, 0..50).await?;
        change(cluster, SET_POLICY).await?;
        hold_copying(cluster, &gate).await?;
        let alter = keyspace("ALTER", ", 'east': 3");
        tokio::select! {
            Err(error) = run(cluster, 4, &alter, One) => return Err(error),
            seen = wait_for_output(cluster, "copying") => seen?,
        }
        // The repair cannot begin until node 3 restores the majority of its datacenter.
        cluster.kill(1)?;
        gate.open();
        wait_for_output(cluster, "settling").await?;
        cluster.start(3)?;
        wait_for_output(cluster, "No range movement is in progress").await?;
        ensure!(count(cluster, 4, Quorum).await? == 50);
        cluster.start(1)?;
        wait_until_caught_up(cluster).await?;
        expect_rows_at_all(cluster, 50).await
    })
}
