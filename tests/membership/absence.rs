//! Tests range movements and changes of table options while a node is down or hung.

mod combinations;

use crate::KEYSPACE;
use crate::movement::host_id;
use anyhow::ensure;
use futures_util::future::{try_join, try_join_all};
use quorate_client::proto::Consistency::{self, All, One, Quorum};
use quorate_tests::{Cluster, Setup, fails_with, integer, rows_of, until, with_cluster};
use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

const TABLE: &str = "CREATE TABLE shop.stock (k int PRIMARY KEY, v int)";
const WAIT: Duration = Duration::from_mins(2);

async fn run(cluster: &Cluster, number: u8, text: &str, level: Consistency) -> anyhow::Result<()> {
    cluster.direct(number)?.execute(text, vec![], level).await?;
    Ok(())
}

async fn create_table(cluster: &mut Cluster, table: &str) -> anyhow::Result<()> {
    for text in [KEYSPACE, table] {
        run(cluster, 1, text, One).await?;
    }
    cluster.wait_until_ready().await
}

async fn insert(cluster: &Cluster, number: u8, keys: Range<i32>) -> anyhow::Result<()> {
    for key in keys {
        let insert = format!("INSERT INTO shop.stock (k, v) VALUES ({key}, 1)");
        run(cluster, number, &insert, One).await?;
    }
    Ok(())
}

async fn count(cluster: &Cluster, number: u8, level: Consistency) -> anyhow::Result<usize> {
    let node = cluster.direct(number)?;
    let rows = node.read_all_pages("SELECT k FROM shop.stock", level, 500);
    Ok(rows.await?.len())
}

/// Waits until a read at ALL succeeds, and checks its result.
async fn expect_rows_at_all(cluster: &Cluster, expected: usize) -> anyhow::Result<()> {
    let rows = until("a read at ALL succeeds", WAIT, async || {
        count(cluster, 1, All).await
    })
    .await?;
    ensure!(rows == expected, "read {rows} of {expected} rows");
    Ok(())
}

async fn wait_for_movement_end(cluster: &Cluster) -> anyhow::Result<()> {
    until("nothing moves", WAIT, async || {
        let output = cluster.admin(1, &["movement"]).await?;
        let lines = output.trim().lines();
        let mut lines = lines.filter(|line| !line.starts_with("Handover owed"));
        ensure!(
            lines.all(|line| line == "No range movement is in progress"),
            "{output}"
        );
        Ok(())
    })
    .await
}

/// Leaves node 3 running alone, so that only it stores the next writes.
async fn isolate_third(cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.kill(1)?;
    cluster.kill(2)?;
    cluster.wait_until_ready().await
}

/// Stops node 3, and then starts the others.
async fn swap_third_for_others(cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.stop(3).await?;
    cluster.start(1)?;
    cluster.start(2)?;
    cluster.wait_until_ready().await
}

#[test]
#[ignore = "release tier: process"]
fn node_joins_while_another_is_down_which_hands_over_its_rows_later() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(3).set("hinted_handoff=false"),
        async |cluster| {
            create_table(cluster, TABLE).await?;
            isolate_third(cluster).await?;
            insert(cluster, 3, 0..50).await?;
            swap_third_for_others(cluster).await?;
            let new = cluster.add()?;
            cluster.wait_until_ready().await?;
            ensure!(count(cluster, new, Quorum).await? == 0);
            let owed = format!("Handover owed by {}", cluster.internode_address(3)?);
            let output = cluster.admin(new, &["movement"]).await?;
            ensure!(output.contains(&owed), "{output}");
            fails_with(
                cluster.admin(new, &["doctor"]).await,
                "has yet to hand over",
            )?;
            cluster.start(3)?;
            expect_rows_at_all(cluster, 50).await
        },
    )
}

#[test]
#[ignore = "release tier: process"]
fn node_leaves_while_another_is_down_which_catches_up_before_it_serves() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(4), async |cluster| {
        create_table(cluster, TABLE).await?;
        cluster.kill(4)?;
        cluster.wait_until_ready().await?;
        // Node 2 stores hints for node 4.
        insert(cluster, 2, 0..50).await?;
        let output = cluster.admin(2, &["leave"]).await?;
        ensure!(output.contains("can be stopped"), "{output}");
        cluster.stop(2).await?;
        cluster.start(4)?;
        cluster.wait_until_ready().await?;
        ensure!(count(cluster, 4, One).await? == 50);
        expect_rows_at_all(cluster, 50).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn minimum_write_level_is_set_while_a_node_hangs() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        create_table(cluster, TABLE).await?;
        insert(cluster, 1, 0..10).await?;
        cluster.pause(3)?;
        let alter = |level: &str| {
            format!("ALTER TABLE shop.stock WITH consistency = {{'min_write_level': '{level}'}}")
        };
        run(cluster, 1, &alter("QUORUM"), One).await?;
        wait_for_movement_end(cluster).await?;
        cluster.resume(3)?;
        expect_rows_at_all(cluster, 10).await?;
        run(cluster, 1, &alter("ALL"), One).await?;
        wait_for_movement_end(cluster).await?;
        cluster.kill(3)?;
        cluster.wait_until_ready().await?;
        // Node 3 might be cut off instead, and answer reads alone.
        let relaxed = run(cluster, 1, &alter("QUORUM"), One).await;
        fails_with(relaxed, &cluster.internode_address(3)?)?;
        Ok(())
    })
}

