//! Tests the return of a node that has missed several kinds of work.

mod snapshots;

use super::{
    TABLE, WAIT, count, create_table, expect_rows_at_all, insert, isolate_third, run,
    swap_third_for_others, wait_for_movement_end,
};
use crate::hold::wait_for_output;
use crate::movement::host_id;
use anyhow::ensure;
use quorate_client::proto::Consistency::{All, One, Quorum};
use quorate_tests::native::{Native, statement};
use quorate_tests::{Cluster, ReplyGate, Setup, fails_with, integer, rows_of, until, with_cluster};
use quorate_types::ConsistencyLevel;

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