/// Leaves node 3 down with future writes to the keys 1 and 2, and then updates key 1 in a transaction.
async fn transact_without_future_writes(cluster: &mut Cluster) -> anyhow::Result<()> {
    create_table(cluster, TABLE).await?;
    isolate_third(cluster).await?;
    let future = jiff::Timestamp::now().as_microsecond() + 1_800_000_000;
    for key in [1, 2] {
        let insert =
            format!("INSERT INTO shop.stock (k, v) VALUES ({key}, 1) USING TIMESTAMP {future}");
        run(cluster, 3, &insert, One).await?;
    }
    swap_third_for_others(cluster).await?;
    let alter = "ALTER TABLE shop.stock WITH transactional_mode = 'mixed_reads'";
    // After a restart of the majority, the metadata waits for the third node for a minute.
    until(alter, WAIT, async || run(cluster, 1, alter, One).await).await?;
    wait_for_movement_end(cluster).await?;
    let update = "BEGIN TRANSACTION UPDATE shop.stock SET v = 2 WHERE k = 1; COMMIT TRANSACTION";
    run(cluster, 1, update, Quorum).await
}

async fn expect_transaction_to_win(cluster: &Cluster) -> anyhow::Result<()> {
    expect_rows_at_all(cluster, 2).await?;
    for (key, value) in [(1, 2), (2, 1)] {
        let select = format!("SELECT v FROM shop.stock WHERE k = {key}");
        let rows = rows_of(cluster.direct(1)?.execute(&select, vec![], All).await?);
        ensure!(rows == [[integer(value)]], "key {key}: {rows:?}");
    }
    Ok(())
}

#[test]
#[ignore = "release tier: process"]
fn future_write_on_an_absent_node_does_not_override_a_transaction() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(3).set("hinted_handoff=false"),
        async |cluster| {
            transact_without_future_writes(cluster).await?;
            cluster.start(3)?;
            expect_transaction_to_win(cluster).await
        },
    )
}

#[test]
#[ignore = "release tier: process"]
fn recovery_from_a_node_that_is_behind_spreads_no_future_write() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(3).set("hinted_handoff=false"),
        async |cluster| {
            transact_without_future_writes(cluster).await?;
            // Node 2 is fenced and needs node 3, which cannot catch up without it.
            cluster.kill(2)?;
            std::fs::remove_dir_all(cluster.data_directory(2)?.join("commitlog"))?;
            cluster.start(2)?;
            cluster.start(3)?;
            expect_transaction_to_win(cluster).await
        },
    )
}

async fn set_factor(cluster: &Cluster, factor: u8) -> anyhow::Result<()> {
    let alter = format!(
        "ALTER KEYSPACE shop WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {factor}}}"
    );
    run(cluster, 1, &alter, One).await?;
    wait_for_movement_end(cluster).await
}

/// Writes 50 rows to five replicas each, and kills the nodes 4 and 5. Returns the ID of node 5.
async fn lose_two_of_five_replicas(cluster: &mut Cluster) -> anyhow::Result<String> {
    run(cluster, 1, KEYSPACE, One).await?;
    set_factor(cluster, 5).await?;
    run(cluster, 1, TABLE, One).await?;
    cluster.wait_until_ready().await?;
    insert(cluster, 1, 0..50).await?;
    expect_rows_at_all(cluster, 50).await?;
    let dead = host_id(cluster, 5).await?;
    let names = [
        host_id(cluster, 4).await?,
        cluster.host(4),
        dead.clone(),
        cluster.host(5),
    ];
    cluster.kill(4)?;
    // The order of the joins can make both nodes metadata replicas. The first is then replaced.
    until("a metadata majority survives node 5", WAIT, async || {
        let output = cluster.admin(1, &["describecluster"]).await?;
        let mut lines = output.lines();
        let line = lines.find(|line| line.starts_with("Metadata replicas"));
        let is_listed =
            |node: &[String]| line.is_some_and(|line| node.iter().any(|name| line.contains(name)));
        ensure!(!names.chunks(2).all(is_listed), "{output}");
        Ok(())
    })
    .await?;
    cluster.kill(5)?;
    cluster.wait_until_ready().await?;
    Ok(dead)
}

/// Starts node 4, which must have the 50 rows by the time it serves them.
async fn expect_fourth_to_catch_up(cluster: &mut Cluster) -> anyhow::Result<()> {
    ensure!(count(cluster, 1, Quorum).await? == 50);
    cluster.start(4)?;
    cluster.wait_until_ready().await?;
    ensure!(count(cluster, 4, One).await? == 50);
    expect_rows_at_all(cluster, 50).await
}

#[test]
#[ignore = "release tier: process"]
fn node_is_replaced_while_another_is_down() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(5), async |cluster| {
        let dead = lose_two_of_five_replicas(cluster).await?;
        let new = cluster.add_with(&["--replace", &dead, "--set", "rack=rack5"])?;
        cluster.wait_until_ready().await?;
        wait_for_movement_end(cluster).await?;
        ensure!(count(cluster, new, One).await? == 50);
        expect_fourth_to_catch_up(cluster).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn node_is_removed_while_another_is_down() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(6), async |cluster| {
        let dead = lose_two_of_five_replicas(cluster).await?;
        until("node 5 is removed", WAIT, async || {
            cluster.admin(1, &["remove", &dead]).await
        })
        .await?;
        wait_for_movement_end(cluster).await?;
        expect_fourth_to_catch_up(cluster).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn replication_factor_rises_while_a_node_is_down() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(4), async |cluster| {
        create_table(cluster, TABLE).await?;
        insert(cluster, 1, 0..50).await?;
        expect_rows_at_all(cluster, 50).await?;
        cluster.kill(4)?;
        cluster.wait_until_ready().await?;
        set_factor(cluster, 4).await?;
        // Every range now has three live replicas.
        ensure!(count(cluster, 1, Consistency::Three).await? == 50);
        expect_fourth_to_catch_up(cluster).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn change_of_mode_fails_no_write_and_applies_none_twice() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let table = "CREATE TABLE shop.stock (k int PRIMARY KEY, items list<int>)";
        create_table(cluster, table).await?;
        let cluster = &*cluster;
        let is_done = &Cell::new(false);
        // Each write appends to a list of its own. Every other one is a logged batch.
        let writers = (1..=3_u8).map(|number| async move {
            let append =
                |key: i32| format!("UPDATE shop.stock SET items = items + [1] WHERE k = {key};");
            let node = cluster.direct(number)?;
            let mut key = i32::from(number) << 24;
            let mut written = 0_usize;
            while !is_done.get() {
                let batch = format!(
                    "BEGIN BATCH {} {} APPLY BATCH",
                    append(key + 1),
                    append(key + 2)
                );
                node.execute(&append(key), vec![], Quorum).await?;
                node.execute(&batch, vec![], Quorum).await?;
                key += 3;
                written += 3;
            }
            anyhow::Ok(written)
        });
        let changes = async {
            for mode in ["full", "off", "mixed_reads", "off"] {
                let alter = format!("ALTER TABLE shop.stock WITH transactional_mode = '{mode}'");
                run(cluster, 1, &alter, One).await?;
                wait_for_movement_end(cluster).await?;
            }
            is_done.set(true);
            anyhow::Ok(())
        };
        let (written, ()) = try_join(try_join_all(writers), changes).await?;
        let node = cluster.direct(1)?;
        let select = "SELECT collection_count(items) FROM shop.stock";
        let rows = node.read_all_pages(select, Quorum, 500).await?;
        let once = rows.iter().filter(|row| **row == [integer(1)]).count();
        let written: usize = written.into_iter().sum();
        ensure!(
            once == written,
            "{once} of {written} writes took effect once"
        );
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn node_joins_while_another_datacenter_is_down() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let flags = ["--set", "datacenter=east"];
        let east = cluster.add_with(&flags)?;
        cluster.wait_until_ready().await?;
        let keyspace = "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3, 'east': 1}";
        for text in [keyspace, TABLE] {
            run(cluster, 1, text, One).await?;
        }
        insert(cluster, east, 0..100).await?;
        expect_rows_at_all(cluster, 100).await?;
        cluster.kill(east)?;
        cluster.wait_until_ready().await?;
        let joined = cluster.add()?;
        cluster.wait_until_ready().await?;
        ensure!(count(cluster, joined, Quorum).await? == 100);
        cluster.start_with(east, &flags)?;
        expect_rows_at_all(cluster, 100).await
    })
}
